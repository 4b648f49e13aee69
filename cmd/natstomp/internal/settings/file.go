package settings

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/textfile"
)

// The limits of a configuration file. They also apply after its aliases are expanded.
const (
	maxFileSize = 4 * textfile.MiB
	maxNodes    = 300_000 // keys and values
)

// fileParser parses one configuration file. It walks the tree of YAML nodes itself and fills in the Config structs. The
// YAML library's decoder is not used, because it stops before it has found all errors and does not say which setting an
// error belongs to.
type fileParser struct {
	fileName   string
	text       string
	knownPaths []string          // the paths of all settings, for "did you mean" hints
	values     map[string]any    // the parsed values, by path
	sources    map[string]source // the position of every key and list item, by path
	errs       Errors

	nodeCount, textSize int // of the keys and values that were read, each time that an alias refers to them
}

// readFile parses the named file. Errors are collected in the result and refer to the file by the given name.
func readFile(name string, keys []settingKey) *fileParser {
	f := newFileParser(name, keys)
	text, err := textfile.Read(name, maxFileSize)
	if err != nil {
		f.addError(0, "", "", "cannot be read: "+cli.FileErrorReason(err), "")
		return f
	}
	f.text = string(text)
	f.parse(f.text)
	return f
}

func newFileParser(name string, keys []settingKey) *fileParser {
	f := &fileParser{fileName: name, values: map[string]any{}, sources: map[string]source{}}
	for _, k := range keys {
		f.knownPaths = append(f.knownPaths, k.path)
	}
	return f
}

var topLevelKey = regexp.MustCompile(`(?m)^\w+:`)

// parseSectionsSeparately parses each top-level section as a file of its own, so that a syntax error hides only the
// settings of one section. It records no errors, and the line numbers of the values are relative to their section.
func (f *fileParser) parseSectionsSeparately() {
	const maxSections = 100
	errs, end := f.errs, len(f.text)
	for _, match := range slices.Backward(topLevelKey.FindAllStringIndex(f.text, maxSections)) {
		f.parse(f.text[match[0]:end])
		end = match[0]
	}
	f.errs = errs
}

func (f *fileParser) addError(line int, path, value, reason, hint string) {
	f.errs = append(f.errs, settingError{
		source:     source{sourceKindFile, f.fileName, line},
		FieldError: connector.FieldError{Path: path, Value: value, Reason: reason, Hint: hint},
	})
}

func (f *fileParser) parse(text string) {
	if line, reason := findInvalidCharacter(text); reason != "" {
		f.addError(line, "", "", reason, "")
		return
	}
	decoder := yaml.NewDecoder(strings.NewReader(text))
	var document, nextDocument yaml.Node
	if err := decoder.Decode(&document); err != nil {
		if !errors.Is(err, io.EOF) {
			f.addSyntaxError(text, err)
		}
		return // An empty file keeps the defaults.
	}
	var scratchConfig commandConfig
	f.readSection(document.Content[0], reflect.ValueOf(&scratchConfig).Elem(), "", true)
	if f.isTooLarge() {
		f.errs = nil // An alias repeats the errors of its anchor.
		clear(f.values)
		f.addError(1, "", "", fmt.Sprintf("the file has more than %d keys and values or %d MiB of text, if each alias counts as a copy",
			maxNodes, maxFileSize/textfile.MiB), "use fewer entries, or patterns such as orders.*")
		return
	}
	switch err := decoder.Decode(&nextDocument); {
	case errors.Is(err, io.EOF):
	case err != nil:
		f.addSyntaxError(text, err)
	default:
		f.addError(nextDocument.Line, "", "", "the file has more than one YAML document", "remove the --- separator")
	}
}

// findInvalidCharacter returns the line and a description of the first control character or invalid UTF-8 sequence, or
// an empty reason if there is none. The YAML library rejects these without giving a position.
func findInvalidCharacter(text string) (line int, reason string) {
	line = 1
	for i, r := range text {
		switch {
		case r == '\n':
			line++
		case r == utf8.RuneError && !strings.HasPrefix(text[i:], string(utf8.RuneError)):
			return line, "invalid UTF-8"
		case unicode.IsControl(r) && !strings.ContainsRune("\t\r\u0085", r):
			return line, fmt.Sprintf("invalid control character %U", r)
		}
	}
	return 0, ""
}

// addSyntaxError records a syntax error from the YAML library.
func (f *fileParser) addSyntaxError(text string, err error) {
	line, reason, hint := DescribeSyntaxError(text, err)
	f.addError(line, "", "", reason, hint)
}

// DescribeSyntaxError returns the line and the cause of an error that the YAML library found in text. hint may be "".
func DescribeSyntaxError(text string, err error) (line int, reason, hint string) {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		e = &yaml.LoadError{Message: err.Error()}
	}
	line, lineText := 1, ""
	for number, s := range textfile.Lines(text) { // The end of the file counts as its last line.
		if number <= e.Mark.Line {
			line, lineText = number, s
		}
	}
	reason = e.Message
	switch characters := []rune(lineText); {
	case e.Mark.Column > 0 && e.Mark.Column <= len(characters) && characters[e.Mark.Column-1] == '\t':
		reason, hint = "the line is indented with a tab", "use spaces"
	case e.Stage == yaml.ScannerStage && e.ContextMark.Line > 0: // The scanner may look far for the end of a token.
		line = min(line, e.ContextMark.Line)
	case strings.Contains(e.ContextMsg, "flow") && e.ContextMark.Line < line:
		hint = fmt.Sprintf("the bracket on line %d is still open", e.ContextMark.Line)
	}
	return line, "invalid YAML: " + reason, hint
}

// countNode counts a key or a value toward the limits, and reports whether it is within them.
func (f *fileParser) countNode(n *yaml.Node) bool {
	f.nodeCount++
	f.textSize += len(resolveAlias(n).Value)
	return !f.isTooLarge()
}

func (f *fileParser) isTooLarge() bool { return f.nodeCount > maxNodes || f.textSize > maxFileSize }

// readSection parses a YAML mapping into the struct v. If shouldRecordValues is true, each setting is also stored in
// f.values. Callers pass false for a mapping inside a list, because f.values stores a list as a single value.
func (f *fileParser) readSection(n *yaml.Node, v reflect.Value, path string, shouldRecordValues bool) {
	line := n.Line
	n = resolveAlias(n)
	f.sources[path] = source{sourceKindFile, f.fileName, line}
	if isNull(n) {
		// An empty section is valid. It occurs when all of its keys are commented out.
		return
	}
	if n.Kind != yaml.MappingNode {
		f.addError(line, path, "", "must be a mapping, not "+describeNode(n), "")
		return
	}
	fields := sectionFields(v.Type())
	firstLineByKey := map[string]int{}
	for i := 0; i+1 < len(n.Content) && f.countNode(n.Content[i]); i += 2 {
		name, value := n.Content[i], n.Content[i+1]
		childPath := joinPath(path, name.Value)
		if firstLine, ok := firstLineByKey[name.Value]; ok && name.Kind == yaml.ScalarNode {
			f.addError(name.Line, childPath, "", fmt.Sprintf("is already set on line %d", firstLine), "")
			f.errs[len(f.errs)-1].isDuplicate = true
			continue
		}
		firstLineByKey[name.Value] = name.Line
		switch field, ok := f.findField(name, childPath, fields); {
		case ok && field.hasNone:
			f.readLimit(value, v.FieldByIndex(field.index), childPath)
		case ok:
			f.readValue(value, v.FieldByIndex(field.index), childPath, field.isSecret, shouldRecordValues)
		}
	}
}

// readLimit parses a limit in an entry of a list into v. Both 0 and "none" turn the limit off.
func (f *fileParser) readLimit(n *yaml.Node, v reflect.Value, path string) {
	if resolveAlias(n).Value != "none" {
		f.readValue(n, v, path, false, false)
	}
	if v.IsZero() {
		v.SetInt(config.None)
	}
}

func joinPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// findField returns the field that a YAML key names. If there is none, it records an error, with a suggestion if
// possible.
func (f *fileParser) findField(name *yaml.Node, childPath string, fields []sectionField) (sectionField, bool) {
	names := make([]string, len(fields))
	for i, field := range fields {
		if name.Kind == yaml.ScalarNode && field.name == name.Value {
			return field, true
		}
		names[i] = field.name
	}
	switch {
	case name.Kind != yaml.ScalarNode:
		f.addError(name.Line, strings.TrimSuffix(childPath, "."), "", "has a key that is "+describeNode(resolveAlias(name)), "keys must be plain strings")
	case name.Value == "<<":
		f.addError(name.Line, childPath, "", "is not supported", "list the settings instead of using a YAML merge key")
	case strings.Contains(name.Value, "."):
		section, key, _ := strings.Cut(name.Value, ".")
		f.addError(name.Line, childPath, "", "has a dot in its key", fmt.Sprintf("write %s: on a line of its own, and indent %s below it", section, key))
	case len(f.errs) >= MaxShownErrors: // A suggestion takes time, and would not be shown.
		f.addError(name.Line, childPath, "", "unknown setting", "")
	default:
		hint := suggestName(name.Value, names)
		if hint == "" {
			hint = suggestSection(name.Value, f.knownPaths)
		}
		f.addError(name.Line, childPath, "", "unknown setting", hint)
	}
	return sectionField{}, false
}

// readValue parses a section, list or scalar into v.
func (f *fileParser) readValue(n *yaml.Node, v reflect.Value, path string, isSecret, shouldRecordValues bool) {
	if !f.countNode(n) {
		return
	}
	if isSection(v.Type()) {
		f.readSection(n, v, path, shouldRecordValues)
		return
	}
	valid := false
	f.sources[path] = source{sourceKindFile, f.fileName, n.Line}
	switch {
	case v.Kind() == reflect.Slice:
		valid = f.readList(n, v, path, isSecret)
	case path == "auth.mode" && n.Kind == yaml.SequenceNode: // The setting is a string with commas.
		var methods []string
		valid = f.readList(n, reflect.ValueOf(&methods).Elem(), path, isSecret)
		v.SetString(strings.Join(methods, ","))
	default:
		valid = f.readScalar(n, v, path, isSecret)
	}
	if valid && shouldRecordValues {
		f.values[path] = v.Interface()
	}
}

// readList parses a YAML sequence into the slice v. It returns false only if the node is not a sequence. An invalid
// item is recorded as an error, but the list is still accepted so that its other items can be validated.
func (f *fileParser) readList(n *yaml.Node, v reflect.Value, path string, isSecret bool) bool {
	line := n.Line
	n = resolveAlias(n)
	if n.Kind != yaml.SequenceNode {
		f.addError(line, path, "", "must be a list, not "+describeNode(n), "use [] for an empty list")
		return false
	}
	v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
	for i := 0; i < len(n.Content) && !f.isTooLarge(); i++ {
		childPath := fmt.Sprintf("%s[%d]", path, i)
		f.readValue(n.Content[i], v.Index(i), childPath, isSecret, false)
	}
	return true
}

// readScalar parses a scalar into v and reports whether it is valid.
func (f *fileParser) readScalar(n *yaml.Node, v reflect.Value, path string, isSecret bool) bool {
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
		f.addError(line, path, "", "has the tag "+n.Tag+", which is not supported", "remove the tag")
		return false
	}
	if kind := v.Kind(); n.Tag == "!!str" && n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 &&
		(kind == reflect.Bool || kind == reflect.Int || kind == reflect.Float64) {
		f.addError(line, path, quoteValue(n.Value, isSecret), "is a string, but must be of type "+typeName(v.Type()), "remove the quotes")
		return false
	}
	value, err := parseText(v.Type(), n.Value)
	if err != nil {
		f.addError(line, path, quoteValue(n.Value, isSecret), err.Error(), "")
		return false
	}
	v.Set(reflect.ValueOf(value))
	return true
}

func missingValueHint(kind reflect.Kind) string {
	if kind == reflect.String {
		return `use "" for an empty string`
	}
	return "add a value or remove the setting"
}

// resolveAlias returns the node that a YAML alias refers to. Cyclic aliases cannot cause endless recursion, because the
// walk follows the Config types, which have no cycles.
func resolveAlias(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	return n
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// describeNode names the kind of a node for error messages. It never includes the value, which could be a misplaced
// secret.
func describeNode(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "a mapping"
	case n.Kind == yaml.SequenceNode:
		return "a list"
	case isNull(n):
		return "null"
	}
	return "a single value"
}
