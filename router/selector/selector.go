package selector

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

const (
	// MaxLength is the maximum length of a selector in bytes.
	MaxLength = 8192
	// MaxDepth is the maximum nesting depth of parentheses, NOT operators and signs.
	MaxDepth = 64
	// MaxOperators is the maximum number of comparisons, arithmetic operators, BETWEENs, INs and LIKEs in a selector.
	MaxOperators = 500
	// MaxLikes is the maximum number of LIKE operators in a selector. Each of them may read a whole header.
	MaxLikes = 100
)

// Message gives a selector access to the headers of a message.
type Message interface {
	// Header returns the value of a STOMP header and reports whether the message has that header.
	Header(name string) (string, bool)
}

// Selector is a parsed message selector. It is immutable and safe for concurrent use.
type Selector struct {
	text          string
	root          expr
	usesMessageID bool
}

// SyntaxError describes an invalid selector.
type SyntaxError struct {
	// Position is the location of the error, counted in characters from 1.
	Position int
	// Reason describes the error.
	Reason string
}

// Error returns the position and the reason.
func (e *SyntaxError) Error() string { return fmt.Sprintf("character %d, %s", e.Position, e.Reason) }

// Parse parses a selector. Any error is a *[SyntaxError]. If text is empty or only whitespace, Parse returns a nil
// Selector, which matches all messages.
func Parse(text string) (*Selector, error) {
	if strings.TrimLeft(text, whitespace) == "" {
		return nil, nil
	}
	if !utf8.ValidString(text) {
		return nil, &SyntaxError{Position: utf8.RuneCountInString(text[:strings.IndexRune(text, utf8.RuneError)]) + 1, Reason: "the selector is not valid UTF-8"}
	}
	if len(text) > MaxLength {
		return nil, &SyntaxError{Position: utf8.RuneCountInString(text[:MaxLength]) + 1, Reason: fmt.Sprintf("the selector is longer than %d bytes", MaxLength)}
	}
	p := &parser{lexer: lexer{text: text}}
	root, err := p.parseSelector()
	if err != nil {
		return nil, err
	}
	return &Selector{text: text, root: root, usesMessageID: p.usesMessageID}, nil
}

// Match reports whether m satisfies the selector. A nil Selector matches all messages.
func (s *Selector) Match(m Message) bool {
	if s == nil {
		return true
	}
	v := s.root.eval(m)
	return v.asTruth() == truthTrue
}

// UsesMessageID reports whether the selector reads JMSMessageID, which it looks up like any header.
func (s *Selector) UsesMessageID() bool { return s != nil && s.usesMessageID }

// String returns the source text of the selector.
func (s *Selector) String() string {
	if s == nil {
		return ""
	}
	return s.text
}
