package authz

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// literalStart opens a text that is exempt from the search for typing mistakes, as in literal(pay[1]).
const literalStart = "literal("

// ErrComment is the error for a comment that follows other text on its line.
var ErrComment = errors.New("has a comment at its end; put the comment on a line of its own that starts with #")

// ParseText returns the text that an author meant by a name or a destination in a file. It returns an error if the text
// has a typing mistake that would keep it from matching, such as an invisible character. A text that really has such a
// shape is written as literal(text). Errors start with a verb, and do not repeat the text, which could be a secret.
func ParseText(text string) (string, error) {
	if inner, isLiteral := cutLiteral(text); isLiteral {
		return inner, nil
	}
	return text, adviseLiteral(checkTyping(text))
}

// ParseName is like [ParseText] for an identity, or for a role without its prefix. Policies, policy tests and the users
// file all read their names with it.
func ParseName(text string) (string, error) {
	name, isLiteral := cutLiteral(text)
	switch {
	case name == "":
		return "", errors.New("is empty")
	case len(name) > maxIdentityLength:
		return "", fmt.Errorf("is too long (%d bytes, the limit is %d)", len(name), maxIdentityLength)
	case isPlain(name) && name[0] != '-':
		return name, nil
	case !utf8.ValidString(name):
		return "", errors.New("is not valid UTF-8")
	case strings.ContainsFunc(name, unicode.IsControl):
		return "", errors.New("contains a control character")
	case strings.ContainsRune(name, utf8.RuneError):
		return "", errors.New("contains the Unicode replacement character U+FFFD")
	case isLiteral:
		return name, nil
	}
	err := checkTyping(name)
	words := " " + strings.ToLower(norm.NFKC.String(name))
	switch {
	case err != nil:
	case strings.Contains(words, " role:"), strings.Contains(words, " role :"):
		err = errors.New("has a misplaced role:; write this prefix only in a policy, once and without spaces")
	case HasComment(" " + name):
		err = ErrComment
	case isNameList(name):
		err = errors.New("contains a comma; separate all values of a line in the same way, and write one name in each")
	case isNamePattern(name):
		err = errors.New("is a pattern, but names match exactly; give the users a role, and name that")
	}
	return name, adviseLiteral(err)
}

// parseSubjectName is like [ParseName] for a policy, whose author could also expect wildcards in a name.
func parseSubjectName(text string) (string, error) {
	name, err := ParseName(text)
	switch {
	case err != nil, name != text:
	case strings.Contains(name, "*"):
		err = adviseLiteral(errors.New("contains a wildcard; only * by itself is allowed, and it matches all clients"))
	case name[0] == '{' && name[len(name)-1] == '}':
		err = adviseLiteral(errors.New("is a placeholder, which is allowed only in the channel; * matches all clients"))
	}
	return name, err
}

// QuoteName returns the text for which [ParseName] returns name.
func QuoteName(name string) string { return quoteFor(ParseName, name) }

func quoteFor(parse func(string) (string, error), name string) string {
	if parsed, err := parse(name); err != nil || parsed != name {
		return literalStart + name + ")"
	}
	return name
}

// isPlain reports whether text has only characters with which no mistake can be made. Most names have, which saves a
// large policy most of its loading time.
func isPlain(text string) bool {
	for _, c := range []byte(text) {
		if lower := c | 0x20; (lower < 'a' || lower > 'z') && (c < '0' || c > '9') && strings.IndexByte(".-_@*>", c) < 0 {
			return false
		}
	}
	return true
}

func cutLiteral(text string) (inner string, isLiteral bool) {
	if !hasPrefixFold(text, literalStart) || !strings.HasSuffix(text, ")") {
		return text, false
	}
	return text[len(literalStart) : len(text)-1], true
}

func adviseLiteral(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w (if the name is really spelled like this, enclose it in literal(...))", err)
}

// checkTyping returns an error if text has the traces of a word processor, or of another file format.
func checkTyping(text string) error {
	const quotes = "\"'`"
	if err := checkLookalikes(text); err != nil || text == "" {
		return err
	}
	switch last := text[len(text)-1:]; {
	case HasComment(text):
		return ErrComment
	case strings.TrimSpace(text) != text, strings.Contains(text, "  "):
		return errors.New("has a stray space; remove it")
	case strings.Contains(text, ";"):
		return errors.New("contains a semicolon; separate all values of a line in the same way")
	case strings.Contains(quotes, text[:1]), strings.Contains(quotes, last) && strings.Count(text, last)%2 == 1:
		return errors.New("starts or ends with a quote; remove it")
	case strings.Contains(strings.ToLower(text), literalStart):
		return errors.New("has literal(...) around only a part; enclose all of it")
	case !norm.NFC.IsNormalString(text):
		return errors.New("has a letter that is not in the composed Unicode form NFC; type it again")
	}
	return nil
}

// checkLookalikes returns an error if text has a character that a reader cannot see, or takes for an ASCII character.
func checkLookalikes(text string) error {
	const (
		brailleBlank = '\u2800'
		minusSign    = '\u2212'
		firstCJK     = '\u3001' // East Asian names have their own quotes and dashes, and full-width forms.
	)
	isEastAsianText := strings.ContainsFunc(text, isEastAsian)
	var previous rune
	for i, r := range text {
		switch {
		case r < utf8.RuneSelf && previous < utf8.RuneSelf:
		case unicode.Is(unicode.Latin, previous) && unicode.In(r, unicode.Cyrillic, unicode.Greek),
			unicode.In(previous, unicode.Cyrillic, unicode.Greek) && unicode.Is(unicode.Latin, r):
			return errors.New("mixes Latin letters with Cyrillic or Greek ones; type it again")
		case r < utf8.RuneSelf:
		case r == brailleBlank, unicode.In(r, unicode.Cf, unicode.Z, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector):
			return fmt.Errorf("contains the invisible character %U; remove it", r)
		case (r < firstCJK || i == 0) && unicode.Is(unicode.Quotation_Mark, r), strings.ContainsRune("´ʼ′″", r):
			return fmt.Errorf("contains the typographic quote %c; remove it, or use a straight one", r)
		case r < firstCJK && unicode.Is(unicode.Pd, r), r == minusSign:
			return fmt.Errorf("contains the typographic dash %U; write - instead", r)
		default:
			plain := norm.NFKC.PropertiesString(text[i:]).Decomposition()
			isASCII := len(plain) > 0 && plain[len(plain)-1] < utf8.RuneSelf
			if isASCII && (!isEastAsianText || bytes.ContainsAny(plain, "*>.,;#@{}")) {
				return fmt.Errorf("contains %U, which is another Unicode form of %q; write that instead", r, plain)
			}
		}
		previous = r
	}
	return nil
}

func isEastAsian(r rune) bool {
	return r > unicode.MaxLatin1 && unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Hangul)
}

// HasComment reports whether a comment starts inside text. The # in names such as "C# team", "Team#1",
// "ann#EXT#@example.com" and "irc.#general" starts none, and neither does the // of a URL.
func HasComment(text string) bool {
	if strings.Contains(text, " #") || strings.Contains(text, " --") || strings.Count(text, "//") > strings.Count(text, "://") {
		return true
	}
	before, after, _ := strings.Cut(text, "#")
	lastWord := before[strings.LastIndexAny(before, " ./")+1:]
	isPartOfName := lastWord == "" || strings.EqualFold(lastWord, "C") || strings.EqualFold(lastWord, "F") ||
		strings.Trim(after, "0123456789") == "" || strings.Contains(after, "@") && !strings.Contains(after, " ")
	return !isPartOfName
}

// isNamePattern reports whether name is probably a regular expression. "$" and "|" alone are no sign of that, because
// the names of Windows machines and of Auth0's users have them.
func isNamePattern(name string) bool {
	hasClass := strings.ContainsAny(strings.TrimSuffix(name, "[bot]"), "[]") && !strings.Contains(name, " ")
	return name[0] == '^' || hasClass || hasInOrder(name, "(", "|", ")") || strings.Contains(name, ".+") || hasInOrder(name, `\`, "+") && !strings.Contains(name, "=")
}

// isNameList reports whether name has a comma that belongs neither to a distinguished name nor to one like "Doe, John".
func isNameList(name string) bool {
	return name[0] == ',' || strings.HasSuffix(name, ",") || strings.Count(name, ",") > strings.Count(name, ", ") && !strings.Contains(name, "=")
}

func hasPrefixFold(text, prefix string) bool {
	return len(text) >= len(prefix) && strings.EqualFold(text[:len(prefix)], prefix)
}

// hasInOrder reports whether text contains the parts in the given order.
func hasInOrder(text string, parts ...string) bool {
	for _, part := range parts {
		var isFound bool
		if _, text, isFound = strings.Cut(text, part); !isFound {
			return false
		}
	}
	return true
}
