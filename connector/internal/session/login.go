package session

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

var (
	errAuthentication     = clienterr.New("authentication", auth.AuthFailedText)
	errAuthUnavailable    = clienterr.New("auth_unavailable", auth.UnavailableText)
	errCertificateExpired = clienterr.New("expired", "client certificate expired")
)

// handshake holds the parts of the HTTP request of a WebSocket or SockJS connection that the login needs.
type handshake struct {
	request *http.Request // nil unless the connection has a request and there is a Login hook
	token   string        // the bearer token, or empty
}

// read replaces the login data with that of r, unless r is nil.
func (h *handshake) read(r *http.Request, env *Env) {
	if r == nil {
		return
	}
	h.token = auth.BearerToken(r, env.TokenCookie)
	if env.Hooks.Login != nil {
		// Detach the request from its cancellation, but keep the values that HTTP middleware has put into its context.
		h.request = r.WithContext(context.WithoutCancel(r.Context()))
	}
}

// ActFor makes an in-process connection log in as user, with that user's permissions. A nil user has no effect. Call it
// before sending CONNECT.
func (c *Conn) ActFor(user *auth.Identity) { c.identity.actsFor = user }

// isTrusted reports whether the connection belongs to the host application or an administrator, and so needs no
// permissions.
func (c *Conn) isTrusted() bool { return c.transport == InProcess && c.identity.actsFor == nil }

// authenticate verifies the credentials of a CONNECT frame, and sets the connection's identity and permissions.
// Connections of the host application are trusted.
func (c *Conn) authenticate(f *frame.Frame) error {
	// If a SockJS client sent f in a separate HTTP request, that request replaces the one that opened the connection.
	c.handshake.read(listen.TakeFirstSendRequest(c.netConn), c.env)
	defer func() { c.handshake = handshake{} }()
	credentials := auth.Credentials{
		ClientID: f.Get("client-id"), Login: f.Get("login"), Passcode: f.Get("passcode"),
		Token: c.handshake.token, Certificate: listen.PeerCertificate(c.netConn), RemoteIP: c.remoteIP(),
	}
	if c.identity.actsFor != nil {
		return c.setIdentityAndRecheckUser(*c.identity.actsFor)
	}
	if c.isTrusted() {
		return c.setIdentity(auth.Identity{Name: credentials.ClientID, Source: auth.SourceNone})
	}
	if c.hooks.Login != nil {
		return c.callLoginHook(f)
	}
	if c.env.Dialect == headers.RabbitMQ && c.nats == nil {
		// RabbitMQ ignores client-id. A client that changes it must find its durable subscriptions again.
		credentials.ClientID = ""
	}
	ctx, cancel := c.contextWithTimeout(c.env.Limits.ConnectTimeout)
	defer cancel()
	// Give up the wait for a password check if the client leaves. If it has sent more frames, those must take effect.
	if c.decoder.Buffered() == 0 {
		defer c.reader.WatchForClose(cancel)()
	}
	identity, err := c.env.AuthService.Authenticate(ctx, credentials)
	if err == nil {
		err = c.setIdentityAndRecheckUser(identity)
	}
	switch {
	case err == nil:
		return nil
	case identity.Source == auth.SourceNone: // The client could have chosen any name.
		return c.rejectLogin(err, "")
	}
	return c.rejectLogin(err, identity.Name)
}

// setIdentityAndRecheckUser calls setIdentity and then looks the user up in the users file again. The file may be
// reloaded at any time, even during a login. If the user's roles have changed, both steps are repeated with the new
// roles.
func (c *Conn) setIdentityAndRecheckUser(identity auth.Identity) error {
	for {
		if err := c.setIdentity(identity); err != nil {
			return err
		}
		// Look the user up again, in case the users file was reloaded during the login. RecheckUser handles later
		// reloads.
		currentIdentity, err := c.env.AuthService.Recheck(identity)
		if err != nil || slices.Equal(currentIdentity.Roles, identity.Roles) {
			return err
		}
		identity = currentIdentity
	}
}

// setIdentity stores the identity and its permissions, and restarts the expiry timer.
func (c *Conn) setIdentity(identity auth.Identity) error {
	if c.env.Authorizer != nil && !c.isTrusted() {
		permissions, err := c.env.Authorizer.NewSession(identity.Name, identity.Roles, identity.Claims)
		if err != nil {
			return err
		}
		c.identity.permissions.Store(permissions)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.identity.credentials = identity
	c.resetExpiryTimer()
	return nil
}

// resetExpiryTimer schedules checkExpiry. The caller holds c.mu.
func (c *Conn) resetExpiryTimer() {
	c.identity.stopExpiryTimer()
	if !c.closing.Load() {
		c.identity.startExpiryTimer(c.checkExpiry)
	}
}

// rejectLogin counts and audits a failed login. It returns the same error for all invalid credentials, so that the
// client learns no details. If logins from the client's address have failed too often, it sleeps before it returns.
// Credentials that could not be checked are not a failed login. name is the verified identity, or empty.
func (c *Conn) rejectLogin(cause error, name string) error {
	if c.env.Stopping.Load() {
		// The shutdown may have interrupted the verification of valid credentials, so do not count a failed login.
		return clienterr.ErrStopping
	}
	if auth.IsUnavailable(cause) {
		return errAuthUnavailable
	}
	code := auth.CodeInvalidIdentity
	var refusedErr *auth.RefusedError
	reason := cause.Error()
	if errors.As(cause, &refusedErr) {
		code, reason, name = refusedErr.Code, refusedErr.Reason, cmp.Or(name, refusedErr.Name)
	}
	name, reason = clienterr.Printable(name), clienterr.Printable(reason)
	c.mu.Lock()
	c.identity.shownLogin, c.identity.loginFailure = name, reason
	c.mu.Unlock()
	c.env.Metrics.CountAuthFailure(code)
	if c.env.Logs.AuthFailureLimiter.Allow(c.remoteIP(), code+" "+name) {
		c.auditLog.Warn("client.auth_failed", "session", c.identity.sessionID, "identity", name, "code", code, "reason", reason)
	}
	if delay := c.env.LoginThrottle.RecordFailure(c.remoteIP()); delay > 0 {
		timer := time.NewTimer(delay)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-c.reader.Done:
		}
	}
	return errAuthentication
}

// refreshToken handles a SEND to access.TokenRefreshDestination. The body is a new token for the same identity.
func (c *Conn) refreshToken(f *frame.Frame) error {
	if _, ok := f.Lookup("transaction"); ok {
		return clienterr.Newf("a SEND to %s cannot be part of a transaction", access.TokenRefreshDestination)
	}
	identity := c.currentCredentials()
	if identity.Source != auth.SourceToken {
		return clienterr.Newf("destination %s is available only to connections that authenticated with a JWT", access.TokenRefreshDestination)
	}
	ctx, cancel := c.contextWithTimeout(c.env.Limits.ConnectTimeout)
	defer cancel()
	newIdentity, err := c.env.AuthService.Refresh(ctx, identity, string(f.Body))
	if err != nil {
		return c.rejectLogin(err, identity.Name)
	}
	if err := c.setIdentity(newIdentity); err != nil {
		return c.rejectLogin(err, identity.Name)
	}
	c.RecheckPermissions() // The new token may lack a role or a claim that an existing subscription needs.
	c.auditLog.Info("session.renewed", "session", c.identity.sessionID, "until", newIdentity.Expires)
	c.sendReceipt(c.receiptIDOf(f))
	return nil
}

// checkExpiry closes the connection if its credentials have expired, and otherwise restarts the expiry timer.
func (c *Conn) checkExpiry() {
	c.mu.Lock()
	identity, sessionID := c.identity.credentials, c.identity.sessionID
	expired := !time.Now().Before(identity.Expires)
	if !expired {
		c.resetExpiryTimer()
	}
	closing := c.closing.Load()
	c.mu.Unlock()
	if !expired || closing {
		return
	}
	c.auditLog.Info("session.expired", "session", sessionID)
	if identity.Source == auth.SourceCertificate {
		c.revokeAccess(errCertificateExpired)
		return
	}
	c.revokeAccess(clienterr.ErrTokenExpired)
}

// contextWithTimeout returns a context that is canceled after timeout or when the connection stops reading.
func (c *Conn) contextWithTimeout(timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	c.runInBackground(func() {
		select {
		case <-c.reader.Done:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, cancel
}

// remoteIP returns the client's IP address, or the zero Addr for an in-process connection.
func (c *Conn) remoteIP() netip.Addr { return socket.RemoteIP(c.netConn) }

// RecheckUser updates the roles of a client that logged in with a password, after the users file has been reloaded. It
// closes the connection if the user has been removed or has lost a permission that a subscription needs.
func (c *Conn) RecheckUser() {
	identity := c.currentCredentials()
	if identity.Source != auth.SourcePassword || c.closing.Load() {
		return
	}
	if err := c.setIdentityAndRecheckUser(identity); err != nil {
		c.auditLog.Info("session.expired", "session", identity.SessionName(), "reason", "the user's credentials are no longer in the users file")
		c.revokeAccess(errAuthentication)
		return
	}
	c.RecheckPermissions()
}

// currentCredentials returns the identity that was verified last. The caller does not hold c.mu.
func (c *Conn) currentCredentials() auth.Identity {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.identity.credentials
}
