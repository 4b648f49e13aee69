package gateway

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/router"
)

const (
	// LineEnd ends each line of the protocol, and the body of a message.
	LineEnd = "\r\n"
	// StreamName is the stream that PubAcks and the metadata of messages name.
	StreamName = "natstomp"
	// InboxPrefix starts the destination header of a reply. The rest is the reply subject that the client has chosen.
	InboxPrefix = "/reply/"

	headerVersion      = "NATS/1.0"
	noRespondersHeader = headerVersion + " 503" + LineEnd + LineEnd
)

// Info returns the INFO that greets a client. Client libraries take the version as that of nats-server. Some send
// credentials only if auth_required is set.
func Info(maxPayload int64, requiresTLS bool) string {
	return fmt.Sprintf(`INFO {"server_id":"natstomp","server_name":"natstomp","version":"2.12.0","go":"","host":"","port":0,`+
		`"proto":1,"headers":true,"auth_required":true,"tls_required":%t,"max_payload":%d}`+LineEnd, requiresTLS, maxPayload)
}

// Encoder converts the MESSAGE frames of one subscription. Its methods do not modify it.
type Encoder struct {
	Options  *Options
	Subjects *router.GatewaySubjects
	ID       string // the subscription ID
}

// delivery holds the values of the MESSAGE headers that determine the first line of an MSG.
type delivery struct {
	destination, replyTo, outcome      []byte
	deliveryCount, sequence, timestamp []byte
	replyHost                          []byte // the value of message.AuthorizedReplyHeader
	needsAck                           bool
}

// AppendHead appends an MSG or HMSG without its body to dst. The caller appends the returned body, which is a part of
// frameTail, and LineEnd. If ok is false, the client does not get this message, and nothing was appended.
//
// frameTail is a STOMP 1.2 MESSAGE from its destination header onward. If the message needs an ack, its ack header is
// ackIDPrefix followed by number. Otherwise ackIDPrefix is empty. AppendHead does not allocate for a typical message.
func (e *Encoder) AppendHead(dst, frameTail []byte, ackIDPrefix string, number uint64) (_, body []byte, ok bool) {
	d := delivery{needsAck: ackIDPrefix != ""}
	var headerBuf [512]byte
	header, body := d.convertHeaders(headerBuf[:0], frameTail)
	switch string(d.outcome) {
	case "timeout": // The client has a timeout of its own.
		return dst, nil, false
	case "no responder", "overload":
		if !e.Options.WantsNoResponders || !e.Options.AcceptsHeaders {
			return dst, nil, false
		}
		header = append(header[:0], noRespondersHeader...)
	}
	if d.replyTo != nil && !rpc.IsAddressDestination(d.replyTo) {
		d.replyTo = e.Subjects.ReplyDestination(string(d.replyTo))
	}
	isReplyAuthorized := len(d.replyHost) > 0 && string(d.replyHost[1:]) == string(e.Subjects.Host())
	hasReplySubject := d.replyTo != nil && !d.needsAck && (isReplyAuthorized || bytes.HasPrefix(d.replyTo, []byte(InboxPrefix)))
	if d.replyTo != nil && !hasReplySubject {
		header = append(e.Subjects.AppendSubject(startHeader(header, "reply-to"), d.replyTo), LineEnd+LineEnd...)
	}
	if !e.Options.AcceptsHeaders {
		header = nil
	}
	dst = appendOperationName(dst, len(header))
	if inbox, isReply := bytes.CutPrefix(d.destination, []byte(InboxPrefix)); isReply {
		dst = append(dst, inbox...)
	} else {
		dst = e.Subjects.AppendSubject(dst, d.destination)
	}
	dst = append(append(dst, ' '), e.ID...)
	if d.needsAck {
		dst = d.appendAckSubject(append(dst, ' '), ackIDPrefix, number)
	} else if hasReplySubject {
		dst = e.Subjects.AppendSubject(append(dst, ' '), d.replyTo)
	}
	return append(appendSizes(dst, len(header), len(body)), header...), body, true
}

// convertHeaders fills in d, and appends the other headers of frameTail to header, which must be empty.
func (d *delivery) convertHeaders(header, frameTail []byte) (_, body []byte) {
	for frameTail[0] != '\n' {
		end := bytes.IndexByte(frameTail, '\n')
		colon := bytes.IndexByte(frameTail[:end], ':')
		name, value := unescape(frameTail[:colon]), unescape(frameTail[colon+1:end])
		frameTail = frameTail[end+1:]
		if name = d.takeHeader(name, value); isValidHeaderName(name) {
			header = append(append(startHeader(header, name), value...), LineEnd+LineEnd...)
		}
	}
	return header, frameTail[1 : len(frameTail)-len("\x00\n")]
}

var serviceErrorCodeName, serviceErrorTextName = []byte(message.ServiceErrorCodeHeader), []byte(message.ServiceErrorTextHeader)

// takeHeader records a header in d, and returns the name under which the client sees it, or nil.
func (d *delivery) takeHeader(name, value []byte) []byte {
	switch string(name) {
	case "destination":
		d.destination = value
		return nil
	case "reply-to":
		d.replyTo = value
		return nil
	case message.AuthorizedReplyHeader:
		d.replyHost = value
		return nil
	case "content-length":
		return nil
	case "Status":
		if d.needsAck && len(value) == 3 && parseCount(value) >= 0 {
			return nil // The library would take the message for a status of the server, and never ack it.
		}
	case "x-delivery-count":
		d.deliveryCount = value
	case "x-seq":
		d.sequence = value
	case "timestamp":
		d.timestamp = value
	}
	if !bytes.HasPrefix(d.destination, []byte(InboxPrefix)) {
		return name // In other messages, the sender may have set the following headers.
	}
	switch string(name) {
	case "x-error":
		d.outcome = value
		return nil
	case "x-executed":
		return nil
	case "x-error-code":
		return serviceErrorCodeName
	case "x-error-text":
		return serviceErrorTextName
	}
	return name
}

// appendAckSubject appends a subject in JetStream's format, from which client libraries read a message's metadata.
func (d *delivery) appendAckSubject(dst []byte, ackIDPrefix string, number uint64) []byte {
	dst = strconv.AppendUint(append(append(dst, AckPrefix...), ackIDPrefix...), number, 10)
	count, _ := strconv.ParseUint(string(d.deliveryCount), 10, 64) // A missing or invalid number counts as 0.
	sequence, _ := strconv.ParseUint(string(d.sequence), 10, 64)
	millis, _ := strconv.ParseUint(string(d.timestamp), 10, 43) // More bits would overflow as nanoseconds.
	for _, n := range [...]uint64{max(count, 1), sequence, number, millis * 1e6, 0} {
		dst = strconv.AppendUint(append(dst, '.'), n, 10)
	}
	return dst
}

// startHeader appends the name of a header to an encoded header block, which may be empty. The caller appends the value
// and two line ends.
func startHeader[T string | []byte](header []byte, name T) []byte {
	if len(header) == 0 {
		header = append(header, headerVersion+LineEnd+LineEnd...)
	}
	return append(append(header[:len(header)-len(LineEnd)], name...), ": "...)
}

// isValidHeaderName reports whether all client libraries accept name.
func isValidHeaderName(name []byte) bool {
	for _, c := range name {
		if c <= ' ' || c > '~' || c == ':' {
			return false
		}
	}
	return len(name) > 0
}

// unescape decodes the name or the value of a STOMP 1.2 header. It replaces line breaks with spaces, as nats.go does.
func unescape(text []byte) []byte {
	if bytes.IndexByte(text, '\\') < 0 {
		return text
	}
	decoded := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c == '\\' {
			switch i++; text[i] {
			case 'c':
				c = ':'
			case 'r', 'n':
				c = ' '
			}
		}
		decoded = append(decoded, c)
	}
	return decoded
}

// AppendResponse appends a message that the gateway itself sends to the reply subject of an operation.
func (e *Encoder) AppendResponse(dst []byte, subject string, r Response) []byte {
	if r.header != "" && !e.Options.AcceptsHeaders {
		return dst
	}
	dst = append(append(append(appendOperationName(dst, len(r.header)), subject...), ' '), e.ID...)
	return append(append(append(appendSizes(dst, len(r.header), len(r.body)), r.header...), r.body...), LineEnd...)
}

func appendOperationName(dst []byte, headerSize int) []byte {
	if headerSize > 0 {
		dst = append(dst, 'H')
	}
	return append(dst, "MSG "...)
}

func appendSizes(dst []byte, headerSize, bodySize int) []byte {
	if headerSize > 0 {
		dst = strconv.AppendInt(append(dst, ' '), int64(headerSize), 10)
	}
	return append(strconv.AppendInt(append(dst, ' '), int64(headerSize+bodySize), 10), LineEnd...)
}
