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
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector"
)

// TestErrorText: what NATS says may hold names and paths, which no client sees; what it is about still shows.
func TestErrorText(t *testing.T) {
	t.Parallel()
	full := &jetstream.APIError{Code: 500, ErrorCode: 10047, Description: "insufficient storage in /var/lib"}
	sealed := &jetstream.APIError{Code: 400, ErrorCode: 10109, Description: "invalid operation on sealed stream"}
	for _, tt := range []struct {
		err   error
		want  string
		known bool
	}{
		{fmt.Errorf("creating stream Q_x: %w", full), "NATS refused it (JetStream error 10047)", false},
		{fmt.Errorf("storing in Q_x: %w", sealed), "NATS refused it, the stream is sealed (JetStream error 10109)", false},
		{fmt.Errorf("creating stream Q_x: %w", context.DeadlineExceeded), "NATS is not available, try again later", true},
		{fmt.Errorf("storing in Q_x: %w", stream.ErrQueueFull), "queue full", true},
		{errors.New("open /var/lib: no such file"), "internal error", false},
	} {
		got, known := connector.ErrorText(tt.err)
		if got != tt.want || known != tt.known {
			t.Errorf("%v: got %q, %t, want %q, %t", tt.err, got, known, tt.want, tt.known)
		}
	}
}

// TestErrorTextsInTheSource: no text that a client is told has a colon or a backslash of its own, also where no test comes:
// there it would become ?, as in what is quoted.
func TestErrorTextsInTheSource(t *testing.T) {
	t.Parallel()
	found := 0
	check := func(files *token.FileSet, e ast.Expr) {
		lit, ok := e.(*ast.BasicLit)
		if !ok || lit.Kind != token.STRING || !strings.Contains(lit.Value, " ") {
			return
		}
		found++
		if text, err := strconv.Unquote(lit.Value); err != nil || strings.ContainsAny(text, `:\`) {
			t.Errorf("%s: a colon or a backslash in %s", files.Position(lit.Pos()), lit.Value)
		}
	}
	for _, dir := range []string{".", "frame", "../router", "internal/clienterr", "internal/headers", "internal/session"} {
		names, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			files := token.NewFileSet()
			f, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(f, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.CallExpr:
					if called, ok := n.Fun.(*ast.Ident); ok && (called.Name == "Newf" || called.Name == "syntaxErrorf") {
						check(files, n.Args[0])
					}
					if called, ok := n.Fun.(*ast.SelectorExpr); ok && types.ExprString(called.X) == "clienterr" {
						for _, arg := range n.Args {
							check(files, arg)
						}
					}
				case *ast.CompositeLit: // The table of unsupported headers.
					if n.Type == nil {
						for _, element := range n.Elts {
							check(files, element)
						}
					}
				case *ast.KeyValueExpr: // ClientError.Text, and the hints about headers that are refused.
					check(files, n.Value)
				}
				return true
			})
		}
	}
	if found < 200 {
		t.Errorf("only %d texts were found", found)
	}
}
