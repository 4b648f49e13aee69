package cli

import (
	"io"
	"os"

	"golang.org/x/term"

	"github.com/natstomp/natstomp/connector/safetext"
)

// ClearToEndOfLine is the ANSI escape sequence that erases from the cursor to the end of the line. See [Unguarded].
const ClearToEndOfLine = "\x1b[K"

// guardedTerminal passes everything that is written to a terminal through safetext.ForTerminal.
type guardedTerminal struct{ file io.Writer }

func (t guardedTerminal) Write(text []byte) (int, error) {
	if _, err := io.WriteString(t.file, safetext.ForTerminal(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}

// GuardTerminal returns w unchanged, unless it is a terminal. No text that is written to the result can control it.
func GuardTerminal(w io.Writer) io.Writer {
	if IsTerminal(w) {
		return guardedTerminal{w}
	}
	return w
}

// Unguarded undoes [GuardTerminal], for a command that writes its own escape sequences. That command must sanitize the
// text between them.
func Unguarded(w io.Writer) io.Writer {
	if t, ok := w.(guardedTerminal); ok {
		return t.file
	}
	return w
}

// IsTerminal reports whether a standard stream is connected to a terminal.
func IsTerminal(stream any) bool {
	_, isGuarded := stream.(guardedTerminal)
	f, isFile := stream.(*os.File)
	return isGuarded || isFile && term.IsTerminal(int(f.Fd()))
}
