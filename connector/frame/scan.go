package frame

import (
	"bytes"
	"errors"
	"io"
)

// maxCommandLineLength is the maximum length in bytes of a frame's command line. It is more than twice the length of
// the longest command.
const maxCommandLineLength = 32

// The functions in this file locate the parts of a frame as its bytes arrive. Their results, including errors, depend
// only on the bytes and never on how the stream is split into reads.

// findFrame advances in.start to the first byte of the next frame.
func (d *Decoder) findFrame() error {
	for {
		d.in.skipPadding()
		undecodedBytes := d.in.data[d.in.start:d.in.end]
		if len(undecodedBytes) > 0 && undecodedBytes[0] != '\r' {
			return nil
		}
		if len(undecodedBytes) > 1 {
			return syntaxErrorf("carriage return without line feed between frames")
		}
		if err := d.in.fill(len(undecodedBytes) + 1); err != nil {
			if len(undecodedBytes) > 0 && errors.Is(err, io.EOF) {
				return io.ErrUnexpectedEOF
			}
			return err
		}
	}
}

// bufferedFrameBytes returns the bytes read since the start of the frame, truncated to the frame size limit.
func (d *Decoder) bufferedFrameBytes() []byte {
	b := d.in.data[d.in.start:d.in.end]
	if len(b) > d.limits.Frame {
		b = b[:d.limits.Frame]
	}
	return b
}

// readMore reads more of the current frame. maxFrameSize is the largest size that the frame can have, as far as the
// caller knows.
func (d *Decoder) readMore(maxFrameSize int) error {
	if d.in.end-d.in.start >= d.limits.Frame {
		return &LimitError{Name: limitNameFrame, Max: d.limits.Frame}
	}
	err := d.in.fill(min(maxFrameSize, d.limits.Frame+1))
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// decodeCommand reads the command line.
func (d *Decoder) decodeCommand() error {
	for {
		b := d.bufferedFrameBytes()
		line := b[:min(len(b), maxCommandLineLength+1)]
		end := bytes.IndexByte(line, '\n')
		if end >= 0 {
			line = line[:end]
			if d.command = parseCommand(trimCR(line)); d.command != Unknown {
				d.pos = end + 1
				return nil
			}
			if d.version != 0 {
				// The command is unknown. Advancing d.pos makes decodeFrame read the headers anyway, so that the ERROR
				// frame can include the frame's receipt id.
				d.pos = end + 1
			}
		}
		if nul := bytes.IndexByte(line, 0); nul >= 0 || end >= 0 || len(line) > maxCommandLineLength {
			return d.commandError(line, nul, end >= 0)
		}
		if err := d.readMore(maxCommandLineLength + 2); err != nil {
			return err
		}
	}
}

// commandError returns the error for a frame whose first line is not a valid command. nulIndex is the index of the
// first NUL in line, or -1 if there is none. isComplete is true if the end of the line was found. A line with neither a
// NUL nor a line end is reported as too long.
func (d *Decoder) commandError(line []byte, nulIndex int, isComplete bool) error {
	switch {
	case nulIndex > 0:
		return syntaxErrorf("frame ended before the end of its command line %s%s", quoteInput(line[:nulIndex]), wrongProtocolHint(line[:nulIndex]))
	case isComplete:
		return syntaxErrorf("unknown command %s%s", quoteInput(trimCR(line)), wrongProtocolHint(line))
	default:
		return syntaxErrorf("expected a command, but the line %s is longer than %d bytes%s", quoteInput(line), maxCommandLineLength, wrongProtocolHint(line))
	}
}

// readHeaderLine reads a header line and returns its offsets, excluding the line end. For the blank line that ends the
// headers, lineStart equals lineEnd.
func (d *Decoder) readHeaderLine() (lineStart, lineEnd int, err error) {
	for scanOffset := d.pos; ; {
		b := d.bufferedFrameBytes()
		end := bytes.IndexByte(b[scanOffset:], '\n')
		isComplete := end >= 0
		if isComplete {
			end += scanOffset
		} else {
			end = len(b)
		}
		line := b[d.pos:end]
		maxLineLength := min(d.limits.HeaderLine, d.limits.HeaderBytes-d.headerBytes)
		if bytes.IndexByte(b[min(scanOffset, d.pos+maxLineLength):min(end, d.pos+maxLineLength)], 0) >= 0 {
			return 0, 0, syntaxErrorf("%s frame ended before the blank line that must follow its headers", d.command)
		}
		if isComplete {
			line = trimCR(line)
		}
		switch {
		case len(line) > maxLineLength && (isComplete || len(line) > maxLineLength+1 || line[maxLineLength] != '\r'):
			return 0, 0, d.lineTooLongError(maxLineLength)
		case isComplete:
			lineStart, d.pos = d.pos, end+1
			d.headerBytes += len(line)
			return lineStart, lineStart + len(line), nil
		}
		scanOffset = end
		// The header line is incomplete, so read more. The size passed to readMore leaves room for this line plus a
		// quarter of the bytes decoded so far. Without that extra room, a frame with many headers would reallocate the
		// buffer for every line.
		if err := d.readMore(d.pos + min(d.pos/4+maxLineLength, d.limits.HeaderBytes-d.headerBytes) + len("\r\n")); err != nil {
			return 0, 0, err
		}
	}
}

// lineTooLongError returns the error for a header line that is longer than limit. If limit is less than
// Limits.HeaderLine, the line has exceeded the total for all header lines, so the error names Limits.HeaderBytes
// instead.
func (d *Decoder) lineTooLongError(limit int) error {
	if limit < d.limits.HeaderLine {
		return &LimitError{Name: limitNameHeaderBytes, Max: d.limits.HeaderBytes}
	}
	return &LimitError{Name: limitNameHeaderLine, Max: limit}
}

// trimCR removes the CR of a CRLF line end. Only STOMP 1.2 allows CRLF, but clients send it in all versions and other
// servers accept it.
func trimCR(line []byte) []byte {
	if n := len(line); n > 0 && line[n-1] == '\r' {
		return line[:n-1]
	}
	return line
}

// readAtLeast reads until n bytes of the frame are buffered.
func (d *Decoder) readAtLeast(n int) error {
	for len(d.bufferedFrameBytes()) < n {
		if err := d.readMore(n); err != nil {
			return err
		}
	}
	return nil
}

// findNUL returns the offset of the NUL that ends the frame, or -1 if it does not occur within limit bytes after d.pos.
func (d *Decoder) findNUL(limit int) (int, error) {
	for scanOffset := d.pos; ; {
		b := d.bufferedFrameBytes()
		scanEnd := min(len(b), d.pos+limit+1)
		if i := bytes.IndexByte(b[scanOffset:scanEnd], 0); i >= 0 {
			return scanOffset + i, nil
		}
		if len(b)-d.pos > limit {
			return -1, nil
		}
		scanOffset = len(b)
		if err := d.readMore(d.pos + limit + 1); err != nil {
			return -1, err
		}
	}
}
