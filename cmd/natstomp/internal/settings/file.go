package settings

import (
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
)

// fileLayer reads one configuration file. The YAML library's own decoder stops early and loses paths, so the tree of
// nodes is walked beside the structs here.
type fileLayer struct {
	name       string
	knownPaths []string          // Of all known keys, for hints.
	values     map[string]any    // Checked values by path.
	sources    map[string]source // Places of all that was read, also inside entries.
	errs       Errors
}

// readFile reads the file of the given name, which is shown as it is in faults.
func readFile(name string, keys []key) *fileLayer {
	f := &fileLayer{name: name, values: map[string]any{}, sources: map[string]source{}}
	for _, k := range keys {
		f.knownPaths = append(f.knownPaths, k.path)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		f.addError(0, "", "", "cannot be read: "+cli.FileErrorReason(err), "")
		return f
	}
	f.parse(string(text))
	return f
}

func (f *fileLayer) addError(line int, path, value, reason, hint string) {
	f.errs = append(f.errs, settingError{
		source: source{fromFile, f.name, line},
		Fault:  connector.Fault{Path: path, Value: value, Reason: reason, Hint: hint},
	})
}

func (f *fileLayer) parse(text string) {
	if line, reason := findInvalidCharacter(text); reason != "" {
		f.addError(line, "", "", reason, "")
		return
	}
	decoder := yaml.NewDecoder(strings.NewReader(text))
	var document, more yaml.Node
	if err := decoder.Decode(&document); err != nil {
		if !errors.Is(err, io.EOF) {
			f.addSyntaxError(text, err)
		}
		return // A file without a document leaves the defaults.
	}
	var ignored connector.Config
	f.readSection(document.Content[0], reflect.ValueOf(&ignored).Elem(), "", true)
	switch err := decoder.Decode(&more); {
	case errors.Is(err, io.EOF):
	case err != nil:
		f.addSyntaxError(text, err)
	default:
		f.addError(more.Line, "", "", "is a second YAML document", "keep one, without --- between its lines")
	}
}

// findInvalidCharacter finds what makes a file no text, because the YAML library does not say where it is.
func findInvalidCharacter(text string) (line int, reason string) {
	line = 1
	for i, r := range text {
		switch {
		case r == '\n':
			line++
		case r == utf8.RuneError && !strings.HasPrefix(text[i:], string(utf8.RuneError)):
			return line, "is not UTF-8 text"
		case r < ' ' && r != '\t' && r != '\r' || r == 0x7f:
			return line, fmt.Sprintf("holds the control character %U", r)
		}
	}
	return 0, ""
}

var yamlLinePrefix = regexp.MustCompile(`^line (\d+): `)

// addSyntaxError notes what the YAML library says about a file that it cannot read.
func (f *fileLayer) addSyntaxError(text string, err error) {
	reason, line := strings.TrimPrefix(err.Error(), "yaml: "), 1
	if m := yamlLinePrefix.FindStringSubmatch(reason); m != nil {
		reason = reason[len(m[0]):]
		line, _ = strconv.Atoi(m[1])
	}
	f.addError(findSyntaxErrorLine(text, line), "", "", "is not YAML: "+reason, "")
}

// findSyntaxErrorLine returns the line from which on text is no YAML. The library tells another one at times, or none, so the
// longest beginning that it reads is looked for. It is believed where that would take too long.
func findSyntaxErrorLine(text string, told int) int {
	const most = 1500 // Lines; well below a second.
	lines := strings.SplitAfter(text, "\n")
	for n := len(lines) - 1; n > 0; n-- {
		if n < len(lines)-most {
			return told
		}
		if isYAML(strings.Join(lines[:n], "")) {
			return n + 1
		}
	}
	return 1
}

func isYAML(text string) bool {
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for {
		var document yaml.Node
		if err := decoder.Decode(&document); err != nil {
			return errors.Is(err, io.EOF)
		}
	}
}

// readSection reads a mapping into the struct v. The keys at the top of the configuration are kept as values; inside
// entries of a list the struct itself is.
func (f *fileLayer) readSection(n *yaml.Node, v reflect.Value, path string, keep bool) {
	line := n.Line
	n = resolveAlias(n)
	f.sources[path] = source{fromFile, f.name, line}
	if isNull(n) {
		return // A section whose keys are all commented out.
	}
	if n.Kind != yaml.MappingNode {
		f.addError(line, path, "", "must hold keys, not "+describeNode(n), "")
		return
	}
	fields := sectionFields(v.Type())
	first := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		name, value := n.Content[i], n.Content[i+1]
		at := joinPath(path, name.Value)
		if earlier, ok := first[name.Value]; ok && name.Kind == yaml.ScalarNode {
			f.addError(name.Line, at, "", fmt.Sprintf("is given twice, first in line %d", earlier), "")
			f.errs[len(f.errs)-1].isDuplicate = true
			continue
		}
		first[name.Value] = name.Line
		if fd, ok := f.findField(name, at, fields); ok {
			f.readValue(value, v.Field(fd.index), at, fd.secret, keep)
		}
	}
}

func joinPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// findField finds the field of a key, or notes why there is none.
func (f *fileLayer) findField(name *yaml.Node, at string, fields []sectionField) (sectionField, bool) {
	names := make([]string, len(fields))
	for i, fd := range fields {
		if name.Kind == yaml.ScalarNode && fd.name == name.Value {
			return fd, true
		}
		names[i] = fd.name
	}
	switch {
	case name.Kind != yaml.ScalarNode:
		f.addError(name.Line, strings.TrimSuffix(at, "."), "", "has a key that is "+describeNode(resolveAlias(name)), "write the key itself")
	case name.Value == "<<":
		f.addError(name.Line, at, "", "is not supported", "write the keys out")
	default:
		hint := suggestName(name.Value, names)
		if hint == "" {
			hint = suggestSection(name.Value, f.knownPaths)
		}
		f.addError(name.Line, at, "", "is not a known key", hint)
	}
	return sectionField{}, false
}

// readValue reads the value of a key.
func (f *fileLayer) readValue(n *yaml.Node, v reflect.Value, path string, secret, keep bool) {
	if isSection(v.Type()) {
		f.readSection(n, v, path, keep)
		return
	}
	good := false
	f.sources[path] = source{fromFile, f.name, n.Line}
	if v.Kind() == reflect.Slice {
		good = f.readList(n, v, path, secret)
	} else {
		good = f.readScalar(n, v, path, secret)
	}
	if good && keep {
		f.values[path] = v.Interface()
	}
}

// readList reads a sequence into the slice v and reports whether it is one. What is wrong inside does not count: then the
// rest can still be checked, and the configuration is refused in any case.
func (f *fileLayer) readList(n *yaml.Node, v reflect.Value, path string, secret bool) bool {
	line := n.Line
	n = resolveAlias(n)
	if n.Kind != yaml.SequenceNode {
		f.addError(line, path, "", "must be a list, not "+describeNode(n), "write [] for an empty one")
		return false
	}
	v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
	for i, item := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		f.readValue(item, v.Index(i), at, secret, false)
	}
	return true
}

// readScalar reads a single value into v and reports whether it is good.
func (f *fileLayer) readScalar(n *yaml.Node, v reflect.Value, path string, secret bool) bool {
	line := n.Line
	n = resolveAlias(n)
	switch {
	case isNull(n):
		f.addError(line, path, "", "has no value", missingValueHint(v.Kind()))
		return false
	case n.Kind != yaml.ScalarNode:
		f.addError(line, path, "", "must be a single value, not "+describeNode(n), "")
		return false
	}
	switch n.Tag {
	case "!!str", "!!int", "!!float", "!!bool", "!!timestamp":
	default:
		f.addError(line, path, "", "has the tag "+n.Tag+", which is not supported", "write the value alone")
		return false
	}
	if kind := v.Kind(); n.Tag == "!!str" && n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 &&
		(kind == reflect.Bool || kind == reflect.Int) {
		f.addError(line, path, quoteValue(n.Value, secret), "is a text, and a "+typeName(v.Type())+" is wanted", "write it without quotes")
		return false
	}
	value, err := parseText(v.Type(), n.Value)
	if err != nil {
		f.addError(line, path, quoteValue(n.Value, secret), err.Error(), "")
		return false
	}
	v.Set(reflect.ValueOf(value))
	return true
}

func missingValueHint(kind reflect.Kind) string {
	if kind == reflect.String {
		return `write "" for an empty text`
	}
	return "give it one, or remove the key"
}

// resolveAlias follows an alias to what it names. Sections have no cycles, so neither has the walk.
func resolveAlias(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	return n
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// describeNode says what a node is, for faults. It shows no value: that may be a secret in the wrong place.
func describeNode(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "keys"
	case n.Kind == yaml.SequenceNode:
		return "a list"
	case isNull(n):
		return "nothing"
	}
	return "a single value"
}
