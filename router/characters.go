package router

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// checkCharacters rejects control characters, invalid UTF-8 and U+FFFD, which are not allowed in destinations or
// subjects. This also rejects tab, CR and LF, which are delimiters in the NATS protocol. Spaces are accepted.
func checkCharacters(s string) error {
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c >= utf8.RuneSelf {
			return checkRunes(s)
		}
		if c < ' ' || c == 0x7f {
			return controlCharError(rune(c))
		}
	}
	return nil
}

// checkRunes is the slow path of checkCharacters, for strings that are not pure ASCII.
func checkRunes(s string) error {
	if !utf8.ValidString(s) {
		return errInvalidUTF8
	}
	for _, c := range s {
		switch {
		case unicode.IsControl(c):
			return controlCharError(c)
		case c == utf8.RuneError:
			// The replacement character U+FFFD must not be stored in a subject. JetStream would find it after a restart
			// and conclude that its index is corrupt.
			return errReplacementChar
		}
	}
	return nil
}

// checkSubjectCharacters is like checkCharacters, but also rejects spaces.
func checkSubjectCharacters(s string) error {
	if strings.IndexByte(s, ' ') >= 0 {
		return errSpace
	}
	return checkCharacters(s)
}

func controlCharError(c rune) error { return fmt.Errorf("it contains the control character %U", c) }
