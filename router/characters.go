package router

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// checkCharacters rejects characters that are not allowed in destinations or subjects. They include all delimiters of
// the NATS protocol except the space.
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
		case c < ' ' || c >= 0x7f && c < 0xa0: // These are the Unicode control characters: C0, DEL and C1.
			return controlCharError(c)
		case c == utf8.RuneError:
			// U+FFFD is rejected because JetStream, when it restarts, takes a stored subject with this character as a
			// sign of a corrupt index.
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

func controlCharError(c rune) error { return fmt.Errorf("it holds the control character %U", c) }
