package importer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// These limits apply to each input file.
const (
	maxFileSize = 16 << 20
	maxDepth    = 32
)

var errTooDeep = fmt.Errorf("the content is nested more than %d levels deep", maxDepth)

// input holds the parsed files. The name of a file's node is the file's path.
type input struct {
	files       []*node
	broker      *node // the broker element of activemq.xml, or nil
	definitions *node // RabbitMQ's definitions, or nil
}

// readInput parses the files, of which exactly one must be an activemq.xml or a definitions file.
func readInput(paths []string) (*input, error) {
	in := &input{}
	for _, path := range paths {
		if err := in.readFile(path); err != nil {
			return nil, fmt.Errorf("%s: %s", path, cli.FileErrorReason(err))
		}
	}
	if in.broker == nil && in.definitions == nil {
		return nil, fmt.Errorf("%s: expected ActiveMQ's activemq.xml, or the output of rabbitmqctl export_definitions",
			strings.Join(paths, ", "))
	}
	return in, nil
}

func (in *input) readFile(path string) error {
	f, err := os.Open(filepath.Clean(path))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	content, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if err != nil {
		return err
	}
	if len(content) > maxFileSize {
		return fmt.Errorf("the file is larger than %d MiB", maxFileSize>>20)
	}
	file, earlierConf := &node{name: path}, in.fileNamed("*.conf")
	in.files = append(in.files, file)
	content = bytes.TrimPrefix(content, []byte("\ufeff"))
	start := bytes.TrimSpace(content)
	isXML, isJSON := bytes.HasPrefix(start, []byte("<")), bytes.HasPrefix(start, []byte("{"))
	switch extension := filepath.Ext(path); {
	case (isXML || isJSON) && (in.broker != nil || in.definitions != nil):
		return errors.New("only one XML or JSON file can be translated at a time")
	case isXML:
		in.broker, err = parseActiveMQ(file, content)
	case isJSON:
		in.definitions, err = file, parseDefinitions(file, content)
	case extension == ".conf" && earlierConf != nil:
		return errors.New("only one .conf file can be translated; concatenate the files first")
	case extension == ".conf":
		parseConf(file, string(content))
	case extension == ".config":
		file.value = string(content)
	default:
		parseProperties(file, decodeLatin1(content))
	}
	return err
}

// fileNamed returns the last file whose base name matches the pattern, or nil.
func (in *input) fileNamed(pattern string) (found *node) {
	for _, file := range in.files {
		if isMatch, _ := filepath.Match(pattern, filepath.Base(file.name)); isMatch {
			found = file
		}
	}
	return found
}

// parseActiveMQ parses activemq.xml into file, and returns its broker element.
func parseActiveMQ(file *node, content []byte) (*node, error) {
	if err := parseXML(file, content); err != nil {
		return nil, err
	}
	switch brokers := slices.DeleteFunc(file.search("broker"), func(n *node) bool { return n.line == 0 }); {
	case file.find("configuration", "core") != nil, file.find("core") != nil, file.find("broker", "server") != nil:
		return nil, errors.New("this is a file of ActiveMQ Artemis; only ActiveMQ Classic is supported")
	case len(brokers) != 1:
		return nil, fmt.Errorf("expected one <broker> element, found %d", len(brokers))
	default:
		return brokers[0].use(), nil
	}
}

func parseXML(current *node, content []byte) error {
	d := xml.NewDecoder(bytes.NewReader(content))
	d.CharsetReader = func(charset string, r io.Reader) (io.Reader, error) {
		if !strings.EqualFold(charset, "ISO-8859-1") && !strings.EqualFold(charset, "US-ASCII") {
			return nil, errors.New("convert the file to UTF-8")
		}
		rest, err := io.ReadAll(r)
		return strings.NewReader(decodeLatin1(rest)), err
	}
	for depth := 0; depth <= maxDepth; {
		line, _ := d.InputPos()
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		switch token := token.(type) {
		case xml.Directive:
			return fmt.Errorf("line %d: DOCTYPE and entity declarations are not supported", line)
		case xml.StartElement:
			current, depth = current.addChild(token.Name.Local, ""), depth+1
			current.line = line
			for _, a := range token.Attr {
				if a.Name.Space != "xmlns" && a.Name.Local != "xmlns" && a.Name.Local != "schemaLocation" {
					current.addChild(a.Name.Local, a.Value)
				}
			}
		case xml.CharData:
			if text := bytes.TrimSpace(token); len(text) > 0 {
				current.addChild("(text)", string(text))
			}
		case xml.EndElement:
			current, depth = current.parent, depth-1
		}
	}
	return errTooDeep
}

func parseDefinitions(file *node, content []byte) error {
	d := json.NewDecoder(bytes.NewReader(content))
	d.UseNumber()
	var document map[string]any
	if err := d.Decode(&document); err != nil {
		return fmt.Errorf("invalid JSON: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("invalid JSON: text follows the first object")
	}
	if err := addJSONObject(file.use(), document, 0); err != nil {
		return err
	}
	for _, key := range []string{"rabbit_version", "users", "vhosts", "queues", "exchanges", "policies"} {
		if _, ok := document[key]; ok {
			return nil
		}
	}
	return errors.New("the file has no RabbitMQ definitions")
}

func addJSONObject(n *node, object map[string]any, depth int) error {
	for _, key := range slices.Sorted(maps.Keys(object)) {
		if err := addJSONValue(n, key, object[key], depth+1); err != nil {
			return err
		}
	}
	return nil
}

// addJSONValue adds a value to parent. It adds nothing for null, {} and [].
func addJSONValue(parent *node, name string, value any, depth int) error {
	if depth > maxDepth {
		return errTooDeep
	}
	switch value := value.(type) {
	case nil:
	case map[string]any:
		if len(value) > 0 {
			return addJSONObject(parent.addChild(name, ""), value, depth)
		}
	case []any:
		for _, item := range value {
			if err := addJSONValue(parent, name, item, depth+1); err != nil {
				return err
			}
		}
	default:
		parent.addChild(name, fmt.Sprint(value))
	}
	return nil
}

// These expressions follow the documentation of java.util.Properties.load.
var (
	propertyLine   = regexp.MustCompile(`(?s)[#!][^\n]*|((?:\\.|[^\\=: \t\f\n])+)[ \t\f]*[=:]?[ \t\f]*((?:\\.|[^\\\n])*)`)
	propertyEscape = regexp.MustCompile(`\\(\n[ \t\f]*|u[0-9a-fA-F]{4}|.)`)
)

func parseProperties(file *node, text string) {
	unescape := func(escape string) string {
		if escape[1] == '\n' {
			return ""
		}
		if r, _, _, err := strconv.UnquoteChar(escape, 0); err == nil && strings.Contains("tnrfu", escape[1:2]) {
			return string(r)
		}
		return escape[1:]
	}
	for _, m := range propertyLine.FindAllStringSubmatch(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), -1) {
		if m[1] != "" {
			file.addChild(propertyEscape.ReplaceAllStringFunc(m[1], unescape), propertyEscape.ReplaceAllStringFunc(m[2], unescape))
		}
	}
}

// quotedConfLine matches a line of rabbitmq.conf up to the end of a value in single quotes.
var quotedConfLine = regexp.MustCompile(`^[^#=]*=\s*'[^']*'`)

// parseConf parses rabbitmq.conf, whose lines have the form "key = value # comment". A key can have escaped dots, and a
// value in single quotes can contain "#".
func parseConf(file *node, text string) {
	for line := range strings.Lines(text) {
		quoted := quotedConfLine.FindString(line)
		rest, _, _ := strings.Cut(line[len(quoted):], "#")
		line = quoted + rest
		if key, value, ok := strings.Cut(line, "="); ok {
			file.addChild(strings.ReplaceAll(strings.TrimSpace(key), `\.`, "."), strings.Trim(strings.TrimSpace(value), "'"))
		} else if strings.TrimSpace(line) != "" {
			file.addChild("(line without a value)", "")
		}
	}
}

func decodeLatin1(content []byte) string {
	var text strings.Builder
	for _, b := range content {
		text.WriteRune(rune(b))
	}
	return text.String()
}

// Queue is a queue that the configuration of a broker declares.
type Queue struct {
	Host string // the virtual host; "/" for the default host and for ActiveMQ
	Name string // the broker's own name; a STOMP client of RabbitMQ must write each slash in it as %2F
	Type string // RabbitMQ's x-queue-type, such as "quorum" or "stream", or ""
	// IsTemporary means that RabbitMQ deletes the queue when its last consumer or its connection ends.
	IsTemporary bool
	// HasDeadLetterTarget means that an argument, or a policy that may apply, names a dead-letter exchange.
	HasDeadLetterTarget bool
}

// Queues lists the queues in a RabbitMQ definitions file, or in the destinations element of an activemq.xml.
func Queues(path string) ([]Queue, error) {
	in, err := readInput([]string{path})
	if err != nil {
		return nil, err
	}
	var queues []Queue
	for _, n := range in.definitions.all("queues") {
		q := rabbitMQQueue(n)
		setsTarget := func(policy *node) bool {
			if policy.find("definition", "dead-letter-exchange") == nil || cmp.Or(policy.peek("vhost"), "/") != q.Host {
				return false
			}
			matches, err := regexp.MatchString(policy.peek("pattern"), q.Name)
			return matches || err != nil
		}
		q.HasDeadLetterTarget = n.find("arguments", "x-dead-letter-exchange") != nil || slices.ContainsFunc(in.definitions.all("policies"), setsTarget)
		queues = append(queues, q)
	}
	for _, n := range in.broker.all("destinations", "queue") {
		for _, name := range splitList(cmp.Or(n.peek("physicalName"), n.peek("name"))) {
			queues = append(queues, Queue{Host: "/", Name: name})
		}
	}
	return queues, nil
}

func rabbitMQQueue(n *node) Queue {
	return Queue{
		Host: cmp.Or(n.peek("vhost"), "/"), Name: n.peek("name"), Type: cmp.Or(n.peek("arguments", "x-queue-type"), n.peek("type")),
		IsTemporary: n.peek("auto_delete") == "true",
	}
}

// splitList returns the items of a comma-separated list, without the spaces around them.
func splitList(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.Trim(item, " \t\r\n"); item != "" {
			items = append(items, item)
		}
	}
	return items
}
