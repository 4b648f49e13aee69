package safetext_test

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/safetext"
)

func TestForTerminal(t *testing.T) {
	for text, want := range map[string]string{
		"\x1b[2Ja\x07\x08\x7f":  "?[2Ja???",
		"a\u009b2J":             "a?2J",
		"a\x9b2J":               "a\ufffd2J",
		"a\u202eb\u2066c\u2028": "a?b?c?",
		"shown\rhidden":         "shown?hidden",
		"a\tb\r\nc\n":           "a\tb\nc\n",
		"👩\u200d💻 می\u200cخواهم\u00a0ö": "👩\u200d💻 می\u200cخواهم\u00a0ö",
	} {
		if got := safetext.ForTerminal(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestJSONWriter(t *testing.T) {
	for text, want := range map[string]string{
		"aö😀":                   `"aö😀"`,
		"\x1b\x7f\u009b":        `"\u001b\u007f\u009b"`,
		"\\\u202ea\u2028\u200b": `"\\\u202ea\u2028\u200b"`,
		"\U000e0041":            `"\udb40\udc41"`,
		// The encoder must not split a long value into several writes.
		strings.Repeat("a\u202e", 50_000): `"` + strings.Repeat(`a\u202e`, 50_000) + `"`,
	} {
		var out bytes.Buffer
		if err := json.NewEncoder(safetext.JSONWriter{Out: &out}).Encode(text); err != nil || out.String() != want+"\n" {
			t.Errorf("%.50q: got %.50s and %v, want %.50s", text, out.String(), err, want)
		}
		var decoded string
		if err := json.Unmarshal(out.Bytes(), &decoded); err != nil || decoded != text {
			t.Errorf("%.50q: decoded %.50q, %v", text, decoded, err)
		}
	}
}

func TestQuoteArguments(t *testing.T) {
	for text, want := range map[string]string{
		"@shop.orders-eu": "@shop.orders-eu",
		"":                "''",
		"a $(echo b) *":   "'a $(echo b) *'",
		"it's":            `'it'\''s'`,
		"~a\n":            "'~a\n'",
		"--yes":           "-- --yes",
	} {
		if got := safetext.QuoteArguments(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
		if got, err := exec.Command("sh", "-c", "printf %s "+safetext.QuoteForShell(text)).Output(); err != nil || string(got) != text {
			t.Errorf("%q: the shell got %q, %v", text, got, err)
		}
	}
}
