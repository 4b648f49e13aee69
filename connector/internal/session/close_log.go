package session

import (
	"errors"
	"time"

	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/logging"
)

// logClose logs why the connection closed. It runs last and without locks, because logging may block.
func (c *Conn) logClose(cause error) {
	c.logCloseError(cause)
	if !c.connected {
		c.log.Debug(logging.ClientDisconnected, "cause", cause.Error())
		return
	}
	reason := clienterr.AuditReason(cause)
	framesReceived, framesSent := TrafficTotal(c.traffic.FramesReceived[:]), TrafficTotal(c.traffic.FramesSent[:])
	attrs := []any{
		"session", c.sessionID, "reason", reason, "duration", time.Since(c.loginInfo.connectedAt).Round(time.Millisecond).String(),
		"frames_in", framesReceived, "frames_out", framesSent,
	}
	if ws, ok := c.netConn.(interface {
		PeerCloseReason() (code int, text string)
	}); ok && reason == clienterr.ReasonClosed {
		if code, text := ws.PeerCloseReason(); code != 0 {
			attrs = append(attrs, "close_code", code, "close_text", clienterr.Printable(text))
		}
	}
	c.auditLog.Info(logging.ClientDisconnected, attrs...)
}

// logCloseError logs the error with which the server closed the connection, if there is one.
func (c *Conn) logCloseError(cause error) {
	c.mu.Lock()
	closeErr := c.closeErr
	c.mu.Unlock()
	if closeErr == nil || clienterr.IsShutdown(closeErr) || errors.Is(closeErr, clienterr.ErrAborted) {
		return
	}
	c.logClientError(closeErr)
}

// logClientError logs an error for which the client receives an ERROR frame.
func (c *Conn) logClientError(err error) {
	clientErr := clienterr.From(err)
	c.recordRefusal(clientErr)
	switch {
	case errors.Is(err, errAuthentication):
		// The audit log already records why the login failed, so the debug level is enough here.
		c.log.Debug("client.error", "session", c.sessionID, "text", errAuthentication.Text)
	case !clienterr.IsInternal(clientErr):
		c.log.Info("client.error", "session", c.sessionID, "text", clienterr.Printable(clientErr.Text))
	default:
		c.log.Error("connection closed after an internal error", "session", c.sessionID, "err", err)
	}
}

// recordRefusal records the ERROR that the client received, for the admin API.
func (c *Conn) recordRefusal(e *clienterr.Error) {
	if e.Text == "" || c.transport == InProcess {
		return
	}
	refusal := admin.Refusal{Reason: clienterr.Reason(e), Text: clienterr.Printable(e.Text)}
	refusal.Action, refusal.Destination = clienterr.DeniedAccess(e)
	if addr := c.remoteIP(); addr.IsValid() {
		refusal.RemoteHost = addr.String()
	}
	c.mu.Lock()
	refusal.Username, refusal.Roles = c.loginInfo.login, c.authIdentity.Roles
	c.mu.Unlock()
	c.env.RecordRefusal(refusal)
}
