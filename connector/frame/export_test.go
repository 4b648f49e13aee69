package frame

// BufferSize returns the size of the decoder's input buffer in bytes.
func (d *Decoder) BufferSize() int { return len(d.in.data) }

// HeaderCapacity returns the number of headers for which the decoder has memory allocated.
func (d *Decoder) HeaderCapacity() int { return cap(d.headerSpans) }
