package gateway

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router/compat"
)

// This file converts the arguments of operations to the headers of STOMP frames. It accepts only headers that a STOMP
// client could have sent. In particular, a NUL byte would make a header a stamp (see message.IsStamp).

// Header returns a STOMP header.
func Header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// Options are the options of CONNECT that apply to the whole connection.
type Options struct {
	Name              string `json:"name"`
	IsVerbose         bool   `json:"verbose"`       // each operation is confirmed with +OK
	WantsEcho         bool   `json:"echo"`          // the client receives its own messages
	AcceptsHeaders    bool   `json:"headers"`       // the client understands HMSG
	WantsNoResponders bool   `json:"no_responders"` // a request without a receiver gets the status 503
}

// ParseOptions parses the body of a CONNECT, and returns the headers of the STOMP frame. If hasHosts is true, the user
// "shop:ann" is the user ann in the virtual host shop. maxSecretBytes is limits.passcode.
func ParseOptions(body []byte, hasHosts bool, maxSecretBytes int) (Options, []frame.Header, error) {
	o := struct {
		Options
		User     string `json:"user"`
		Password string `json:"pass"`
		Token    string `json:"auth_token"`
	}{Options: Options{IsVerbose: true, WantsEcho: true}}
	if json.Unmarshal(body, &o) != nil {
		return Options{}, nil, syntaxErrorf("this port speaks NATS, and CONNECT requires its options as a JSON object")
	}
	host := "/"
	if name, user, ok := strings.Cut(o.User, ":"); ok && hasHosts {
		host, o.User = name, user
	}
	connectHeaders := []frame.Header{
		Header("accept-version", "1.2"), Header("host", host), Header("login", o.User), Header("passcode", cmp.Or(o.Password, o.Token)),
	}
	for _, h := range connectHeaders {
		if maxSecretBytes > 0 && len(h.Value) > maxSecretBytes {
			return Options{}, nil, &frame.LimitError{Name: "passcode", Max: maxSecretBytes, Got: len(h.Value)}
		}
		if !frame.Representable(frame.V10, h.Name, h.Value) {
			return Options{}, nil, syntaxErrorf("the credentials contain a NUL byte or a line break")
		}
	}
	o.Name = strings.Clone(clienterr.Printable(o.Name))
	return o.Options, slices.DeleteFunc(connectHeaders, func(h frame.Header) bool { return len(h.Value) == 0 }), nil
}

// AppendMessageHeaders appends the encoded headers of an HPUB to dst, except for those that control a STOMP frame. The
// results point into encoded. A zero limit means no limit.
func AppendMessageHeaders(dst []frame.Header, encoded []byte, limits frame.Limits) ([]frame.Header, error) {
	if limits.HeaderBytes > 0 && len(encoded) > limits.HeaderBytes {
		return dst, clienterr.Newf("headers too large, limits.header_bytes is %d (got %d)", limits.HeaderBytes, len(encoded))
	}
	firstLine, lines, _ := bytes.Cut(encoded, []byte(LineEnd))
	status, ok := bytes.CutPrefix(firstLine, []byte(headerVersion))
	if !ok {
		return dst, clienterr.Newf("the headers do not start with %s", headerVersion)
	}
	if code, description, _ := bytes.Cut(bytes.TrimSpace(status), []byte{' '}); len(code) > 0 {
		lines = slices.Concat([]byte("Status:"), code, []byte(LineEnd+"Description:"), description, []byte(LineEnd), lines)
	}
	for line := range bytes.SplitSeq(lines, []byte(LineEnd)) {
		name, value, ok := bytes.Cut(line, []byte{':'})
		switch {
		case len(line) == 0 || slices.Contains(frameHeaders, string(name)):
		case !ok || !frame.Representable(frame.V10, name, value):
			return dst, clienterr.Newf("header %q is malformed, or contains a NUL byte or a line break", clienterr.Sanitize(name))
		case limits.HeaderLine > 0 && len(line) > limits.HeaderLine:
			return dst, clienterr.Newf("header line too long, limits.header_line is %d (got %d)", limits.HeaderLine, len(line))
		case limits.Headers > 0 && len(dst) >= limits.Headers:
			return dst, clienterr.Newf("too many headers, limits.headers is %d", limits.Headers)
		default:
			dst = append(dst, frame.Header{Name: slices.Clip(name), Value: slices.Clip(bytes.Trim(value, " \t"))})
		}
	}
	return dst, nil
}

// frameHeaders are the headers that only the gateway sets.
var frameHeaders = []string{"destination", "receipt", "transaction", "content-length", "ack"}

// ExpectedStreamHeader marks a message as a JetStream publish, whatever its subject is.
const ExpectedStreamHeader = "Nats-Expected-Stream"

// jetStreamOptionPrefixes start the headers that ask JetStream for more than storing a message.
var jetStreamOptionPrefixes = []string{"Nats-Expected-", "Nats-Rollup", "Nats-TTL", "Nats-Batch-", "Nats-Schedule", "Nats-Incr"}

// ApplyJetStreamOptions converts the options of a JetStream publish in the SEND f. It returns an error for an option
// that would have no effect.
func ApplyJetStreamOptions(f *frame.Frame) error {
	for _, h := range f.Headers {
		isOption := slices.ContainsFunc(jetStreamOptionPrefixes, func(prefix string) bool { return bytes.HasPrefix(h.Name, []byte(prefix)) })
		if isOption && (string(h.Name) != ExpectedStreamHeader || string(h.Value) != StreamName) {
			return Unsupported("header " + clienterr.Sanitize(h.Name))
		}
	}
	// If a subscriber passed this header on in a request, it would get a PubAck as the reply.
	headers.Remove(f, ExpectedStreamHeader)
	if id, ok := f.Lookup("Nats-Msg-Id"); ok {
		headers.Replace(f, "x-dedup-id", id)
	}
	return nil
}

// AppendGroupHeaders appends the headers of a SUBSCRIBE for a queue group to dst. A group that starts with such a
// header is a URL query, like "prefetch-count=1&x-priority=5". Any other is the x-group, unless isShared says that the
// subscribers of the destination always share its messages. maxHeaders is limits.headers.
func AppendGroupHeaders(dst []frame.Header, group string, isShared bool, maxHeaders int) ([]frame.Header, error) {
	if name, _, ok := strings.Cut(group, "="); !ok || !compat.IsSubscribeHeader(name) {
		if group != "" && !isShared {
			dst = append(dst, Header("x-group", group))
		}
		return dst, nil
	}
	options, err := url.ParseQuery(group)
	if err != nil {
		return dst, clienterr.Newf("a queue group that starts with a SUBSCRIBE header must be a valid URL query")
	}
	if maxHeaders > 0 && len(dst)+len(options) > maxHeaders {
		return dst, clienterr.Newf("too many headers, limits.headers is %d", maxHeaders)
	}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if name == "id" || slices.Contains(frameHeaders, name) || !frame.Representable(frame.V12, name, options.Get(name)) {
			return dst, clienterr.Newf("a queue group cannot set the header %q", clienterr.Sanitize(name))
		}
		dst = append(dst, Header(name, options.Get(name)))
	}
	return dst, nil
}

// AckPrefix starts the reply subject of a message that needs an ack. The next token is the value of its ack header.
const AckPrefix = message.AckSubjectPrefix + StreamName + "."

var idName = []byte("id")

// ParseAck sets the command and the headers of f for a publish to an ack subject. If the body only says that the
// message is still in progress, the command is frame.Unknown.
func ParseAck(f *frame.Frame, subject, body []byte) error {
	id, _, _ := bytes.Cut(subject[len(AckPrefix):], []byte{'.'})
	f.Command, f.Headers = frame.Nack, append(f.Headers, frame.Header{Name: idName, Value: id})
	switch kind, argument, _ := bytes.Cut(body, []byte{' '}); {
	case len(body) == 0, string(body) == "+ACK", string(body) == "+OK":
		f.Command = frame.Ack
	case string(kind) == "+WPI":
		f.Command = frame.Unknown
	case string(kind) == "+TERM":
		f.Headers = append(f.Headers, Header("requeue", "false"))
	case string(kind) == "-NAK":
		f.Headers = append(f.Headers, Header("requeue", "true"))
		if delay := parseNakDelay(argument); delay > 0 {
			f.Headers = append(f.Headers, Header("x-delay", strconv.FormatInt(delay.Milliseconds(), 10)))
		}
	default:
		return clienterr.Newf("this subject accepts only Ack, Nak, Term and InProgress; send a reply to the subject in the header reply-to")
	}
	return nil
}

// parseNakDelay parses {"delay":nanoseconds} or a duration such as 5s. Like nats-server, it takes anything else as 0.
func parseNakDelay(argument []byte) time.Duration {
	var options struct{ Delay time.Duration }
	if json.Unmarshal(argument, &options) != nil {
		options.Delay, _ = time.ParseDuration(string(argument))
	}
	return options.Delay
}
