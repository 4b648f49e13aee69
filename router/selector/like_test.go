package selector_test

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// referenceLike implements LIKE with a regular expression.
func referenceLike(pattern, text string) bool {
	var expression strings.Builder
	expression.WriteString("(?s)^")
	for _, r := range pattern {
		switch r {
		case '%':
			expression.WriteString(".*")
		case '_':
			expression.WriteString(".")
		default:
			expression.WriteString(regexp.QuoteMeta(string(r)))
		}
	}
	return regexp.MustCompile(expression.String() + "$").MatchString(text)
}

func FuzzLike(f *testing.F) {
	f.Add("x%_z", "xyz")
	f.Add("%a%b_", "aabbä")
	f.Add("_%_", "ä")
	f.Add(strings.Repeat("x", 62)+"_%y", strings.Repeat("x", 70)+"y")
	f.Fuzz(func(t *testing.T, pattern, text string) {
		if len(pattern) > 255 || len(text) > 1000 || !utf8.ValidString(pattern) || !utf8.ValidString(text) {
			return
		}
		s := mustParse(t, "a LIKE '"+strings.ReplaceAll(pattern, "'", "''")+"'")
		if got, want := s.Match(headers{"a": text}), referenceLike(pattern, text); got != want {
			t.Errorf("%q LIKE %q: got %v, want %v", text, pattern, got, want)
		}
	})
}

// TestLikeDoesNotBacktrack checks that LIKE takes time linear in the input. A backtracking implementation would need
// hours for this pattern.
func TestLikeDoesNotBacktrack(t *testing.T) {
	s := mustParse(t, "a LIKE '"+strings.Repeat("%a_", 80)+"%b'")
	msg := headers{"a": strings.Repeat("a", 32<<10)}
	if s.Match(msg) {
		t.Error("got a match")
	}
}
