package importer

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/router"
)

// translate translates the files, checks the result as check-config does, and returns it without directories or hashes
// that differ between runs.
func translate(t *testing.T, namesAndContents ...string) (map[string]string, error) {
	t.Helper()
	paths := writeFiles(t, namesAndContents...)
	dir := filepath.Dir(paths[0])
	files, err := Translate(paths, dir)
	if err != nil {
		return nil, err
	}
	result := map[string]string{}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(string(content), dir+string(filepath.Separator), "")
		result[name] = regexp.MustCompile(`\$2a\$[^:\n]+`).ReplaceAllString(text, "BCRYPT")
	}
	if err := settings.Check(files[ConfigFile]); err != nil {
		t.Fatalf("the result is invalid: %v", err)
	}
	return result, nil
}

func readCases(tb testing.TB) map[string]*txtar.Archive {
	paths, _ := filepath.Glob("testdata/*.txtar")
	cases := map[string]*txtar.Archive{}
	for _, path := range paths {
		archive, err := txtar.ParseFile(path)
		if err != nil {
			tb.Fatal(err)
		}
		cases[filepath.Base(path)] = archive
	}
	return cases
}

// TestTranslate runs the cases in testdata. A file in want/ is a complete result, except that want/report.txt has one
// regular expression per line. Every password contains "s3cret", which must not be in any result.
func TestTranslate(t *testing.T) {
	for name, archive := range readCases(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var input []string
			want := map[string]string{}
			for _, f := range archive.Files {
				if name, ok := strings.CutPrefix(f.Name, "want/"); ok {
					want[name] = string(f.Data)
				} else {
					input = append(input, f.Name, string(f.Data))
				}
			}
			got, err := translate(t, input...)
			if err != nil {
				t.Fatal(err)
			}
			for name, text := range got {
				if strings.Contains(text, "s3cret") {
					t.Errorf("%s has a password:\n%s", name, text)
				}
			}
			for line := range strings.Lines(want[ReportFile]) {
				if !regexp.MustCompile(strings.TrimSpace(line)).MatchString(got[ReportFile]) {
					t.Errorf("the report does not match %s%s", line, got[ReportFile])
				}
			}
			for name, text := range want {
				if name != ReportFile && got[name] != text {
					t.Errorf("%s:\n%s\nwant:\n%s", name, got[name], text)
				}
			}
		})
	}
}

func TestParseExpression(t *testing.T) {
	for _, c := range []struct {
		text, patterns string
		isExact        bool
	}{
		{`.*`, ">", true},
		{`^.*$`, ">", true},
		{`^(a|)`, ">", true},
		{`^$`, "", true},
		{`^orders\..*`, "orders.>", true},
		{`^(orders|offers)\.(eu|us)$`, "orders.eu offers.eu orders.us offers.us", true},
		{`^orders(\..*)?$`, "orders.> orders", true},
		{`^a/b$`, "a%2Fb", true},
		{`^orders`, "orders orders.>", false},
		{`orders$`, "orders", false},
		{`^a.b$`, "a.b", false},
		{`^a.b.c.d.e.f.g.h.i$`, "a.b.c.d.e.f.g.h.i", false},
		{`^orders*`, "orders orders.>", false},
		{`^a$|^b+$`, "a", false},
		{`^a\..+$`, "", false},
		{`^\*$|^a\.>$|^@shop\.|^a\.%00$`, "", false},
		{`^(?!secret).*`, "", false},
		{`^é?$`, "", false},
	} {
		if e := parseExpression(c.text); !slices.Equal(e.patterns, strings.Fields(c.patterns)) || e.isExact != c.isExact {
			t.Errorf("%s: got %q, %v; want %q, %v", c.text, e.patterns, e.isExact, c.patterns, c.isExact)
		}
	}
}

// FuzzParseExpression checks that the patterns of an expression cover no name that it does not match.
func FuzzParseExpression(f *testing.F) {
	f.Add(`^(a|b)\..*|c$`, "b.c")
	f.Add(`^a.?[bc]$.*`, "ab")
	f.Fuzz(func(t *testing.T, text, name string) {
		e := parseExpression(text)
		if !nonASCII.MatchString(name) && !strings.ContainsAny(name, "%") && router.AnyCovers(e.patterns, EscapeSlashes(name)) &&
			!e.compiled.MatchString(name) {
			t.Errorf("%q cover %q, which %q does not match", e.patterns, name, text)
		}
		if name != "" && e.compiled != nil && e.matches(name) && !nonASCII.MatchString(name) && e.filter([]string{name}) == nil {
			t.Errorf("%q matches %q, which has none of the prefixes %q", text, name, e.prefixes)
		}
	})
}

// FuzzTranslate checks that any input gives an error or a valid configuration.
func FuzzTranslate(f *testing.F) {
	for _, archive := range readCases(f) {
		if strings.HasSuffix(archive.Files[0].Name, ".json") || strings.Contains(string(archive.Comment), "no logins") {
			f.Add(string(archive.Files[0].Data)) // The other cases spend their time on hashing.
		}
	}
	f.Fuzz(func(t *testing.T, content string) { _, _ = translate(t, "input", content) })
}
