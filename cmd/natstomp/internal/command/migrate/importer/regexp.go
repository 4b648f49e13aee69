package importer

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"

	"github.com/natstomp/natstomp/router"
)

// expression is a regular expression of RabbitMQ, which matches anywhere in a name.
type expression struct {
	compiled *regexp.Regexp // nil if Go cannot read the expression as RabbitMQ does
	patterns []string       // channel patterns without a host; they cover only names that the expression matches
	prefixes []string       // each name that the expression may match starts with one of them
	isExact  bool           // the patterns cover every name that the expression matches
}

// expand writes the parts of an expression that are not literal as these control characters, which no name contains.
const (
	beginMark    = "\x01" // ^
	endMark      = "\x02" // $
	anyTextMark  = "\x03" // .*
	unknownMark  = "\x04" // anything else
	someTextMark = "\x05" // .+
	tokenMark    = "\x06" // [^.]+
)

const maxAlternatives, maxExpressionLength = 128, 4096

var (
	nonASCII = regexp.MustCompile(`[^ -~]`)
	// anchoredText matches the literal text that follows "^" at the start, or else the empty text.
	anchoredText = regexp.MustCompile("^(?:\x01([^\x00-\x1f]*))?")
	// simpleAlternative matches a literal text, optionally with anchors or ".*" at its ends.
	simpleAlternative = regexp.MustCompile("^(\x01*)(\x03*)([^\x00-\x1f*>%]*)(\x03*)(\x02*)$")
)

func parseExpression(text string) expression {
	tree, err := syntax.Parse(text, syntax.Perl)
	// RabbitMQ matches bytes and Go matches characters, so the two agree only on ASCII.
	if err != nil || nonASCII.MatchString(text) || len(text) > maxExpressionLength {
		return expression{prefixes: []string{""}}
	}
	e := expression{isExact: true}
	e.compiled, _ = regexp.Compile(text) // It cannot fail, because syntax.Parse accepted the text.
	for _, alternative := range expand(tree) {
		l, ok := parseLiteral(simpleAlternative, alternative)
		if !ok || l != (literal{hasStart: true, hasEnd: true}) { // "^$" matches no name.
			e.prefixes = append(e.prefixes, anchoredText.FindStringSubmatch(alternative)[1])
		}
		if !ok || strings.HasPrefix(l.text, "@") || nonASCII.MatchString(l.text) {
			e.isExact = false
			continue
		}
		l.text = EscapeSlashes(l.text)
		patterns, isExact := l.patterns()
		if l.matchesAll() {
			return expression{e.compiled, patterns, []string{""}, true}
		}
		e.patterns = append(e.patterns, patterns...)
		e.isExact = e.isExact && (isExact || !l.hasEnd && strings.HasPrefix(l.text, SubscriptionPrefix))
	}
	slices.Sort(e.prefixes)
	e.prefixes = slices.Compact(e.prefixes)
	return e
}

// literal is an alternative of an expression that matches each name that contains a text.
type literal struct {
	text             string
	hasStart, hasEnd bool // the text must be at the start or the end of the name
}

// parseLiteral parses an alternative with an expression that has the groups of simpleAlternative.
func parseLiteral(form *regexp.Regexp, alternative string) (literal, bool) {
	m := form.FindStringSubmatch(alternative)
	if m == nil {
		return literal{}, false
	}
	return literal{m[3], m[1] != "" && m[2] == "", m[5] != "" && m[4] == ""}, true
}

func (l literal) matchesAll() bool { return l.text == "" && (!l.hasStart || !l.hasEnd) }

// patterns returns channel patterns that cover only names that l matches, and whether they cover all those names.
func (l literal) patterns() (patterns []string, isExact bool) {
	switch {
	case l.matchesAll():
		return []string{">"}, true
	case l.text == "":
		return nil, true
	case l.hasEnd:
		return []string{l.text}, l.hasStart
	case strings.HasSuffix(l.text, "."):
		return []string{l.text + ">"}, l.hasStart
	}
	return []string{l.text, l.text + ".>"}, false
}

// expand returns the alternatives of an expression.
func expand(tree *syntax.Regexp) (alternatives []string) {
	isAnyCharacter := func(r *syntax.Regexp) bool { return r.Op == syntax.OpAnyChar || r.Op == syntax.OpAnyCharNotNL }
	switch op := tree.Op; {
	case op == syntax.OpEmptyMatch:
		return []string{""}
	case op == syntax.OpBeginText:
		return []string{beginMark}
	case op == syntax.OpEndText:
		return []string{endMark}
	case op == syntax.OpStar && isAnyCharacter(tree.Sub[0]):
		return []string{anyTextMark}
	case op == syntax.OpPlus && isAnyCharacter(tree.Sub[0]):
		return []string{someTextMark}
	case op == syntax.OpPlus && tree.Sub[0].String() == `[^\.]`:
		return []string{tokenMark}
	case op == syntax.OpStar && tree.Sub[0].Op == syntax.OpLiteral: // Usually a prefix, as in "orders*".
		return append(expand(tree.Sub[0]), unknownMark)
	case isAnyCharacter(tree): // Usually a dot that lacks its backslash.
		return []string{".", unknownMark}
	case op == syntax.OpLiteral && tree.Flags&syntax.FoldCase == 0 && !slices.ContainsFunc(tree.Rune, unicode.IsControl):
		return []string{string(tree.Rune)}
	case op == syntax.OpCharClass && len(tree.Rune) > 0 && tree.Rune[0] >= ' ' && tree.Rune[len(tree.Rune)-1] <= '~':
		for bounds := range slices.Chunk(tree.Rune, 2) {
			for c := bounds[0]; c <= bounds[1]; c++ {
				alternatives = append(alternatives, string(c))
			}
		}
	case op == syntax.OpCapture, op == syntax.OpAlternate, op == syntax.OpQuest:
		for _, sub := range tree.Sub {
			alternatives = limit(append(alternatives, expand(sub)...))
		}
		if op == syntax.OpQuest {
			alternatives = append(alternatives, "")
		}
	case op == syntax.OpConcat:
		alternatives = []string{""}
		for _, sub := range tree.Sub {
			var longer []string
			for i, tail := range expand(sub) {
				for _, head := range alternatives {
					if !strings.HasSuffix(head, unknownMark) {
						longer = append(longer, head+tail)
					} else if i == 0 { // Otherwise each unescaped dot would double the alternatives.
						longer = append(longer, head)
					}
				}
			}
			alternatives = limit(longer)
		}
	default:
		return []string{unknownMark}
	}
	return alternatives
}

func limit(alternatives []string) []string {
	if len(alternatives) > maxAlternatives {
		return []string{unknownMark}
	}
	return alternatives
}

// matches reports whether RabbitMQ is certain to match the name.
func (e *expression) matches(name string) bool {
	if e.compiled != nil && !nonASCII.MatchString(name) {
		return e.compiled.MatchString(name)
	}
	return router.AnyCovers(e.patterns, EscapeSlashes(name))
}

// matchesAll reports whether the expression matches every name.
func (e *expression) matchesAll() bool { return slices.Contains(e.patterns, ">") }

// filter returns those of the sorted names that RabbitMQ is certain to match.
func (e *expression) filter(names []string) (found []string) {
	for _, prefix := range e.prefixes {
		i, _ := slices.BinarySearch(names, prefix)
		for ; i < len(names) && strings.HasPrefix(names[i], prefix) && e.compiled != nil; i++ {
			if e.matches(names[i]) {
				found = append(found, names[i])
			}
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// EscapeSlashes returns a name as the STOMP clients of RabbitMQ write it. natstomp keeps that spelling.
func EscapeSlashes(name string) string { return strings.ReplaceAll(name, "/", "%2F") }
