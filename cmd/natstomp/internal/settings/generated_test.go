package settings

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

const repoRoot = "../../../.."

var update = flag.Bool("update", false, "rewrite the generated files")

// TestGenerated checks that descriptions_gen.go and docs/reference/configuration.md match the field comments and
// defaults of the configuration structs. With -update it rewrites both files.
func TestGenerated(t *testing.T) {
	t.Parallel()
	keys := documentedKeys(t)
	for name, want := range map[string][]byte{
		"descriptions_gen.go": generateDescriptionsSource(t, keys),
		filepath.Join(repoRoot, "docs", "reference", "configuration.md"): generateReferencePage(t, keys),
	} {
		if *update {
			if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(name, want, 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		got, err := os.ReadFile(name)
		if err != nil {
			t.Errorf("%v; go generate ./cmd/natstomp creates it", err)
			continue
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%s is stale; go generate ./cmd/natstomp rewrites it\ngot  %q\nwant %q", name, firstDifferentLine(got, want), firstDifferentLine(want, got))
		}
	}
}

// firstDifferentLine returns the first line of a that differs from the same line of b.
func firstDifferentLine(a, b []byte) string {
	otherLines := strings.Split(string(b), "\n")
	for i, line := range strings.Split(string(a), "\n") {
		if i >= len(otherLines) || line != otherLines[i] {
			return line
		}
	}
	return ""
}

// documentedKey is a setting with the description taken from its field's comment. For a setting inside a list of
// structs, the path contains "[]", as in "queues.settings[].queue".
type documentedKey struct {
	settingKey
	description   string
	isInListEntry bool
	isStructList  bool // the setting is a list of structs; the keys after this one describe their fields
}

func documentedKeys(t *testing.T) []documentedKey {
	t.Helper()
	fieldCommentsByPackage := map[string]map[string]string{}
	var keys []documentedKey
	var walk func(typ reflect.Type, prefix string, fieldIndexPath []int, isInListEntry bool)
	walk = func(typ reflect.Type, prefix string, fieldIndexPath []int, isInListEntry bool) {
		for _, f := range sectionFields(typ) {
			name, owner := typ.FieldByIndex(f.index).Name, typ
			if len(f.index) > 1 { // The field belongs to an embedded struct.
				owner = typ.Field(f.index[0]).Type
			}
			fieldIndex := slices.Concat(fieldIndexPath, f.index)
			if isSection(f.typ) {
				walk(f.typ, prefix+f.name+".", fieldIndex, isInListEntry)
				continue
			}
			if fieldCommentsByPackage[owner.PkgPath()] == nil {
				fieldCommentsByPackage[owner.PkgPath()] = fieldComments(t, owner.PkgPath())
			}
			comment := fieldCommentsByPackage[owner.PkgPath()][owner.Name()+"."+name]
			if comment == "" {
				t.Errorf("%s.%s has no comment", owner, name)
			}
			keys = append(keys, documentedKey{
				settingKey:    settingKey{path: prefix + f.name, fieldIndexPath: fieldIndex, typ: f.typ, isSecret: f.isSecret},
				description:   descriptionFromComment(name, comment),
				isInListEntry: isInListEntry,
				isStructList:  isStructList(f.typ),
			})
			if isStructList(f.typ) {
				walk(f.typ.Elem(), prefix+f.name+"[].", nil, true)
			}
		}
	}
	walk(reflect.TypeFor[commandConfig](), "", nil, false)
	return keys
}

// fieldComments returns the doc comments of all struct fields in a package of this module, keyed by "Type.Field".
func fieldComments(t *testing.T, pkgPath string) map[string]string {
	t.Helper()
	const module = "github.com/natstomp/natstomp/"
	dir := filepath.Join(repoRoot, filepath.FromSlash(strings.TrimPrefix(pkgPath, module)))
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no source of %s: %v", pkgPath, err)
	}
	comments := map[string]string{}
	for _, name := range files {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			if s, ok := spec.Type.(*ast.StructType); ok {
				for _, field := range s.Fields.List {
					for _, name := range field.Names {
						comments[spec.Name.Name+"."+name.Name] = strings.Join(strings.Fields(field.Doc.Text()), " ")
					}
				}
			}
			return false
		})
	}
	return comments
}

// descriptionFromComment turns a field's doc comment into a help text. It removes the leading field name. It also
// removes the final "Default ..." sentence, unless that sentence goes on after a colon to explain what the default
// means.
func descriptionFromComment(name, comment string) string {
	text := strings.TrimPrefix(comment, name+" ")
	for _, verb := range []string{"is ", "are ", "lists "} {
		text = strings.TrimPrefix(text, verb)
	}
	if i := strings.LastIndex(text, "Default "); i >= 0 {
		value := text[i+len("Default "):]
		text = text[:i]
		if strings.Contains(value, ": ") {
			text += upperFirst(value)
		}
	}
	return upperFirst(strings.TrimSpace(text))
}

func upperFirst(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

func generateDescriptionsSource(t *testing.T, keys []documentedKey) []byte {
	t.Helper()
	var b bytes.Buffer
	b.WriteString("// Code generated from the comments of connector.Config by go generate. DO NOT EDIT.\n\npackage settings\n\n")
	b.WriteString("// descriptions maps the path of each setting to its help text.\nvar descriptions = map[string]string{\n")
	for _, k := range keys {
		if !k.isInListEntry {
			fmt.Fprintf(&b, "\t%q: %q,\n", k.path, k.description)
		}
	}
	b.WriteString("}\n")
	source, err := format.Source(b.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	return source
}

// generateReferencePage returns the expected contents of docs/reference/configuration.md.
func generateReferencePage(t *testing.T, keys []documentedKey) []byte {
	t.Helper()
	var b bytes.Buffer
	b.Write(readTestdata(t, "head.md"))
	b.WriteString("\n## Settings\n")
	defaults := defaultCommandConfig()
	slices.SortStableFunc(keys, func(a, b documentedKey) int { return cmp.Compare(sectionOrder(a.path), sectionOrder(b.path)) })
	section := "-"
	for _, k := range keys {
		if keySection := sectionName(k.path); keySection != section {
			section = keySection
			writeHeading(t, &b, section)
		}
		writeRow(&b, k, &defaults)
	}
	b.Write(readTestdata(t, "kubemq.md"))
	writeAliases(&b)
	return b.Bytes()
}

func readTestdata(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// sectionName returns the first component of a path, or "" for a top-level setting.
func sectionName(path string) string {
	topLevelName, _, isNested := strings.Cut(path, ".")
	if !isNested {
		return ""
	}
	return topLevelName
}

// sectionOrder returns a sort key that puts top-level settings first.
func sectionOrder(path string) int {
	if sectionName(path) == "" {
		return 0
	}
	return 1
}

// sectionIntroductions holds the paragraph that precedes the table of each section.
var sectionIntroductions = map[string]string{
	"": "These settings are at the top level of the configuration file.",
	"listeners": "A listener is a network port of natstomp. STOMP clients connect to `tcp` (plain TCP), `tls` (TLS), `ws`\n" +
		"(WebSocket) or `wss` (WebSocket over TLS). The `admin` listener serves the web UI, the admin API, health probes\n" +
		"and Prometheus metrics. `nats` is the [NATS gateway](nats-gateway.md), which uses TLS if it has a certificate.\n" +
		"The settings `paths`, `sockjs`, `origins` and `max_frame` of `ws` also apply to `wss`, even if `ws` is off.\n" +
		"See also the [security guide](../guides/security.md#turn-on-tls).",
	"auth": "These settings control how clients log in. See [Authentication](authentication.md).",
	"nats": "natstomp routes and stores messages with NATS. JetStream is the storage layer of NATS, and it stores messages in\n" +
		"logs called streams. By default, natstomp runs an embedded NATS server, which `nats.embedded` configures. Set\n" +
		"`nats.url` to use [external NATS](../guides/external-nats.md) instead.",
	"cluster": "These settings join three to seven nodes into a cluster. See [High availability](../guides/high-availability.md).",
	"authz":   "These settings control which destinations a client may use. See [Policies](policies.md).",
	"destinations": "These settings map [destinations](destinations.md) to NATS subjects. A subject is the dot-separated address of a\n" +
		"message in NATS. A stream is a log in which JetStream, the storage layer of NATS, stores messages.\n" +
		"A JetStream consumer is not a client. It is an object in NATS that tracks which messages of a stream have\n" +
		"been delivered and acknowledged.",
	"headers":      "These settings control the [headers](headers.md) that natstomp adds or verifies.",
	"limits":       "These settings limit the resources that clients can use. See [Limits](limits.md).",
	"queues":       "These settings apply to [queues](queues.md). See also [Queue limits](queue-limits.md).",
	"store":        "These settings apply to [stored topics](stored-topics.md) and durable subscriptions.",
	"rpc":          "These settings apply to [requests](requests.md) to `/command` and `/query` destinations.",
	"transactions": "These settings apply to [transactions](transactions.md).",
	"log":          "These settings control the [log and the audit log](logging.md).",
	"tracing":      "These settings control OpenTelemetry tracing.",
}

func writeHeading(t *testing.T, b *bytes.Buffer, section string) {
	t.Helper()
	title := "`" + section + "`"
	if section == "" {
		title = "General"
	}
	introduction, ok := sectionIntroductions[section]
	if !ok {
		t.Errorf("section %s is missing from sectionIntroductions", section)
	}
	fmt.Fprintf(b, "\n### %s\n\n%s\n\n| Setting | Type | Default | Description |\n|---|---|---|---|\n", title, introduction)
}

func writeRow(b *bytes.Buffer, k documentedKey, defaults *commandConfig) {
	defaultCell, description := "", cli.MarkdownCell(k.description)
	if !k.isInListEntry && !k.isStructList {
		defaultCell = formatCodeCell(formatValue(k.fieldInConfig(defaults)))
	}
	if k.isSecret {
		description += " This setting is a [secret](#secrets)."
	}
	fmt.Fprintf(b, "| %s | %s | %s | %s |\n", formatCodeCell(k.path), typeName(k.typ), defaultCell, description)
}

// formatCodeCell formats s as inline code for a Markdown table. An empty string stays empty.
func formatCodeCell(s string) string {
	if s == "" {
		return ""
	}
	return "`" + strings.ReplaceAll(s, "|", `\|`) + "`"
}

func writeAliases(b *bytes.Buffer) {
	b.WriteString("\n| KubeMQ variable | natstomp setting |\n|---|---|\n")
	aliasesByName := kubeMQAliases()
	names := make([]string, 0, len(aliasesByName))
	for name := range aliasesByName {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		aliasDescription := "Ignored: " + cli.MarkdownCell(aliasesByName[name].ignoreReason) + "."
		if path := aliasesByName[name].path; path != "" {
			aliasDescription = formatCodeCell(path)
		}
		fmt.Fprintf(b, "| %s | %s |\n", formatCodeCell(kubeMQPrefix+name), aliasDescription)
	}
}
