package main

import (
	"bytes"
	"errors"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestMain(m *testing.M) {
	// Each step of a test script starts a process, which can be slow, so wait longer than by default.
	poll.Timeout = 30 * time.Second
	if bubble.ChildTest() != "" {
		// The first call of Notify starts goroutines that must not belong to the bubble.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
		os.Exit(m.Run())
	}
	testscript.Main(m, map[string]func(){"natstomp": main})
}

func TestScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			env.Values["t"] = env.T()
			return nil
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"exitcode": checkExitCodeCmd,
			"await":    awaitFileMatchCmd,
			"converse": sendAndMatchCmd,
			"needs":    needsProgramCmd,
		},
	})
}

// needsProgramCmd implements the script command "needs PROGRAM", which skips the script if the program is missing.
func needsProgramCmd(ts *testscript.TestScript, _ bool, args []string) {
	tier.RequireProgram(ts.Value("t").(testing.TB), args[0])
}

// checkExitCodeCmd implements the script command "exitcode CODE PROGRAM [ARG ...]", which runs a program and checks its
// exit code.
func checkExitCodeCmd(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exitcode CODE PROGRAM [ARG ...]")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var exitErr *exec.ExitError
		if !errors.As(err, &exitErr) {
			ts.Fatalf("%v", err)
		}
		got = exitErr.ExitCode()
	}
	if got != want {
		ts.Fatalf("%q: got exit code %d, want %d", args[1:], got, want)
	}
}

// awaitFileMatchCmd implements the script command "await FILE PATTERN [VARIABLE]". It waits until a line of the file
// matches the pattern, and stores the first submatch in the variable.
func awaitFileMatchCmd(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: await FILE PATTERN [VARIABLE]")
	}
	pattern, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)
	var text []byte
	for deadline := time.Now().Add(poll.Timeout); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		text, err = os.ReadFile(ts.MkAbs(args[0]))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			ts.Fatalf("%v", err)
		}
		if m := pattern.FindSubmatch(text); m != nil {
			if len(args) > 2 {
				ts.Setenv(args[2], string(m[1]))
			}
			return
		}
	}
	ts.Fatalf("no line of %s matches %s:\n%s", args[0], args[1], text)
}

// sendAndMatchCmd implements the script command "converse ADDRESS TEXT PATTERN". It sends the text over TCP, reads
// until the server closes the connection, and matches the response against the pattern. The text may contain Go escape
// sequences.
func sendAndMatchCmd(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: converse ADDRESS TEXT PATTERN")
	}
	text, err := strconv.Unquote(`"` + args[1] + `"`)
	ts.Check(err)
	conn, err := net.DialTimeout("tcp", args[0], poll.Timeout)
	ts.Check(err)
	defer func() { _ = conn.Close() }()
	ts.Check(conn.SetDeadline(time.Now().Add(poll.Timeout)))
	_, err = conn.Write([]byte(text))
	ts.Check(err)
	var response bytes.Buffer
	_, err = response.ReadFrom(conn)
	ts.Check(err)
	if pattern := regexp.MustCompile("(?m)" + args[2]); !pattern.Match(response.Bytes()) {
		ts.Fatalf("got %q, which does not match %s", response.String(), args[2])
	}
}
