package importer

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/magiconair/properties"
	"golang.org/x/net/html/charset"
	"golang.org/x/text/encoding/charmap"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/textfile"
)

const (
	// maxDepth limits the nesting of XML and JSON.
	maxDepth = 32
	// maxValues limits the memory for a file that has many short values. A queue has about ten.
	maxValues = 500_000
)

var errTooDeep = fmt.Errorf("the content is nested more than %d levels deep", maxDepth)

// input holds the parsed files. The name of a file's node is the file's path.
type input struct {
	report
	files       []*node
	broker      *node // the broker element of activemq.xml, or nil
	definitions *node // RabbitMQ's definitions, or nil
	kubeMQ      *node // KubeMQ's access rules, or nil
	kubeMQRules []kubeMQRule
}

// readInput parses the files, of which exactly one must be an activemq.xml, a definitions file or KubeMQ's rules.
func readInput(paths []string) (*input, error) {
	in := &input{}
	for _, path := range paths {
		if err := in.readFile(path); err != nil {
			return nil, errors.New(cli.SanitizeForTerminal(path + ": " + cli.FileErrorReason(err)))
		}
	}
	if !in.hasBroker() {
		return nil, fmt.Errorf("%s: expected ActiveMQ's activemq.xml, the output of rabbitmqctl export_definitions, "+
			"or the JSON array of KubeMQ's access rules", strings.Join(paths, ", "))
	}
	return in, nil
}

func (in *input) hasBroker() bool { return cmp.Or(in.broker, in.definitions, in.kubeMQ) != nil }

// jsonArray matches the start of a JSON array of objects.
var jsonArray = regexp.MustCompile(`^\s*\[\s*[{\]]`)

// readText returns the text of a file, with LF as the line end. isUnicode means that the file has a byte order mark,
// which takes precedence over the encoding that its format declares.
func readText(path string) (text []byte, isUnicode bool, err error) {
	f, err := os.Open(filepath.Clean(path))
	if err != nil {
		return nil, false, err
	}
	defer func() { _ = f.Close() }()
	var raw bytes.Buffer
	decoded, err := textfile.ReadFrom(io.TeeReader(f, &raw), textfile.MaxSize)
	for _, line := range textfile.Lines(string(decoded)) {
		text = append(append(text, line...), '\n')
	}
	return text, !bytes.Equal(decoded, raw.Bytes()), err
}

func (in *input) readFile(path string) error {
	content, isUnicode, err := readText(path)
	if err != nil {
		return err
	}
	if countValues(content) > maxValues {
		return fmt.Errorf("the file has more than %d values or lines; translate its virtual hosts separately", maxValues)
	}
	file, earlierConf := &node{name: path}, in.fileNamed("*.conf")
	in.files = append(in.files, file)
	start := bytes.TrimSpace(content)
	isXML, isJSON := bytes.HasPrefix(start, []byte("<")), bytes.HasPrefix(start, []byte("{"))
	if decoded, err := base64.StdEncoding.DecodeString(string(start)); err == nil && jsonArray.Match(decoded) {
		content = decoded // KubeMQ accepts its rules in base64 too.
	}
	extension := filepath.Ext(path)
	isKubeMQ := jsonArray.Match(content) && extension != ".config" // rabbitmq.config is an Erlang list.
	switch {
	case (isXML || isJSON || isKubeMQ) && in.hasBroker():
		return errors.New("only one XML or JSON file can be translated at a time")
	case isXML:
		in.broker, err = parseActiveMQ(file, content, isUnicode)
	case isJSON:
		in.definitions, err = file, parseDefinitions(file, content)
	case isKubeMQ:
		err = in.parseKubeMQ(file, content)
	case extension == ".json":
		err = cmp.Or(decodeJSON(content, new(jsontext.Value)), errors.New("expected a JSON object or an array of objects"))
	case extension == ".conf" && earlierConf != nil:
		return errors.New("only one .conf file can be translated; concatenate the files first")
	case extension == ".conf":
		err = in.parseConf(file, string(content))
	case extension == ".config":
		file.value = string(content)
	default:
		err = in.parseProperties(file, string(content), isUnicode)
	}
	return err
}

// countValues estimates the number of values in a file of any format, by its most frequent separator.
func countValues(content []byte) (count int) {
	for _, separator := range []byte(",<=\n") {
		count = max(count, bytes.Count(content, []byte{separator}))
	}
	return count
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
func parseActiveMQ(file *node, content []byte, isUnicode bool) (*node, error) {
	if err := parseXML(file, content, isUnicode); err != nil {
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

func parseXML(current *node, content []byte, isUnicode bool) error {
	d := xml.NewDecoder(bytes.NewReader(content))
	d.CharsetReader = func(label string, r io.Reader) (io.Reader, error) {
		// A declaration that was readable without decoding is not in UTF-16, whatever it says.
		if _, name := charset.Lookup(label); isUnicode || strings.HasPrefix(name, "utf-") {
			return r, nil
		}
		return charset.NewReaderLabel(label, r)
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

// decodeJSON decodes content into value. It refuses invalid UTF-8 and duplicate names, and its errors have the line.
func decodeJSON(content []byte, value any, options ...jsonv2.Options) error {
	err := jsonv2.Unmarshal(content, value, options...)
	line := func(offset int64) int { return 1 + bytes.Count(content[:offset], []byte("\n")) }
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return fmt.Errorf("line %d: invalid JSON: %w", line(e.ByteOffset), e.Err)
	}
	if e, ok := errors.AsType[*jsonv2.SemanticError](err); ok {
		cause := cmp.Or(e.Err, errors.New("the value has the wrong type"))
		return fmt.Errorf("line %d: %.200q: %w", line(e.ByteOffset), e.JSONPointer.LastToken(), cause)
	}
	return err
}

func parseDefinitions(file *node, content []byte) error {
	if err := decodeJSON(content, new(jsontext.Value)); err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(content))
	d.UseNumber()
	var document map[string]any
	if err := d.Decode(&document); err != nil {
		return err
	}
	if err := addJSONObject(file.use(), document, 0); err != nil {
		return err
	}
	for _, key := range []string{"rabbit_version", "users", "vhosts", "queues", "exchanges", "policies"} {
		if _, ok := document[key]; ok {
			return nil
		}
	}
	return errors.New("the file has no RabbitMQ definitions; KubeMQ's access rules must be a JSON array")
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

// surrogatePair matches the two escapes of a character above U+FFFF, which package properties would decode separately.
// It also matches an escaped backslash, so that its second half starts no escape.
var surrogatePair = regexp.MustCompile(`\\\\|\\u(?i:d[89ab][0-9a-f]{2})\\u(?i:d[c-f][0-9a-f]{2})`)

// parseProperties parses a Java properties file, which is in ISO-8859-1 unless it has a byte order mark.
func (in *input) parseProperties(file *node, text string, isUnicode bool) error {
	if !isUnicode {
		for number, line := range textfile.Lines(text) {
			if utf8.ValidString(line) && multibyteProperty.MatchString(line) {
				in.reportAccess(&node{name: "property", parent: file, line: number, isUsed: true}, "As in ActiveMQ, the "+
					"line is read as ISO-8859-1. If it is meant as UTF-8, save the file with a byte order mark.")
			}
		}
		text, _ = charmap.ISO8859_1.NewDecoder().String(text) // Every byte is valid.
	}
	text = surrogatePair.ReplaceAllStringFunc(text, func(escapes string) string {
		if escapes == `\\` {
			return escapes
		}
		character, _ := jsontext.AppendUnquote(nil, `"`+escapes+`"`) // JSON has the same escapes.
		return string(character)
	})
	parsed, err := (&properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}).LoadBytes([]byte(text))
	if err != nil {
		var line int
		_, _ = fmt.Sscanf(err.Error(), "properties: Line %d", &line) // The rest of the error can quote a password.
		return fmt.Errorf(`line %d: the property has no name, or \u is not followed by four hexadecimal digits`, line)
	}
	for _, key := range parsed.Keys() {
		file.addChild(key, parsed.GetString(key, ""))
	}
	return nil
}

// multibyteProperty matches a line that is not a comment and has a character outside ASCII.
var multibyteProperty = regexp.MustCompile(`^\s*([^#!\s].*)?[^\x00-\x7f]`)

// quotedConfLine matches a line of rabbitmq.conf up to the end of a value in single quotes.
var quotedConfLine = regexp.MustCompile(`^[^#=]*=\s*'[^']*'`)

// parseConf parses rabbitmq.conf, whose lines have the form "key = value # comment". A key can have escaped dots, and a
// value in single quotes can contain "#".
func (in *input) parseConf(file *node, text string) error {
	for number, line := range textfile.Lines(text) {
		quoted := quotedConfLine.FindString(line)
		rest, _, _ := strings.Cut(line[len(quoted):], "#")
		line = quoted + rest
		switch key, value, ok := strings.Cut(line, "="); {
		case !utf8.ValidString(line):
			return fmt.Errorf("line %d: invalid UTF-8; save the file as UTF-8", number)
		case ok:
			key = strings.ReplaceAll(strings.TrimSpace(key), `\.`, ".")
			file.addChild(key, strings.Trim(strings.TrimSpace(value), "'")).line = number
		case strings.TrimSpace(line) != "":
			in.reportSetting(&node{name: "text", parent: file, line: number, isUsed: true},
				`The line is ignored, because it does not have the form "key = value".`)
		}
	}
	return nil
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
	if in.kubeMQ != nil {
		return nil, fmt.Errorf("%s: KubeMQ's access rules list no queues", path)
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
