package session

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
)

// handleFrame checks and handles one frame. An error closes the connection.
func (c *Conn) handleFrame(f *frame.Frame) error {
	isConnect := f.Command == frame.Connect || f.Command == frame.Stomp
	switch {
	case !c.identity.isLoggedIn() && isConnect:
		return c.handleConnect(f)
	case !c.identity.isLoggedIn():
		return clienterr.Newf("received %s before CONNECT; the first frame must be CONNECT or STOMP", f.Command)
	case f.Command == frame.Connected, f.Command == frame.Message, f.Command == frame.Receipt, f.Command == frame.Error:
		return clienterr.Newf("%s frames can be sent only by the server", f.Command)
	}
	if c.transport != InProcess && c.env.Limits.FramesPerSecond > 0 && !c.env.Backend.Gate().MayDelayFrames() {
		if err := c.frameRate.count(c.env.Limits.FramesPerSecond); err != nil {
			return err
		}
	}
	if err := checkIDLengths(f, c.encoding, c.env.Limits.ID); err != nil {
		return err
	}
	if f.Command != frame.Send {
		if err := c.waitForBacklog(); err != nil {
			return err
		}
	}
	if c.hasQueueWildcard || f.Command == frame.Subscribe {
		c.readerMu.Lock()
		defer c.readerMu.Unlock()
	}
	firstSubIndex := c.subs.nextIndex()
	if isConnect {
		return c.refuseFrame(f, clienterr.Newf("received %s, but the client is already connected", f.Command), firstSubIndex)
	}
	if err := c.handleCommand(f); err != nil {
		return c.refuseFrame(f, err, firstSubIndex)
	}
	return nil
}

// handleCommand passes a frame to the Frame hook and then to the handler of its command.
func (c *Conn) handleCommand(f *frame.Frame) error {
	// The headers are rewritten first, so that the hooks see those on which the server acts.
	if f.Command == frame.Subscribe || f.Command == frame.Unsubscribe || f.Command == frame.Nack {
		f = c.env.Dialect.Interpret(f, c.warnAboutHeader(f))
	}
	if c.env.IsJMS && f.Command == frame.Send {
		if err := headers.ApplyJMSNames(f); err != nil {
			return err
		}
	}
	if c.hooks.Frame != nil {
		if err := c.callFrameHook(f); err != nil {
			return err
		}
	}
	if c.hooks.Allow != nil && (f.Command == frame.Send || f.Command == frame.Subscribe || f.Command == frame.Unsubscribe) {
		c.clientHeaders = HookHeaders(f)
	}
	switch f.Command {
	case frame.Send:
		if c.env.Tracer != nil {
			return c.handleTracedSend(f)
		}
		return c.handleSend(f)
	case frame.Subscribe:
		return c.handleSubscribe(f)
	case frame.Unsubscribe:
		return c.handleUnsubscribe(f)
	case frame.Ack, frame.Nack:
		return c.handleAck(f)
	case frame.Begin:
		return c.handleBegin(f)
	case frame.Commit:
		return c.handleCommit(f)
	case frame.Abort:
		return c.handleAbort(f)
	}
	return clienterr.ErrDisconnect // DISCONNECT is the only remaining command.
}
