package selector_test

import (
	"bufio"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/router/selector"
)

// headers implements selector.Message with a map.
type headers map[string]string

func (h headers) Header(name string) (string, bool) {
	v, ok := h[name]
	return v, ok
}

// parseHeaders parses a list of the form "name:value, name:value".
func parseHeaders(text string) headers {
	m := make(headers)
	for field := range strings.SplitSeq(text, ", ") {
		if name, value, ok := strings.Cut(field, ":"); ok {
			m[name] = value
		}
	}
	return m
}

func mustParse(t testing.TB, text string) *selector.Selector {
	t.Helper()
	s, err := selector.Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return s
}

// evaluate returns the result of a selector in the notation of testdata/cases.txt: T (true), F (false), U (unknown) or
// E (syntax error).
func evaluate(t *testing.T, text string, m selector.Message) string {
	t.Helper()
	s, err := selector.Parse(text)
	if err != nil {
		return "E"
	}
	matches, negationMatches := s.Match(m), mustParse(t, "NOT ("+text+")").Match(m)
	switch {
	case matches && negationMatches:
		return "T and F"
	case matches:
		return "T"
	case negationMatches:
		return "F"
	}
	return "U"
}

func TestCases(t *testing.T) {
	file, err := os.Open("testdata/cases.txt")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	caseCount := 0
	for lines := bufio.NewScanner(file); lines.Scan(); {
		line := lines.Text()
		if line == "" || line[0] == '#' {
			continue
		}
		caseCount++
		text, headerList, _ := strings.Cut(line[4:], " | ")
		if got := evaluate(t, strings.TrimPrefix(text, " "), parseHeaders(headerList)); got != line[:1] {
			t.Errorf("%s: got %s", line, got)
		}
	}
	if caseCount < 300 {
		t.Errorf("got %d cases, want at least 300", caseCount)
	}
}

// TestDocExamples checks the examples in docs/reference/selectors.md.
func TestDocExamples(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/selectors.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| `(.+)` \\| `(.+)` \\| (yes|no) \\|$").FindAllStringSubmatch(string(page), -1)
	if len(rows) < 10 {
		t.Errorf("got %d examples", len(rows))
	}
	for _, row := range rows {
		if got := mustParse(t, row[1]).Match(parseHeaders(row[2])); got != (row[3] == "yes") {
			t.Errorf("%s: got %v", row[0], got)
		}
	}
}

func TestPrefixes(t *testing.T) {
	m := parseHeaders("content-type:text/plain, n:5")
	for _, text := range []string{
		"hyphenated_props:content-type = 'text/plain'",
		" convert_string_expressions: hyphenated_props:content-type LIKE 'text/%' AND n > 4",
		"hyphenated_props:n - 4 = 1",
	} {
		if !mustParse(t, text).Match(m) {
			t.Errorf("%s: got no match", text)
		}
	}
}

func TestNoSelector(t *testing.T) {
	for _, text := range []string{"", " ", "\t\r\n "} {
		s := mustParse(t, text)
		if s != nil || !s.Match(headers{}) || s.String() != "" {
			t.Errorf("%q: got %v, want a nil selector that matches all messages", text, s)
		}
	}
}

func TestSyntaxErrors(t *testing.T) {
	for _, c := range []struct {
		text, want string
	}{
		{"a = = 1", "character 5, expected a header name or a value but found ="},
		{"ä = 'ö' AND", "character 12, expected a header name or a value but found the end of the selector"},
		{"a = 1 b = 2", "character 7, expected an operator or the end of the selector but found b"},
		{"a == 1", "character 3, use the operator = instead"},
		{"a != 1", "character 3, use the operator <> instead"},
		{`a = "x"`, "character 5, strings must be in single quotes"},
		{"a = 'it's'", "character 9, expected an operator or the end of the selector but found s"},
		{"a = 'x", "character 5, the string has no closing quote"},
		{"a = NULL", "character 5, NULL cannot be used as a value; use IS NULL or IS NOT NULL"},
		{"REGEX('x', a)", "character 1, functions such as REGEX are not supported"},
		{"XPATH '//a'", "character 1, XPATH is not supported; selectors can test only headers, so copy the value into a header"},
		{"a = 1 AND JMSReplyTo = 'x'", "character 11, JMSReplyTo cannot be used in a selector"},
		{"my-key = 'x'", "character 8, cannot compare a number with a non-numeric string; if a header name contains a hyphen, start the selector with hyphenated_props and a colon"},
		{"a > 'b'", "character 3, > can compare only numbers; use = or <> for other values"},
		{"a LIKE 'x' ESCAPE 'yz'", "character 19, ESCAPE requires exactly one character"},
		{"a = 1 /* all */", "character 7, comments are not supported"},
		{"a IN (1)", "character 7, expected a string in single quotes but found a number"},
		{"ä = '\xff'", "character 6, the selector is not valid UTF-8"},
		{"a + 1", "character 1, expected a condition but found only a value"},
	} {
		_, err := selector.Parse(c.text)
		var syntaxErr *selector.SyntaxError
		if !errors.As(err, &syntaxErr) || err.Error() != c.want {
			t.Errorf("%s: got %v, want %s", c.text, err, c.want)
		}
	}
}

func TestLimits(t *testing.T) {
	nestedSelector := func(n int) string { return strings.Repeat("(", n) + "a" + strings.Repeat(")", n) }
	selectorOfLength := func(n int) string { return "a = '" + strings.Repeat("x", n-6) + "'" }
	for _, c := range []struct {
		name, text string
		wantValid  bool
	}{
		{"maximum length", selectorOfLength(selector.MaxLength), true},
		{"too long", selectorOfLength(selector.MaxLength + 1), false},
		{"maximum depth", nestedSelector(selector.MaxDepth), true},
		{"too deep", nestedSelector(selector.MaxDepth + 1), false},
		{"only parentheses", strings.Repeat("(", selector.MaxLength), false},
		{"only NOT", strings.Repeat("NOT ", selector.MaxLength/4), false},
		{"only signs", strings.Repeat("-", selector.MaxLength), false},
		{"many terms are not deep", "a" + strings.Repeat(" OR a", 1000), true},
		{"most operators", "a" + strings.Repeat("+a", selector.MaxOperators-1) + "=1", true},
		{"too many summands", "a" + strings.Repeat("+a", selector.MaxOperators) + "=1", false},
		{"too many comparisons", "a=1" + strings.Repeat(" OR a=1", selector.MaxOperators), false},
		{"too many IN lists", "a=1" + strings.Repeat(" OR a IN('')", selector.MaxOperators), false},
		{"most LIKEs", "a" + strings.Repeat(" OR a LIKE '%x'", selector.MaxLikes), true},
		{"too many LIKEs", "a" + strings.Repeat(" OR a NOT LIKE '%x'", selector.MaxLikes+1), false},
		{"long IN list", "a IN (''" + strings.Repeat(",'x'", 2000) + ")", true},
		{"longest pattern", "a LIKE '%" + strings.Repeat("x", 255) + "%'", true},
		{"too long a pattern", "a LIKE '%" + strings.Repeat("x", 256) + "%'", false},
	} {
		s, err := selector.Parse(c.text)
		if (err == nil) != c.wantValid {
			t.Errorf("%s: got %v", c.name, err)
		}
		if err == nil {
			s.Match(parseHeaders("a:1"))
		}
	}
	if s := mustParse(t, "a"+strings.Repeat("+a", 499)+"=500"); !s.Match(parseHeaders("a:1")) {
		t.Error("many summands: got no match")
	}
}
