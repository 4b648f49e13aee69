package session

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

const (
	// drainTime is how long input is read and dropped after the last frame, so that the peer reads it (DESIGN section 3).
	drainTime = time.Second
	// partingStall is what limits.write_stall becomes when the server stops. A socket may have taken something just before
	// that time began and is given it twice, so a client that does not read is cut after 2 s (DESIGN section 8).
	partingStall = time.Second
)

// finish ends the session: nothing more is delivered, what the client holds goes back, what is due is written, then
// the socket is closed.
func (c *Conn) finish(receipt string, cause error) {
	if end, ok := c.net.(*socket.HostConn); ok {
		end.CloseRead()
	}
	c.mu.Lock()
	if c.expiry != nil {
		c.expiry.Stop()
	}
	c.mu.Unlock()
	for _, s := range c.subs {
		s.close()
		s.uncount()
	}
	orderly := errors.Is(cause, errDisconnect) || stops(cause) || errors.Is(cause, io.EOF) && !c.owesAutos()
	quiet := !orderly && silent(cause)
	c.mu.Lock()
	c.broken = !orderly || errors.Is(cause, io.EOF)
	c.mu.Unlock()
	if quiet {
		// Nobody reads what is still to be written; the writer must not hold up the return of messages. The socket is
		// closed after that: who sees its end finds the messages back.
		stop := c.silence(cause)
		c.endWriter() // It ends at once, and then what it had is known to be lost.
		stop()
	}
	c.leave()
	if !quiet {
		c.conclude(receipt, cause, orderly)
	}
	c.returnLost() // What the slow-consumer policy dropped does not wait for the socket.
	stop := c.hurry()
	c.endWriter()
	stop()
	c.returnLost()
	c.work.Wait()
	why := c.why(cause)
	c.owner.ReleaseUserSlot(c) // The user may come again while hooks take their time.
	c.farewell(why)
	c.owner.ReleaseSlot(c)
	c.part(why, quiet)
	_ = c.net.Close() // The session is over either way.
	c.logEnd(why)
}

// why is what ended the session: the server's own reason if there is one, else what reading ended with.
func (c *Conn) why(cause error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fault != nil {
		return c.fault
	}
	return cause
}

// hurry cuts a session that was revoked and whose client does not read why. The caller stops it.
func (c *Conn) hurry() (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.revoked {
		return func() {}
	}
	late := time.AfterFunc(drainTime, c.Abort)
	return func() { late.Stop() }
}

// owesAutos says whether messages of ack:auto wait to be written: a peer that has closed its side would lose them.
func (c *Conn) owesAutos() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.out.AutoAcks) > 0
}

// endWriter joins the writer; what it has not written is lost.
func (c *Conn) endWriter() {
	c.writer.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lost = append(c.lost, c.out.Abandon()...)
	c.failed.Store(true)
	c.receipts.SpaceFreed.Broadcast()
}

// leave ends all subscriptions. It returns when what the client held is on its way back.
func (c *Conn) leave() {
	var wg sync.WaitGroup
	for _, s := range c.subs {
		s.close()
		wg.Go(s.leave)
	}
	c.cancelRequests()
	wg.Wait()
}

// conclude writes the last frame of a session, in its turn after the receipts that are due.
func (c *Conn) conclude(receipt string, cause error, orderly bool) {
	switch {
	case errors.Is(cause, errFailed):
		return // An ERROR is on its way already.
	case stops(cause):
		receipt = "" // Of a frame that is not whole.
		fallthrough
	case orderly:
		done := c.reserve(receipt, 0, func() { c.out.Closed = true })
		c.flushTopics(func(err error) { c.settle(done, err) })
	default:
		c.settle(c.reserve(receipt, 0, nil), cause)
	}
}

// flushTopics calls done when NATS has all topic SENDs of this session.
func (c *Conn) flushTopics(done func(error)) {
	if !c.published {
		done(nil)
		return
	}
	c.sender.Flush(done)
}

// Abort closes the socket at once; both goroutines end.
func (c *Conn) Abort() {
	c.mu.Lock()
	if c.fault == nil {
		c.fault = ErrAborted
	}
	c.mu.Unlock()
	c.drop()
}

// drop is abort for a session whose end has a reason already.
func (c *Conn) drop() {
	c.hush()
	c.cut()
}

// hush has the writer end after the write that is under way; the rest is lost.
func (c *Conn) hush() {
	c.mu.Lock()
	c.failed.Store(true)
	c.mute()
	c.mu.Unlock()
	c.read.MarkDone()
	c.kick()
}

// silence ends the writer, even in the middle of a write, and leaves the socket open where the transport allows that. The
// caller calls stop when the writer has ended.
func (c *Conn) silence(cause error) (stop func()) {
	_, whole := c.net.(interface{ Abort() error }) // Only its end ends a write.
	switch {
	case whole && errors.Is(cause, errTimeout): // The peer is still to be told why.
		c.hush()
		late := time.AfterFunc(drainTime, c.cut)
		return func() { late.Stop() }
	case whole:
		c.drop()
	default:
		c.hush()
		c.stall.Stop(c.net)
	}
	return func() {}
}

// cut closes the socket without waiting for anything.
func (c *Conn) cut() {
	if a, ok := c.net.(interface{ Abort() error }); ok {
		_ = a.Abort() // The session is over either way.
		return
	}
	_ = listen.Abort(c.net) // See above.
}

// Shutdown ends the session because the server stops: what was received takes effect, what is due is written, then the
// socket is closed without an ERROR. Libraries connect again after a close, and hand an ERROR to the program.
func (c *Conn) Shutdown() {
	c.read.Interrupt()
	c.stall.Shorten(c.net, partingStall)
}

// Codes of a WebSocket's close frame (RFC 6455, 7.4.1).
const (
	goingAway       = 1001
	policyViolation = 1008
)

// part takes leave of a peer: it reads and drops input until the peer closes, so that that reads our last frame instead of a
// reset. A WebSocket is told why it is closed. quiet: nobody is there to read a frame.
func (c *Conn) part(why error, quiet bool) {
	switch nc := c.net.(type) {
	case interface{ CloseReason(code int, text string) }:
		code, text := closeReason(why)
		if code == 0 {
			return // The close has a handshake.
		}
		nc.CloseReason(code, text)
	case interface{ CloseWrite() error }:
		if !quiet {
			_ = nc.CloseWrite() // A peer that is gone needs no end of file.
		}
	}
	if quiet {
		return
	}
	if err := c.net.SetReadDeadline(time.Now().Add(drainTime)); err != nil {
		return
	}
	_, _ = io.Copy(io.Discard, c.net) // Ends at the deadline or with the peer.
}

// closeReason is what the close frame of a WebSocket says; no code where the client has begun the end.
func closeReason(why error) (code int, text string) {
	switch {
	case errors.Is(why, errDisconnect), errors.Is(why, io.EOF), clienterr.From(why).Text == "":
		return 0, ""
	case stops(why):
		return goingAway, "server shutting down"
	case errors.Is(why, errTimeout):
		return policyViolation, why.Error()
	}
	return policyViolation, "see the ERROR frame"
}

// returnLost gives back deliveries of ack:auto that never reached the socket.
func (c *Conn) returnLost() {
	c.mu.Lock()
	lost := c.lost
	c.lost = nil
	c.mu.Unlock()
	type source struct {
		channel string
		durable bridge.DurableID
	}
	bySource := make(map[source][]stream.Delivery)
	for _, a := range lost {
		from := source{a.Sub.route.Pattern.String() + " " + a.Sub.route.Channel, a.Sub.durable}
		bySource[from] = append(bySource[from], a.Delivery)
	}
	for from, ds := range bySource {
		if err := c.env.Backend.GiveBack(ds); err != nil {
			c.log.Warn("returning messages failed; they come back after the ack wait", "channel", from.channel, "err", err)
		}
	}
}

// Kick closes the connection on behalf of an operator or the host application. The client receives its pending frames and
// then an ERROR with text, unless text is empty. Kick does not wait.
func (c *Conn) Kick(text string) {
	c.mu.Lock()
	session := c.shown.session
	c.mu.Unlock()
	c.audit.Info("client.kicked", "session", session)
	c.dismiss(clienterr.New("kicked", text), false)
}
