package stompws

import "unicode/utf8"

// utf8Validator checks text that arrives in parts, which may begin and end inside a character.
type utf8Validator struct {
	partial    [utf8.UTFMax]byte // the start of the character in which the previous part ended
	partialLen int
}

// isValid reports whether the text is still valid UTF-8 with the given part. isLast is true for its last part.
func (v *utf8Validator) isValid(part []byte, isLast bool) bool {
	for ; v.partialLen > 0 && len(part) > 0; part = part[1:] {
		v.partial[v.partialLen] = part[0]
		v.partialLen++
		if char := v.partial[:v.partialLen]; utf8.FullRune(char) {
			if !utf8.Valid(char) {
				return false
			}
			v.partialLen = 0
		}
	}
	for i := max(0, len(part)-utf8.UTFMax+1); i < len(part); i++ {
		if !utf8.FullRune(part[i:]) {
			v.partialLen = copy(v.partial[:], part[i:])
			part = part[:i]
		}
	}
	return utf8.Valid(part) && (!isLast || v.partialLen == 0)
}
