package session

import (
	"cmp"
	"errors"
	"math"
	"os"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/gateway"
	"github.com/natstomp/natstomp/router"
)

// Protocol is the wire protocol of a connection.
type Protocol uint8

// The protocols.
const (
	STOMP Protocol = iota
	NATS
)

// NATSVersionLabel stands for the STOMP version of a NATS client in logs, metrics and the admin API.
const NATSVersionLabel = "nats"

// A NATS client gets a PING every pingInterval, and is closed after pingTimeout without input. nats-server has the same
// defaults.
const pingInterval, pingTimeout = 2 * time.Minute, 6 * time.Minute

// The receipt IDs of a NATS client say what it receives in place of the RECEIPT.
const (
	receiptOK     = "+OK"
	receiptPong   = "PONG"
	receiptPubAck = "PubAck"
	receiptAck    = "AckSync"
)

// natsState is the state that only the connection of a NATS client has.
type natsState struct {
	// The reader goroutine sets the fields in this group during CONNECT.
	options  gateway.Options
	subjects router.GatewaySubjects

	// The fields in this group describe the operation that is being handled. Conn.readerMu guards them.
	op         *gateway.Operation // nil between operations
	pending    *natsOperation     // see pendingOperation
	inbox      *liveSubscription  // the subscription that matches op.Reply, or nil
	replyTopic []byte             // the destination of op.Reply if that is a topic to which the client may write
	newSub     *natsSubscription  // set during a SUB

	// The reader goroutine reuses the fields in this group for each message.
	lastSubject     string
	lastDestination []byte // the destination of lastSubject
	contentLength   []byte

	pingTimer *time.Timer // guarded by Conn.mu
}

// natsOperation holds what is needed to report the result of an operation that has a receipt slot.
type natsOperation struct {
	kind                  gateway.Kind
	subject, group, reply string
	inbox                 *natsSubscription // nil if no subscription matches reply
	sequence              atomic.Uint64     // where JetStream has stored the message
}

// pendingOperation describes the operation that is being handled. It returns nil if there is none, or if n is nil.
func (n *natsState) pendingOperation() *natsOperation {
	if n == nil || n.op == nil {
		return nil
	}
	if op := n.op; n.pending == nil {
		n.pending = &natsOperation{kind: op.Kind, subject: string(op.Subject), group: string(op.Group), reply: string(op.Reply)}
		if n.inbox != nil {
			n.pending.inbox = n.inbox.nats
		}
	}
	return n.pending
}

// isPublishing reports whether the connection is handling a PUB. n may be nil.
func (n *natsState) isPublishing() bool {
	return n != nil && n.op != nil && n.op.Kind == gateway.Publish
}

// readNATSOperations is the read loop for a NATS client.
func (c *Conn) readNATSOperations() error {
	var op gateway.Operation
	var f frame.Frame
	parse := func(input []byte) (int, error) {
		if !c.identity.isLoggedIn() {
			return op.ParseConnect(input, cmp.Or(int(c.env.Limits.FrameBeforeConnect), math.MaxInt32/2))
		}
		c.maxBodyBytes = int(c.env.MaxBodyBytes.Load())
		return op.Parse(input, c.maxBodyBytes)
	}
	for {
		clear(f.Headers) // They would keep an old buffer of the decoder alive.
		f = frame.Frame{Headers: f.Headers[:0]}
		if err := c.decoder.Scan(parse); err != nil {
			return err
		}
		c.reader.FrameComplete = true
		if op.Kind == gateway.Publish && !isAckSubject(op.Subject) {
			f.Command, f.Body = frame.Send, op.Body
		}
		if !c.waitForMemory(&f) {
			return os.ErrDeadlineExceeded
		}
		if f.Command != frame.Send && c.waitForBacklog() != nil || c.closing.Load() {
			return errAlreadyFailed
		}
		err := c.handleNATSOperation(&op, &f)
		if f.Command != frame.Unknown {
			c.traffic.countReceived(f.Command)
		}
		if err != nil {
			return err
		}
	}
}

// handleNATSOperation converts op to the frame f, and handles that. An error closes the connection.
func (c *Conn) handleNATSOperation(op *gateway.Operation, f *frame.Frame) (err error) {
	n := c.nats
	c.readerMu.Lock()
	defer c.readerMu.Unlock()
	n.op = op
	defer func() { n.op, n.pending, n.inbox, n.replyTopic, n.newSub = nil, nil, nil, nil, nil }()
	if op.Kind == gateway.Connect {
		return c.handleNATSConnect(f)
	}
	if err := c.frameRate.count(c.env.Limits.FramesPerSecond); err != nil {
		return err
	}
	switch op.Kind {
	case gateway.Publish:
		if err = c.handleNATSPublish(f); errors.Is(err, errAlreadyFailed) {
			return nil // The receipt slot has the error, and closes the connection if that is necessary.
		}
	case gateway.Subscribe:
		err = c.handleNATSSubscribe(f)
	case gateway.Unsubscribe:
		err = c.handleNATSUnsubscribe(f)
	case gateway.Ping:
		slot := c.reserveReceipt(receiptPong, 0, nil)
		c.flushSends(func(err error) { c.completeReceipt(slot, err) })
		c.needsNATSFlush = false // Later receipts wait for this one.
		return nil
	case gateway.Pong:
		return nil
	}
	if err != nil {
		return c.refuseFrame(f, err, c.subs.nextIndex())
	}
	if n.options.IsVerbose {
		c.sendReceipt(receiptOK)
	}
	return nil
}

func (c *Conn) handleNATSConnect(f *frame.Frame) (err error) {
	n := c.nats
	f.Command = frame.Connect
	if n.options, f.Headers, err = gateway.ParseOptions(n.op.Body, c.env.Router.HasHosts(), int(c.env.Limits.Passcode)); err != nil {
		return err
	}
	return c.handleConnect(f)
}

// startNATSSession takes the place of CONNECTED. The caller holds c.mu.
func (c *Conn) startNATSSession() {
	n := c.nats
	n.subjects, c.reader.IdleTimeout = router.GatewaySubjects{Router: c.identity.router, UserName: c.identity.userName}, pingTimeout
	if n.options.IsVerbose {
		c.queueNATSText(frame.Receipt, 1, receiptOK+gateway.LineEnd)
	}
	n.pingTimer = time.AfterFunc(pingInterval, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if !c.outbox.closed && n.pingTimer != nil {
			c.queueNATSText(frame.Receipt, 0, "PING"+gateway.LineEnd)
			c.wakeWriter()
			n.pingTimer.Reset(pingInterval)
		}
	})
}

// stopPings undoes startNATSSession. n may be nil. The caller holds Conn.mu.
func (n *natsState) stopPings() {
	if n != nil && n.pingTimer != nil {
		n.pingTimer.Stop()
		n.pingTimer = nil
	}
}

// queueNATSText appends text to the outbox, and counts it as frameCount frames. The caller holds c.mu.
func (c *Conn) queueNATSText(command frame.Command, frameCount uint32, text string) {
	c.outbox.commit(command, frameCount, append(c.outbox.buffer(len(text)), text...))
}

// queueNATSResult appends the counterpart of the RECEIPT or the ERROR of s to the outbox. If the error closes the
// connection, the caller sends the final -ERR. The caller holds c.mu.
func (c *Conn) queueNATSResult(s receiptSlot) {
	op := s.natsOperation
	if s.err == nil {
		switch s.receiptID {
		case receiptPubAck:
			c.queueNATSResponse(op, frame.Receipt, gateway.PubAck(op.sequence.Load(), s.isDuplicate))
		case receiptAck:
			c.queueNATSResponse(op, frame.Receipt, gateway.Response{})
		case receiptOK, receiptPong:
			c.queueNATSText(frame.Receipt, 1, s.receiptID+gateway.LineEnd)
		}
		return
	}
	e := clienterr.From(s.err)
	hasResponded := (s.receiptID == receiptPubAck || s.receiptID == receiptAck) && !clienterr.IsShutdown(s.err) &&
		c.queueNATSResponse(op, frame.Error, gateway.ErrorResponse(op.subject, e))
	if !s.keepsConnectionOpen {
		return
	}
	c.env.Metrics.CountError(clienterr.Reason(e))
	// Client libraries replace the errors of some API requests with their own, which do not name the direct port.
	if !hasResponded || clienterr.Reason(e) == "denied" || op.subject[0] == '$' {
		c.queueNATSText(frame.Error, 1, gateway.Refusal(op.kind, op.subject, op.group, e))
	}
}

// queueNATSResponse sends r to the reply subject of op. It returns false if the client is not subscribed to that. The
// caller holds c.mu.
func (c *Conn) queueNATSResponse(op *natsOperation, command frame.Command, r gateway.Response) bool {
	const typicalOverheadBytes = 96
	if op.inbox == nil || op.inbox.isStopped {
		return false
	}
	c.outbox.commit(command, 1, op.inbox.encoder.AppendResponse(c.outbox.buffer(len(op.reply)+typicalOverheadBytes), op.reply, r))
	c.countNATSMessage(op.inbox)
	return true
}
