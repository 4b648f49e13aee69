package importer

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/natstomp/natstomp/connector/textfile"
)

// writeFiles writes pairs of a name and a content to a new directory, and returns the paths.
func writeFiles(t testing.TB, namesAndContents ...string) (paths []string) {
	t.Helper()
	dir := t.TempDir()
	for pair := range slices.Chunk(namesAndContents, 2) {
		paths = append(paths, filepath.Join(dir, pair[0]))
		if err := os.WriteFile(paths[len(paths)-1], []byte(pair[1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return paths
}

func TestQueues(t *testing.T) {
	for content, want := range map[string][]Queue{
		`{"queues": [{"name": "a/b", "vhost": "shop", "arguments": {"x-queue-type": "stream"}}, {"name": "c", "auto_delete": true}]}`: {
			{Host: "shop", Name: "a/b", Type: "stream"}, {Host: "/", Name: "c", IsTemporary: true},
		},
		`<beans><amq:broker><amq:destinations><amq:queue physicalName="a, b"/><amq:topic physicalName="t"/>
		</amq:destinations></amq:broker></beans>`: {{Host: "/", Name: "a"}, {Host: "/", Name: "b"}},
	} {
		if got, err := Queues(writeFiles(t, "input", content)[0]); err != nil || !slices.Equal(got, want) {
			t.Errorf("Queues(%s) = %v, %v; want %v", content, got, err, want)
		}
	}
}

func TestBadInput(t *testing.T) {
	for _, c := range []struct{ content, want string }{
		{`<!DOCTYPE b [<!ENTITY e SYSTEM "file:///etc/passwd">]><broker>&e;</broker>`, "line 1: DOCTYPE and entity"},
		{`<broker brokerName="&e;"/>`, "invalid character entity"},
		{`<broker>`, "unexpected EOF"},
		{`<?xml version="1.0" encoding="UTF-7"?><broker/>`, `unsupported charset: "UTF-7"`},
		{`<beans/>`, "expected one <broker> element, found 0"},
		{`<configuration><core><name>a</name></core></configuration>`, "Artemis"},
		{`{"queues":[` + strings.Repeat("1,", 500_001) + "1]}", "more than 500000 values"},
		{strings.Repeat("<a>", 100), "nested more than 32 levels"},
		{`{"queues":` + strings.Repeat("[", 100) + strings.Repeat("]", 100) + "}", "nested more than 32 levels"},
		{"{\r\"queues\": [\r}", "line 3: invalid JSON"},
		{"{\"queues\": []}\n{\"users\": []}", "line 2: invalid JSON"},
		{"{\"queues\": [],\r\n\"queues\": []}", "line 2: invalid JSON: duplicate"},
		{"{\"queues\": [\n{\"name\": \"k\xf6ln\"}]}", "line 2: invalid JSON: invalid UTF-8"},
		{`{"queues": [`, "invalid JSON: unexpected EOF"},
		{"<broker>\n<a b='k\xf6ln'/></broker>", "line 2: invalid UTF-8"},
		{"<\x00b\x00", "UTF-16 without a byte order mark"},
		{"a=b\n\n=s3cret", "line 3: the property has no name"},
		{"a=b\nc=s3cret\\u12", "line 2: the property has no name, or \\u"},
		{"[{\"ClientID\": \"a\"},\n]", "line 1: invalid JSON"},
		{"[{\n\"events_store\": true}]", `line 2: "events_store": unknown object member name`},
		{"[{\n\"Read\": \"true\"}]", `line 2: "Read": the value has the wrong type`},
		{"[{\"Read\": true,\n\"read\": false}]", "line 2: invalid JSON: duplicate"},
		{"[]", "list no queues"},
		{`{"name": "a package"}`, "no RabbitMQ definitions"},
		{"", "expected ActiveMQ's activemq.xml"},
		{strings.Repeat(" ", textfile.MaxSize+1), "larger than the limit of 16 MiB"},
	} {
		path := writeFiles(t, "input", c.content)[0]
		if _, err := Queues(path); err == nil || !strings.Contains(err.Error(), c.want) || !strings.HasPrefix(err.Error(), path) {
			t.Errorf("%.60q: got the error %v, want the path and %q", c.content, err, c.want)
		}
	}
}

func TestTextBeforeJSON(t *testing.T) {
	_, err := readInput(writeFiles(t, "a.json", "\nExporting definitions ...\n{}"))
	if err == nil || !strings.Contains(err.Error(), "line 2: invalid JSON") {
		t.Errorf("got the error %v, want one about line 2", err)
	}
}

func TestSecondConfFile(t *testing.T) {
	_, err := readInput(writeFiles(t, "a.json", `{"users": []}`, "a.conf", "loopback_users.admin = true", "b.conf", ""))
	if err == nil || !strings.Contains(err.Error(), "only one .conf file") {
		t.Errorf("got the error %v, want one about the second .conf file", err)
	}
}

func toUTF16(text string) string {
	encoded, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	return encoded
}

// TestSavedForms checks that each test case gives the same result however its files were saved.
func TestSavedForms(t *testing.T) {
	forms := map[string]func(string) string{
		"UTF-8 with a byte order mark": func(text string) string { return "\ufeff" + text },
		"UTF-16 with CR LF":            func(text string) string { return toUTF16(strings.ReplaceAll(text, "\n", "\r\n")) },
		"CR":                           func(text string) string { return strings.ReplaceAll(text, "\n", "\r") },
	}
	cases := readCases(t)
	for _, name := range []string{"activemq_jaas.txtar", "rabbitmq_users.txtar"} {
		translateAs := func(save func(string) string) map[string]string {
			var input []string
			for _, f := range cases[name].Files {
				if !strings.HasPrefix(f.Name, "want/") {
					input = append(input, f.Name, save(string(f.Data)))
				}
			}
			result, err := translate(t, input...)
			if err != nil {
				t.Fatal(err)
			}
			return result
		}
		want := translateAs(strings.Clone)
		for form, save := range forms {
			if got := translateAs(save); !maps.Equal(got, want) {
				t.Errorf("%s as %s:\n%v\nwant:\n%v", name, form, got, want)
			}
		}
	}
}

func TestXMLEncodings(t *testing.T) {
	document := func(encoding, name string) string {
		return `<?xml version="1.0" encoding="` + encoding + `"?><broker><destinations><queue name="` + name +
			`"/></destinations></broker>`
	}
	for _, content := range []string{
		document("windows-1252", "k\xf6ln\x80"),
		document("ISO-8859-15", "k\xf6ln\xa4"),
		document("UTF-16", "köln€"),
		toUTF16(document("UTF-16", "köln€")),
		toUTF16(document("UTF-8", "köln€")),
		toUTF16(document("windows-1252", "köln€")),
	} {
		if got, err := Queues(writeFiles(t, "input", content)[0]); err != nil || len(got) != 1 || got[0].Name != "köln€" {
			t.Errorf("%q: got %v, %v", content, got, err)
		}
	}
}

func TestSettingsFiles(t *testing.T) {
	for _, c := range []struct {
		name, content string
		want          []string
		report        string
	}{
		{
			"a.properties", "# a=b\\\n ! c=d\r\na=1\n  b : 2 \nc 3=#\nd\\ e\\:=\\u00e9\\t\\b\\\\\nf=x,\\\r\n   y\ng\nh=${a}${\\",
			[]string{"a", "1", "b", "2 ", "c", "3=#", "d e:", "é\tb\\", "f", "x,y", "g", "", "h", "${a}${"},
			"",
		},
		{"a.properties", `a=\uD83D\ude00 \\uD83D`, []string{"a", `😀 \uD83D`}, ""},
		{"a.properties", "# ©\nj\xf6rg=1", []string{"jörg", "1"}, ""},
		{"a.properties", toUTF16("jörg=€"), []string{"jörg", "€"}, ""},
		{"a.properties", "\ufeffjörg=€", []string{"jörg", "€"}, ""},
		{"a.properties", "\nörg=1", []string{"Ã¶rg", "1"}, `ISO-8859-1.*\n.*a.properties:2`},
		{"a.conf", "a = 'ab#cd' # it's quoted\n# b = '\xf6'\nc = d # e = 'f'\n", []string{"a", "ab#cd", "c", "d"}, ""},
		{"a.conf", "a = b\rc: d", []string{"a", "b"}, `key = value.*\n.*a.conf:2`},
	} {
		in := &input{}
		if err := in.readFile(writeFiles(t, c.name, c.content)[0]); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, n := range in.files[0].children {
			got = append(got, n.name, n.value)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%q: got %q, want %q", c.content, got, c.want)
		}
		report := in.formatReport()
		if !regexp.MustCompile(cmp.Or(c.report, `^[A-Z\s]+$`)).Match(report) {
			t.Errorf("%q: got the report %q, want %q", c.content, report, c.report)
		}
	}
}

func TestInvalidUTF8InConf(t *testing.T) {
	_, err := readInput(writeFiles(t, "a.conf", "\nloopback_users.j\xf6rg = true"))
	if err == nil || !strings.Contains(err.Error(), "line 2: invalid UTF-8") {
		t.Errorf("got the error %v, want one about line 2", err)
	}
}

func TestNamesCannotControlTerminal(t *testing.T) {
	const name = `a\u001b[2J\u009b\u202e`
	got, err := translate(t, "input", `{"`+name+`": 1, "queues": [{"name": "`+name+`", "vhost": "`+name+`"}]}`)
	if err != nil {
		t.Fatal(err)
	}
	_, err = translate(t, "input", "<a\u202e></b\u009b>")
	if text := got[ReportFile] + err.Error(); strings.ContainsAny(text, "\x1b\u009b\u202e") {
		t.Errorf("the output has a control character: %q", text)
	}
}
