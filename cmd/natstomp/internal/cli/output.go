package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
)

// WriteTimeout limits how long a diagnostic message may block on a full output pipe.
const WriteTimeout = time.Second

// WriteWithTimeout writes text to w and returns an error if the write takes longer than WriteTimeout. The write then
// continues in the background. The timeout keeps a full pipe from blocking the start or exit of the process.
func WriteWithTimeout(w io.Writer, text string) error {
	writeResult := make(chan error, 1)
	go func() {
		_, err := io.WriteString(w, text)
		writeResult <- err
	}()
	select {
	case err := <-writeResult:
		return err
	case <-time.After(WriteTimeout):
		return errors.New("write timed out")
	}
}

// SanitizeForTerminal replaces all non-printable characters in a name or a cell of a table. Unlike [GuardTerminal], it
// also replaces tabs and line ends, with which a client could forge a row.
func SanitizeForTerminal(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, text)
}

// FormatCount formats a count with its noun, such as "1 rule" or "2 rules".
func FormatCount[T int | uint64](n T, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Table aligns tab-separated columns. It buffers its output, so call Flush at the end and check the error.
type Table struct{ *tabwriter.Writer }

// NewTable returns a Table that writes to w.
func NewTable(w io.Writer) Table { return Table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)} }

// Rowf adds a formatted line.
func (t Table) Rowf(format string, args ...any) { t.Row(fmt.Sprintf(format, args...)) }

// Row adds a line with the given cells.
func (t Table) Row(cells ...string) {
	_, _ = io.WriteString(t, strings.Join(cells, "\t")+"\n") // The final Flush reports a write error.
}
