package textfile_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/textfile"
)

func write(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestRead(t *testing.T) {
	for content, want := range map[string]string{
		"":                         "",
		"a":                        "a",
		"aö\r\n":                   "aö\r\n",
		"\ufeffaö":                 "aö",
		"\xff\xfea\x00\xf6\x00":    "aö",
		"\xfe\xff\x00a\x00\xf6":    "aö",
		"\xff\xfe\x3d\xd8\x00\xde": "😀",
		"a\xf6":                    "a\xf6", // Latin-1 is not guessed.
		"\ufeffa\xf6":              "a\xf6",
	} {
		if got, err := textfile.Read(write(t, content), textfile.MiB); err != nil || string(got) != want {
			t.Errorf("%q: got %q and %v, want %q", content, got, err, want)
		}
	}
}

func TestReadRefuses(t *testing.T) {
	if _, err := textfile.Read(write(t, strings.Repeat("a", textfile.MiB)), textfile.MiB); err != nil {
		t.Errorf("a file at the limit: %v", err)
	}
	for path, want := range map[string]string{
		write(t, strings.Repeat("a", textfile.MiB+1)): "larger than the limit of 1 MiB",
		write(t, "a\x00b\x00"):                        "UTF-16 without a byte order mark",
		write(t, "a\nb\x00\r\x00\n\x00"):              "UTF-16 without a byte order mark", // PowerShell appended to it.
		filepath.Join(t.TempDir(), "missing"):         "missing",
	} {
		_, err := textfile.Read(path, textfile.MiB)
		if pathErr, ok := errors.AsType[*fs.PathError](err); !ok || pathErr.Path != path || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a path error with %q", err, want)
		}
	}
}

func TestReadSecret(t *testing.T) {
	for content, want := range map[string]string{
		"a \n  \n":                    "a ",
		" a b \n":                     " a b ",
		"\ufeffa\r\n\r\n":             "a",
		"\xff\xfea\x00\r\x00\n\x00":   "a",
		"\x01\x00\n\xff binary key\n": "\x01\x00\n\xff binary key",
	} {
		if got, err := textfile.ReadSecret(write(t, content)); err != nil || got != want {
			t.Errorf("%q: got %q and %v, want %q", content, got, err, want)
		}
	}
}

func TestLines(t *testing.T) {
	var got []string
	for number, line := range textfile.Lines("a\nb\r\n\r\nc\rd\r\r\ne") {
		got = append(got, fmt.Sprint(number, line))
	}
	if want := []string{"1a", "2b", "3", "4c", "5d", "6e"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReadPlain(t *testing.T) {
	if got, err := textfile.ReadPlain(write(t, "aö"), textfile.MiB); err != nil || string(got) != "aö" {
		t.Errorf("got %q and %v", got, err)
	}
	for _, content := range []string{"\ufeffa", "\xff\xfea\x00"} {
		if _, err := textfile.ReadPlain(write(t, content), textfile.MiB); err == nil || !strings.Contains(err.Error(), "byte order mark") {
			t.Errorf("%q: got %v, want an error that names the byte order mark", content, err)
		}
	}
}

func TestReadSecretLine(t *testing.T) {
	for content, want := range map[string]string{
		"":                               "",
		"a":                              "a",
		" a b \nc":                       " a b ",
		"\ufeffa\r\n":                    "a",
		"\xff\xfea\x00\r\x00\n\x00b\x00": "a",
	} {
		if got, err := textfile.ReadSecretLine(strings.NewReader(content)); err != nil || got != want {
			t.Errorf("%q: got %q and %v, want %q", content, got, err, want)
		}
	}
	for content, want := range map[string]string{
		"a\x00b\x00\n\x00":                  "UTF-16 without a byte order mark",
		strings.Repeat("a", textfile.MiB+1): "limit of 1 MiB",
	} {
		if _, err := textfile.ReadSecretLine(strings.NewReader(content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	r, w := io.Pipe()
	defer w.Close()
	go func() { _, _ = io.WriteString(w, "secret\n") }()
	if got, err := textfile.ReadSecretLine(r); err != nil || got != "secret" {
		t.Errorf("a pipe that stays open: got %q and %v", got, err)
	}
}

func TestCleanPEM(t *testing.T) {
	const block = "-----BEGIN A-----\nAQID\n-----END A-----\n"
	text := strings.ReplaceAll(block, "\n", "\r") + "\ufeff" + strings.ReplaceAll(block, "\n", "\r\n")
	if got := string(textfile.CleanPEM([]byte(text))); got != block+block {
		t.Errorf("got %q, want two plain blocks", got)
	}
}
