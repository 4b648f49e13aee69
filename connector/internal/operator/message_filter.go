package operator

import (
	"bytes"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

// isSearched reports whether a search for text covers a header. It leaves out those that the broker sets, because an
// order number could match them by chance.
func isSearched(header string, text []byte) bool {
	switch header {
	case "destination", "subscription", "content-length", "timestamp", "expires", "originalExpiration", "x-seq", "x-due", "x-delivery-count":
		return false
	case "message-id":
		return message.IsStableID(string(text))
	}
	return true
}

// messageFilter decodes MESSAGE frames and applies an admin.MessageFilter to them. It thus sees the same headers as the
// operator. It is not safe for concurrent use.
type messageFilter struct {
	selector *selector.Selector
	text     []byte
	id       stream.MessageID // zero unless text is a message ID
	// hidden is set for frames that no browser has filtered. They show the sender's spelling of a topic, so the filter
	// goes by the type of the destination alone.
	hidden router.HiddenDeadLetters

	input   bytes.Buffer
	decoder *frame.Decoder
	frame   frame.Frame // the current message
}

func newMessageFilter(f admin.MessageFilter) (*messageFilter, error) {
	s, err := selector.Parse(f.Selector)
	if err != nil {
		return nil, badRequestError("invalid selector: %v", err)
	}
	if len(f.Contains) > selector.MaxLength || !utf8.ValidString(f.Contains) {
		return nil, badRequestError("contains must be UTF-8 text of at most %d bytes", selector.MaxLength)
	}
	filter := &messageFilter{selector: s, text: []byte(f.Contains)}
	filter.id, _ = stream.ParseMessageID(f.Contains)
	filter.decoder = frame.NewDecoder(&filter.input, frame.Limits{})
	return filter, nil
}

// isEmpty reports whether all messages match.
func (f *messageFilter) isEmpty() bool {
	return f.selector == nil && len(f.text) == 0 && f.hidden == ""
}

// load makes a frame tail the current message, to which the other methods apply.
func (f *messageFilter) load(frameTail []byte, version frame.Version) error {
	f.input.WriteString("MESSAGE\n")
	f.input.Write(frameTail)
	f.decoder.SetVersion(version)
	return f.decoder.Decode(&f.frame)
}

// matches reports whether the current message matches. The arguments make up its ID, which the text may name.
func (f *messageFilter) matches(channel string, sequence uint64, storedAtMillis int64) bool {
	if f.hidden != "" && f.hidden.HidesPattern(router.ParseOrigin(f.frame.Get("original-destination")).Pattern) {
		return false
	}
	hasID := sequence == f.id.Sequence && f.id == stream.NewMessageID(channel, sequence, storedAtMillis)
	hasText := hasID || bytes.Contains(f.frame.Body, f.text) || slices.ContainsFunc(f.frame.Headers, func(h frame.Header) bool {
		return bytes.Contains(h.Value, f.text) && isSearched(string(h.Name), f.text)
	})
	return hasText && f.selector.Match(f)
}

// Header implements selector.Message.
func (f *messageFilter) Header(name string) (string, bool) {
	if name == "JMSMessageID" {
		name = "message-id"
	}
	value, ok := f.frame.Lookup(name)
	return string(value), ok
}

// number returns the value of a numeric header that the broker has set.
func (f *messageFilter) number(header string) uint64 {
	value, _ := f.frame.Lookup(header)
	n, _ := strconv.ParseUint(string(value), 10, 64)
	return n
}

// message returns a copy of the current message.
func (f *messageFilter) message() adminapi.Message {
	headers := make(map[string]string, len(f.frame.Headers))
	for _, h := range f.frame.Headers {
		if name := string(h.Name); name != "destination" {
			headers[name] = string(h.Value)
		}
	}
	return newAdminMessage(f.frame.Get("destination"), headers, bytes.Clone(f.frame.Body))
}

// newAdminMessage returns a message for the admin API, with the body as text if it is valid UTF-8. The result retains
// headers and body, so the caller must not modify them.
func newAdminMessage(destination string, headers map[string]string, body []byte) adminapi.Message {
	m := adminapi.Message{Destination: destination, Headers: headers}
	if utf8.Valid(body) {
		m.Body = new(string(body))
	} else {
		m.BinaryBody = body
	}
	return m
}
