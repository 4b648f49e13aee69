package conformance

import (
	"strings"
)

// rewriteLine returns a corrected script line for a step whose expectation did not match the received message got. The
// words of the line that already match stay as they are.
func (r *runner) rewriteLine(st scriptStep, got message) string {
	line := r.script.lines[st.line]
	linePrefix := line[:len(line)-len(strings.TrimLeft(line, " \t"))]
	if st.onlyVersions != nil {
		linePrefix += "[" + strings.Join(st.onlyVersions, " ") + "] "
	}
	linePrefix += st.connName + st.verb
	if st.maxElapsed != 0 {
		linePrefix += "[" + st.minElapsed.String() + "," + st.maxElapsed.String() + "]"
	}
	words := []string{linePrefix, got.command}
	for _, w := range st.argWords[1:] {
		words = append(words, r.rewriteWord(w, got))
	}
	out := strings.Join(words, " ")
	switch {
	case r.matchBody(st, got) == nil:
		if _, body, found := strings.Cut(line, " | "); found {
			out += " | " + body
		}
	case len(got.body) > 0:
		out += " | " + QuoteBody(r.restoreIDVariable(string(got.body)))
	}
	return out
}

func (r *runner) rewriteWord(word string, got message) string {
	if _, err := r.matchWord(word, got, capturedVariables{}); err == nil {
		return QuoteWord(word)
	}
	name, _, _ := strings.Cut(strings.TrimPrefix(word, "!"), ":")
	value, present := lookupHeader(got, r.expand(strings.ReplaceAll(name, "%3A", ":")))
	if !present {
		return QuoteWord("!" + name)
	}
	return QuoteWord(name + ":" + r.restoreIDVariable(value))
}

// restoreIDVariable undoes the expansion of the script variable ${id}: it replaces the variable's value in s with the
// text "${id}".
func (r *runner) restoreIDVariable(s string) string {
	return strings.ReplaceAll(s, r.scriptVars["id"], "${id}")
}
