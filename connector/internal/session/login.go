package session

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/socket"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

// refreshDestination takes a new token (DESIGN section 6); it is no destination of section 2.
const refreshDestination = "/$auth/refresh"

// clockLook is how often the wall clock is looked at for the end of a session.
const clockLook = 30 * time.Second

var (
	errAuthentication = clienterr.New("authentication", auth.RefusedText)
	errTokenExpired   = clienterr.New("expired", "token expired")
	errNoMore         = clienterr.New("expired", "client certificate expired")
)

// login finds out who sent a CONNECT, and what he may do. The host program's own sessions are who they say.
func (c *Conn) login(f *frame.Frame) error {
	text := func(name string) string {
		v, _ := f.Lookup(name)
		return string(v)
	}
	if r := listen.TakeRequest(c.net); r != nil {
		c.handshake = c.env.handshakeOf(r)
	}
	shown := auth.Credentials{
		Client: text("client-id"), Login: text("login"), Passcode: text("passcode"),
		Token: c.handshake.token, Certificate: listen.PeerCertificate(c.net), Remote: c.address(),
	}
	defer func() { c.handshake = handshake{} }()
	if c.via == traffic.Local {
		return c.assume(auth.Identity{Name: shown.Client, Source: auth.Claimed})
	}
	if c.hooks.Login != nil {
		return c.askLogin(f)
	}
	ctx, cancel := c.limited(c.env.Limits.ConnectTimeout)
	defer cancel()
	who, err := c.env.Logins.Authenticate(ctx, shown)
	if err == nil {
		err = c.become(who)
	}
	if err != nil {
		return c.turnAway(err)
	}
	return nil
}

// become is assume for an identity that the users file may change at any time, also while the passcode was checked:
// what the session has in the end is what the file says.
func (c *Conn) become(who auth.Identity) error {
	for {
		if err := c.assume(who); err != nil {
			return err
		}
		// usersChanged knows it from now on.
		next, err := c.env.Logins.Recheck(who)
		if err != nil || slices.Equal(next.Roles, who.Roles) {
			return err
		}
		who = next
	}
}

// assume gives the session an identity, and the rights of that.
func (c *Conn) assume(who auth.Identity) error {
	if c.env.Authorizer != nil && c.via != traffic.Local {
		rights, err := c.env.Authorizer.Session(who.Name, who.Roles)
		if err != nil {
			return err
		}
		c.rights.Store(rights)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.who = who
	c.awaitExpiry()
	return nil
}

// awaitExpiry has expire called when the identity ends. Its time is one of the wall clock, which can be set, and the timer
// stands still while the machine sleeps; so it looks now and then. c.mu is held.
func (c *Conn) awaitExpiry() {
	if c.expiry != nil {
		c.expiry.Stop()
		c.expiry = nil
	}
	if !c.who.Expires.IsZero() && !c.failed.Load() {
		c.expiry = time.AfterFunc(min(time.Until(c.who.Expires), clockLook), c.expire)
	}
}

// turnAway is the answer to a login that was refused: always the same, and late where an address tries too often.
func (c *Conn) turnAway(cause error) error {
	if c.env.Stopping.Load() {
		return ErrStopping // Who still waited for the check of his passcode may be right.
	}
	code := auth.CodeIdentity
	var refused *auth.Refused
	reason := cause.Error()
	if errors.As(cause, &refused) {
		code, reason = refused.Code, refused.Reason
	}
	c.env.Metrics.LoginRefused(code)
	if c.env.Logs.AuthFailures.Allow(c.address(), code) {
		c.audit.Warn("client.auth_failed", "session", c.session, "code", code, "reason", clienterr.Printable(reason))
	}
	if delay := c.env.LoginThrottle.Refused(c.address()); delay > 0 {
		wait := time.NewTimer(delay)
		defer wait.Stop()
		select {
		case <-wait.C:
		case <-c.read.Done:
		}
	}
	return errAuthentication
}

// refresh is a SEND to refreshDestination: the token in its body renews the session of the same identity.
func (c *Conn) refresh(f *frame.Frame) error {
	if _, ok := f.Lookup("transaction"); ok {
		return clienterr.Newf("a SEND to %s cannot be in a transaction", refreshDestination)
	}
	c.mu.Lock()
	who := c.who
	c.mu.Unlock()
	if who.Source != auth.Token {
		return clienterr.Newf("destination %s is for sessions that a token opened", refreshDestination)
	}
	ctx, cancel := c.limited(c.env.Limits.ConnectTimeout)
	defer cancel()
	next, err := c.env.Logins.Refresh(ctx, who, string(f.Body))
	if err != nil {
		return c.turnAway(err)
	}
	if err := c.assume(next); err != nil {
		return c.turnAway(err)
	}
	c.RecheckPermissions() // The roles of the new token may be fewer.
	c.audit.Info("session.renewed", "session", c.session, "until", next.Expires)
	c.done(c.receiptOf(f))
	return nil
}

// expire ends the session if what it rests on is over. A timer of awaitExpiry calls it.
func (c *Conn) expire() {
	c.mu.Lock()
	who, session := c.who, c.shown.session
	over := !time.Now().Before(who.Expires)
	if !over {
		c.awaitExpiry()
	}
	ended := c.failed.Load()
	c.mu.Unlock()
	if !over || ended {
		return
	}
	c.audit.Info("session.expired", "session", session)
	if who.Source == auth.Certificate {
		c.revoke(errNoMore)
		return
	}
	c.revoke(errTokenExpired)
}

// limited returns a context for work of the reader, which ends with the session.
func (c *Conn) limited(most time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), most)
	c.background(func() {
		select {
		case <-c.read.Done:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, cancel
}

// address is where the client is; not valid for one without a socket.
func (c *Conn) address() netip.Addr { return socket.RemoteIP(c.net) }

// handshakeOf is what a login needs of a request, which may be nil.
func (e *Env) handshakeOf(r *http.Request) (h handshake) {
	if r == nil {
		return h
	}
	h.token = auth.Bearer(r, e.TokenCookie)
	if e.Hooks.Login != nil {
		h.request = r.WithContext(context.WithoutCancel(r.Context())) // Middleware may have put values there.
	}
	return h
}

// RecheckUser updates the roles of a client that logged in with a password, after the users file has been reloaded. It
// closes the connection if the user has been removed or has lost a permission that a subscription needs.
func (c *Conn) RecheckUser() {
	c.mu.Lock()
	who := c.who
	c.mu.Unlock()
	if who.Source != auth.Password || c.failed.Load() {
		return
	}
	if err := c.become(who); err != nil {
		c.audit.Info("session.expired", "session", who.Session(), "reason", "the users file does not have it any more")
		c.revoke(errAuthentication)
		return
	}
	c.RecheckPermissions()
}
