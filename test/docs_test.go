package test

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// repositoryFiles returns the paths of the files that have one of the extensions, relative to this directory. It
// includes the files in testdata directories.
func repositoryFiles(t *testing.T, extensions ...string) []string {
	t.Helper()
	var files []string
	err := filepath.WalkDir("..", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != ".." && entry.Name() != "testdata" && isIgnoredDir(entry.Name()):
			return fs.SkipDir
		case slices.Contains(extensions, filepath.Ext(path)):
			files = append(files, filepath.ToSlash(path))
		}
		return nil
	})
	if err != nil || len(files) == 0 {
		t.Fatalf("found no %v files: %v", extensions, err)
	}
	return files
}

// markdownFiles returns the paths of the repository's Markdown pages. It omits the Markdown files in testdata, which
// are parts of generated pages.
func markdownFiles(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(repositoryFiles(t, ".md"), func(path string) bool { return strings.Contains(path, "/testdata/") })
}

// TestDocLinks checks that docs/README.md links to every other page in docs, and that every link within the repository
// points to an existing file and heading.
func TestDocLinks(t *testing.T) {
	indexPage := readFile(t, "../docs/README.md")
	// The pattern skips link targets that contain a colon, because those are external URLs.
	linkPattern := regexp.MustCompile(`\]\(([^):]*?)(?:#([^)]*))?\)`)
	proseByPage, anchorsByPage := map[string]string{}, map[string]map[string]bool{}
	for _, page := range markdownFiles(t) {
		proseByPage[page] = readProse(t, page)
		anchorsByPage[page] = headingAnchors(proseByPage[page])
	}
	for page, prose := range proseByPage {
		if name, isInDocs := strings.CutPrefix(page, "../docs/"); isInDocs && name != "README.md" && !strings.Contains(indexPage, "("+name+")") {
			t.Errorf("docs/README.md has no link to %s", name)
		}
		for _, m := range linkPattern.FindAllStringSubmatch(prose, -1) {
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", page, err)
			} else if m[2] != "" && !anchorsByPage[target][m[2]] {
				t.Errorf("%s: %s has no heading #%s", page, target, m[2])
			}
		}
	}
}

// TestCodeNamesExistingPages checks that the pages that comments, help texts and configuration files refer to exist.
func TestCodeNamesExistingPages(t *testing.T) {
	pagePattern := regexp.MustCompile(`\bdocs/[\w/-]+\.md\b`)
	for _, path := range repositoryFiles(t, ".go", ".js", ".txt", ".yaml", ".yml", ".csv", ".conf") {
		for _, page := range pagePattern.FindAllString(readFile(t, path), -1) {
			if _, err := os.Stat(filepath.Join("..", page)); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
	}
}

// TestSiteURLs checks that each URL of the documentation site names an existing page and heading.
func TestSiteURLs(t *testing.T) {
	urlPattern := regexp.MustCompile(`natstomp\.github\.io/natstomp/([\w/-]*(?:\.\w+)?)(?:#([\w-]+))?`)
	for _, path := range repositoryFiles(t, ".go", ".js", ".html", ".md", ".txt", ".yaml", ".yml") {
		for _, m := range urlPattern.FindAllStringSubmatch(readFile(t, path), -1) {
			page := "../docs/" + cmp.Or(strings.TrimSuffix(m[1], "/"), "README") + ".md"
			if _, err := os.Stat(page); err != nil {
				t.Errorf("%s: %v", path, err)
			} else if m[2] != "" && !headingAnchors(readProse(t, page))[m[2]] {
				t.Errorf("%s: %s has no heading #%s", path, page, m[2])
			}
		}
	}
}

func TestReadmeIsShort(t *testing.T) {
	const maxLines = 150
	if lines := strings.Count(readFile(t, "../README.md"), "\n"); lines > maxLines {
		t.Errorf("the README has %d lines, want at most %d", lines, maxLines)
	}
}

// readProse returns a Markdown file without its fenced code blocks.
func readProse(t *testing.T, file string) string {
	t.Helper()
	return regexp.MustCompile("(?ms)^ *```.*?^ *```$").ReplaceAllString(readFile(t, file), "")
}

// headingAnchors returns the anchor names that GitHub generates for the headings of a page.
func headingAnchors(page string) map[string]bool {
	names := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(page, -1) {
		name := regexp.MustCompile(`[^\p{L}\p{N} _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		names[strings.ReplaceAll(name, " ", "-")] = true
	}
	return names
}

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestDocumentedDefaults checks that the defaults mentioned in the docs, such as "`limits.body` (4 MiB)", agree with
// docs/reference/configuration.md. In a broker's migration guide, the values of its profile take precedence.
func TestDocumentedDefaults(t *testing.T) {
	defaults := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z_.]+)` \\| [a-z]+ \\| `([^`]+)` \\|").FindAllStringSubmatch(readFile(t, "../docs/reference/configuration.md"), -1) {
		defaults[m[1]] = m[2]
	}
	profileValues := map[[2]string]string{} // by page and key
	profileRow := regexp.MustCompile("(?m)^\\| `([a-z_.]+)` \\|.*\\| (?:`([^`]+)`.*)?\\| (?:`([^`]+)`.*)?\\|$")
	for _, m := range profileRow.FindAllStringSubmatch(readFile(t, "../docs/reference/profiles.md"), -1) {
		profileValues[[2]string{"../docs/migrate/activemq.md", m[1]}] = m[2]
		profileValues[[2]string{"../docs/migrate/rabbitmq.md", m[1]}] = m[3]
	}
	const keyPattern, valuePattern = "`([a-z_]+\\.[a-z_.]+)`", `(\d[\d,]*(?: (?:KiB|MiB|GiB|bytes|ms|s|seconds?|min|minutes?|h|hours?)\b)?)`
	toSettingSyntax := strings.NewReplacer(",", "", " bytes", "", " seconds", "s", " second", "s",
		" minutes", "m", " minute", "m", " min", "m", " hours", "h", " hour", "h", " ", "")
	checkedDefaultCount := 0
	checkDefault := func(page, key, value string) {
		want, ok := defaults[key]
		if !ok {
			return // The setting has no default.
		}
		want = cmp.Or(profileValues[[2]string{page, key}], want)
		checkedDefaultCount++
		if got := toSettingSyntax.Replace(value); got != want {
			t.Errorf("%s: the default of %s is %s, not %s", page, key, want, value)
		}
	}
	for _, page := range markdownFiles(t) {
		text := strings.Join(strings.Fields(readFile(t, page)), " ")
		for _, m := range regexp.MustCompile(keyPattern+` \(`+valuePattern+`[,;)]`).FindAllStringSubmatch(text, -1) {
			checkDefault(page, m[1], m[2])
		}
		for _, m := range regexp.MustCompile(`(?:\(|\| )`+valuePattern+`(?:, | \| )`+keyPattern).FindAllStringSubmatch(text, -1) {
			checkDefault(page, m[2], m[1])
		}
		for _, m := range regexp.MustCompile(`[ (]`+valuePattern+`[^.;:|()]{0,30} \(`+keyPattern+`\)`).FindAllStringSubmatch(text, -1) {
			checkDefault(page, m[2], m[1])
		}
	}
	if checkedDefaultCount < 20 {
		t.Errorf("only %d defaults were found", checkedDefaultCount)
	}
}

// TestArchitecturePagePaths checks that the files and directories named in docs/architecture.md and
// docs/nats-server.md exist. In a table row, a file name without a directory refers to the directory of the path before
// it.
func TestArchitecturePagePaths(t *testing.T) {
	pathPattern := regexp.MustCompile("`((?:authz|bridge|cmd|connector|router|test)/[\\w./]*|\\w+\\.(?:go|js|yaml))`")
	pathCount := 0
	for line := range strings.Lines(readFile(t, "../docs/architecture.md") + readFile(t, "../docs/nats-server.md")) {
		dir := ""
		for _, m := range pathPattern.FindAllStringSubmatch(line, -1) {
			path := m[1]
			switch {
			case strings.Contains(path, "/"):
				dir = filepath.Dir(path)
			case strings.HasPrefix(line, "|"):
				path = filepath.Join(dir, path)
			default:
				continue
			}
			pathCount++
			if _, err := os.Stat(filepath.Join("..", path)); err != nil {
				t.Error(err)
			}
		}
	}
	if pathCount == 0 {
		t.Fatal("the page names no paths")
	}
}

// TestAssumptionsNameTests checks that the tests on docs/nats-server.md exist, that each row ends with a test or a
// reason, and that the page lists all tests of test/natsserver.
func TestAssumptionsNameTests(t *testing.T) {
	page, existing := readFile(t, "../docs/nats-server.md"), map[string]bool{}
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	for _, path := range repositoryFiles(t, ".go") {
		for _, m := range declaration.FindAllStringSubmatch(readFile(t, path), -1) {
			existing[m[1]] = true
			if strings.HasPrefix(path, "../test/natsserver/") && !strings.Contains(page, "`"+m[1]+"`") {
				t.Errorf("the page lacks %s", m[1])
			}
		}
	}
	for _, m := range regexp.MustCompile("`(Test\\w+)`").FindAllStringSubmatch(page, -1) {
		if !existing[m[1]] {
			t.Errorf("%s does not exist", m[1])
		}
	}
	lastCell := regexp.MustCompile("\\| (Test|`Test\\w+`[^|]*|None: [^|]+) \\|\n")
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "| ") && !lastCell.MatchString(line) {
			t.Errorf("this row ends with neither a test nor \"None: \" and a reason: %s", line)
		}
	}
}
