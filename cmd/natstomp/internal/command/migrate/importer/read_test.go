package importer

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// writeFiles writes pairs of a name and a content to a new directory, and returns the paths.
func writeFiles(t *testing.T, namesAndContents ...string) (paths []string) {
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
		{`<?xml version="1.0" encoding="UTF-7"?><broker/>`, "convert the file to UTF-8"},
		{`<beans/>`, "expected one <broker> element, found 0"},
		{`<configuration><core><name>a</name></core></configuration>`, "Artemis"},
		{strings.Repeat("<a>", 100), "nested more than 32 levels"},
		{`{"queues":` + strings.Repeat("[", 100) + strings.Repeat("]", 100) + "}", "nested more than 32 levels"},
		{`{"queues": [}`, "invalid JSON"},
		{`{"queues": []} {"users": []}`, "text follows"},
		{`{"name": "a package"}`, "no RabbitMQ definitions"},
		{"", "expected ActiveMQ's activemq.xml"},
		{strings.Repeat(" ", maxFileSize+1), "larger than 16 MiB"},
	} {
		path := writeFiles(t, "input", c.content)[0]
		if _, err := Queues(path); err == nil || !strings.Contains(err.Error(), c.want) || !strings.HasPrefix(err.Error(), path) {
			t.Errorf("%.60q: got the error %v, want the path and %q", c.content, err, c.want)
		}
	}
}

func TestSecondConfFile(t *testing.T) {
	_, err := readInput(writeFiles(t, "a.json", `{"users": []}`, "a.conf", "loopback_users.admin = true", "b.conf", ""))
	if err == nil || !strings.Contains(err.Error(), "only one .conf file") {
		t.Errorf("got the error %v, want one about the second .conf file", err)
	}
}

func TestParseProperties(t *testing.T) {
	file := &node{}
	parseProperties(file, "# a=b\\\n ! c=d\r\na=1\n  b : 2 \nc 3=#\nd\\ e\\:=\\u00e9\\t\\b\\\\\nf=x,\\\n   y\ng\n")
	var got []string
	for _, n := range file.children {
		got = append(got, n.name, n.value)
	}
	if want := []string{"a", "1", "b", "2 ", "c", "3=#", "d e:", "é\tb\\", "f", "x,y", "g", ""}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestQuotedValueInConf(t *testing.T) {
	t.Parallel()
	file := &node{}
	parseConf(file, "a = 'ab#cd' # it's quoted\n# b = 'x'\nc = d # e = 'f'\n")
	if len(file.children) != 2 || file.peek("a") != "ab#cd" || file.peek("c") != "d" {
		t.Errorf("got a=%q and c=%q in %d lines", file.peek("a"), file.peek("c"), len(file.children))
	}
}
