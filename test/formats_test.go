package test

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/printer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const formatsFile = "testdata/formats.txt"

const formatsAdvice = `
Earlier releases have stored these formats, and use them with this build during a rolling upgrade.
  - A new line (+) is compatible if an older node may ignore it, and if this build accepts data without it. A new field
    is then zero. Add the lines with: go test ./test -run FrozenFormats -update
  - A missing line (-) breaks old data or old nodes, unless only a Go name that is not encoded has changed, or the line
    concerns neither stored data nor other nodes. Delete such a line by hand. Otherwise undo the change, and add a new
    field, value or subject beside the old one. gob encodes the names of fields, and so does JSON without a tag.
  - If an older release would misread the new data, also raise Current in bridge/dataformat and add a step there.
    Raise formatVersion in bridge/backup only if the file or the manifest of a backup changes.`

// TestFrozenFormats finds in the source code what natstomp stores or sends to other nodes, and compares it with
// testdata/formats.txt, which has these kinds of lines:
//   - gob, json, fmt: each type that is encoded, and all types and fields that it contains
//   - const, literal: subjects, headers, metadata keys, the names of streams and files, and the values of enumerations
//   - code, func: the source code of digests, and of formats that are built by hand
//
// The flag -update only adds lines. TestReleases in bridge/backup reads real data of each release.
func TestFrozenFormats(t *testing.T) {
	t.Parallel()
	got, want := findFormats(t), slices.Collect(strings.Lines(readFile(t, formatsFile)))
	if *update {
		want = slices.Compact(slices.Sorted(slices.Values(slices.Concat(want, got))))
		if err := os.WriteFile(formatsFile, []byte(strings.Join(want, "")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if diff := linesNotIn(got, want, "- ") + linesNotIn(want, got, "+ "); diff != "" {
		t.Errorf("the code differs from test/%s:\n%s%s", formatsFile, diff, formatsAdvice)
	}
}

// TestSubjectsBetweenNodes checks that the architecture page lists exactly the internal subjects of formatsFile.
func TestSubjectsBetweenNodes(t *testing.T) {
	findAll := func(pattern, text string) (subjects []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			subjects = append(subjects, match[1]+"\n")
		}
		return subjects
	}
	_, table, _ := strings.Cut(readFile(t, "../docs/architecture.md"), "\n## Subjects between nodes\n")
	table, _, _ = strings.Cut(table, "\n## ")
	firstColumn := strings.Join(findAll(`(?m)^\|([^|]+)`, table), "")
	listed := findAll("`([a-z_.]+)[^`]*`", firstColumn)
	used := findAll(`"_natstomp\.([a-z_.]+)`, readFile(t, formatsFile))
	// These are inboxes, the subjects of streams, and prefixes or examples of the listed subjects.
	unlisted := findAll(`(\S+)`, "_inbox a. barrier. probe. health once. redo. topics durable_topics nodes. dispatch. users.nobody "+
		"format migration. restoring. default_host limits")
	if diff := linesNotIn(used, listed, "- ") + linesNotIn(slices.Concat(listed, unlisted), used, "+ "); diff != "" {
		t.Errorf("in docs/architecture.md, remove (-) or add (+) these subjects between nodes:\n%s", diff)
	}
}

// linesNotIn returns those of the lines that known lacks, each after the prefix.
func linesNotIn(known, lines []string, prefix string) (text string) {
	for _, line := range lines {
		if !slices.Contains(known, line) {
			text += prefix + line
		}
	}
	return text
}

var (
	// formatSource matches the files that can store data or talk to other nodes. Only package bridge and those below
	// it may import nats.go. otherSource matches the exceptions.
	formatSource = regexp.MustCompile(`^(bridge/|router/\w+\.go|authz/authorizer|connector/(setting_digests|auth/(admin_token|users)|internal/(operator/|headers/durable)))`)
	otherSource  = regexp.MustCompile(`^bridge/(warning/|broker/api\.go)|_(linux|other)\.go`)
	// encodingFunc matches the functions that encode or decode their last argument by reflection.
	encodingFunc = regexp.MustCompile(`encoding/(json|gob)\b.*\.(Marshal|MarshalIndent|Unmarshal|Encode|Decode)$`)
	// layoutFunc matches the functions that build a digest, a binary format, a file, a header or a response.
	layoutFunc = regexp.MustCompile(`^(crypto/sha\d+|hash/\w+)\.(Sum|New|Checksum)|^hash\.Hash.*Write$|` +
		`encoding/(binary|hex|base\d+).*\.(Append|Put|EncodeTo)|\.(NameHash|WriteFile|SetHeader|Respond)$`)
	// handwrittenFormat matches one side, the encoder or the decoder, of each text format that has its own function.
	// Add new ones here. Other tests check that both sides agree.
	handwrittenFormat = regexp.MustCompile(`(dispatch\.encodeDelivery|rpc\.(replySubject|timeoutFromReplySubject)|\.handleUsageNotice|` +
		`nodestore\.formatValidFrom|StartPosition\)\.String|connector\.settingDigest)$`)
	metadataEntry = regexp.MustCompile(`[mM]etadata\[`)
	// nameFunc matches the functions whose literal arguments are names, or parts of names.
	nameFunc = regexp.MustCompile(`^fmt\.(Sprint|Append)|filepath\.Join|\.(Queue|Chan)?(Subscribe|Publish|Request)|Subject$`)
	// ownName matches the strings that are frozen wherever they appear. anyName matches those that are frozen in a
	// concatenation or as an argument of a nameFunc. It skips sentences, and the subjects of the JetStream API.
	ownName = regexp.MustCompile(`^[\w./-]*(?i:stomp)[-_.]\S*$|^natstomp journal$`)
	anyName = regexp.MustCompile(`^[^\s"^(]*[a-z%][^\s"]*$`)
)

// formatFinder collects the lines of formatsFile.
type formatFinder struct {
	types.Info
	lines map[string]bool
	// arguments has the expressions that are passed for each parameter, and typeArguments the same for type parameters.
	arguments     map[types.Object][]ast.Expr
	typeArguments map[types.Object][]types.Type
	// encoded has the encoding of each expression that is passed to an encodingFunc.
	encoded map[ast.Expr]string
	files   *token.FileSet
}

func findFormats(t *testing.T) []string {
	f := &formatFinder{
		Info: types.Info{
			Types: map[ast.Expr]types.TypeAndValue{}, Instances: map[*ast.Ident]types.Instance{},
			Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		},
		lines: map[string]bool{}, encoded: map[ast.Expr]string{}, files: token.NewFileSet(),
		arguments: map[types.Object][]ast.Expr{}, typeArguments: map[types.Object][]types.Type{},
	}
	for _, file := range checkTypes(t, f.files, &f.Info) {
		if name := f.files.Position(file.Pos()).Filename; formatSource.MatchString(name) && !otherSource.MatchString(name) {
			ast.Inspect(file, f.visit)
		}
	}
	for value, encoding := range f.encoded {
		f.addValue(encoding, value)
	}
	return slices.Sorted(maps.Keys(f.lines))
}

// add adds a line for the package that contains pos, and reports whether the line is new.
func (f *formatFinder) add(pos token.Pos, format string, args ...any) (isNew bool) {
	text := strings.TrimSpace(strings.ReplaceAll(fmt.Sprintf(format, args...), module+"/", ""))
	line := path.Dir(f.files.Position(pos).Filename) + ": " + text + "\n"
	isNew, f.lines[line] = !f.lines[line], true
	return isNew
}

// addLiterals adds those of the expressions that are string literals or constant sums, and match the pattern.
func (f *formatFinder) addLiterals(pattern *regexp.Regexp, list ...ast.Expr) {
	for _, expr := range list {
		switch expr.(type) {
		case *ast.BasicLit, *ast.BinaryExpr:
			if v := f.Types[expr].Value; v != nil && v.Kind() == constant.String && pattern.MatchString(constant.StringVal(v)) {
				f.add(expr.Pos(), "literal %s", v.ExactString())
			}
		}
	}
}

// isName reports whether c is a character, or a string that is neither a sentence nor a number such as a version.
func isName(c *types.Const) bool {
	if c.Val().Kind() != constant.String {
		return c.Type() == types.Typ[types.UntypedRune]
	}
	text := constant.StringVal(c.Val())
	return !strings.Contains(text, " ") && strings.Trim(text, "0123456789.") != "" || ownName.MatchString(text)
}

func (f *formatFinder) visit(node ast.Node) bool {
	switch node := node.(type) {
	case *ast.BasicLit:
		f.addLiterals(ownName, node)
	case *ast.BinaryExpr:
		if node.Op == token.ADD {
			f.addLiterals(ownName, node)
			f.addLiterals(anyName, node.X, node.Y)
		}
	case *ast.AssignStmt:
		if slices.ContainsFunc(node.Lhs, func(e ast.Expr) bool { return metadataEntry.MatchString(types.ExprString(e)) }) {
			f.addCode("code", node)
		}
	case *ast.FuncDecl:
		if handwrittenFormat.MatchString(f.Defs[node.Name].(*types.Func).FullName()) {
			f.addCode("func "+node.Name.Name, node.Body)
		}
	case *ast.ValueSpec:
		for _, name := range node.Names {
			if c, ok := f.Defs[name].(*types.Const); ok && isName(c) {
				f.add(c.Pos(), "const %s = %s", c.Name(), c.Val().ExactString())
			}
		}
		_, isVar := f.Defs[node.Names[0]].(*types.Var)
		return isVar
	case *ast.Ident:
		if fn, ok := f.Uses[node].(*types.Func); ok {
			for i := range f.Instances[node].TypeArgs.Len() {
				param := fn.Signature().TypeParams().At(i).Obj()
				f.typeArguments[param] = append(f.typeArguments[param], f.Instances[node].TypeArgs.At(i))
			}
		}
	case *ast.CallExpr:
		f.visitCall(node)
	}
	return true
}

func (f *formatFinder) visitCall(call *ast.CallExpr) {
	id, _ := call.Fun.(*ast.Ident)
	selector, isSelector := call.Fun.(*ast.SelectorExpr)
	if isSelector {
		id = selector.Sel
	}
	fn, ok := f.Uses[id].(*types.Func)
	if !ok {
		return
	}
	for i, arg := range call.Args[:min(len(call.Args), fn.Signature().Params().Len())] {
		param := fn.Origin().Signature().Params().At(i)
		f.arguments[param] = append(f.arguments[param], arg)
	}
	name := fn.FullName()
	if isSelector && fn.Signature().Recv() != nil {
		name = f.TypeOf(selector.X).String() + "." + fn.Name() // The Write of a hash would be that of io.Writer.
	}
	if match := encodingFunc.FindStringSubmatch(name); match != nil {
		f.encoded[call.Args[len(call.Args)-1]] = match[1]
	} else if nameFunc.MatchString(name) {
		f.addLiterals(anyName, call.Args...)
	} else if layoutFunc.MatchString(name) {
		f.addCode("code", call)
	}
}

// addCode adds the source text of code, the numbers that it refers to, and the types that it passes to package fmt.
func (f *formatFinder) addCode(label string, code ast.Node) {
	var text strings.Builder
	_ = printer.Fprint(&text, f.files, code) // A Builder never fails.
	f.add(code.Pos(), "%s %s", label, strings.Join(strings.Fields(text.String()), " "))
	for node := range ast.Preorder(code) {
		id, _ := node.(*ast.Ident)
		if c, ok := f.Uses[id].(*types.Const); ok && c.Type() == types.Typ[types.UntypedInt] && isWithin(c.Pkg().Path(), module) {
			f.add(c.Pos(), "const %s = %s", c.Name(), c.Val().ExactString())
		} else if call, ok := node.(*ast.CallExpr); ok && strings.HasPrefix(types.ExprString(call.Fun), "fmt.") {
			for _, arg := range call.Args {
				f.addType("fmt", f.TypeOf(arg))
			}
		}
	}
}

// addValue adds the type of an encoded value. For a parameter of type any, it adds the types of the arguments instead.
func (f *formatFinder) addValue(encoding string, value ast.Expr) {
	if id, ok := value.(*ast.Ident); ok && types.IsInterface(f.TypeOf(id)) && f.arguments[f.Uses[id]] != nil {
		for _, arg := range f.arguments[f.Uses[id]] {
			f.addValue(encoding, arg)
		}
		return
	}
	for pending := []types.Type{f.TypeOf(value)}; len(pending) > 0; pending = pending[1:] {
		switch typ := pending[0].(type) {
		case *types.Pointer:
			pending = append(pending, typ.Elem())
		case *types.TypeParam:
			pending = append(pending, f.typeArguments[typ.Obj()]...)
		default:
			f.add(value.Pos(), "%s value %s", encoding, typ)
			f.addType(encoding, typ)
		}
	}
}

// addType adds the types of this module that typ contains. Other modules keep their own types compatible.
func (f *formatFinder) addType(encoding string, typ types.Type) {
	switch typ := types.Unalias(typ).(type) {
	case *types.Map:
		f.addType(encoding, typ.Key())
		f.addType(encoding, typ.Elem())
	case interface{ Elem() types.Type }:
		f.addType(encoding, typ.Elem())
	case *types.Struct:
		for field := range typ.Fields() {
			if field.Exported() || field.Embedded() {
				f.addType(encoding, field.Type())
			}
		}
	case *types.Named:
		if pkg := typ.Obj().Pkg(); pkg != nil && isWithin(pkg.Path(), module) && f.addNamedType(encoding, typ) {
			f.addType(encoding, typ.Underlying())
		}
	}
}

// addNamedType adds the fields, the constants and the encoding methods of typ, and reports whether typ is new.
func (f *formatFinder) addNamedType(encoding string, typ *types.Named) (isNew bool) {
	pos, prefix, scope := typ.Obj().Pos(), encoding+" "+typ.Obj().Name(), typ.Obj().Pkg().Scope()
	if s, ok := typ.Underlying().(*types.Struct); ok && encoding != "fmt" {
		for i := range s.NumFields() {
			if field := s.Field(i); field.Embedded() {
				isNew = f.add(pos, "%s embeds %s %s", prefix, field.Type(), s.Tag(i))
			} else if field.Exported() {
				isNew = f.add(pos, "%s.%s %s %s", prefix, field.Name(), field.Type(), s.Tag(i))
			}
		}
	} else {
		isNew = f.add(pos, "%s is %s", prefix, typ.Underlying())
	}
	for _, name := range scope.Names() {
		if c, ok := scope.Lookup(name).(*types.Const); ok && c.Type() == typ && !strings.HasSuffix(name, "TableSize") {
			f.add(pos, "const %s = %s", name, c.Val().ExactString())
		}
	}
	for method := range typ.Methods() {
		if name := method.Name(); strings.Contains(name, "arshal") || strings.HasPrefix(name, "Gob") || encoding == "fmt" && name == "String" {
			f.add(pos, "%s has the method %s", prefix, name)
		}
	}
	return isNew
}

// importerFunc implements types.Importer.
type importerFunc func(importPath string) (*types.Package, error)

func (f importerFunc) Import(importPath string) (*types.Package, error) { return f(importPath) }

// checkTypes parses and type-checks package connector and its dependencies in this module, and returns their files.
func checkTypes(t *testing.T, fileSet *token.FileSet, info *types.Info) (files []*ast.File) {
	out, err := exec.Command("go", "list", "-deps", "-export", "-f", `{{.ImportPath}}|{{.Export}}|{{join .GoFiles " "}}`, "../connector").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	exportFiles, checked := map[string]string{}, map[string]*types.Package{}
	compiled := importer.ForCompiler(fileSet, "gc", func(importPath string) (io.ReadCloser, error) { return os.Open(exportFiles[importPath]) })
	config := types.Config{Importer: importerFunc(func(importPath string) (*types.Package, error) {
		if pkg := checked[importPath]; pkg != nil {
			return pkg, nil
		}
		return compiled.Import(importPath)
	})}
	for line := range strings.Lines(string(out)) { // Each package comes after its dependencies.
		fields, first := strings.Split(line, "|"), len(files)
		dir, isLocal := strings.CutPrefix(fields[0], module+"/")
		if exportFiles[fields[0]] = fields[1]; !isLocal {
			continue
		}
		for name := range strings.FieldsSeq(fields[2]) {
			file, err := parser.ParseFile(fileSet, dir+"/"+name, readFile(t, "../"+dir+"/"+name), parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
		if checked[fields[0]], err = config.Check(fields[0], fileSet, files[first:], info); err != nil {
			t.Fatal(err)
		}
	}
	return files
}
