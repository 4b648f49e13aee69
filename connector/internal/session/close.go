package session

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/socket"
	"github.com/natstomp/natstomp/connector/logging"
	"github.com/natstomp/natstomp/connector/stompws"
)

// shutdownWriteTimeout replaces limits.write_stall while the server is stopping. It is how long a write may block. A
// partial write restarts the timeout, so it can take up to 2 s to abort a client that has stopped reading.
const shutdownWriteTimeout = time.Second

// teardown closes the connection after the read loop has ended with cause. It stops deliveries, requeues unacked
// messages, lets the writer send the remaining frames and closes the socket. It runs on the reader goroutine.
//
// The receipt parameter is the receipt header of the last frame that was read.
func (c *Conn) teardown(receiptID string, cause error) {
	if inProcessConn, ok := c.netConn.(*socket.InProcessConn); ok {
		inProcessConn.CloseRead()
	}
	c.startWriteTimeout()
	c.mu.Lock()
	c.identity.stopExpiryTimer()
	c.nats.stopPings()
	c.mu.Unlock()
	for s := range c.subs.all() {
		s.stopDelivery()
		s.releaseSubscriberSlot()
	}
	isGraceful := errors.Is(cause, clienterr.ErrDisconnect) || clienterr.IsShutdown(cause) || errors.Is(cause, io.EOF) && !c.hasUnwrittenAutoAcks()
	peerGone := !isGraceful && clienterr.IsPeerGone(cause)
	c.mu.Lock()
	c.closedAbruptly = !isGraceful || errors.Is(cause, io.EOF)
	c.mu.Unlock()
	if peerGone {
		// The client will not read the remaining frames, so stop the writer now. A blocked write would otherwise delay
		// the requeue of the unacked messages. The socket is closed only after the requeue, so that a client that
		// reconnects at once finds its messages back in the queue.
		stopCloseTimer := c.interruptWriter(cause)
		// Wait for the interrupted writer to exit, which is quick. Until it has exited, we cannot tell which ack:auto
		// messages were never written and must be requeued.
		c.waitForWriter()
		stopCloseTimer()
	}
	c.closeSubscriptions()
	if !peerGone {
		c.queueFinalFrame(receiptID, cause, isGraceful)
	}
	// If the client was closed as a slow consumer, its unwritten ack:auto messages were removed from the outbox.
	// Requeue them now, because the writer may take a long time to exit.
	c.requeueUnsentMessages()
	stopAbortTimer := c.startAbortTimer()
	c.waitForWriter()
	stopAbortTimer()
	c.requeueUnsentMessages()
	c.backgroundWG.Wait()
	reason := c.closeCause(cause)
	// Stop counting the connection against limits.connections_per_user before the hooks run. Otherwise a slow hook
	// could keep the user from reconnecting.
	c.owner.ReleaseUserSlot(c)
	c.notifyDisconnected(reason)
	c.owner.ReleaseConnectionSlot(c)
	c.mu.Lock()
	c.subs = subscriptionTable{} // Free the memory now, because the client may be slow to close its side.
	c.mu.Unlock()
	clienterr.AnnounceClose(c.netConn, reason, peerGone)
	_ = c.netConn.Close() // The session has ended, so an error from Close does not matter.
	c.logClose(reason)
}

// startWriteTimeout applies limits.write_stall to a connection that has begun to close. From the login until then, a
// write may block for any time, because a client that is busy with a message does not read. The caller may hold c.mu.
func (c *Conn) startWriteTimeout() {
	c.writeStallGuard.ShortenTimeout(c.netConn, c.env.Limits.WriteStall)
}

// closeCause returns why the connection closed: the server's own reason if there is one, and otherwise readErr.
func (c *Conn) closeCause(readErr error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closeErr != nil {
		return c.closeErr
	}
	return readErr
}

// startAbortTimer aborts the connection after LingerTimeout, in case the client does not read its ERROR. It does so
// only if the client was kicked, or lost its credentials or a permission. The caller calls stop to cancel the timer
// when the writer has exited.
func (c *Conn) startAbortTimer() (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.evicted {
		return func() {}
	}
	timer := time.AfterFunc(clienterr.LingerTimeout, c.Abort)
	return func() { timer.Stop() }
}

// hasUnwrittenAutoAcks reports whether the outbox holds ack:auto deliveries. Writing such a delivery acks it, so the
// message would be lost if the client had already closed its socket.
func (c *Conn) hasUnwrittenAutoAcks() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.outbox.autoAcks) > 0
}

// waitForWriter waits until the writer has finished, and marks the remaining ack:auto deliveries as unsent.
func (c *Conn) waitForWriter() {
	c.writer.wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outbox.abandon()
	c.closing.Store(true)
	c.receipts.spaceFreed.Broadcast()
}

// closeSubscriptions closes all subscriptions and cancels outgoing requests. It returns after it has asked NATS to
// requeue all unacked messages.
func (c *Conn) closeSubscriptions() {
	var wg sync.WaitGroup
	for s := range c.subs.all() {
		s.stopDelivery()
		wg.Go(s.closeBackend)
	}
	c.cancelRequests()
	wg.Wait()
}

// queueFinalFrame queues the last RECEIPT or the ERROR of the connection, behind the receipts that are still pending.
func (c *Conn) queueFinalFrame(receiptID string, cause error, isGraceful bool) {
	switch {
	case errors.Is(cause, errAlreadyFailed):
		return // The ERROR has already been queued.
	case clienterr.IsShutdown(cause):
		receiptID = "" // The shutdown interrupted the client's last frame, so that frame gets no RECEIPT.
		fallthrough
	case isGraceful:
		receiptSlot := c.reserveReceipt(receiptID, 0, func() { c.outbox.closed = true })
		c.flushSends(func(err error) { c.completeReceipt(receiptSlot, err) })
	default:
		c.completeReceipt(c.reserveReceipt(receiptID, 0, nil), cause)
	}
}

// flushSends calls done when NATS has received all of this connection's messages that bypass JetStream, such as
// messages to live topics.
func (c *Conn) flushSends(done func(error)) {
	if !c.needsNATSFlush {
		done(nil)
		return
	}
	c.sender.Flush(done)
}

// Abort closes the socket at once, without an ERROR frame. The reader and the writer then exit.
func (c *Conn) Abort() {
	c.mu.Lock()
	if c.closeErr == nil {
		c.closeErr = clienterr.ErrAborted
	}
	c.mu.Unlock()
	c.closeNow()
}

// closeNow stops the writer and closes the socket. Unlike Abort, it does not record a cause.
func (c *Conn) closeNow() {
	c.stopWriter()
	c.closeSocket()
}

// stopWriter discards the unsent frames and makes the writer exit after its current write.
func (c *Conn) stopWriter() {
	c.mu.Lock()
	c.closing.Store(true)
	c.discardOutbox()
	c.mu.Unlock()
	c.reader.MarkDone()
	c.wakeWriter()
}

// interruptWriter makes the writer exit, even in the middle of a write. It leaves the socket open if the transport
// allows that. The caller calls stop when the writer has exited.
func (c *Conn) interruptWriter(cause error) (stop func()) {
	// WebSocket and SockJS connections have an Abort method. On those, a deadline does not interrupt a blocked write,
	// so the connection must be closed.
	_, needsAbort := c.netConn.(interface{ Abort() error })
	switch {
	// The client has timed out, or its input has ended inside a frame. Keep the connection open for up to
	// LingerTimeout, so that the client can still receive a close frame.
	case needsAbort && (errors.Is(cause, clienterr.ErrReadTimeout) || errors.Is(cause, io.ErrUnexpectedEOF) && !c.hasUnwrittenAutoAcks()):
		c.stopWriter()
		timer := time.AfterFunc(clienterr.LingerTimeout, c.closeSocket)
		return func() { timer.Stop() }
	case needsAbort:
		c.closeNow()
	default:
		c.stopWriter()
		c.writeStallGuard.Stop(c.netConn)
	}
	return func() {}
}

// closeSocket closes the socket without a closing handshake and without flushing it.
func (c *Conn) closeSocket() {
	if a, ok := c.netConn.(interface{ Abort() error }); ok {
		_ = a.Abort() // The connection is being dropped, so an error does not matter.
		return
	}
	_ = stompws.AbortSocket(c.netConn) // The connection is being dropped, so an error does not matter.
}

// Shutdown starts to close the connection because the server is stopping. Frames that were already received still take
// effect. The socket is closed after the pending frames have been written.
//
// No ERROR is sent. Client libraries reconnect after a plain close, but they pass an ERROR on to the application.
func (c *Conn) Shutdown() {
	c.reader.Interrupt()
	c.writeStallGuard.ShortenTimeout(c.netConn, shutdownWriteTimeout)
}

// Kick closes the connection on behalf of an operator or the host application. The client receives its pending frames
// and then an ERROR with errorText, unless errorText is empty. Kick does not wait.
func (c *Conn) Kick(errorText string) {
	c.auditLog.Info("client.kicked", "session", c.auditSessionID())
	c.closeWithError(clienterr.New("kicked", errorText), false)
}

// closeWithError queues an ERROR and closes the connection. If discardUnsent is set, unsent frames are dropped first. A
// client that does not read the ERROR is aborted after LingerTimeout.
func (c *Conn) closeWithError(err error, discardUnsent bool) {
	c.mu.Lock()
	if !c.closing.Load() {
		if discardUnsent {
			c.outbox.discard()
		}
		c.evicted = true
		c.failLocked(err, "")
	}
	c.mu.Unlock()
	c.wakeWriter()
}

// requeueUnsentMessages requeues the ack:auto deliveries that never reached the socket.
func (c *Conn) requeueUnsentMessages() {
	c.mu.Lock()
	unsentAutoAcks := c.outbox.takeUnsent()
	c.mu.Unlock()
	type queueOrDurableKey struct {
		channel string
		durable storedtopic.DurableID
	}
	deliveriesBySource := make(map[queueOrDurableKey][]stream.Delivery)
	for _, a := range unsentAutoAcks {
		source := queueOrDurableKey{a.sub.route.Pattern.String() + " " + a.sub.route.Channel, a.sub.durable}
		deliveriesBySource[source] = append(deliveriesBySource[source], a.delivery)
		a.sub.recordEvent(queue.Requeued, requeuedByDisconnect, a.delivery)
	}
	for source, deliveries := range deliveriesBySource {
		if err := c.env.Backend.Requeue(deliveries); err != nil {
			c.log.Warn("failed to requeue messages; they will be redelivered after the JetStream ack wait", "channel", source.channel, "err", err)
		}
	}
}

// logClose logs why the connection closed. It runs last and without locks, because logging may block.
func (c *Conn) logClose(cause error) {
	c.logCloseError(cause)
	if !c.identity.isLoggedIn() {
		c.log.Debug(logging.ClientDisconnected, "cause", cause.Error())
		return
	}
	reason := clienterr.AuditReason(cause)
	framesReceived, framesSent := trafficTotal(c.traffic.framesReceived[:]), trafficTotal(c.traffic.framesSent[:])
	attrs := []any{
		"session", c.identity.sessionID, "reason", reason, "duration", time.Since(c.identity.connectedAt).Round(time.Millisecond).String(),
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
		c.log.Debug("client.error", "session", c.identity.sessionID, "text", errAuthentication.Text)
	case !clienterr.IsInternal(clientErr):
		c.log.Info("client.error", "session", c.identity.sessionID, "text", clienterr.TextForOperator(clientErr))
	default:
		c.log.Error("connection closed after an internal error", "session", c.identity.sessionID, "err", err)
	}
}

// recordRefusal records the ERROR that the client received, for the admin API.
func (c *Conn) recordRefusal(e *clienterr.Error) {
	if e.Text == "" || c.transport == InProcess {
		return
	}
	refusal := adminapi.Refusal{Reason: clienterr.Reason(e), Text: clienterr.TextForOperator(e)}
	refusal.Action, refusal.Destination = clienterr.DeniedAccess(e)
	if addr := c.remoteIP(); addr.IsValid() {
		refusal.RemoteHost = addr.String()
	}
	c.mu.Lock()
	refusal.Username, refusal.Roles, refusal.Host = c.identity.shownLogin, c.identity.credentials.Roles, c.identity.host.Name()
	if c.identity.loginFailure != "" && errors.Is(e, errAuthentication) {
		refusal.Text += ": " + c.identity.loginFailure
	}
	if refusal.Action != "" {
		// The policy has checked this name. Without authentication, it can differ from the login header.
		refusal.Username = clienterr.Printable(c.identity.userName)
	}
	c.mu.Unlock()
	c.env.RecordRefusal(refusal)
}
