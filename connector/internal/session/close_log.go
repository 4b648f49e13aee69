package session

import (
	"errors"
	"io"
	"time"

	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/loglimit"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

// logEnd logs how the session ended; not earlier, since a log may block and locks were held.
func (c *Conn) logEnd(why error) {
	c.logFault(why)
	if !c.connected {
		c.log.Debug(loglimit.ClientDisconnected, "cause", why.Error())
		return
	}
	reason := endReason(why)
	received, sent := traffic.Total(c.traffic.Received[:]), traffic.Total(c.traffic.Sent[:])
	end := []any{
		"session", c.session, "reason", reason, "duration", time.Since(c.shown.connectedAt).Round(time.Millisecond).String(),
		"frames_in", received, "frames_out", sent,
	}
	if ws, ok := c.net.(interface {
		Closed() (code int, text string)
	}); ok && reason == endClosed {
		if code, text := ws.Closed(); code != 0 {
			end = append(end, "close_code", code, "close_text", clienterr.Printable(text))
		}
	}
	c.audit.Info(loglimit.ClientDisconnected, end...)
}

// logFault logs the fault that the client was told of, if there is one.
func (c *Conn) logFault(why error) {
	c.mu.Lock()
	fault := c.fault
	c.mu.Unlock()
	if fault == nil || stops(fault) || errors.Is(fault, ErrAborted) {
		return
	}
	e := clienterr.From(fault)
	c.noteRefusal(e)
	switch {
	case errors.Is(fault, errAuthentication):
		c.log.Debug("client.error", "session", c.session, "text", errAuthentication.Text) // The audit log tells of it.
	case !clienterr.IsInternal(e):
		c.log.Info("client.error", "session", c.session, "text", clienterr.Printable(e.Text))
	default:
		c.log.Error("session failed", "session", c.session, "err", fault)
	}
}

// endClosed is the end of a session whose client just closed, perhaps in the middle of a frame.
const endClosed = "closed"

// endReason names the end of a session for the audit log: for one that ended with an ERROR what that is counted as.
func endReason(why error) string {
	switch {
	case errors.Is(why, errDisconnect):
		return "disconnect"
	case errors.Is(why, io.EOF), errors.Is(why, io.ErrUnexpectedEOF):
		return endClosed
	case errors.Is(why, errTimeout):
		return "silent"
	case errors.Is(why, ErrAborted):
		return "cut"
	case stops(why):
		return "stopping"
	case isNetError(why):
		return "lost"
	}
	return clienterr.Reason(clienterr.From(why))
}

// noteRefusal keeps for operators what the client was told.
func (c *Conn) noteRefusal(e *clienterr.Error) {
	if e.Text == "" || c.via == traffic.Local {
		return
	}
	r := admin.Refusal{Reason: clienterr.Reason(e), Text: clienterr.Printable(e.Text)}
	r.Action, r.Destination = clienterr.DeniedAccess(e)
	if from := c.address(); from.IsValid() {
		r.Host = from.String()
	}
	c.mu.Lock()
	r.Username, r.Roles = c.shown.login, c.who.Roles
	c.mu.Unlock()
	c.env.RecordRefusal(r)
}
