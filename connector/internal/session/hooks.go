package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

// Hooks are the callbacks of the host application. Each may be nil. Package connector fills them from its own Hooks,
// whose comments say when each is called. The hooks of one connection never run concurrently.
type Hooks struct {
	Login        func(ctx context.Context, connect *frame.Frame, nc net.Conn, upgrade *http.Request) (*User, error)
	Allow        func(ctx context.Context, c *Conn, a authz.Action, destination string) error
	Send         func(ctx context.Context, c *Conn, m *Message) error
	Connected    func(c *Conn)
	Disconnected func(c *Conn, cause error)
	Subscribed   func(c *Conn, sub admin.Subscription)
	Unsubscribed func(c *Conn, sub admin.Subscription)
	Settled      func(c *Conn, sub admin.Subscription, messageID string, ack bool)
	Dropped      func(c *Conn, sub admin.Subscription, messages int)
}

// User is the identity of a client. It has the same fields as connector.User.
type User struct {
	Name     string
	Roles    []string
	Expires  time.Time
	Metadata map[string]string
}

// Message is a copy of a SEND frame for the host application. Hooks.Send may change its headers and body.
type Message struct {
	Destination string
	Headers     map[string]string
	Body        []byte
}

// noHooks are those of the program's own sessions.
var noHooks Hooks

// handshake is what the request for a WebSocket said, until CONNECT.
type handshake struct {
	token   string        // empty: none
	request *http.Request // nil: nobody asks for it
}

// ask calls a hook once no other one of the session is under way. The error is a *ClientError where the hook returned one, else
// it says no more than its text: what it wraps is of the program's world.
func (c *Conn) ask(hook string, call func() error) (err error) {
	c.mu.Lock()
	if c.turn == nil {
		c.turn = make(chan struct{}, 1)
	}
	turn := c.turn
	c.mu.Unlock()
	turn <- struct{}{}
	defer func() { <-turn }()
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic in a hook", "hook", hook, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = fmt.Errorf("panic in the hook %s", hook)
		}
	}()
	var told *clienterr.Error
	switch err = call(); {
	case err == nil:
		return nil
	case errors.As(err, &told) && told != nil:
		return told
	case c.env.Stopping.Load(), c.env.Draining.Load() && c.via != traffic.Local:
		c.log.Debug("a hook failed while the server stops", "hook", hook, "err", err)
		return ErrStopping // Its context has ended, most likely. The client connects again.
	}
	return errors.New("hook " + hook + ": " + err.Error())
}

// tell is ask for hooks that only watch.
func (c *Conn) tell(hook string, call func()) {
	_ = c.ask(hook, func() error { // A panic is logged.
		call()
		return nil
	})
}

// lifetime is the context of a session's hooks. It ends when the server ends the session.
type lifetime struct {
	context.Context
	over <-chan struct{}
}

// Done implements context.Context.
func (l lifetime) Done() <-chan struct{} { return l.over }

// Err implements context.Context.
func (l lifetime) Err() error {
	select {
	case <-l.over:
		return context.Canceled
	default:
		return nil
	}
}

func (c *Conn) lifetime() context.Context { return lifetime{context.Background(), c.read.Done} }

// askLogin has the program decide about a CONNECT.
func (c *Conn) askLogin(f *frame.Frame) error {
	var user *User
	err := c.ask("Login", func() (err error) {
		ctx, cancel := c.limited(c.env.Limits.ConnectTimeout)
		defer cancel()
		if user, err = c.hooks.Login(ctx, f, c.net, c.handshake.request); err == nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return errors.New("it took longer than limits.connect_timeout")
		}
		return err
	})
	if err == nil {
		err = checkUser(user)
	}
	if err == nil {
		c.mu.Lock()
		c.metadata = maps.Clone(user.Metadata)
		c.mu.Unlock()
		return c.assume(auth.Identity{Name: user.Name, Roles: user.Roles, Expires: user.Expires, Source: auth.Program})
	}
	if stops(err) || stops(c.turnAway(err)) {
		return ErrStopping
	}
	return err
}

// checkUser refuses what Hooks.Login must not return.
func checkUser(u *User) error {
	if u == nil {
		return errors.New("hook Login: it returned neither a user nor an error")
	}
	if !u.Expires.IsZero() && !time.Now().Before(u.Expires) {
		return errTokenExpired // Its timer would come after the next frames.
	}
	if u.Name == "" {
		return nil
	}
	if err := auth.CheckName(u.Name); err != nil {
		return fmt.Errorf("hook Login: name %q: %w", u.Name, err)
	}
	return nil
}

// ownOfConnected are the headers of CONNECTED that no metadata replaces, and the one that would give it a body.
var ownOfConnected = []string{"version", "heart-beat", "session", "server", "durability", "x-max-body", "content-length"}

// appendMetadata appends to CONNECTED what a client may see of the metadata. CONNECTED is never escaped, so it holds no more than a
// frame of STOMP 1.0.
func appendMetadata(b []byte, metadata map[string]string) []byte {
	for _, name := range slices.Sorted(maps.Keys(metadata)) {
		if !slices.Contains(ownOfConnected, name) {
			b = frame.AppendHeader(b, frame.V10, name, metadata[name])
		}
	}
	return b
}

// askAllow has the program decide about a right that the policy gives.
func (c *Conn) askAllow(a authz.Action, destination []byte) error {
	err := c.ask("Allow", func() error { return c.hooks.Allow(c.lifetime(), c, a, string(destination)) })
	var told *clienterr.Error
	if errors.As(err, &told) {
		c.noteDenied(a, destination)
		return clienterr.New("denied", told.Text)
	}
	return err
}

// askSend shows a SEND to the program. The frame is what that made of it.
func (c *Conn) askSend(f *frame.Frame) error {
	if tx, ok := f.Lookup("transaction"); ok {
		if _, err := c.transaction(string(tx)); err != nil {
			return err
		}
	}
	m, own := c.messageOf(f)
	handled := false
	err := c.ask("Send", func() error {
		err := c.hooks.Send(c.lifetime(), c, m)
		if handled = errors.Is(err, ErrHandled); handled {
			return nil
		}
		return err
	})
	if handled {
		return ErrHandled
	}
	if err != nil {
		return err
	}
	if m.Destination != f.Get("destination") {
		return errors.New("hook Send: it changed the destination")
	}
	if len(m.Body) > c.maxBody {
		return fmt.Errorf("hook Send: it made a body of %d octets, %d are allowed", len(m.Body), c.maxBody)
	}
	for name, value := range m.Headers {
		if ownOfSend(name) || !frame.Representable(frame.V12, name, value) {
			return fmt.Errorf("hook Send: it made a header %q, which a SEND cannot have from a hook", name)
		}
		own = append(own, frame.Header{Name: []byte(name), Value: []byte(value)})
	}
	f.Headers, f.Body = own, m.Body
	return nil
}

// messageOf is a SEND as the program sees it, and the headers that it does not see.
func (c *Conn) messageOf(f *frame.Frame) (m *Message, own []frame.Header) {
	m = &Message{Destination: f.Get("destination"), Headers: make(map[string]string, len(f.Headers)), Body: slices.Clone(f.Body)}
	for _, h := range f.Headers {
		if ownOfSend(string(h.Name)) {
			own = append(own, h)
		} else if _, repeated := m.Headers[string(h.Name)]; !repeated {
			m.Headers[string(h.Name)] = string(h.Value)
		}
	}
	return m, own
}

// ownOfSend says whether a header is about the frame and not about the message.
func ownOfSend(name string) bool {
	switch name {
	case "destination", "content-length", "receipt", "transaction":
		return true
	}
	return false
}

// connectedNow tells of a session.
func (c *Conn) connectedNow() {
	if c.hooks.Connected != nil {
		c.tell("Connected", func() { c.hooks.Connected(c) })
	}
}

// farewell tells of the end of a session, and takes it off Connections.
func (c *Conn) farewell(why error) {
	if !c.connected {
		return
	}
	c.mu.Lock()
	c.left = true
	c.mu.Unlock()
	c.owner.Unregister(c, c.identity)
	if c.hooks.Unsubscribed != nil || c.hooks.Dropped != nil {
		for _, s := range slices.SortedFunc(maps.Values(c.subs), func(a, b *subscription) int { return cmp.Compare(a.index, b.index) }) {
			s.unsubscribed()
		}
	}
	if c.hooks.Disconnected != nil {
		c.tell("Disconnected", func() { c.hooks.Disconnected(c, shownEnd(why)) })
	}
}

// shownEnd is why a session ended, for the program.
func shownEnd(why error) error {
	switch {
	case errors.Is(why, errDisconnect):
		return nil
	case stops(why):
		return ErrStopped
	case silent(why):
		return why
	}
	return clienterr.ForHost(why)
}

// subscribed tells of a subscription that the client has asked for.
func (s *subscription) subscribed() {
	if hooks := s.conn.hooks; hooks.Subscribed != nil && !s.implicit {
		s.conn.tell("Subscribed", func() { hooks.Subscribed(s.conn, s.show()) })
	}
}

// unsubscribed tells of the end of a subscription, which is closed.
func (s *subscription) unsubscribed() {
	s.tellDropped()
	if hooks := s.conn.hooks; hooks.Unsubscribed != nil && !s.implicit {
		s.conn.tell("Unsubscribed", func() { hooks.Unsubscribed(s.conn, s.show()) })
	}
}

// settled tells of an ACK or NACK that covers messages, or is on a topic, where none is held.
func (s settlement) settled(covered []stream.Delivery) {
	if hooks := s.sub.conn.hooks; hooks.Settled != nil && (len(covered) > 0 || !s.sub.explicit) {
		id := s.sub.idHead() + strconv.FormatUint(s.n, 10)
		s.sub.conn.tell("Settled", func() { hooks.Settled(s.sub.conn, s.sub.show(), id, !s.nack) })
	}
}

// drops has somebody tell how many messages the subscription has lost: nobody who delivers waits for a hook. conn.mu is held, and the
// subscription is not closed, so finish has yet to wait for the work.
func (s *subscription) drops() {
	if s.conn.hooks.Dropped == nil {
		return
	}
	if s.untold++; s.untold == 1 {
		s.conn.background(s.tellDropped)
	}
}

// tellDropped tells what the subscription has lost since the last time.
func (s *subscription) tellDropped() {
	c := s.conn
	if c.hooks.Dropped == nil {
		return
	}
	c.tell("Dropped", func() {
		c.mu.Lock()
		lost := s.untold
		s.untold = 0
		c.mu.Unlock()
		if lost > 0 {
			c.hooks.Dropped(c, s.show(), lost)
		}
	})
}
