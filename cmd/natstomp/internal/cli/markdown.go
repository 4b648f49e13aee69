package cli

import (
	"regexp"
	"strings"
)

var (
	// wordPattern matches a quoted phrase or a word.
	wordPattern = regexp.MustCompile(`"[^"]+"|[^\s()"]+`)
	// codePattern matches words that are flags, variables, headers, paths, patterns, formats or setting names.
	codePattern = regexp.MustCompile(`^(--|x-|[$/#.])|[_*<>]|\w:[\w/]|[a-z]\.[a-z]|\d\.\d+/\d|^prefetch-count$|^reply-to$`)
)

// MarkdownText converts plain text to Markdown. It formats quoted phrases and technical names as inline code.
func MarkdownText(text string) string {
	return wordPattern.ReplaceAllStringFunc(text, func(word string) string {
		if strings.HasPrefix(word, `"`) {
			return "`" + strings.Trim(word, `"`) + "`"
		}
		name := strings.TrimRight(word, ".,:;")
		if !codePattern.MatchString(name) {
			return word
		}
		return "`" + name + "`" + word[len(name):]
	})
}

// MarkdownCell is like MarkdownText, but the result fits in a table cell.
func MarkdownCell(text string) string {
	return strings.NewReplacer("|", `\|`, "\n", " ").Replace(MarkdownText(text))
}
