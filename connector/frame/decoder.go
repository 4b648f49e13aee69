package frame

import (
	"errors"
	"io"
	"sync"
)

// A Decoder reads frames from a byte stream. A frame may arrive in several reads, and one read may contain several
// frames. A Decoder is not safe for concurrent use.
//
// Its buffer is 4 KiB at first and grows to 64 KiB while the peer sends at a high rate. A larger frame grows the buffer
// further, but only until the next frame is read. See [ErrIdle] for releasing memory when the peer stops sending.
type Decoder struct {
	in      buffer
	version Version
	limits  Limits // The frame size limits, with zero values replaced by unlimited.
	dialect Dialect

	// The fields in this group describe the frame that is being decoded. Their offsets count from the frame's first
	// byte, which is at in.start in the buffer.
	command            Command
	pos                int // The offset of the next byte to decode.
	headerSpans        []headerSpan
	headerBytes        int // The total length in bytes of the header lines decoded so far.
	contentLengthIndex int // The index in headerSpans of the first content-length header, or -1.
	bodySpan           struct{ start, end int }

	headers []Header // The headers returned to the caller, built from headerSpans.
	err     error    // The error that stopped decoding.

	pooled *pooledMemory // The emptied holder of the slices above. It is nil while the decoder is idle.
}

// pooledMemory holds the slices that an idle decoder has released, for use by another decoder.
type pooledMemory struct {
	data        []byte // minBufferSize bytes, or nil
	headerSpans []headerSpan
	headers     []Header
}

var memoryPool = sync.Pool{New: func() any { return new(pooledMemory) }}

// headerSpan holds the start and end offsets of a header's name and value within the frame.
type headerSpan struct{ nameStart, nameEnd, valueStart, valueEnd int }

// NewDecoder returns a decoder that reads from r and enforces the limits l. If r implements [MemoryLimiter], the
// decoder reports its buffer size to r. NewDecoder does not read from r.
func NewDecoder(r io.Reader, l Limits) *Decoder {
	limiter, _ := r.(MemoryLimiter)
	d := &Decoder{in: buffer{r: r, limiter: limiter}, limits: l.normalize()}
	d.acquireMemory()
	return d
}

// acquireMemory gives a new or idle decoder its initial buffer.
func (d *Decoder) acquireMemory() {
	d.pooled = memoryPool.Get().(*pooledMemory)
	d.in.data, d.headerSpans, d.headers = d.pooled.data, d.pooled.headerSpans, d.pooled.headers
	*d.pooled = pooledMemory{}
	if d.in.data == nil {
		d.in.data = make([]byte, minBufferSize)
	}
}

// releaseMemory gives up the buffer, which must hold no undecoded bytes. It returns ErrIdle, or the error of the
// MemoryLimiter.
func (d *Decoder) releaseMemory() error {
	if len(d.in.data) == minBufferSize {
		d.pooled.data = d.in.data
	} else if err := d.in.reserveMemory(minBufferSize, 0); err != nil {
		d.err = err
		return err
	}
	d.pooled.headerSpans, d.pooled.headers = d.headerSpans, d.headers
	memoryPool.Put(d.pooled)
	*d = Decoder{in: buffer{r: d.in.r, limiter: d.in.limiter}, version: d.version, limits: d.limits, dialect: d.dialect}
	return ErrIdle
}

// SetVersion sets the protocol version for subsequent calls to Decode. Until it is called, the strict dialect does not
// unescape headers.
func (d *Decoder) SetVersion(v Version) { d.version = v.Base() }

// SetLimits replaces the limits for subsequent calls to Decode.
func (d *Decoder) SetLimits(l Limits) { d.limits = l.normalize() }

// SetDialect sets the rules by which Decode reads header lines. The default is [Strict].
func (d *Decoder) SetDialect(dialect Dialect) { d.dialect = dialect }

// Buffered returns the number of bytes that have been read but not decoded yet. Line ends after the last frame do not
// count.
func (d *Decoder) Buffered() int { return d.in.end - d.in.start }

// Decode reads the next frame into f. The headers and the body point into the decoder's buffer and are valid only until
// the next call. Use [Frame.Clone] to retain them.
//
// Line ends and NUL bytes between frames are skipped.
//
// Decode returns [io.EOF] if the stream ends between frames and [io.ErrUnexpectedEOF] if it ends inside a frame. Any
// other error is a *[SyntaxError], a *[LimitError] or an error from the reader. Errors other than [ErrIdle] are
// permanent: later calls return the same result.
//
// After an error, f holds the command and the headers decoded so far, and no body. Once a version has been set, Decode
// also reads the headers of an unknown command, so that the caller's ERROR frame can include the receipt id.
func (d *Decoder) Decode(f *Frame) error {
	if d.err == nil {
		if d.pooled == nil {
			d.acquireMemory()
		}
		d.reset()
		f.Headers, f.Body = nil, nil // Drop references to the old buffer, so that it can be freed after a resize.
		d.err = d.decodeFrame()
	}
	f.Command = d.command
	if errors.Is(d.err, ErrIdle) {
		return d.releaseMemory()
	}
	f.Headers = d.buildHeaders()
	f.Body = nil
	if d.err != nil {
		return d.err
	}
	b := d.in.data[d.in.start:d.in.end]
	f.Body = b[d.bodySpan.start:d.bodySpan.end:d.bodySpan.end]
	d.in.consumeFrame(d.pos)
	d.in.skipPadding()
	return nil
}

// Scan is like Decode, for a protocol other than STOMP. It reads until parse, which gets the buffered input, returns an
// error or a size of at most len(input), and then consumes that many bytes. A greater size is the most that the buffer
// may need for the next call of parse. The input is valid until the next call of Scan. The decoder's limits do not
// apply, and the decoder must not be used after an error other than [ErrIdle].
func (d *Decoder) Scan(parse func(input []byte) (size int, err error)) error {
	if d.pooled == nil {
		d.acquireMemory()
	}
	for {
		d.in.skipPadding()
		size, err := parse(d.in.data[d.in.start:d.in.end])
		if err != nil {
			return err
		}
		if size <= d.Buffered() {
			d.in.consumeFrame(size)
			return nil
		}
		switch err := d.in.fill(size); {
		case errors.Is(err, ErrIdle):
			return d.releaseMemory()
		case errors.Is(err, io.EOF) && d.Buffered() > 0:
			return io.ErrUnexpectedEOF
		case err != nil:
			return err
		}
	}
}

// maxRetainedHeaders limits the memory that a decoder keeps between frames. If its header slices have grown beyond this
// many elements, the decoder releases them instead of reusing them.
const maxRetainedHeaders = 64

// reset clears the state of the previous frame.
func (d *Decoder) reset() {
	if cap(d.headerSpans) > maxRetainedHeaders {
		d.headerSpans, d.headers = nil, nil
	}
	clear(d.headers)
	d.command, d.pos, d.headerSpans, d.headerBytes, d.contentLengthIndex = Unknown, 0, d.headerSpans[:0], 0, -1
}

// buildHeaders converts d.headerSpans to headers. It limits the capacity of each name and value, so that appending to
// them cannot overwrite the buffer.
func (d *Decoder) buildHeaders() []Header {
	h := d.headers[:0]
	b := d.in.data[d.in.start:]
	for i := range d.headerSpans {
		s := &d.headerSpans[i]
		h = append(h, Header{Name: b[s.nameStart:s.nameEnd:s.nameEnd], Value: b[s.valueStart:s.valueEnd:s.valueEnd]})
	}
	d.headers = h
	return h
}

// decodeFrame parses the next frame.
func (d *Decoder) decodeFrame() error {
	if err := d.findFrame(); err != nil {
		return err
	}
	firstErr := d.decodeCommand()
	if firstErr != nil && d.pos == 0 {
		return firstErr
	}
	if err := d.decodeHeaders(); firstErr == nil {
		firstErr = err
	}
	if firstErr != nil {
		return firstErr
	}
	return d.decodeBody()
}

// decodeHeaders reads header lines up to and including the blank line.
func (d *Decoder) decodeHeaders() error {
	for {
		lineStart, lineEnd, err := d.readHeaderLine()
		if err != nil {
			return err
		}
		if lineStart == lineEnd {
			if d.version < V11 && d.dialect == ActiveMQ {
				d.trimValues()
			} else if d.version < V11 {
				d.trimLeadingSpaces()
			}
			return nil
		}
		if err := d.decodeHeader(lineStart, lineEnd); err != nil {
			return err
		}
	}
}
