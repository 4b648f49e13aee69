package bench_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// readBufferSize is the size of each scanner's buffer. maxBatchBytes is the maximum size of one batch of messages. Both
// values are in bytes.
const readBufferSize, maxBatchBytes = 64 << 10, 64 << 10

// A stompScanner counts the frames from a STOMP server without allocating.
type stompScanner struct {
	// onMessage, if set, is called with the command and headers of each MESSAGE. The slice is valid only during the
	// call.
	onMessage func(commandAndHeaders []byte)

	buf                        []byte
	unparsedStart, unparsedEnd int

	// lastHeaderBlockSize and lastBodySize are the sizes of the previous MESSAGE's header block (command and headers)
	// and body. The next MESSAGE probably has the same sizes, which lets predictFrameSize skip parsing it.
	lastHeaderBlockSize, lastBodySize int
	lastHeaderBlockSuffix             []byte // the bytes from the content-length header to the start of the body
}

func newSTOMPScanner() *stompScanner { return &stompScanner{buf: make([]byte, readBufferSize)} }

const (
	messagePrefix       = "MESSAGE\n"
	receiptPrefix       = "RECEIPT\n"
	contentLengthPrefix = "\ncontent-length:"
)

// scan reads from r once and counts the frames that are now complete. Any frame other than MESSAGE or RECEIPT is an
// error.
func (s *stompScanner) scan(r io.Reader) (messages, receipts int, err error) {
	s.unparsedEnd = copy(s.buf, s.buf[s.unparsedStart:s.unparsedEnd])
	s.unparsedStart = 0
	if s.unparsedEnd == len(s.buf) {
		return 0, 0, errors.New("a frame is larger than the buffer")
	}
	n, err := r.Read(s.buf[s.unparsedEnd:])
	s.unparsedEnd += n
	if err != nil {
		return 0, 0, err
	}
	for {
		b := s.buf[s.unparsedStart:s.unparsedEnd]
		if len(b) == 0 {
			return messages, receipts, nil
		}
		if b[0] == '\n' {
			s.unparsedStart++ // Skip an EOL between frames.
			continue
		}
		frameSize := s.predictFrameSize(b)
		if frameSize == 0 {
			if frameSize, err = s.parseFrameSize(b); frameSize == 0 || err != nil {
				return messages, receipts, err
			}
		}
		if b[0] == receiptPrefix[0] {
			receipts++
		} else {
			messages++
			if s.onMessage != nil {
				s.onMessage(b[:s.lastHeaderBlockSize])
			}
		}
		s.unparsedStart += frameSize
	}
}

// predictFrameSize is a fast path that avoids parsing. If b starts with a complete MESSAGE that has the same layout as
// the previous MESSAGE, predictFrameSize returns the frame's size. Otherwise it returns 0.
func (s *stompScanner) predictFrameSize(b []byte) int {
	size := s.lastHeaderBlockSize + s.lastBodySize + 1
	if s.lastHeaderBlockSize > 0 && len(b) >= size && b[size-1] == 0 && string(b[:len(messagePrefix)]) == messagePrefix &&
		string(b[s.lastHeaderBlockSize-len(s.lastHeaderBlockSuffix):s.lastHeaderBlockSize]) == string(s.lastHeaderBlockSuffix) {
		return size
	}
	return 0
}

// parseFrameSize returns the size of the frame at the start of b, or 0 if the frame is incomplete.
func (s *stompScanner) parseFrameSize(b []byte) (int, error) {
	headerBlockSize := bytes.Index(b, []byte("\n\n")) + 2
	if headerBlockSize < 2 {
		return 0, nil
	}
	switch {
	case bytes.HasPrefix(b, []byte(messagePrefix)):
	case bytes.HasPrefix(b, []byte(receiptPrefix)):
		if nul := bytes.IndexByte(b[headerBlockSize:], 0); nul >= 0 {
			return headerBlockSize + nul + 1, nil
		}
		return 0, nil
	default:
		return 0, fmt.Errorf("unexpected frame: %q", b[:min(len(b), 512)])
	}
	contentLengthOffset := bytes.LastIndex(b[:headerBlockSize], []byte(contentLengthPrefix))
	if contentLengthOffset < 0 {
		return 0, fmt.Errorf("MESSAGE without content-length: %q", b[:headerBlockSize])
	}
	value := b[contentLengthOffset+len(contentLengthPrefix):]
	bodyLen, err := strconv.Atoi(string(value[:bytes.IndexByte(value, '\n')]))
	if err != nil {
		return 0, fmt.Errorf("MESSAGE with a wrong content-length: %q", b[:headerBlockSize])
	}
	size := headerBlockSize + bodyLen + 1
	if len(b) < size {
		return 0, nil
	}
	if b[size-1] != 0 {
		return 0, fmt.Errorf("MESSAGE whose content-length is not that of its body: %q", b[:headerBlockSize])
	}
	s.lastHeaderBlockSize, s.lastBodySize = headerBlockSize, bodyLen
	s.lastHeaderBlockSuffix = append(s.lastHeaderBlockSuffix[:0], b[contentLengthOffset:headerBlockSize]...)
	return size, nil
}

// headerValue returns the value of a header in commandAndHeaders, or nil if the header is missing. name must include
// the preceding LF and the trailing colon, as in "\nack:".
func headerValue(commandAndHeaders []byte, name string) []byte {
	offset := bytes.Index(commandAndHeaders, []byte(name))
	if offset < 0 {
		return nil
	}
	value := commandAndHeaders[offset+len(name):]
	return value[:bytes.IndexByte(value, '\n')]
}

// encodeSendFrames returns n identical SEND frames. headers holds zero or more extra header lines, each ending in LF.
func encodeSendFrames(n int, destination, headers string) []byte {
	frame := fmt.Sprintf("SEND\ndestination:%s\n%scontent-length:%d\n\n%s\x00", destination, headers, bodySize, payload)
	return bytes.Repeat([]byte(frame), n)
}

// payload is the body of every benchmark message.
var payload = bytes.Repeat([]byte("x"), bodySize)

// dialSTOMP opens a STOMP 1.2 connection. If subscribeHeaders (alternating names and values) is not empty, it also
// sends a SUBSCRIBE with those headers and waits for the receipt.
func dialSTOMP(dial dialFunc, subscribeHeaders ...string) (net.Conn, error) {
	return dialSTOMPAs("", dial, subscribeHeaders)
}

// dialSTOMPAs is like dialSTOMP, with a login.
func dialSTOMPAs(login string, dial dialFunc, subscribeHeaders []string) (net.Conn, error) {
	nc, err := dial()
	if err != nil {
		return nil, err
	}
	c := stompclient.NewConn(nc)
	if err := stompHandshake(c, login, subscribeHeaders); err != nil {
		_ = c.Close()
		return nil, err
	}
	return nc, nc.SetDeadline(time.Time{})
}

func stompHandshake(c *stompclient.Conn, login string, subscribeHeaders []string) error {
	if _, err := c.Connect("1.2", "heart-beat", "0,0", "host", *host, "login", login); err != nil || len(subscribeHeaders) == 0 {
		return err
	}
	if err := c.Send(stompclient.New("SUBSCRIBE", append(subscribeHeaders, "receipt", "subscribed")...)); err != nil {
		return err
	}
	f, err := c.Read(waitTimeout)
	if err == nil && f.Command != "RECEIPT" {
		err = fmt.Errorf("unexpected response to SUBSCRIBE: %s", f)
	}
	return err
}

// newSTOMPTopic returns a pipeline that uses a topic over STOMP.
func newSTOMPTopic(dial dialFunc, channel string, load topicLoad) (*pipeline, error) {
	p := newPipeline("natstomp")
	destination := "/topic/" + channel
	for range load.subscriberCount {
		nc, err := dialSTOMP(dial, "id", "0", "destination", destination)
		if err != nil {
			return p, err
		}
		p.onClose(func() { _ = nc.Close() })
		counter := p.addCounter()
		p.startReader(func() error { return countSTOMPMessages(nc, newSTOMPScanner(), counter) })
	}
	var publishers []net.Conn
	for range load.publisherCount {
		nc, err := dialSTOMP(dial)
		if err != nil {
			return p, err
		}
		p.onClose(func() { _ = nc.Close() })
		p.startReader(func() error { return countSTOMPMessages(nc, newSTOMPScanner(), nil) })
		publishers = append(publishers, nc)
	}
	p.batchSize = load.batchSize(len(encodeSendFrames(1, destination, "")))
	p.send = roundRobinSender(publishers, encodeSendFrames(p.batchSize, destination, ""), p.batchSize)
	return p, nil
}

// countSTOMPMessages adds the MESSAGE frames received on nc to counter. If counter is nil, any MESSAGE is an error.
func countSTOMPMessages(nc net.Conn, scanner *stompScanner, counter *messageCounter) error {
	for {
		messages, receipts, err := scanner.scan(nc)
		if err != nil {
			return err
		}
		if receipts > 0 || counter == nil && messages > 0 {
			return errors.New("received an unexpected frame")
		}
		if counter != nil {
			counter.add(messages)
		}
	}
}

// roundRobinSender returns a function that sends n messages. Each call writes the first n messages of batch to one of
// conns, using the connections in turn. batch must hold batchSize encoded messages of equal size.
func roundRobinSender(conns []net.Conn, batch []byte, batchSize int) func(n int) error {
	nextConn, messageSize := 0, len(batch)/batchSize
	return func(n int) error {
		nc := conns[nextConn]
		nextConn = (nextConn + 1) % len(conns)
		_, err := nc.Write(batch[:n*messageSize])
		return err
	}
}
