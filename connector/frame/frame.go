package frame

// Header is a frame header. Name and Value are unescaped.
type Header struct{ Name, Value []byte }

// Frame is a STOMP frame. A frame filled in by [Decoder.Decode] points into the decoder's buffer and is valid only
// until the next call to Decode. Use [Frame.Clone] to retain it.
type Frame struct {
	Command Command
	Headers []Header // Headers lists all headers in wire order, including repeated names.
	Body    []byte
}

// Lookup returns the value of the first header with the given name and reports whether the header exists. The first
// occurrence takes precedence (STOMP 1.2, "Repeated Header Entries"), and names are case-sensitive. Lookup does not
// allocate: the value shares memory with the frame.
func (f *Frame) Lookup(name string) ([]byte, bool) {
	for i := range f.Headers {
		if string(f.Headers[i].Name) == name {
			return f.Headers[i].Value, true
		}
	}
	return nil, false
}

// Get is like [Frame.Lookup], but returns a copy of the value as a string, or "" if the header is missing.
func (f *Frame) Get(name string) string {
	value, _ := f.Lookup(name)
	return string(value)
}

// Clone returns a deep copy of the frame.
func (f *Frame) Clone() Frame {
	size := len(f.Body)
	for _, h := range f.Headers {
		size += len(h.Name) + len(h.Value)
	}
	buf := newBuffer(size, f.Body)[:len(f.Body)]
	copyToBuf := func(b []byte) []byte {
		startOffset := len(buf)
		buf = append(buf, b...)
		return buf[startOffset:len(buf):len(buf)]
	}
	c := Frame{Command: f.Command, Headers: make([]Header, len(f.Headers)), Body: buf[:len(buf):len(buf)]}
	for i, h := range f.Headers {
		c.Headers[i] = Header{Name: copyToBuf(h.Name), Value: copyToBuf(h.Value)}
	}
	return c
}
