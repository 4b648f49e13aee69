package session

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// noHooks is used for the host application's own connections, which trigger no hooks.
var noHooks Hooks[*Conn]

// initHooks prepares c.hooks.
func (c *Conn) initHooks() {
	c.hooks = hookCaller[*Conn]{
		Hooks: &c.env.Hooks, Conn: c, Log: c.log, Done: c.reader.Done,
		IsStopping: func() bool { return c.env.Stopping.Load() || c.env.Draining.Load() },
	}
	if c.transport == InProcess {
		c.hooks.Hooks = &noHooks
	}
}

// callLoginHook authenticates a CONNECT frame with the Login hook.
func (c *Conn) callLoginHook(f *frame.Frame) error {
	ctx, cancel := c.contextWithTimeout(c.env.Limits.ConnectTimeout)
	defer cancel()
	user, err := c.hooks.CallLogin(ctx, f, c.netConn, c.handshake.Request)
	if err == nil {
		c.mu.Lock()
		c.metadata, c.userData = maps.Clone(user.Metadata), user.Data
		c.mu.Unlock()
		return c.setIdentity(auth.Identity{Name: user.Name, Roles: user.Roles, Expires: user.Expires, Source: auth.SourceHostApp})
	}
	if clienterr.IsShutdown(err) || clienterr.IsShutdown(c.rejectLogin(err)) {
		return clienterr.ErrStopping
	}
	return err
}

// callAllowHook lets the Allow hook veto an action that the policy allows. Only the reader calls it.
func (c *Conn) callAllowHook(action authz.Action, route *router.Route, destination []byte) error {
	err := c.hooks.CallAllow(action, *route, c.clientHeaders)
	var clientErr *clienterr.Error
	if errors.As(err, &clientErr) {
		c.auditDenied(action, destination)
		return clienterr.New("denied", clientErr.Text)
	}
	return err
}

// callSendHook passes a SEND to the Send hook, unless it names a transaction that is not open.
func (c *Conn) callSendHook(f *frame.Frame, targets ...exchange.Target) error {
	if tx, ok := f.Lookup("transaction"); ok {
		if err := c.transactions.CheckOpen(string(tx)); err != nil {
			return err
		}
	}
	return c.hooks.CallSend(f, targets, c.maxBodyBytes)
}

// notifyConnected calls the Connected hook.
func (c *Conn) notifyConnected() {
	if c.hooks.Connected != nil {
		c.hooks.Notify("Connected", func() { c.hooks.Connected(c) })
	}
}

// notifyDisconnected unregisters the connection, and calls the Unsubscribed and Disconnected hooks.
func (c *Conn) notifyDisconnected(cause error) {
	if !c.connected {
		return
	}
	c.mu.Lock()
	c.unregistered = true
	c.mu.Unlock()
	c.owner.Unregister(c, c.userName)
	if c.hooks.Unsubscribed != nil || c.hooks.Dropped != nil {
		compareByIndex := func(a, b *subscription) int { return cmp.Compare(a.index, b.index) }
		for _, s := range slices.SortedFunc(maps.Values(c.subs), compareByIndex) {
			s.notifyUnsubscribed()
		}
	}
	if c.hooks.Disconnected != nil {
		c.hooks.Notify("Disconnected", func() { c.hooks.Disconnected(c, clienterr.CauseForHook(cause)) })
	}
}

// notifySubscribed calls the Subscribed hook. It skips an implicit subscription, which a reply-to header created
// without a SUBSCRIBE.
func (s *subscription) notifySubscribed() {
	if h := &s.conn.hooks; h.Subscribed != nil && !s.isImplicit {
		h.Notify("Subscribed", func() { h.Subscribed(s.conn, s.snapshot()) })
	}
}

// notifyUnsubscribed calls the Unsubscribed hook for a closed subscription. Before that, it calls the Dropped hook for
// any dropped messages that have not been reported yet.
func (s *subscription) notifyUnsubscribed() {
	s.notifyDropped()
	if h := &s.conn.hooks; h.Unsubscribed != nil && !s.isImplicit {
		h.Notify("Unsubscribed", func() { h.Unsubscribed(s.conn, s.snapshot()) })
	}
}

// notifyAckedOrNacked calls the AckedOrNacked hook for an ACK or NACK. It skips an ack whose messages had already been
// requeued.
func (a ackRequest) notifyAckedOrNacked(deliveries []stream.Delivery) {
	if h := &a.sub.conn.hooks; h.AckedOrNacked != nil && (len(deliveries) > 0 || !a.sub.acksToJetStream) {
		id := a.sub.messageIDPrefix() + strconv.FormatUint(a.msgNum, 10)
		h.Notify("Settled", func() { h.AckedOrNacked(a.sub.conn, a.sub.snapshot(), id, !a.isNack) })
	}
}

// scheduleNotifyDropped counts a dropped message and calls the Dropped hook in the background, because a delivery must
// not wait for a hook.
//
// The caller holds conn.mu and has checked that the subscription is open. Otherwise the goroutine could start after
// teardown has finished waiting for the connection's goroutines.
func (s *subscription) scheduleNotifyDropped() {
	if s.conn.hooks.Dropped == nil {
		return
	}
	if s.unreportedDropCount++; s.unreportedDropCount == 1 {
		s.conn.runInBackground(s.notifyDropped)
	}
}

// notifyDropped calls the Dropped hook with the number of messages dropped since its previous call.
func (s *subscription) notifyDropped() {
	c := s.conn
	if c.hooks.Dropped == nil {
		return
	}
	c.hooks.Notify("Dropped", func() {
		c.mu.Lock()
		droppedCount := s.unreportedDropCount
		s.unreportedDropCount = 0
		c.mu.Unlock()
		if droppedCount > 0 {
			c.hooks.Dropped(c, s.snapshot(), droppedCount)
		}
	})
}
