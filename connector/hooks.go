package connector

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// Hooks are callbacks of the host application that a [Server] calls for its clients. Any of them may be nil.
//
// Login, Frame, Allow and Send can refuse a frame by returning an error. The frame then has no effect, and the client
// receives an ERROR frame. If the error is a [*ClientError] (see [Refuse]), the client sees its text. Any other
// error, or a panic, is logged, and the client only sees "internal error". The remaining hooks are notifications and
// cannot make a session fail.
//
// By default, the ERROR closes the connection. To keep it open after Refuse, set Config.CloseOnError to false, and let
// the clients add a receipt header to each SEND and COMMIT.
//
// The hooks of one session are called one at a time; the hooks of different sessions run concurrently. No lock is held
// during a call, so a hook may call any method of the Server except Shutdown, and a slow hook only delays its own
// connection. The context passed to a hook is canceled when the Server closes the session. Shutdown waits for running
// hooks to return.
//
// Hooks are not called for the host application's own calls of [Server.Publish] and [Server.Subscribe].
type Hooks struct {
	// Login authenticates a CONNECT frame and returns the user. It replaces the authentication selected by auth.mode.
	// To reject a client, return an error from [Refuse]. A nil user with a nil error is treated as a bug: it is logged,
	// and the client sees "internal error". The hook must return within limits.connect_timeout. After that time the
	// context is canceled and the client is rejected, even if the hook returns a user.
	Login func(ctx context.Context, l *Login) (*User, error)
	// Frame is called for each frame after CONNECT, before the server acts on it and before Allow and Send. It is not
	// called for heart-beats. A refused DISCONNECT still closes the connection. Use Allow to protect destinations,
	// because Frame sees only the text that the client wrote.
	Frame func(ctx context.Context, s *Session, f Frame) error
	// Allow decides whether a client may subscribe to a destination ([Read]) or send to it ([Write]). It is called
	// after the policy, if there is one, has allowed the action, and again at COMMIT for each SEND of the transaction.
	// It is not called again for an existing subscription; to end one, disconnect the client.
	//
	// Allow is called separately for each destination in a comma-separated (composite) destination, and for each
	// destination to which an exchange routes a message. Like the policy, it is not consulted for /reply, /temp-queue
	// and /temp-topic, which are private to a connection. For a wildcard on queues, it is called for each matching
	// queue instead, also long after the SUBSCRIBE, and a refused queue is skipped.
	//
	// Allow is not called for the destination in a reply-to header, so a client can name one that it may not write to.
	// If receivers reply automatically, check or remove that header in the Send hook.
	Allow func(ctx context.Context, s *Session, a Access) error
	// Send is called for each authorized SEND before it takes effect. It may modify the headers and the body of m. If
	// it returns [ErrHandled], the message is not published and the client receives its RECEIPT as usual. For a SEND in
	// a transaction, it is called when the frame arrives, and m.Transaction is set.
	//
	// m.Destination has the same canonical form as Access.Destination. Send is called only once for a message with
	// several destinations: m.Destination is then a comma-separated list or an exchange. Do not make a mandatory check
	// depend on m.Destination, because a client could bypass the check this way.
	//
	// If the hook puts the sender's name in a header that receivers trust, it should also remove unknown headers.
	// Otherwise a client could add a similar header, such as "From":
	//
	//	keep := []string{"content-type", "reply-to", "correlation-id"}
	//	maps.DeleteFunc(m.Headers, func(name, _ string) bool { return !slices.Contains(keep, name) })
	//	m.Headers["from"] = s.User().Name
	Send func(ctx context.Context, s *Session, m *Message) error
	// Connected is called for a new session, before the client receives CONNECTED.
	Connected func(s *Session)
	// Disconnected is called when a session has ended, for any reason. It is only called if Connected was called. By
	// then Unsubscribed has been called for the remaining subscriptions, and the unacked messages have been requeued.
	// [Server.Connections] no longer lists the session, but the session counts toward limits.connections until the hook
	// returns.
	//
	// The cause is nil after a DISCONNECT frame, a [*ClientError] if the client was sent an ERROR frame, [ErrStopped]
	// during Shutdown, io.EOF if the client closed the connection without DISCONNECT, or another error.
	Disconnected func(s *Session, cause error)
	// Subscribed is called for a new subscription, before the client receives the RECEIPT for it. It is also
	// called for each queue that a wildcard matches, when that queue joins the subscription.
	Subscribed func(s *Session, sub ConnectionSubscription)
	// Unsubscribed is called when a subscription for which Subscribed was called has ended.
	Unsubscribed func(s *Session, sub ConnectionSubscription)
	// Settled is called for each ACK (ack is true) or NACK (ack is false) that took effect. messageID is the message-id
	// or ack header by which the frame named the message. With ack:client, the frame also covers all earlier messages
	// of the subscription. For frames in a transaction, Settled is called at COMMIT.
	Settled func(s *Session, sub ConnectionSubscription, messageID string, ack bool)
	// Dropped reports how many topic messages were dropped since the previous call because the client reads too slowly.
	// It is only called if limits.slow_consumer is "drop".
	Dropped func(s *Session, sub ConnectionSubscription, messages int)
}

// Login describes a CONNECT frame and its connection for the Login hook.
type Login struct {
	// Name is the value of the login header, or empty if there is none.
	Name string
	// Passcode is the value of the passcode header. It is redacted when logged; call its Reveal method to get the text.
	Passcode Secret
	// Host is the value of the host header, or empty if there is none.
	Host string
	// Headers contains all headers of the CONNECT frame except passcode.
	Headers map[string]string
	// Remote is the client's network address.
	Remote net.Addr
	// TLS is the state of the TLS connection, including any client certificate. It is nil without TLS.
	TLS *tls.ConnectionState
	// Request is the HTTP request of the WebSocket handshake, with its cookies, headers and context values. For a
	// SockJS transport other than WebSocket, it is the first request that sent data. It is nil for TCP and TLS
	// connections. Do not read its body.
	Request *http.Request
}

// Frame is a copy of a client's frame, for the Frame hook. Changing it has no effect.
type Frame struct {
	// Command is "SEND", "SUBSCRIBE", "UNSUBSCRIBE", "ACK", "NACK", "BEGIN", "COMMIT", "ABORT" or "DISCONNECT".
	Command string
	// Headers contains all headers, unescaped. For a repeated header it has the first value, which the server uses.
	Headers map[string]string
	// Body is the body of a SEND.
	Body []byte
}

// User is the identity of an authenticated client.
type User struct {
	// Name identifies the user in the policy and owns the user's durable subscriptions. It is empty for an anonymous
	// user. Otherwise it must be at most 256 bytes of UTF-8, contain no control characters, and not start with "role:".
	Name string
	// Roles lists the user's roles. The policy refers to them as role:<role>.
	Roles []string
	// Expires is the time at which the server closes the session. The zero value means never.
	Expires time.Time
	// Metadata is sent to the client as headers of CONNECTED, so do not put secrets in it. Entries with a reserved
	// header name, or with characters that CONNECTED cannot carry (line breaks, for example), are not sent.
	Metadata map[string]string
	// Data holds the host application's private state for the session. [Session.User] returns it unchanged. The server
	// does not read it, and never passes it to a client, a log or another node.
	Data any
}

// ErrHandled is returned by the Send hook to signal that the host application has processed the message itself. The
// server does not publish the message and treats the SEND as successful.
var ErrHandled = session.ErrHandled

// Refuse returns a [*ClientError] with which a hook rejects a request and shows text to the client. Colons and
// backslashes in text are replaced by question marks, because many clients display them incorrectly.
func Refuse(text string) *ClientError { return &clienterr.Error{Text: text} }

// ClientError is an error whose text the client sees in an ERROR frame. Its only exported field is Text, a string that
// names the problem and the header or limit involved. Create one with Refuse.
type ClientError = clienterr.Error
