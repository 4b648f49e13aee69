package connector

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// Hooks are functions of the host program that a Server calls for its clients. Each may be nil, which changes nothing.
//
// Login, Allow and Send decide. What they refuse does not happen: the client gets an ERROR and the connection ends. The client
// reads the text of a *ClientError, which Refuse makes; any other error, and a panic, is logged, refuses too, and tells the
// client no more than "internal error". All others only watch: nothing that they do can harm a session.
//
// The hooks of one session are called one after the other, those of different sessions at the same time. No lock is held: a hook
// may call every method of the Server but Shutdown, and one that takes its time delays its own connection only. Its context ends
// when the Server ends the session. Shutdown waits for hooks that are under way. The program's own sessions, those of Publish and
// Subscribe, have no hooks.
type Hooks struct {
	// Login decides who sent a CONNECT, in place of auth.mode. No user and no error refuses. Its context ends after limits.connect_timeout
	// too; a user that it returns later is refused.
	Login func(ctx context.Context, l *Login) (*User, error)
	// Allow decides whether a client may read from (SUBSCRIBE, authz.Read) or write to (SEND, authz.Write) a destination, which is as the client wrote
	// it, after the policy has allowed that; a COMMIT asks again for its SENDs. Reply addresses are not asked for, as in a policy.
	// It is asked for each part of a composite, and for each destination that an exchange passes a message on to. Name what is allowed and
	// refuse the rest: /topic/a/b is also /events/a.b, and /topic/> hears it. A policy sees through spellings; a comparison of texts does not.
	Allow func(ctx context.Context, s *Session, a authz.Action, destination string) error
	// Send sees a SEND that is allowed before it takes effect, in a transaction too, and may change headers and body. ErrHandled says
	// that the program did what was to be done: nothing is sent, and the client gets its RECEIPT. It is called once for a composite,
	// whose Destination has all parts with their commas.
	Send func(ctx context.Context, s *Session, m *Message) error
	// Connected is told of a session, before its client gets CONNECTED.
	Connected func(s *Session)
	// Disconnected is told of the end of each session that Connected was told of, however it came, after Unsubscribed for what the
	// client was still subscribed to. The session is not among Connections any more, and what it held has gone back to its queues. The
	// error is nil after a DISCONNECT, a *ClientError with what the client was told, ErrStopped, io.EOF where the client has just closed,
	// or another reason. Until it returns the session counts for limits.connections.
	Disconnected func(s *Session, why error)
	// Subscribed is told of a subscription, before the client gets its RECEIPT.
	Subscribed func(s *Session, sub ConnectionSubscription)
	// Unsubscribed is told of the end of each subscription that Subscribed was told of.
	Unsubscribed func(s *Session, sub ConnectionSubscription)
	// Settled is told of each ACK (true) and NACK (false) that had an effect, with the message-id that it named; with ack:client it
	// settled the messages before that one too. Those of a transaction are told of at COMMIT.
	Settled func(s *Session, sub ConnectionSubscription, messageID string, ack bool)
	// Dropped is told how many messages of a topic a client has lost since the last call because it does not read them fast enough,
	// where limits.slow_consumer is drop.
	Dropped func(s *Session, sub ConnectionSubscription, messages int)
}

// Login is a CONNECT as Hooks.Login sees it.
type Login struct {
	// Name is the header login, empty without.
	Name string
	// Passcode is the header passcode, which does not show itself in logs: Reveal returns it.
	Passcode config.Secret
	// Host is the header host, empty without.
	Host string
	// Headers are those of CONNECT, without passcode.
	Headers map[string]string
	// Remote is the client's address.
	Remote net.Addr
	// TLS has the client's certificate among others; nil without TLS.
	TLS *tls.ConnectionState
	// Request is the one that asked for the WebSocket, with its cookies, headers, and the values of its context; for SockJS
	// without a WebSocket the first one that sent something; nil over TCP and TLS. Its body is not to be read.
	Request *http.Request
}

// User is who a client is.
type User struct {
	// Name is the identity: what a policy calls the client, and what its durable subscriptions belong to. It may be empty, for
	// somebody without a name, else have up to 256 octets of UTF-8, without control characters and not beginning with "role:".
	Name string
	// Roles are those that a policy knows as role:<role>.
	Roles []string
	// Expires is when the session must end; zero for never.
	Expires time.Time
	// Metadata is whatever the program wants to know of the session later on. CONNECTED shows it to the client, but for names that
	// CONNECTED has itself, and for what its headers cannot hold, such as line ends.
	Metadata map[string]string
}

// ErrHandled says, returned by Hooks.Send, that the program has done what the SEND asks for.
var ErrHandled = session.ErrHandled

// Refuse returns the error with which a hook refuses and tells the client why. Colons and backslashes become question marks:
// many clients show them wrongly.
func Refuse(text string) *clienterr.Error { return &clienterr.Error{Text: text} }

// ClientError is an error whose text the client sees in an ERROR frame. Its only exported field is Text, a string that
// names the problem and the header or limit involved. Create one with Refuse.
type ClientError = clienterr.Error
