package frame_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/frame"
)

var dialectVersions = [3]frame.Version{frame.V10, frame.V11, frame.V12}

func TestDialectDecoding(t *testing.T) {
	for _, test := range []struct {
		dialect frame.Dialect
		value   string
		want    [4]string // in CONNECT, and then for each version; empty for an error
	}{
		{frame.Strict, `a\cb`, [4]string{`a\cb`, `a\cb`, "a:b", "a:b"}},
		{frame.ActiveMQ, `a\c\n\\r`, [4]string{"a:\n\\r", "a:\n\\r", "a:\n\\r", "a:\n\\r"}},
		{frame.ActiveMQ, `a\r\t\`, [4]string{`a\r\t\`, `a\r\t\`, `a\r\t\`, "a\r\\t\\"}},
		{frame.ActiveMQ, "\t a\\n ", [4]string{"a", "a", "\t a\n ", "\t a\n "}},
		{frame.RabbitMQ, `\r\n\c\\`, [4]string{"\r\n:\\", "\r\n:\\", "\r\n:\\", "\r\n:\\"}},
		{frame.RabbitMQ, " a ", [4]string{"a ", "a ", " a ", " a "}},
		{frame.RabbitMQ, `a\t`, [4]string{`a\t`}},
		{frame.RabbitMQ, "a\rb", [4]string{"a\rb"}},
	} {
		for i, command := range []string{"CONNECT", "SEND", "SEND", "SEND"} {
			d := frame.NewDecoder(strings.NewReader(command+"\nk:"+test.value+"\n\n\x00"), frame.Limits{})
			d.SetDialect(test.dialect)
			if i > 0 {
				d.SetVersion(dialectVersions[i-1])
			}
			var f frame.Frame
			if err := d.Decode(&f); f.Get("k") != test.want[i] || (err != nil) != (test.want[i] == "") {
				t.Errorf("dialect %d, %q, column %d: got %q, %v, want %q", test.dialect, test.value, i, f.Get("k"), err, test.want[i])
			}
		}
	}
}

func TestDialectEncoding(t *testing.T) {
	const text, escaped = "a\r\n:\\", `a\r\n\c\\:a\r\n\c\\`
	for dialect, want := range map[frame.Dialect][3]string{
		frame.ActiveMQ: {"a\r\\n\\c\\:a\r\\n:\\", strings.ReplaceAll(escaped, `\r`, "\r"), escaped},
		frame.RabbitMQ: {escaped, escaped, escaped},
	} {
		for i, v := range dialectVersions {
			if got := string(frame.AppendHeader(nil, dialect.Encoding(v), text, text)); got != want[i]+"\n" {
				t.Errorf("dialect %d, %v: got %q, want %q", dialect, v, got, want[i])
			}
			if frame.Representable(dialect.Encoding(v), "k", "\x00") || frame.Representable(dialect.Encoding(v), "\x00", "v") {
				t.Errorf("dialect %d, %v: a NUL byte can end the frame", dialect, v)
			}
		}
	}
}
