package settings

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/safetext"
)

// NewConfigCommand returns the config command and its subcommands.
func NewConfigCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "config",
		Short: "Show the configuration or create a configuration file",
		Args:  cli.RequireSubcommand,
		RunE:  func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newConfigShowCommand(p), newConfigInitCommand(p))
	return c
}

func newConfigShowCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "show",
		Short: "Print the effective configuration",
		Long: `Print the configuration that "natstomp serve" would use, as YAML. A comment
after each value shows its source: a line of the file, an environment variable,
a flag, the profile or the default. Secrets are printed as ***. The exit code
is 1 if the configuration is invalid.`,
		Example: "  natstomp config show\n  natstomp config show --config natstomp.yaml --limits-body 1MiB",
		Args:    cli.MaxArgs(0),
	}
	source := AddFlags(c, p)
	source.ShortenHelp()
	c.RunE = func(*cobra.Command, []string) error {
		loadedConfig, err := source.loadAndWarn()
		if err != nil {
			return err
		}
		text, err := loadedConfig.format()
		if err != nil {
			return err
		}
		_, err = p.Stdout.Write(text)
		return err
	}
	return c
}

// format returns the configuration as YAML, with the source of each value in a trailing comment.
func (l *LoadedConfig) format() ([]byte, error) {
	settings, err := l.Settings()
	if err != nil {
		return nil, err
	}
	var w yamlWriter
	for _, s := range settings {
		w.writeKey(s.Key, fmt.Sprintf("%s  # %s", s.Value, s.Source))
	}
	return w.Bytes(), nil
}

// Settings lists every setting with its value and source. Secrets are masked.
func (l *LoadedConfig) Settings() ([]connector.Setting, error) {
	keys := configKeys()
	list := make([]connector.Setting, len(keys))
	config := commandConfig{l.profile, l.Config}
	for i, k := range keys {
		value, err := k.formatYAML(&config)
		if err != nil {
			return nil, err
		}
		list[i] = connector.Setting{Key: k.path, Value: value, Source: "default"}
		if s, ok := l.sources[k.path]; ok {
			list[i].Source = s.String()
		}
	}
	return list, nil
}

// formatYAML returns the value of k in config as one line of YAML. Secrets are masked.
func (k settingKey) formatYAML(config *commandConfig) (string, error) {
	v := k.fieldInConfig(config)
	var value any
	switch {
	case k.isSecret && v.Len() > 0:
		value = maskSecret(v)
	case k.path == "nats.url":
		value = redactURLs(v.String())
	case k.path == "queues.settings":
		value = queueEntriesNode(v)
	case isStructList(k.typ) || isStringList(k.typ):
		if value = v.Interface(); v.Len() == 0 {
			value = []string{} // A nil slice would be encoded as null.
		}
	default:
		value = scalarNode(formatValue(v), k.typ)
	}
	var n yaml.Node
	if err := n.Encode(value); err != nil {
		return "", fmt.Errorf("%s: %w", k.path, err)
	}
	setFlowStyle(&n)
	text, err := yaml.Marshal(&n)
	if err != nil {
		return "", fmt.Errorf("%s: %w", k.path, err)
	}
	return strings.TrimSpace(string(text)), nil
}

// queueEntriesNode returns the entries of queues.settings without their omitted fields, because a 0 in their place
// would turn a limit off.
func queueEntriesNode(entries reflect.Value) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, entry := range entries.Seq2() {
		mapping := &yaml.Node{Kind: yaml.MappingNode}
		for _, field := range sectionFields(entry.Type()) {
			v := entry.FieldByIndex(field.index)
			if v.IsZero() {
				continue
			}
			if field.hasNone && v.Int() == config.None {
				v = reflect.Zero(field.typ)
			}
			mapping.Content = append(mapping.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: field.name}, scalarNode(formatValue(v), field.typ))
		}
		list.Content = append(list.Content, mapping)
	}
	return list
}

// maskSecret returns "***" for a secret, or a list with one "***" per item for a list of secrets.
func maskSecret(v reflect.Value) any {
	const secretMask = "***"
	if v.Kind() != reflect.Slice {
		return secretMask
	}
	return slices.Repeat([]string{secretMask}, v.Len())
}

// redactURLs hides the passwords in a comma-separated list of URLs.
func redactURLs(urls string) string {
	list := strings.Split(urls, ",")
	for i, text := range list {
		if u, err := url.Parse(strings.TrimSpace(text)); err == nil && u.User != nil {
			list[i] = u.Redacted()
		}
	}
	return strings.Join(list, ",")
}

// scalarNode returns a YAML node for a formatted value of type t. Only strings are quoted.
func scalarNode(text string, t reflect.Type) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Value: text}
	if typeName(t) == "string" {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// setFlowStyle makes a node and its children encode on a single line.
func setFlowStyle(n *yaml.Node) {
	if n.Kind == yaml.SequenceNode || n.Kind == yaml.MappingNode {
		n.Style = yaml.FlowStyle
	}
	for _, child := range n.Content {
		setFlowStyle(child)
	}
}

// yamlWriter turns dotted setting paths into nested, indented YAML.
type yamlWriter struct {
	bytes.Buffer
	openSections []string
}

// writeKey writes a key and its value, preceded by any section headers that it needs.
func (w *yamlWriter) writeKey(path, value string) {
	sectionNames := w.enterSections(path)
	w.WriteString(indent(len(sectionNames)) + baseName(path) + ": " + value + "\n")
}

// enterSections writes the YAML lines, such as "limits:", that open the sections enclosing path. It skips the sections
// that are already open. It returns the names of all enclosing sections.
func (w *yamlWriter) enterSections(path string) []string {
	sectionNames := strings.Split(path, ".")
	sectionNames = sectionNames[:len(sectionNames)-1]
	commonDepth := 0
	for commonDepth < len(sectionNames) && commonDepth < len(w.openSections) && sectionNames[commonDepth] == w.openSections[commonDepth] {
		commonDepth++
	}
	for i := commonDepth; i < len(sectionNames); i++ {
		w.WriteString(indent(i) + sectionNames[i] + ":\n")
	}
	w.openSections = sectionNames
	return sectionNames
}

// baseName returns the last component of a setting's path.
func baseName(path string) string { return path[strings.LastIndex(path, ".")+1:] }

func indent(depth int) string { return strings.Repeat("  ", depth) }

func newConfigInitCommand(p cli.Process) *cobra.Command {
	return &cobra.Command{
		Use:   "init [FILE]",
		Short: "Create a commented configuration file",
		Long: `Create a configuration file that lists every setting with its description and
default. All settings are commented out, so the file has no effect until you
edit it.

Without FILE, the configuration is printed to standard output. The command never
overwrites an existing file.`,
		Example: "  natstomp config init\n  natstomp config init natstomp.yaml",
		Args:    cli.MaxArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			text, err := exampleConfig()
			if err != nil {
				return err
			}
			if len(args) == 0 {
				_, err = p.Stdout.Write(text)
				return err
			}
			// Only the owner may read the file, because users add secrets to it.
			f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return fmt.Errorf("writing the configuration file: %w", err)
			}
			_, err = f.Write(text)
			if err = errors.Join(err, f.Close()); err != nil {
				return fmt.Errorf("writing the configuration file: %w", err)
			}
			_, err = fmt.Fprintf(p.Stdout, "Wrote %s. To use it, run: natstomp serve --config %s\n", args[0], safetext.QuoteForShell(args[0]))
			return err
		},
	}
}

// exampleCommentWidth is the column at which the comments in the example file wrap.
const exampleCommentWidth = 100

// exampleConfig returns a configuration file that lists every setting with its description and default, all commented
// out.
func exampleConfig() ([]byte, error) {
	defaults := defaultCommandConfig()
	var w yamlWriter
	w.WriteString("# natstomp configuration file.\n#\n" +
		"# Every setting is commented out and shows its default. To change a setting, remove the # and edit\n" +
		"# the value. Environment variables and flags override this file. A profile changes some defaults.\n#\n" +
		"# Run 'natstomp check-config' to validate your changes.\n")
	for _, k := range configKeys() {
		value, err := k.formatYAML(&defaults)
		if err != nil {
			return nil, err
		}
		w.WriteString("\n")
		indentation := indent(len(w.enterSections(k.path)))
		for _, line := range wrapText(descriptions[k.path], exampleCommentWidth) {
			w.WriteString(indentation + "# " + line + "\n")
		}
		w.WriteString(indentation + "#" + baseName(k.path) + ": " + value + "\n")
	}
	return w.Bytes(), nil
}

// wrapText breaks text at spaces into lines of at most width bytes. A longer word gets its own line.
func wrapText(text string, width int) []string {
	var lines []string
	line := ""
	for _, word := range strings.Fields(text) {
		if line != "" && len(line)+1+len(word) > width {
			lines = append(lines, line)
			line = ""
		}
		line = strings.TrimPrefix(line+" "+word, " ")
	}
	return append(lines, line)
}
