package bench_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// A natsScanner counts the protocol messages from a NATS server without allocating.
type natsScanner struct {
	buf                        []byte
	unparsedStart, unparsedEnd int

	lastLine     []byte // the previous MSG line, which the next message probably repeats
	lastBodySize int
}

func newNATSScanner() *natsScanner { return &natsScanner{buf: make([]byte, readBufferSize)} }

// natsMessageCounts holds the number of complete NATS protocol messages of each type that one read returned.
type natsMessageCounts struct{ messages, pings, pongs int }

// scan reads from r once and counts the protocol messages that are now complete. It returns an error if the server sent
// -ERR.
func (s *natsScanner) scan(r io.Reader) (natsMessageCounts, error) {
	var c natsMessageCounts
	s.unparsedEnd = copy(s.buf, s.buf[s.unparsedStart:s.unparsedEnd])
	s.unparsedStart = 0
	if s.unparsedEnd == len(s.buf) {
		return c, errors.New("a message is larger than the buffer")
	}
	n, err := r.Read(s.buf[s.unparsedEnd:])
	s.unparsedEnd += n
	if err != nil {
		return c, err
	}
	for {
		b := s.buf[s.unparsedStart:s.unparsedEnd]
		messageSize := s.predictMessageSize(b)
		if messageSize == 0 {
			if messageSize, err = s.parseMessageSize(b); messageSize == 0 || err != nil {
				return c, err
			}
		}
		switch {
		case b[0] == 'M':
			c.messages++
		case b[0] == 'P' && b[1] == 'I':
			c.pings++
		case b[0] == 'P':
			c.pongs++
		}
		s.unparsedStart += messageSize
	}
}

// predictMessageSize is a fast path that avoids parsing. If b starts with a complete message whose MSG line equals that
// of the previous message, predictMessageSize returns the message's size. Otherwise it returns 0.
func (s *natsScanner) predictMessageSize(b []byte) int {
	size := len(s.lastLine) + s.lastBodySize + len("\r\n")
	if len(s.lastLine) > 0 && len(b) >= size && string(b[:len(s.lastLine)]) == string(s.lastLine) {
		return size
	}
	return 0
}

// parseMessageSize returns the size of the protocol message at the start of b, or 0 if the message is incomplete.
func (s *natsScanner) parseMessageSize(b []byte) (int, error) {
	end := bytes.IndexByte(b, '\n') + 1
	if end == 0 {
		return 0, nil
	}
	line := b[:end]
	switch {
	case bytes.HasPrefix(line, []byte("MSG ")):
	case bytes.HasPrefix(line, []byte("INFO ")), bytes.HasPrefix(line, []byte("PING")), bytes.HasPrefix(line, []byte("PONG")):
		return end, nil
	default:
		return 0, fmt.Errorf("unexpected line: %q", line)
	}
	size, err := strconv.Atoi(string(bytes.TrimSpace(line[bytes.LastIndexByte(line, ' '):])))
	if err != nil {
		return 0, fmt.Errorf("MSG line without size: %q", line)
	}
	if len(b) < end+size+len("\r\n") {
		return 0, nil
	}
	s.lastLine, s.lastBodySize = append(s.lastLine[:0], line...), size
	return end + size + len("\r\n"), nil
}

// dialNATS opens a raw NATS protocol connection. It subscribes to subject unless subject is empty.
func dialNATS(url, subject string) (net.Conn, error) {
	nc, err := net.DialTimeout("tcp", strings.TrimPrefix(url, "nats://"), waitTimeout)
	if err != nil {
		return nil, err
	}
	if err := natsHandshake(nc, subject); err != nil {
		_ = nc.Close()
		return nil, err
	}
	return nc, nil
}

func natsHandshake(nc net.Conn, subject string) error {
	handshakeText := `CONNECT {"verbose":false,"pedantic":false,"lang":"raw","version":"0","protocol":1}` + "\r\n"
	if subject != "" {
		handshakeText += "SUB " + subject + " 1\r\n"
	}
	if err := nc.SetDeadline(time.Now().Add(waitTimeout)); err != nil {
		return err
	}
	if _, err := io.WriteString(nc, handshakeText+"PING\r\n"); err != nil {
		return err
	}
	scanner := newNATSScanner()
	for {
		c, err := scanner.scan(nc)
		if err != nil {
			return err
		}
		if c.pongs > 0 {
			return nc.SetDeadline(time.Time{})
		}
	}
}

// newRawNATSTopic returns a pipeline that uses subject by reading and writing the NATS protocol directly.
func newRawNATSTopic(url, subject string, load topicLoad) (*pipeline, error) {
	p := newPipeline("NATS raw")
	for range load.subscriberCount {
		nc, err := dialNATS(url, subject)
		if err != nil {
			return p, err
		}
		p.onClose(func() { _ = nc.Close() })
		counter := p.addCounter()
		p.startReader(func() error { return countNATSMessages(nc, counter) })
	}
	var publishers []net.Conn
	for range load.publisherCount {
		nc, err := dialNATS(url, "")
		if err != nil {
			return p, err
		}
		p.onClose(func() { _ = nc.Close() })
		p.startReader(func() error { return countNATSMessages(nc, newMessageCounter()) })
		publishers = append(publishers, nc)
	}
	line := fmt.Appendf(nil, "PUB %s %d\r\n%s\r\n", subject, bodySize, payload)
	p.batchSize = load.batchSize(len(line))
	p.send = roundRobinSender(publishers, bytes.Repeat(line, p.batchSize), p.batchSize)
	return p, nil
}

// countNATSMessages adds the messages received on nc to counter and responds to the server's PINGs.
func countNATSMessages(nc net.Conn, counter *messageCounter) error {
	scanner := newNATSScanner()
	for {
		c, err := scanner.scan(nc)
		if err != nil {
			return err
		}
		counter.add(c.messages)
		for range c.pings {
			if _, err := io.WriteString(nc, "PONG\r\n"); err != nil {
				return err
			}
		}
	}
}
