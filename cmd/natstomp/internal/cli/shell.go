package cli

import (
	"regexp"
	"strings"
)

var plainShellWord = regexp.MustCompile(`^[\w./:@+,-]+$`)

// QuoteForShell returns text as one word of a POSIX shell, for a suggested command. It adds quotes only if needed.
func QuoteForShell(text string) string {
	if plainShellWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
