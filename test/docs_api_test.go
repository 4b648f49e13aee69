package test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestMigrationPagesUseRealNames checks that the settings and Go names in the tables of docs/from-*.md exist.
func TestMigrationPagesUseRealNames(t *testing.T) {
	pages, err := filepath.Glob("../docs/from-*.md")
	if err != nil || len(pages) != 3 {
		t.Fatalf("got the pages %q, %v", pages, err)
	}
	// names holds the Go names that the pages may use. Write and Read are the values of authz.Action.
	names := map[string]bool{"Write": true, "Read": true}
	for _, name := range append(exportedNames(t, "connector"), exportedNames(t, "connector/config")...) {
		names[name[strings.LastIndex(name, ".")+1:]] = true
	}
	settings := readFile(t, "../docs/configuration.md")
	code := regexp.MustCompile("`([^`]+)`")
	for _, page := range pages {
		found := 0
		for line := range strings.Lines(readFile(t, page)) {
			cells := strings.Split(line, " | ")
			if !strings.HasPrefix(line, "| ") || len(cells) < 2 {
				continue
			}
			for _, m := range code.FindAllStringSubmatch(strings.Join(cells[1:], " "), -1) {
				if setting := regexp.MustCompile(`^[a-z_]+\.[a-z_.]+$`); setting.MatchString(m[1]) && !strings.HasPrefix(m[1], "authz.") {
					found++
					if !strings.Contains(settings, "`"+m[1]+"`") && !strings.Contains(settings, "`"+m[1]+".") {
						t.Errorf("%s: there is no setting %s", page, m[1])
					}
					continue
				}
				for _, name := range regexp.MustCompile(`\b[A-Z][A-Za-z]+\b`).FindAllString(regexp.MustCompile(`"[^"]*"`).ReplaceAllString(m[1], ""), -1) {
					found++
					if !names[name] {
						t.Errorf("%s: there is no %s in package connector", page, name)
					}
				}
			}
		}
		if found < 20 {
			t.Errorf("%s: only %d names were found", page, found)
		}
	}
}

// TestEmbeddingPageQuotesExamples checks that the functions shown in docs/embedding.md match the code in examples, and
// that each example is as short as the page says.
func TestEmbeddingPageQuotesExamples(t *testing.T) {
	files, err := filepath.Glob("../examples/*/main.go")
	if err != nil || len(files) != 3 {
		t.Fatalf("got the examples %q, %v", files, err)
	}
	all := ""
	for _, name := range files {
		source := readFile(t, name)
		all += source
		if n := strings.Count(source, "\n"); n >= 150 {
			t.Errorf("%s has %d lines, want less than 150", name, n)
		}
	}
	shown := regexp.MustCompile("(?s)```go\n(func .*?)```").FindAllStringSubmatch(readFile(t, "../docs/embedding.md"), -1)
	if len(shown) != 3 {
		t.Errorf("the page shows %d functions, want 3", len(shown))
	}
	for _, m := range shown {
		if !strings.Contains(all, m[1]) {
			t.Errorf("no example has\n%s", m[1])
		}
	}
}
