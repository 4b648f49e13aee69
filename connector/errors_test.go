package connector_test

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector"
)

// TestErrorText checks that a NATS error is reported to the client with a generic description. The original error text
// must stay hidden, because it may contain stream names and file paths.
func TestErrorText(t *testing.T) {
	t.Parallel()
	storageFullErr := &jetstream.APIError{Code: 500, ErrorCode: 10047, Description: "insufficient storage in /var/lib"}
	sealedStreamErr := &jetstream.APIError{Code: 400, ErrorCode: 10109, Description: "invalid operation on sealed stream"}
	for _, tt := range []struct {
		err            error
		want           string
		wantKnownError bool
	}{
		{fmt.Errorf("creating stream Q_x: %w", storageFullErr), "NATS rejected the operation (JetStream error 10047)", false},
		{fmt.Errorf("storing in Q_x: %w", sealedStreamErr), "NATS rejected the operation because the stream is sealed (JetStream error 10109)", false},
		{fmt.Errorf("creating stream Q_x: %w", context.DeadlineExceeded), "NATS is not available, try again later", true},
		{fmt.Errorf("storing in Q_x: %w", stream.ErrQueueFull), "queue full", true},
		{errors.New("open /var/lib: no such file"), "internal error", false},
	} {
		got, isKnownError := connector.ErrorText(tt.err)
		if got != tt.want || isKnownError != tt.wantKnownError {
			t.Errorf("%v: got %q, %t, want %q, %t", tt.err, got, isKnownError, tt.want, tt.wantKnownError)
		}
	}
}

// TestErrorTextsNeedNoEscaping checks that the error messages for clients contain no colon or backslash. The server
// would replace these characters with "?" in the ERROR frame. The test scans the source code, so it also covers errors
// that no other test triggers.
func TestErrorTextsNeedNoEscaping(t *testing.T) {
	t.Parallel()
	errorTextCount := 0
	var checkLiterals func(fset *token.FileSet, e ast.Expr)
	checkLiterals = func(fset *token.FileSet, e ast.Expr) {
		if concatenation, ok := e.(*ast.BinaryExpr); ok {
			checkLiterals(fset, concatenation.X)
			checkLiterals(fset, concatenation.Y)
		}
		if call, ok := e.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "fmt.Sprintf" {
			checkLiterals(fset, call.Args[0])
		}
		lit, ok := e.(*ast.BasicLit)
		if !ok || lit.Kind != token.STRING || !strings.Contains(lit.Value, " ") {
			return
		}
		errorTextCount++
		if text, err := strconv.Unquote(lit.Value); err != nil || strings.ContainsAny(text, `:\`) {
			t.Errorf("%s: a colon or a backslash in %s", fset.Position(lit.Pos()), lit.Value)
		}
	}
	// Any text in these files can end up in an ERROR frame, so all their string literals are checked.
	clientTextFiles := regexp.MustCompile(
		`router/(selector/.*|characters|error|parse|subject)\.go$|frame/(decode_fields|syntax)\.go$`)
	for _, dir := range []string{
		".", "frame", "../router", "../router/selector",
		"internal/clienterr", "internal/headers", "internal/connections", "internal/session",
	} {
		filePaths, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range filePaths {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			fset := token.NewFileSet()
			f, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(f, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.BasicLit:
					if clientTextFiles.MatchString(filepath.ToSlash(name)) {
						checkLiterals(fset, n)
					}
				case *ast.CallExpr:
					if callee, ok := n.Fun.(*ast.Ident); ok && (callee.Name == "Newf" || callee.Name == "syntaxErrorf") {
						checkLiterals(fset, n.Args[0])
					}
					if callee, ok := n.Fun.(*ast.SelectorExpr); ok && types.ExprString(callee.X) == "clienterr" {
						for _, arg := range n.Args {
							checkLiterals(fset, arg)
						}
					}
				// The rows of the table of unsupported headers contain error messages. In the source code, these rows
				// are composite literals without a type name.
				case *ast.CompositeLit:
					if n.Type == nil {
						for _, element := range n.Elts {
							checkLiterals(fset, element)
						}
					}
				// Error messages also occur as values in key-value pairs, for example as the Text field of a
				// ClientError or as the hint for a rejected header.
				case *ast.KeyValueExpr:
					checkLiterals(fset, n.Value)
				}
				return true
			})
		}
	}
	if errorTextCount < 200 {
		t.Errorf("only %d texts were found", errorTextCount)
	}
}
