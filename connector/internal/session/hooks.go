package session

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// Hooks holds the callbacks of the host application. Each may be nil. Package connector
// fills them from its own Hooks, whose comments say when each is called.
type Hooks struct {
	Login         func(ctx context.Context, connectFrame *frame.Frame, nc net.Conn, upgradeRequest *http.Request) (*User, error)
	Frame         func(ctx context.Context, c *Conn, f *frame.Frame) error
	Allow         func(ctx context.Context, c *Conn, a authz.Action, route router.Route, headers map[string]string) error
	Send          func(ctx context.Context, c *Conn, m *HookMessage) error
	Connected     func(c *Conn)
	Disconnected  func(c *Conn, cause error)
	Subscribed    func(c *Conn, sub adminapi.Subscription)
	Unsubscribed  func(c *Conn, sub adminapi.Subscription)
	AckedOrNacked func(c *Conn, sub adminapi.Subscription, messageID string, isAck bool)
	Dropped       func(c *Conn, sub adminapi.Subscription, droppedCount int)
}

// noHooks is used for the host application's own connections, which trigger no hooks.
var noHooks Hooks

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

// isFrameHeader reports whether a SEND header describes the frame rather than the message, or is a stamp.
func isFrameHeader(name string) bool {
	switch name {
	case "destination", "content-length", "receipt", "transaction":
		return true
	}
	return message.IsStamp(name)
}

// hookLock keeps the hooks of one connection from running concurrently. The zero value is unlocked.
type hookLock struct {
	once sync.Once
	held chan struct{} // holds a value while a hook runs; created on first use
}

func (l *hookLock) lock() {
	l.once.Do(func() { l.held = make(chan struct{}, 1) })
	l.held <- struct{}{}
}

func (l *hookLock) unlock() { <-l.held }

// callHook waits until no other hook of the connection is running, and then runs call. It turns a panic into an error.
// It returns a *clienterr.Error unchanged, but keeps only the text of any other error. That prevents errors.Is from
// mistaking an error of the host application for one of the server's own errors.
func (c *Conn) callHook(hookName string, call func() error) (err error) {
	c.hookLock.lock()
	defer c.hookLock.unlock()
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic in a hook", "hook", hookName, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = fmt.Errorf("panic in the hook %s", hookName)
		}
	}()
	var clientErr *clienterr.Error
	switch err = call(); {
	case err == nil:
		return nil
	case errors.As(err, &clientErr) && clientErr != nil:
		return clientErr
	case c.env.Stopping.Load() || c.env.Draining.Load():
		c.log.Debug("hook failed during shutdown", "hook", hookName, "err", err)
		// The hook probably failed because the shutdown canceled its context. ErrStopping closes the connection without
		// an ERROR frame, so the client reconnects.
		return clienterr.ErrStopping
	}
	return errors.New("hook " + hookName + ": " + err.Error())
}

// notifyHook runs a hook that returns no result. It logs a panic under hookName.
func (c *Conn) notifyHook(hookName string, call func()) {
	_ = c.callHook(hookName, func() error { // The only possible error is a panic, which callHook logs.
		call()
		return nil
	})
}

// callLoginHook authenticates a CONNECT frame with the Login hook. A hook that returns after limits.connect_timeout has
// failed.
func (c *Conn) callLoginHook(f *frame.Frame) error {
	ctx, cancel := c.contextWithTimeout(c.env.Limits.ConnectTimeout)
	defer cancel()
	var user *User
	err := c.callHook("Login", func() (err error) {
		user, err = c.hooks.Login(ctx, f, c.netConn, c.handshake.request)
		if err == nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return errors.New("took longer than limits.connect_timeout")
		}
		return err
	})
	if err == nil {
		err = checkUser(user)
	}
	if err == nil {
		c.mu.Lock()
		c.identity.setHookData(user)
		c.mu.Unlock()
		return c.setIdentity(auth.Identity{Name: user.Name, Roles: user.Roles, Expires: user.Expires, Source: auth.SourceHostApp})
	}
	if clienterr.IsShutdown(err) || clienterr.IsShutdown(c.rejectLogin(err, "")) {
		return clienterr.ErrStopping
	}
	return err
}

// checkUser validates the user that the Login hook returned.
func checkUser(u *User) error {
	if u == nil {
		return errors.New("hook Login: returned neither a user nor an error")
	}
	if !u.Expires.IsZero() && !time.Now().Before(u.Expires) {
		// Reject expired credentials here. If that were left to the expiry timer, the client could send frames before
		// the timer fires.
		return clienterr.ErrTokenExpired
	}
	if u.Name == "" {
		return nil
	}
	if err := auth.CheckName(u.Name); err != nil {
		return fmt.Errorf("hook Login: name %q: %w", u.Name, err)
	}
	return nil
}

// callFrameHook asks the Frame hook whether the server may handle f.
func (c *Conn) callFrameHook(f *frame.Frame) error {
	return c.callHook("Frame", func() error { return c.hooks.Frame(c.hookContext(), c, f) })
}

// callAllowHook lets the Allow hook veto an action that the policy allows. Only the reader calls it.
func (c *Conn) callAllowHook(action authz.Action, route *router.Route, destination []byte) error {
	err := c.askAllowHook(action, route)
	var clientErr *clienterr.Error
	if errors.As(err, &clientErr) {
		c.auditDenied(action, destination)
		return clienterr.New("denied", clientErr.Text)
	}
	return err
}

// askAllowHook is like callAllowHook, but does not audit a denial.
func (c *Conn) askAllowHook(action authz.Action, route *router.Route) error {
	return c.callHook("Allow", func() error { return c.hooks.Allow(c.hookContext(), c, action, *route, c.clientHeaders) })
}

// callSendHook passes a SEND to the Send hook and applies the hook's changes to f. targets are the destinations that f
// names. It returns ErrHandled if the hook has consumed the message. The hook is not called if f names a transaction
// that is not open.
func (c *Conn) callSendHook(f *frame.Frame, targets ...exchange.Target) error {
	if tx, ok := f.Lookup("transaction"); ok {
		if err := c.transactions.checkOpen(string(tx)); err != nil {
			return err
		}
	}
	m, frameHeaders := hookMessageOf(f)
	names := make([]string, len(targets))
	for i := range targets {
		names[i] = targets[i].Route.CanonicalDestination()
	}
	m.Destination = strings.Join(names, ",")
	destination, handled := m.Destination, false
	err := c.callHook("Send", func() error {
		err := c.hooks.Send(c.hookContext(), c, m)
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
	if m.Destination != destination {
		return errors.New("hook Send: must not change the destination")
	}
	if len(m.Body) > c.maxBodyBytes {
		return fmt.Errorf("hook Send: the new body is %d bytes long, but the limit is %d", len(m.Body), c.maxBodyBytes)
	}
	for name, value := range m.Headers {
		if isFrameHeader(name) || !frame.Representable(frame.V12, name, value) {
			return fmt.Errorf("hook Send: header %q is reserved or contains invalid characters", name)
		}
		frameHeaders = append(frameHeaders, frame.Header{Name: []byte(name), Value: []byte(value)})
	}
	f.Headers, f.Body = frameHeaders, m.Body
	return nil
}

// connContext is the context passed to hooks. It is canceled when the connection stops reading.
type connContext struct {
	context.Context
	done <-chan struct{}
}

// Done implements context.Context.
func (ctx connContext) Done() <-chan struct{} { return ctx.done }

// Err implements context.Context.
func (ctx connContext) Err() error {
	select {
	case <-ctx.done:
		return context.Canceled
	default:
		return nil
	}
}

func (c *Conn) hookContext() context.Context {
	return connContext{context.Background(), c.reader.Done}
}

// notifyConnected calls the Connected hook.
func (c *Conn) notifyConnected() {
	if c.hooks.Connected != nil {
		c.notifyHook("Connected", func() { c.hooks.Connected(c) })
	}
}

// notifyDisconnected unregisters the connection, and calls the Unsubscribed and Disconnected hooks.
func (c *Conn) notifyDisconnected(cause error) {
	if !c.identity.isLoggedIn() {
		return
	}
	c.mu.Lock()
	c.unregistered = true
	c.mu.Unlock()
	c.owner.Unregister(c, c.identity.userName)
	if c.hooks.Unsubscribed != nil || c.hooks.Dropped != nil {
		for _, s := range c.subs.sorted() {
			s.notifyUnsubscribed()
		}
	}
	if c.hooks.Disconnected != nil {
		c.notifyHook("Disconnected", func() { c.hooks.Disconnected(c, clienterr.CauseForHook(cause)) })
	}
}

// notifySubscribed calls the Subscribed hook. It skips an implicit subscription, which a reply-to header created
// without a SUBSCRIBE.
func (s *subscription) notifySubscribed() {
	if h := s.conn.hooks; h.Subscribed != nil && !s.isImplicit() {
		s.conn.notifyHook("Subscribed", func() { h.Subscribed(s.conn, s.snapshot()) })
	}
}

// notifyUnsubscribed calls the Unsubscribed hook for a closed subscription. Before that, it calls the Dropped hook for
// any dropped messages that have not been reported yet.
func (s *subscription) notifyUnsubscribed() {
	if s.live != nil {
		s.live.notifyDropped()
	}
	if h := s.conn.hooks; h.Unsubscribed != nil && !s.isImplicit() {
		s.conn.notifyHook("Unsubscribed", func() { h.Unsubscribed(s.conn, s.snapshot()) })
	}
}

// notifyAckedOrNacked calls the AckedOrNacked hook for an ACK or NACK. It skips an ack whose messages had already been
// requeued.
func (a ackRequest) notifyAckedOrNacked(deliveries []stream.Delivery) {
	if h := a.sub.conn.hooks; h.AckedOrNacked != nil && !a.isImplied && (len(deliveries) > 0 || a.sub.consumer == nil) {
		a.sub.conn.notifyHook("Settled", func() { h.AckedOrNacked(a.sub.conn, a.sub.snapshot(), a.messageID(), !a.isNack) })
	}
}

// scheduleNotifyDropped counts a dropped message and calls the Dropped hook in the background, because a delivery must
// not wait for a hook.
//
// The caller holds conn.mu and has checked that the subscription is open. Otherwise the goroutine could start after
// teardown has finished waiting for the connection's goroutines.
func (s *liveSubscription) scheduleNotifyDropped(count int) {
	if s.conn.hooks.Dropped == nil {
		return
	}
	if s.unreportedDropCount += count; s.unreportedDropCount == count {
		s.conn.runInBackground(s.notifyDropped)
	}
}

// notifyDropped calls the Dropped hook with the number of messages dropped since its previous call.
func (s *liveSubscription) notifyDropped() {
	c := s.conn
	if c.hooks.Dropped == nil {
		return
	}
	c.notifyHook("Dropped", func() {
		c.mu.Lock()
		droppedCount := s.unreportedDropCount
		s.unreportedDropCount = 0
		c.mu.Unlock()
		if droppedCount > 0 {
			c.hooks.Dropped(c, s.snapshot(), droppedCount)
		}
	})
}
