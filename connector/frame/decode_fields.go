package frame

import (
	"bytes"
	"math"
)

// decodeHeader parses the header line at offsets lineStart:lineEnd of the frame. It unescapes the line in place and
// appends the offsets of the name and the value to d.headerSpans.
func (d *Decoder) decodeHeader(lineStart, lineEnd int) error {
	if len(d.headerSpans) >= d.limits.Headers {
		return &LimitError{Name: limitNameHeaders, Max: d.limits.Headers, Got: len(d.headerSpans) + 1}
	}
	line := d.in.data[d.in.start+lineStart : d.in.start+lineEnd]
	// The first colon separates the name from the value. Further colons are accepted as part of the value, because many
	// clients do not escape them even where their STOMP version requires it.
	colonIndex := bytes.IndexByte(line, ':')
	if colonIndex < 0 && d.dialect == ActiveMQ {
		d.headerSpans = append(d.headerSpans, headerSpan{lineStart, lineEnd, lineEnd, lineEnd})
		return nil
	}
	if colonIndex <= 0 {
		return d.malformedHeaderError(line, colonIndex)
	}
	s := headerSpan{nameStart: lineStart, nameEnd: lineStart + colonIndex, valueStart: lineStart + colonIndex + 1, valueEnd: lineEnd}
	if v := d.dialect.decoding(d.version, d.command); v >= V11 {
		if err := d.unescapeHeader(line, &s, v); err != nil {
			return err
		}
	}
	if d.contentLengthIndex < 0 && string(line[:colonIndex]) == headerContentLength {
		d.contentLengthIndex = len(d.headerSpans)
	}
	d.headerSpans = append(d.headerSpans, s)
	return nil
}

// malformedHeaderError returns the error for a header line that has no name (colonIndex is 0) or no colon (colonIndex
// is -1). The error does not quote lines of CONNECT and STOMP frames, because they may contain part of a passcode.
func (d *Decoder) malformedHeaderError(line []byte, colonIndex int) error {
	description := "a header line"
	if d.command != Connect && d.command != Stomp {
		description = "header line " + quoteInput(line)
	}
	if colonIndex < 0 {
		return syntaxErrorf("%s in the %s frame has no colon", description, d.command)
	}
	return syntaxErrorf("%s in the %s frame has no name", description, d.command)
}

// unescapeHeader unescapes a header line in place by the rules of v, and adjusts the end offsets in s.
func (d *Decoder) unescapeHeader(line []byte, s *headerSpan, v Version) error {
	colonIndex := s.nameEnd - s.nameStart
	// An error about CONNECT could quote a part of the passcode.
	isStrict := d.dialect != ActiveMQ && !d.command.hasRawHeaders()
	// In STOMP 1.2, an unescaped CR is only allowed as part of a line end (see "Augmented BNF").
	if v == V12 && isStrict && bytes.IndexByte(line, '\r') >= 0 {
		return syntaxErrorf("unescaped carriage return in header %s of the %s frame", quoteInput(line[:colonIndex]), d.command)
	}
	if bytes.IndexByte(line, '\\') < 0 {
		return nil
	}
	if escape := findUndefinedEscape(line, v); escape != nil && isStrict {
		// An undefined escape sequence is a fatal protocol error (STOMP 1.2, "Value Encoding").
		nextChar := "the end of the line"
		if len(escape) > 1 {
			nextChar = quoteInput(escape[1:])
		}
		return syntaxErrorf("undefined escape sequence in header %s of the %s frame; a backslash before %s is not valid in STOMP %s",
			quoteInput(line[:colonIndex]), d.command, nextChar, v)
	}
	s.nameEnd = s.nameStart + unescape(line[:colonIndex], v)
	s.valueEnd = s.valueStart + unescape(line[colonIndex+1:], v)
	return nil
}

// trimLeadingSpaces removes the spaces after the colon from the header values of a STOMP 1.0 frame. The 1.0
// specification does not mention these spaces, but 1.0 clients send them and other servers remove them. In later
// versions the spaces are part of the value.
//
// If no version has been set yet, a frame is treated as STOMP 1.0 unless it has an accept-version header.
func (d *Decoder) trimLeadingSpaces() {
	data := d.in.data[d.in.start:]
	if d.version == 0 {
		for _, s := range d.headerSpans {
			if string(data[s.nameStart:s.nameEnd]) == "accept-version" {
				return
			}
		}
	}
	for i := range d.headerSpans {
		s := &d.headerSpans[i]
		for s.valueStart < s.valueEnd && data[s.valueStart] == ' ' {
			s.valueStart++
		}
	}
}

// trimValues removes spaces and control characters from both ends of the header values, as ActiveMQ does.
func (d *Decoder) trimValues() {
	data := d.in.data[d.in.start:]
	for i := range d.headerSpans {
		s := &d.headerSpans[i]
		for s.valueStart < s.valueEnd && data[s.valueStart] <= ' ' {
			s.valueStart++
		}
		for s.valueStart < s.valueEnd && data[s.valueEnd-1] <= ' ' {
			s.valueEnd--
		}
	}
}

// decodeBody reads the rest of the frame after the blank line, including the NUL.
func (d *Decoder) decodeBody() error {
	switch {
	case !d.command.hasBody():
		return d.discardBody()
	case d.contentLengthIndex >= 0:
		return d.decodeSizedBody()
	}
	nul, err := d.findNUL(d.limits.Body)
	if err != nil {
		return err
	}
	if nul < 0 {
		return &LimitError{Name: limitNameBody, Max: d.limits.Body}
	}
	d.bodySpan.start, d.bodySpan.end, d.pos = d.pos, nul, nul+1
	return nil
}

// discardBody skips to the NUL of a frame whose command does not allow a body. It ignores content-length, because some
// clients copy that header from a MESSAGE into their ACK.
func (d *Decoder) discardBody() error {
	nul, err := d.findNUL(d.limits.HeaderLine)
	if err != nil {
		return err
	}
	if nul < 0 {
		return &LimitError{Name: limitNameHeaderLine, Max: d.limits.HeaderLine, Bodiless: d.command}
	}
	d.bodySpan.start, d.bodySpan.end, d.pos = d.pos, d.pos, nul+1
	return nil
}

// decodeSizedBody reads a body whose length is given by the content-length header.
func (d *Decoder) decodeSizedBody() error {
	s := d.headerSpans[d.contentLengthIndex]
	value := d.in.data[d.in.start+s.valueStart : d.in.start+s.valueEnd]
	length, ok := parseContentLength(value)
	if !ok {
		return syntaxErrorf("content-length %s in the %s frame is not a valid number of bytes", quoteInput(value), d.command)
	}
	if length > maxContentLength {
		if d.limits.Body < unlimited {
			return &LimitError{Name: limitNameBody, Max: d.limits.Body}
		}
		return syntaxErrorf("content-length %s in the %s frame is too large", quoteInput(value), d.command)
	}
	if length > d.limits.Body {
		return &LimitError{Name: limitNameBody, Max: d.limits.Body, Got: length}
	}
	end := d.pos + length
	if end >= d.limits.Frame {
		return &LimitError{Name: limitNameFrame, Max: d.limits.Frame, Got: end + 1}
	}
	if err := d.readAtLeast(end + 1); err != nil {
		return err
	}
	if d.bufferedFrameBytes()[end] != 0 {
		return syntaxErrorf("%s frame has no NUL byte after its body; check that content-length (%d) is the size of the body in bytes", d.command, length)
	}
	d.bodySpan.start, d.bodySpan.end, d.pos = d.pos, end, end+1
	return nil
}

// maxContentLength is the largest content-length that is accepted when the body size is unlimited.
const maxContentLength = unlimited / 2

// parseContentLength parses a content-length value, which must consist of digits. As on other servers, a plus sign may
// precede them, and spaces and tabs may surround the number. A value that is too large yields a result above
// maxContentLength instead of overflowing.
func parseContentLength(value []byte) (int, bool) {
	if len(value) > 0 && (value[0] < '0' || value[len(value)-1] < '0') {
		value = bytes.TrimPrefix(bytes.Trim(value, " \t"), []byte("+"))
	}
	n := 0
	for _, c := range value {
		if c < '0' || c > '9' {
			return 0, false
		}
		if n > maxContentLength/10 {
			n = math.MaxInt
			continue
		}
		n = 10*n + int(c-'0')
	}
	return n, len(value) > 0
}
