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
// The pattern is a sequence of steps, one for each literal byte and each "_" wildcard. State i is active if the input
// read so far matches the first i steps. Matching never backtracks, so it reads each input byte only once.
type likePattern struct {
	stepCount int        // The number of literal bytes and _ wildcards in the pattern.
	byteClass [256]uint8 // Maps a byte to its index in stepsByClass.
	// stepsByClass holds the pattern positions that each input byte matches, indexed through byteClass. Entry 0 is
	// shared by all bytes that do not occur in the pattern.
	stepsByClass    []stateSet
	anyCharSteps    stateSet // The pattern positions of the "_" wildcards, which match any character.
	anyStringStates stateSet // The states that a "%" wildcard follows. They stay active on any input.
}

// compileLikePattern compiles a LIKE pattern. It returns false if the pattern is too long. escape is the character from
// the ESCAPE clause, or 0 if there is none. It makes the next character literal if that character is "%", "_" or escape
// itself.
func compileLikePattern(text string, escape rune) (*likePattern, bool) {
	p := &likePattern{stepsByClass: make([]stateSet, 1)}
	for text != "" {
		c, size := utf8.DecodeRuneInString(text)
		nextChar, _ := utf8.DecodeRuneInString(text[size:])
		isEscaped := escape != 0 && c == escape && (nextChar == '%' || nextChar == '_' || nextChar == escape) && len(text) > size
		switch {
		case isEscaped:
			text = text[size:]
			size = utf8.RuneLen(nextChar)
		case c == '%':
			p.anyStringStates.add(p.stepCount)
			text = text[1:]
			continue
		}
		if p.stepCount+size > maxPatternLength {
			return nil, false
		}
		if c == '_' && !isEscaped {
			p.stepCount++
			p.anyCharSteps.add(p.stepCount)
		} else {
			p.addLiteral(text[:size])
		}
		text = text[size:]
	}
	return p, true
}

// addLiteral appends text to the pattern as literal bytes, each of which is one step of the automaton.
func (p *likePattern) addLiteral(text string) {
	for i := range len(text) {
		class := &p.byteClass[text[i]]
		if *class == 0 {
			*class = uint8(len(p.stepsByClass))
			p.stepsByClass = append(p.stepsByClass, stateSet{})
		}
		p.stepCount++
		p.stepsByClass[*class].add(p.stepCount)
	}
}

// match reports whether the pattern matches the whole of text.
func (p *likePattern) match(text string) bool {
	states := stateSet{1}
	wordCount, endsWithPercent := p.stepCount/64+1, p.anyStringStates.has(p.stepCount)
	for i := range len(text) {
		if endsWithPercent && states.has(p.stepCount) {
			return true
		}
		steps := &p.stepsByClass[p.byteClass[text[i]]]
		isRuneStart := utf8.RuneStart(text[i])
		carry, activeStates := uint64(0), uint64(0)
		for w := range wordCount {
			advanceMask, stayMask := steps[w], p.anyStringStates[w]
			if isRuneStart {
				advanceMask |= p.anyCharSteps[w]
			} else {
				// This byte continues a multi-byte UTF-8 character. The wildcard "_" matches a whole character, so a
				// state that has just matched the character's first byte stays active.
				stayMask |= p.anyCharSteps[w]
			}
			old := states[w]
			states[w] = (old<<1|carry)&advanceMask | old&stayMask
			carry = old >> 63
			activeStates |= states[w]
		}
		if activeStates == 0 {
			return false
		}
	}
	return states.has(p.stepCount)
}
