package selector

import "unicode/utf8"

// maxPatternLength is the maximum length of a LIKE pattern in bytes, not counting % wildcards.
const maxPatternLength = 255

// stateSet is a bit set of states of the automaton that matches a LIKE pattern. States range from 0 to
// maxPatternLength.
type stateSet [maxPatternLength/64 + 1]uint64

func (s *stateSet) add(i int)      { s[i/64] |= 1 << (i % 64) }
func (s *stateSet) has(i int) bool { return s[i/64]&(1<<(i%64)) != 0 }

// likePattern is a compiled LIKE pattern. It is a nondeterministic automaton, simulated with the Shift-And algorithm of
// Baeza-Yates and Gonnet.
//
// The pattern is a sequence of positions, one for each literal byte and each "_" wildcard. State i is active if the
// input read so far matches the first i positions. Matching never backtracks, so it reads each input byte only once.
type likePattern struct {
	positionCount int        // The number of literal bytes and _ wildcards in the pattern.
	byteClass     [256]uint8 // Maps a byte to its index in positionsByByteClass.
	// positionsByByteClass[byteClass[b]] is the set of pattern positions that hold the literal byte b. Entry 0 is
	// shared by all bytes that do not occur in the pattern.
	positionsByByteClass []stateSet
	underscorePositions  stateSet // The pattern positions of the "_" wildcards, which match any character.
	statesBeforePercent  stateSet // The states that a "%" wildcard follows. They stay active on any input.
}

// compileLikePattern compiles a LIKE pattern. It returns false if the pattern is too long. escape is the character from
// the ESCAPE clause, or 0 if there is none. It makes the next character literal if that character is "%", "_" or escape
// itself.
func compileLikePattern(text string, escape rune) (*likePattern, bool) {
	p := &likePattern{positionsByByteClass: make([]stateSet, 1)}
	for text != "" {
		c, size := utf8.DecodeRuneInString(text)
		nextChar, _ := utf8.DecodeRuneInString(text[size:])
		isEscaped := escape != 0 && c == escape && (nextChar == '%' || nextChar == '_' || nextChar == escape) && len(text) > size
		switch {
		case isEscaped:
			text = text[size:]
			size = utf8.RuneLen(nextChar)
		case c == '%':
			p.statesBeforePercent.add(p.positionCount)
			text = text[1:]
			continue
		}
		if p.positionCount+size > maxPatternLength {
			return nil, false
		}
		if c == '_' && !isEscaped {
			p.positionCount++
			p.underscorePositions.add(p.positionCount)
		} else {
			p.addLiteral(text[:size])
		}
		text = text[size:]
	}
	return p, true
}

// addLiteral appends text to the pattern as literal bytes. Each byte takes one position in the pattern.
func (p *likePattern) addLiteral(text string) {
	for i := range len(text) {
		byteClass := &p.byteClass[text[i]]
		if *byteClass == 0 {
			*byteClass = uint8(len(p.positionsByByteClass))
			p.positionsByByteClass = append(p.positionsByByteClass, stateSet{})
		}
		p.positionCount++
		p.positionsByByteClass[*byteClass].add(p.positionCount)
	}
}

// match reports whether the pattern matches the whole of text.
func (p *likePattern) match(text string) bool {
	activeStates := stateSet{1}
	wordCount, endsWithPercent := p.positionCount/64+1, p.statesBeforePercent.has(p.positionCount)
	for i := range len(text) {
		if endsWithPercent && activeStates.has(p.positionCount) {
			return true
		}
		matchingPositions := &p.positionsByByteClass[p.byteClass[text[i]]]
		isRuneStart := utf8.RuneStart(text[i])
		carry, activeStateBits := uint64(0), uint64(0)
		for w := range wordCount {
			advanceMask, stayMask := matchingPositions[w], p.statesBeforePercent[w]
			if isRuneStart {
				advanceMask |= p.underscorePositions[w]
			} else {
				// This byte continues a multi-byte UTF-8 character. The wildcard "_" matches a whole character, so a
				// state that has just matched the character's first byte stays active.
				stayMask |= p.underscorePositions[w]
			}
			old := activeStates[w]
			activeStates[w] = (old<<1|carry)&advanceMask | old&stayMask
			carry = old >> 63
			activeStateBits |= activeStates[w]
		}
		if activeStateBits == 0 {
			return false
		}
	}
	return activeStates.has(p.positionCount)
}
