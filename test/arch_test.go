package test

import (
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	module         = "github.com/natstomp/natstomp"
	sessionPackage = "connector/internal/session"

	maxFileLines      = 500
	maxCommentColumns = 120 // a tab counts as four columns
)

// TestArchitecture checks the imports and the sizes of all files in the module. It ignores build constraints,
// so it also covers the files for other platforms. It also checks that the architecture page lists each package.
func TestArchitecture(t *testing.T) {
	root := os.DirFS("..")
	packages := map[string]bool{}
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && isIgnoredDir(entry.Name()):
			return fs.SkipDir
		case path.Ext(name) != ".go":
			return nil
		}
		source, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		if err := checkFile(name, string(source)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if !strings.HasSuffix(name, "_test.go") {
			packages[path.Dir(name)] = true
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, pattern := range slices.Concat(layers...) {
		if !packages[pattern] && !strings.HasSuffix(pattern, "/...") {
			t.Errorf("layers lists %s, which does not exist", pattern)
		}
	}
	page := readFile(t, "../docs/architecture.md")
	for pkg := range packages {
		if isProduct(pkg) && !strings.Contains(page, "\n| `"+pkg+"` |") {
			t.Errorf("the list of packages in docs/architecture.md lacks %s", pkg)
		}
	}
}

func isProduct(pkg string) bool { return !isWithin(pkg, "test") && !isWithin(pkg, "examples") }

// isIgnoredDir reports whether a directory with this name holds no packages of the module.
func isIgnoredDir(name string) bool {
	return name[0] == '.' || name[0] == '_' || name == "testdata" || name == "vendor" || name == "node_modules"
}

// checkFile returns every rule that a Go file breaks. The name is relative to the root of the module.
func checkFile(name, source string) error {
	fileSet := token.NewFileSet()
	file, err := parser.ParseFile(fileSet, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	var errs []error
	if lines := strings.Count(source, "\n"); lines > maxFileLines {
		errs = append(errs, fmt.Errorf("got %d lines, want at most %d", lines, maxFileLines))
	}
	for _, spec := range file.Imports {
		importPath, err := strconv.Unquote(spec.Path.Value)
		errs = append(errs, err, checkImport(name, importPath))
	}
	if call := directFileRead.FindString(source); call != "" && !canReadFilesDirectly(name) {
		errs = append(errs, fmt.Errorf("%s...) bypasses connector/textfile, which reads the text files of users", call))
	}
	if call := fieldReflection.FindString(source); call != "" && isProductFile(name) && isWithin(name, "bridge") && !isWithin(name, fieldsPackage) {
		errs = append(errs, fmt.Errorf("%s...) bypasses %s, which reflects on nats-server", call, fieldsPackage))
	}
	for _, group := range file.Comments {
		if strings.HasPrefix(group.Text(), "Output:") {
			continue // The expected output of an example cannot be wrapped.
		}
		for _, comment := range group.List {
			start := fileSet.Position(comment.Pos())
			indent := source[start.Offset-start.Column+1 : start.Offset]
			width := 4*len(indent) + utf8.RuneCountInString(comment.Text)
			if strings.Trim(indent, "\t") == "" && width > maxCommentColumns {
				errs = append(errs, fmt.Errorf("line %d: the comment is wider than %d columns", start.Line, maxCommentColumns))
			}
		}
	}
	return errors.Join(errs...)
}

// fieldReflection matches the calls with which reflection on a value begins. Only bridge can import nats-server.
var fieldReflection = regexp.MustCompile(`\breflect\.(ValueOf|TypeOf|NewAt)\(`)

func isProductFile(name string) bool {
	return !strings.HasSuffix(name, "_test.go") && isProduct(path.Dir(name))
}

var directFileRead = regexp.MustCompile(`\b(os\.ReadFile|tls\.LoadX509KeyPair)\(`)

// canReadFilesDirectly reports whether the named file is outside the product, or reads what natstomp has stored.
func canReadFilesDirectly(name string) bool {
	return !isProductFile(name) ||
		matchesAny([]string{"bridge/internal/...", "bridge/dataformat/...", "bridge/limits_record.go", "bridge/broker/watermarks.go"}, name)
}

// checkImport returns an error if the named file may not import a package. Tests and examples may import any library
// and any package of the module that the go command allows.
func checkImport(name, importPath string) error {
	if importPath == "C" {
		return errors.New("cgo is not allowed")
	}
	pkg := path.Dir(name)
	if importPath == "unsafe" && isProductFile(name) && !matchesAny(unsafeImporters, name) {
		return errors.New("unsafeImporters does not let this file import unsafe")
	}
	firstPathElement, _, _ := strings.Cut(importPath, "/")
	if !strings.Contains(firstPathElement, ".") {
		return nil // A path without a domain name belongs to the standard library, which is always allowed.
	}
	if pkg == "test/natsserver" && !isWithin(importPath, "github.com/nats-io") {
		return fmt.Errorf("the tests in %s are bug reports for nats-server, and cannot import %s", pkg, importPath)
	}
	if !isProductFile(name) {
		return nil
	}
	if localPackage, ok := strings.CutPrefix(importPath, module+"/"); ok {
		if layer := layerOf(pkg); layer < 0 || layerOf(localPackage) < layer {
			return fmt.Errorf("layers does not let %s import %s", pkg, localPackage)
		}
		return nil
	}
	library := ""
	for candidate := range importersByLibrary {
		if isWithin(importPath, candidate) && len(candidate) > len(library) {
			library = candidate
		}
	}
	if !matchesAny(importersByLibrary[library], pkg) {
		return fmt.Errorf("importersByLibrary does not let %s import %s", pkg, importPath)
	}
	return nil
}

// isWithin reports whether pkg is dir or a package below it.
func isWithin(pkg, dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") }

// layerOf returns the index of a package's entry in layers, or -1.
func layerOf(pkg string) int {
	return slices.IndexFunc(layers, func(patterns []string) bool { return matchesAny(patterns, pkg) })
}

func matchesAny(patterns []string, pkg string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		dir, includesSubpackages := strings.CutSuffix(pattern, "/...")
		return pattern == pkg || includesSubpackages && isWithin(pkg, dir)
	})
}

// TestImportRules checks that the import rules allow or forbid the most important imports as intended.
func TestImportRules(t *testing.T) {
	for _, tt := range []struct {
		file, imported string
		allowed        bool
	}{
		{"cmd/natstomp/a.go", module + "/connector", true},
		{"connector/a.go", module + "/connector/internal/metrics", true},
		{"connector/a.go", module + "/policies", false},
		{sessionPackage + "/a.go", module + "/connector", false},
		{sessionPackage + "/a.go", module + "/connector/internal/connections", false},
		{sessionPackage + "/a.go", module + "/connector/internal/operator", false},
		{"connector/frame/a.go", module + "/router", false},
		{"connector/config/a.go", module + "/router", false},
		{"bridge/a.go", module + "/router", true},
		{"bridge/a.go", module + "/connector/frame", true},
		{"bridge/a.go", module + "/connector", false},
		{"bridge/a_test.go", module + "/connector", true},
		{"bridge/stream/a.go", module + "/bridge", false},
		{"bridge/queue/a.go", module + "/bridge", false},
		{"bridge/message/a.go", module + "/bridge/broker", false},
		{"bridge/a.go", module + "/authz", false},
		{"bridge/a.go", module + "/unlisted", false},
		{"unlisted/a.go", module + "/router", false},
		{"examples/hello/a.go", module + "/connector", true},

		{"router/a.go", "strings", true},
		{"router/a.go", "golang.org/x/text/unicode/norm", false},
		{"bridge/a.go", "github.com/nats-io/nats.go/jetstream", true},
		{"bridge/a.go", "github.com/nats-io/nats-server/v2/server", false},
		{"bridge/broker/a.go", "github.com/nats-io/nats-server/v2/server", true},
		{"bridge/broker/a.go", "C", false},
		{"bridge/broker/a.go", "unsafe", false},
		{"cmd/natstomp/a.go", "unsafe", false},
		{fieldsPackage + "/a.go", "unsafe", true},
		{sessionPackage + "/a.go", "github.com/nats-io/nats.go", false},
		{"connector/a.go", "github.com/prometheus/client_golang/prometheus", true},
		{"connector/a.go", "go.opentelemetry.io/otel/sdk/trace", false},
		{"connector/a.go", "github.com/go-stomp/stomp/v3", false},
		{"cmd/natstomp/internal/cli/a.go", "github.com/spf13/cobra", true},
		{"cmd/natstomp/internal/cli/a.go", "golang.org/x/terminal", false},
		{"test/interop/a.go", "github.com/go-stomp/stomp/v3", true},
		{"test/natsserver/a_test.go", module + "/test/fixture/poll", false},
	} {
		if err := checkImport(tt.file, tt.imported); (err == nil) != tt.allowed {
			t.Errorf("%s imports %s: got %v, want allowed = %v", tt.file, tt.imported, err, tt.allowed)
		}
	}
}

func TestOnlyOnePackageReflectsOnServer(t *testing.T) {
	for name, isAllowed := range map[string]bool{"bridge/broker/a.go": false, "bridge/a.go": false, fieldsPackage + "/a.go": true} {
		if err := checkFile(name, "package a\nvar v = reflect.ValueOf(srv)"); (err == nil) != isAllowed {
			t.Errorf("%s: got %v, want allowed = %v", name, err, isAllowed)
		}
	}
}

// TestSizeRules checks that each size limit accepts its maximum and rejects one more.
func TestSizeRules(t *testing.T) {
	checkSource := func(source string) error { return checkFile("a/a.go", "package a\n"+source) }
	for _, tt := range []struct {
		name  string
		limit int
		check func(n int) error
	}{
		{"file lines", maxFileLines, func(n int) error { return checkSource(strings.Repeat("\n", n-1)) }},
		{"comment columns", maxCommentColumns, func(n int) error { return checkSource("\t" + strings.Repeat("/", n-4)) }},
	} {
		if err := tt.check(tt.limit); err != nil {
			t.Errorf("%s, %d: got %v, want no error", tt.name, tt.limit, err)
		}
		if err := tt.check(tt.limit + 1); err == nil {
			t.Errorf("%s, %d: got no error", tt.name, tt.limit+1)
		}
	}
}
