package conformance

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// SplitLine splits a script line into its words and its body. The package comment describes the syntax.
func SplitLine(line string) (words []string, body string, hasBody bool, err error) {
	rest := line
	for rest != "" {
		switch {
		case rest[0] == ' ':
			rest = rest[1:]
		case rest == "|" || strings.HasPrefix(rest, "| "):
			body = strings.TrimPrefix(rest[1:], " ")
			if strings.HasPrefix(body, `"`) {
				if body, err = strconv.Unquote(body); err != nil {
					return nil, "", false, fmt.Errorf("body: %w", err)
				}
			}
			return words, body, true, nil
		case rest[0] == '"':
			quoted, err := strconv.QuotedPrefix(rest)
			if err != nil {
				return nil, "", false, fmt.Errorf("word %q: %w", rest, err)
			}
			word, err := strconv.Unquote(quoted)
			if err != nil {
				return nil, "", false, err
			}
			words, rest = append(words, word), rest[len(quoted):]
		default:
			word, textAfterWord, _ := strings.Cut(rest, " ")
			words, rest = append(words, word), textAfterWord
		}
	}
	return words, "", false, nil
}

// ParseHeader parses a word of the form name:value. In the name, %3A stands for a colon.
func ParseHeader(word string) (stompclient.Header, error) {
	name, value, ok := strings.Cut(word, ":")
	if !ok {
		return stompclient.Header{}, fmt.Errorf("script: %q is not a header", word)
	}
	return stompclient.Header{Name: strings.ReplaceAll(name, "%3A", ":"), Value: value}, nil
}

// QuoteWord quotes w if necessary, so that [SplitLine] reads it back as one word.
func QuoteWord(w string) string {
	if q := strconv.Quote(w); w == "" || strings.ContainsAny(w, " |") || q != `"`+w+`"` {
		return q
	}
	return w
}

// QuoteBody quotes b if necessary, so that [SplitLine] reads it back as the same body.
func QuoteBody(b string) string {
	if q := strconv.Quote(b); strings.TrimSpace(b) != b || q != `"`+b+`"` {
		return q
	}
	return b
}
