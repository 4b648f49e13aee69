package test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestMigrationPagesUseRealNames checks that the settings and Go names in the migration guides for embedded
// brokers exist. It reads the tables, except for the first column, which has the other broker's names.
func TestMigrationPagesUseRealNames(t *testing.T) {
	pages := []string{"../docs/migrate/boxexpress.md", "../docs/migrate/ndigo.md", "../docs/migrate/stompbrokerjs.md"}
	// knownGoNames holds the Go names that the pages may use.
	knownGoNames := map[string]bool{}
	for _, name := range append(exportedNames(t, "connector"), exportedNames(t, "connector/config")...) {
		knownGoNames[name[strings.LastIndex(name, ".")+1:]] = true
	}
	configurationPage := readFile(t, "../docs/reference/configuration.md")
	inlineCodePattern := regexp.MustCompile("`([^`]+)`")
	for _, page := range pages {
		checkedNameCount := 0
		for line := range strings.Lines(readFile(t, page)) {
			cells := strings.Split(line, " | ")
			if !strings.HasPrefix(line, "| ") || len(cells) < 2 {
				continue
			}
			for _, m := range inlineCodePattern.FindAllStringSubmatch(strings.Join(cells[1:], " "), -1) {
				if settingPattern := regexp.MustCompile(`^[a-z_]+\.[a-z_.]+$`); settingPattern.MatchString(m[1]) {
					checkedNameCount++
					if !strings.Contains(configurationPage, "`"+m[1]+"`") && !strings.Contains(configurationPage, "`"+m[1]+".") {
						t.Errorf("%s: there is no setting %s", page, m[1])
					}
					continue
				}
				for _, name := range regexp.MustCompile(`\b[A-Z][A-Za-z]+\b`).FindAllString(regexp.MustCompile(`"[^"]*"`).ReplaceAllString(m[1], ""), -1) {
					checkedNameCount++
					if !knownGoNames[name] {
						t.Errorf("%s: there is no %s in package connector", page, name)
					}
				}
			}
		}
		if checkedNameCount < 20 {
			t.Errorf("%s: only %d names were found", page, checkedNameCount)
		}
	}
}

// TestEmbeddingPageQuotesExamples checks that each Go code block in docs/guides/embedding.md matches the code in
// examples, apart from indentation. It also checks that the examples stay short.
func TestEmbeddingPageQuotesExamples(t *testing.T) {
	files, err := filepath.Glob("../examples/*/main.go")
	if err != nil || len(files) != 3 {
		t.Fatalf("got the examples %q, %v", files, err)
	}
	allExampleSource := ""
	for _, name := range files {
		source := readFile(t, name)
		allExampleSource += source
		if n := strings.Count(source, "\n"); n >= 150 {
			t.Errorf("%s has %d lines, want less than 150", name, n)
		}
	}
	page := readFile(t, "../docs/guides/embedding.md")
	codeBlocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(page, -1)
	if len(codeBlocks) != 6 {
		t.Errorf("the page has %d Go code blocks, want 6", len(codeBlocks))
	}
	for _, m := range codeBlocks {
		if !strings.Contains(strings.ReplaceAll(allExampleSource, "\t", ""), strings.ReplaceAll(m[1], "\t", "")) {
			t.Errorf("no example has\n%s", m[1])
		}
	}
}
