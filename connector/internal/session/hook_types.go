package session

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/router"
)

// Hooks holds the callbacks of the host application, for connections of type C. Each may be nil. Package connector
// fills them from its own Hooks, whose comments say when each is called.
type Hooks[C any] struct {
	Login         func(ctx context.Context, connectFrame *frame.Frame, nc net.Conn, upgradeRequest *http.Request) (*User, error)
	Frame         func(ctx context.Context, c C, f *frame.Frame) error
	Allow         func(ctx context.Context, c C, a authz.Action, route router.Route, headers map[string]string) error
	Send          func(ctx context.Context, c C, m *HookMessage) error
	Connected     func(c C)
	Disconnected  func(c C, cause error)
	Subscribed    func(c C, sub admin.Subscription)
	Unsubscribed  func(c C, sub admin.Subscription)
	AckedOrNacked func(c C, sub admin.Subscription, messageID string, isAck bool)
	Dropped       func(c C, sub admin.Subscription, droppedCount int)
}

// User is the identity of a client. It has the same fields as connector.User.
type User struct {
	Name     string
	Roles    []string
	Expires  time.Time
	Metadata map[string]string
	Data     any
}

// HookMessage is a copy of a SEND frame for the host application. The Send hook may change its headers and body.
type HookMessage struct {
	Destination string
	Headers     map[string]string
	Body        []byte
	Transaction string
}

// ErrHandled is returned by the Send hook when the host application has dealt with the message itself. Package
// connector exports it.
var ErrHandled = errors.New("handled by the host application")

// hookMessageOf copies a SEND for a hook. The hook does not see the headers destination, content-length, receipt and
// transaction, so those are returned separately in frameHeaders.
func hookMessageOf(f *frame.Frame) (m *HookMessage, frameHeaders []frame.Header) {
	m = &HookMessage{
		Destination: router.TrimOptions(f.Get("destination")), Headers: make(map[string]string, len(f.Headers)), Body: slices.Clone(f.Body),
		Transaction: f.Get("transaction"),
	}
	for _, h := range f.Headers {
		if isFrameHeader(string(h.Name)) {
			frameHeaders = append(frameHeaders, h)
		} else if _, isRepeated := m.Headers[string(h.Name)]; !isRepeated {
			m.Headers[string(h.Name)] = string(h.Value)
		}
	}
	return m, frameHeaders
}

// HookHeaders returns a copy of all headers of f. For a repeated header, it has the first value.
func HookHeaders(f *frame.Frame) map[string]string {
	headers := make(map[string]string, len(f.Headers))
	for _, h := range slices.Backward(f.Headers) {
		headers[string(h.Name)] = string(h.Value)
	}
	return headers
}

// isFrameHeader reports whether a SEND header describes the frame rather than the message.
func isFrameHeader(name string) bool {
	switch name {
	case "destination", "content-length", "receipt", "transaction":
		return true
	}
	return false
}
