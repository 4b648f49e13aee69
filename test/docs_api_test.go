package test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestMigrationPageUsesRealNames checks that the settings and Go names in the migration guide for embedded brokers
// exist. It reads the last column of each table, because the other columns have the other brokers' names.
func TestMigrationPageUsesRealNames(t *testing.T) {
	// knownGoNames holds the Go names that the page may use.
	knownGoNames := map[string]bool{}
	for _, name := range append(exportedNames(t, "connector"), exportedNames(t, "connector/config")...) {
		knownGoNames[name[strings.LastIndex(name, ".")+1:]] = true
	}
	configurationPage := readFile(t, "../docs/reference/configuration.md")
	inlineCodePattern := regexp.MustCompile("`([^`]+)`")
	checkedNameCount := 0
	for line := range strings.Lines(readFile(t, "../docs/migrate/embedded-brokers.md")) {
		if !strings.HasPrefix(line, "| ") {
			continue
		}
		cells := strings.Split(line, "| ")
		for _, m := range inlineCodePattern.FindAllStringSubmatch(cells[len(cells)-1], -1) {
			if settingPattern := regexp.MustCompile(`^[a-z_]+\.[a-z_.]+$`); settingPattern.MatchString(m[1]) {
				checkedNameCount++
				if !strings.Contains(configurationPage, "`"+m[1]+"`") && !strings.Contains(configurationPage, "`"+m[1]+".") {
					t.Errorf("there is no setting %s", m[1])
				}
				continue
			}
			for _, name := range regexp.MustCompile(`\b[A-Z][A-Za-z]+\b`).FindAllString(regexp.MustCompile(`"[^"]*"`).ReplaceAllString(m[1], ""), -1) {
				checkedNameCount++
				if !knownGoNames[name] {
					t.Errorf("there is no %s in package connector", name)
				}
			}
		}
	}
	if checkedNameCount < 60 {
		t.Errorf("only %d names were found", checkedNameCount)
	}
}

// TestEmbeddingPageQuotesExamples checks that each Go code block in docs/guides/embedding.md matches the code in
// examples, apart from indentation. It also checks that the examples stay short.
func TestEmbeddingPageQuotesExamples(t *testing.T) {
	files, err := filepath.Glob("../examples/*/main.go")
	if err != nil || len(files) != 4 {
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
