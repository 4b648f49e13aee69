package gateway

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// maxLineBytes limits the first line of an operation after the login. It is the default of nats-server.
const maxLineBytes = 4 << 10

// Kind identifies an operation of the NATS client protocol.
type Kind uint8

// The kinds of operation. Publish stands for both PUB and HPUB.
const (
	Connect Kind = iota + 1
	Publish
	Subscribe
	Unsubscribe
	Ping
	Pong
)

// Operation is an operation that a client has sent. Its slices point into the parsed input.
type Operation struct {
	Kind    Kind
	Subject []byte // Publish and Subscribe
	Reply   []byte // Publish; may be empty
	Header  []byte // Publish: the encoded headers, if any
	Body    []byte // Publish: the payload. Connect: the options as JSON.
	Group   []byte // Subscribe: the queue group, if any
	ID      []byte // Subscribe and Unsubscribe: the subscription ID
	Max     int    // Unsubscribe: the total number of messages after which the subscription ends, or 0
}

// ParseConnect is like Parse for the first operation of a connection, which must be a CONNECT of at most maxBytes.
func (op *Operation) ParseConnect(input []byte, maxBytes int) (size int, err error) {
	const name = "CONNECT"
	if n := min(len(input), len(name)); !bytes.EqualFold(input[:n], []byte(name[:n])) && string(input) != "\r" {
		return 0, syntaxErrorf("this port speaks NATS, and the first operation must be CONNECT")
	}
	line, size, err := cutLine(input, maxBytes, "limits.frame_before_connect")
	if line != nil {
		*op = Operation{Kind: Connect, Body: line[len(name):]}
	}
	return size, err
}

// Parse fills op with the operation at the start of input, and returns its size in bytes. If that is greater than
// len(input), the operation is incomplete, and the size is an upper bound on what Parse needs next. maxPayload limits
// the headers and the body of a message together. Any error is a *clienterr.Error. Parse does not allocate.
func (op *Operation) Parse(input []byte, maxPayload int) (size int, err error) {
	*op = Operation{}
	line, size, err := cutLine(input, maxLineBytes, "the limit")
	if line == nil {
		return size, err
	}
	var buf [6][]byte // one more than the longest operation has
	fields := splitLine(buf[:0], line)
	is := func(name string, minArgs, maxArgs int) bool {
		return len(fields) > minArgs && len(fields) <= maxArgs+1 && bytes.EqualFold(fields[0], []byte(name))
	}
	switch {
	case is("PUB", 2, 3):
		return op.parsePublish(input, size, fields[1:], 1, maxPayload)
	case is("HPUB", 3, 4):
		return op.parsePublish(input, size, fields[1:], 2, maxPayload)
	case is("SUB", 2, 2):
		op.Kind, op.Subject, op.ID = Subscribe, fields[1], fields[2]
	case is("SUB", 3, 3):
		op.Kind, op.Subject, op.Group, op.ID = Subscribe, fields[1], fields[2], fields[3]
	case is("UNSUB", 1, 2):
		if op.Kind, op.ID = Unsubscribe, fields[1]; len(fields) == 3 {
			op.Max = max(parseCount(fields[2]), 0) // Some libraries send -1 for "now".
		}
	case is("PING", 0, 0):
		op.Kind = Ping
	case is("PONG", 0, 0):
		op.Kind = Pong
	default:
		// The rest of the line is not quoted, because a second CONNECT contains credentials.
		name := line[:len(line)-len(bytes.TrimLeftFunc(line, func(r rune) bool { return r > ' ' && r != '{' }))]
		return 0, syntaxErrorf("operation %q is unknown, unexpected or has invalid arguments", clienterr.Sanitize(name))
	}
	return size, nil
}

// parsePublish parses a PUB or HPUB whose first line has lineSize bytes. The last sizeCount of its args are sizes.
func (op *Operation) parsePublish(input []byte, lineSize int, args [][]byte, sizeCount, maxPayload int) (size int, err error) {
	headerSize, totalSize := 0, parseCount(args[len(args)-1])
	if sizeCount == 2 {
		headerSize = parseCount(args[len(args)-2])
	}
	switch {
	case headerSize < 0 || totalSize < headerSize:
		return 0, syntaxErrorf("the size of a message or of its headers is invalid")
	case totalSize > maxPayload:
		return 0, clienterr.New("limit", fmt.Sprintf("Maximum Payload Violation: limits.body allows %d bytes (got %d)", maxPayload, totalSize))
	}
	end := lineSize + totalSize
	if size = end + len(LineEnd); size > len(input) {
		return size, nil
	}
	if string(input[end:size]) != LineEnd {
		return 0, syntaxErrorf("a message does not end after the %d bytes that were announced", totalSize)
	}
	if op.Kind, op.Subject = Publish, args[0]; len(args) > 1+sizeCount {
		op.Reply = args[1]
	}
	op.Header, op.Body = input[lineSize:lineSize+headerSize], input[lineSize+headerSize:end:end]
	return size, nil
}

// cutLine returns the first line of input, and its size including the line end. If the line is incomplete, it returns
// nil and maxBytes.
func cutLine(input []byte, maxBytes int, limitName string) (line []byte, size int, err error) {
	switch end := bytes.IndexByte(input[:min(len(input), maxBytes)], '\n'); {
	case end >= 0:
		return bytes.TrimSuffix(input[:end], []byte{'\r'}), end + 1, nil
	case len(input) >= maxBytes:
		return nil, 0, clienterr.New("limit", fmt.Sprintf("Maximum Control Line Exceeded: %s is %d bytes", limitName, maxBytes))
	}
	return nil, maxBytes, nil
}

// splitLine appends the words of line to fields, up to its capacity. It returns nil if line has a NUL or a CR.
func splitLine(fields [][]byte, line []byte) [][]byte {
	start := 0
	for i := 0; i <= len(line) && len(fields) < cap(fields); i++ {
		switch {
		case i == len(line) || line[i] == ' ' || line[i] == '\t':
			if i > start {
				fields = append(fields, line[start:i:i])
			}
			start = i + 1
		case line[i] == 0 || line[i] == '\r':
			return nil
		}
	}
	return fields
}

// parseCount returns the value of a decimal number, or -1 if text is not one.
func parseCount(text []byte) int {
	n, err := strconv.ParseUint(string(text), 10, strconv.IntSize-1)
	if err != nil {
		return -1
	}
	return int(n)
}

func syntaxErrorf(format string, args ...any) error {
	return clienterr.New("syntax", "Parser Error: "+fmt.Sprintf(format, args...))
}
