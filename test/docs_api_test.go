package test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// exported are the names that programs see of package connector: types, functions, methods and fields.
func exported(t *testing.T) map[string]bool {
	t.Helper()
	files, err := filepath.Glob("../connector/*.go")
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if file.Name.Name != "connector" {
			continue // Tests.
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok && id.IsExported() {
				names[id.Name] = true
			}
			return true
		})
	}
	return names
}

// TestFromPages: what the pages for users of other embedded brokers name in the column "here" is there.
func TestFromPages(t *testing.T) {
	pages, err := filepath.Glob("../docs/from-*.md")
	if err != nil || len(pages) != 3 {
		t.Fatalf("got the pages %q, %v", pages, err)
	}
	names, settings := exported(t), read(t, "../docs/configuration.md")
	code := regexp.MustCompile("`([^`]+)`")
	for _, page := range pages {
		found := 0
		for line := range strings.Lines(read(t, page)) {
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

// TestSnippets: the functions that docs/embedding.md shows are those of the examples, and those are as short as it says.
func TestSnippets(t *testing.T) {
	files, err := filepath.Glob("../examples/*/main.go")
	if err != nil || len(files) != 3 {
		t.Fatalf("got the examples %q, %v", files, err)
	}
	all := ""
	for _, name := range files {
		source := read(t, name)
		all += source
		if n := strings.Count(source, "\n"); n >= 150 {
			t.Errorf("%s has %d lines, want less than 150", name, n)
		}
	}
	shown := regexp.MustCompile("(?s)```go\n(func .*?)```").FindAllStringSubmatch(read(t, "../docs/embedding.md"), -1)
	if len(shown) != 3 {
		t.Errorf("the page shows %d functions, want 3", len(shown))
	}
	for _, m := range shown {
		if !strings.Contains(all, m[1]) {
			t.Errorf("no example has\n%s", m[1])
		}
	}
}
