package stompclient

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// ErrInvalidFrame is wrapped by all errors that report a violation of the wire format by the server.
var ErrInvalidFrame = errors.New("invalid STOMP from the server")

func invalidFrameErrorf(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalidFrame}, args...)...)
}

// readFrame reads the frame that starts at the next byte of r. version is the connection's STOMP version, or "" before
// CONNECTED. If the connection ends inside the frame, the error wraps ErrInvalidFrame instead of io.EOF.
func readFrame(r *bufio.Reader, version string) (Frame, error) {
	f, err := parseFrame(r, version)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = invalidFrameErrorf("the connection ended inside %s", f)
	}
	return f, err
}

func parseFrame(r *bufio.Reader, version string) (Frame, error) {
	var f Frame
	var err error
	if f.Command, err = readLine(r); err != nil {
		return f, err
	}
	switch f.Command {
	case "CONNECTED", "MESSAGE", "RECEIPT", "ERROR":
	default:
		return f, invalidFrameErrorf("unknown server command %q", f.Command)
	}
	if isNeverEscaped(f.Command) {
		version = ""
	}
	for {
		line, err := readLine(r)
		if err != nil {
			return f, err
		}
		if line == "" {
			break
		}
		h, err := parseHeader(version, line)
		if err != nil {
			return f, invalidFrameErrorf("%s: %v", f.Command, err)
		}
		if _, found := f.Lookup(h.Name); found {
			return f, invalidFrameErrorf("%s: header %q twice", f.Command, h.Name)
		}
		f.Headers = append(f.Headers, h)
	}
	if f.Body, err = readBody(r, f); err != nil {
		return f, err
	}
	return f, readTrailingLF(r, f.Command)
}

// readLine reads a line and returns it without its LF. A NUL or CR in the line is an error. STOMP 1.2 allows CRLF line
// endings, but natstomp never sends them.
func readLine(r *bufio.Reader) (string, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("inside a frame, after %q: %w", line, err)
	}
	if strings.ContainsAny(line, "\r\x00") {
		return "", invalidFrameErrorf("CR or NUL in the line %q", line)
	}
	return line[:len(line)-1], nil
}

func parseHeader(version, line string) (Header, error) {
	name, value, found := strings.Cut(line, ":")
	if !found || name == "" {
		return Header{}, fmt.Errorf("header line %q without colon or without name", line)
	}
	name, err := unescape(version, name)
	if err != nil {
		return Header{}, err
	}
	if version == "1.1" || version == "1.2" {
		if strings.Contains(value, ":") {
			return Header{}, fmt.Errorf("header %q: unescaped colon in %q", name, value)
		}
	}
	value, err = unescape(version, value)
	return Header{name, value}, err
}

// readBody reads the body and its terminating NUL. MESSAGE and ERROR must have a content-length header.
func readBody(r *bufio.Reader, f Frame) ([]byte, error) {
	lengthHeader, found := f.Lookup("content-length")
	if !found {
		if f.Command == "MESSAGE" || f.Command == "ERROR" {
			return nil, invalidFrameErrorf("%s without content-length", f.Command)
		}
		body, err := r.ReadBytes(0)
		if err != nil {
			return nil, fmt.Errorf("in the body of a %s: %w", f.Command, err)
		}
		return body[:len(body)-1], nil
	}
	n, err := strconv.ParseUint(lengthHeader, 10, 31)
	if err != nil {
		return nil, invalidFrameErrorf("content-length %q", lengthHeader)
	}
	body := make([]byte, n+1)
	if got, err := io.ReadFull(r, body); err != nil {
		return nil, fmt.Errorf("in the body of a %s, %d of %d bytes: %w", f.Command, got, n, err)
	}
	if body[n] != 0 {
		return nil, invalidFrameErrorf("byte %#x instead of NUL after a body of %d bytes", body[n], n)
	}
	return body[:n], nil
}

// readTrailingLF reads the line feed that natstomp writes after the NUL of every frame.
func readTrailingLF(r *bufio.Reader, command string) error {
	b, err := r.ReadByte()
	if err != nil {
		return fmt.Errorf("after the NUL of a %s: %w", command, err)
	}
	if b != '\n' {
		return invalidFrameErrorf("byte %#x instead of LF after the NUL of a %s", b, command)
	}
	return nil
}
