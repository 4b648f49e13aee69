package test

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite testdata/api.txt and the tables of docs/reference/compatibility.md")

// TestSupportedAPI compares the exported names of the supported packages with testdata/api.txt, so that the API does
// not change by accident. After an intended change, run go test ./test -run SupportedAPI -update.
func TestSupportedAPI(t *testing.T) {
	const goldenFile = "testdata/api.txt"
	var got []string
	for _, dir := range []string{"connector", "connector/config"} {
		got = append(got, exportedNames(t, dir)...)
	}
	slices.Sort(got)
	if *update {
		if err := os.WriteFile(goldenFile, []byte(strings.Join(got, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want := strings.Fields(readFile(t, goldenFile))
	for _, name := range got {
		if !slices.Contains(want, name) {
			t.Errorf("%s is exported but not in %s", name, goldenFile)
		}
	}
	for _, name := range want {
		if !slices.Contains(got, name) {
			t.Errorf("%s is in %s but no longer exported", name, goldenFile)
		}
	}
}

// exportedNames returns the exported names of the package in dir, as "package.Name" or "package.Type.Member".
func exportedNames(t *testing.T, dir string) (names []string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join("..", dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	add := func(parts ...string) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !token.IsExported(part) }) {
			names = append(names, filepath.Base(dir)+"."+strings.Join(parts, "."))
		}
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.FuncDecl:
				if node.Recv == nil {
					add(node.Name.Name)
				} else {
					add(strings.TrimPrefix(types.ExprString(node.Recv.List[0].Type), "*"), node.Name.Name)
				}
			case *ast.ValueSpec:
				for _, name := range node.Names {
					add(name.Name)
				}
			case *ast.TypeSpec:
				add(node.Name.Name)
				for _, member := range memberNames(node.Type) {
					add(node.Name.Name, member)
				}
			default:
				return true
			}
			return false
		})
	}
	return names
}

// memberNames returns the names of the fields of a struct type or the methods of an interface type.
func memberNames(typ ast.Expr) (names []string) {
	var members []*ast.Field
	switch typ := typ.(type) {
	case *ast.StructType:
		members = typ.Fields.List
	case *ast.InterfaceType:
		members = typ.Methods.List
	}
	for _, member := range members {
		if len(member.Names) == 0 { // A member without a name is an embedded type.
			names = append(names, types.ExprString(member.Type))
		}
		for _, name := range member.Names {
			names = append(names, name.Name)
		}
	}
	return names
}
