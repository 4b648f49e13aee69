package session

import (
	"errors"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// txOperationOverheadBytes is added to the size of each frame in a transaction, to account for its bookkeeping.
const txOperationOverheadBytes = 128

// maxCommitIDSize is the maximum length in bytes of x-dedup-id on COMMIT.
const maxCommitIDSize = 128

// txOperation is one frame of a transaction: a SEND, or else an ACK or NACK.
type txOperation struct {
	send          *bridge.Send
	viaExchanges  []exchange.Target // the exchanges that forwarded the SEND; COMMIT rechecks their permissions
	clientHeaders map[string]string // Conn.clientHeaders of the SEND, for the Allow hook at COMMIT
	ack           ackRequest
}

// handleBegin handles BEGIN.
func (c *Conn) handleBegin(f *frame.Frame) error {
	name, err := headers.Required(f, "transaction")
	if err != nil {
		return err
	}
	if err := c.transactions.begin(string(name)); err != nil {
		return err
	}
	c.sendReceipt(c.receiptIDOf(f))
	return nil
}

// handleAbort handles ABORT.
func (c *Conn) handleAbort(f *frame.Frame) error {
	name, err := headers.Required(f, "transaction")
	if err != nil {
		return err
	}
	if err := c.abortTransaction(string(name)); err != nil {
		return err
	}
	c.sendReceipt(c.receiptIDOf(f))
	return nil
}

// abortTransaction discards a transaction. Its ACKs have no effect.
func (c *Conn) abortTransaction(name string) error {
	t, err := c.transactions.remove(name)
	if err == nil {
		c.undoUncommittedAcks(t)
	}
	return err
}

// sendInTransaction adds a SEND to its transaction.
func (c *Conn) sendInTransaction(f *frame.Frame, s bridge.Send, name string) error {
	if err := c.bufferSend(f, s, name, nil); err != nil {
		return err
	}
	return c.confirmBufferedSend(f, name)
}

// confirmBufferedSend sends the RECEIPT for a SEND in the named transaction. It only means that the frame was accepted.
// With transactions.delay_receipts, the RECEIPT waits for COMMIT instead.
func (c *Conn) confirmBufferedSend(f *frame.Frame, name string) error {
	receiptID := c.receiptIDOf(f)
	if receiptID != "" && c.env.Transactions.DelayReceipts {
		return c.transactions.delayReceipt(name, receiptID)
	}
	c.sendReceipt(receiptID)
	return nil
}

// bufferSend validates a SEND and adds a copy of it to the named transaction.
func (c *Conn) bufferSend(f *frame.Frame, s bridge.Send, name string, viaExchanges []exchange.Target) error {
	if err := c.waitForBacklog(); err != nil { // An earlier SEND may create the same queue, with other arguments.
		return err
	}
	if err := c.checkUnstoredSend(s.Route, f); err != nil {
		return err
	}
	size := txOperationOverheadBytes + message.Size(f.Headers, f.Body)
	for _, target := range viaExchanges {
		size += txOperationOverheadBytes + len(target.Destination)
	}
	for name, value := range c.clientHeaders {
		size += len(name) + len(value)
	}
	t, err := c.transactions.reserve(name, size)
	if err != nil {
		return err
	}
	clone := f.Clone()
	s.Headers, s.Body = clone.Headers, clone.Body
	if err := c.env.Backend.CheckSize(s); err != nil {
		return err
	}
	t.operations = append(t.operations, txOperation{send: &s, viaExchanges: viaExchanges, clientHeaders: c.clientHeaders})
	return c.createQueueEarly(s)
}

// ackInTransaction adds an ACK or NACK to its transaction.
func (c *Conn) ackInTransaction(ack ackRequest, f *frame.Frame, name string) error {
	if ack.sub != nil {
		c.mu.Lock()
		canAck := ack.sub.canAck(ack.msgNum)
		if s := ack.sub.consumer; s != nil && canAck {
			s.progress().recordUncommitted(ack)
		}
		c.mu.Unlock()
		if !canAck {
			return ack.unknownMessageError()
		}
	}
	t, err := c.transactions.reserve(name, txOperationOverheadBytes)
	if err != nil {
		return err
	}
	t.operations = append(t.operations, txOperation{ack: ack})
	c.sendReceipt(c.receiptIDOf(f))
	c.mu.Lock()
	defer c.mu.Unlock()
	ack.countUncommitted(1)
	if ack.sub != nil && ack.sub.consumer != nil && ack.sub.consumer.progress().largeBytes > 0 {
		c.credit.wakePulls(nil) // See mustWaitForAck.
	}
	if ack.recordUncommittedAck() {
		if ack.sub.live != nil {
			ack.sub.live.releaseBacklog()
		} else if e := ack.sub.listEntry(); e != nil {
			e.list.prefetch.passTurns()
		} else {
			// The COMMIT often arrives together with the ACK. Fetching the next message in between would delay it.
			c.reader.RunBeforeNextRead(ack.sub.stored.pull.Wake)
		}
	}
	return nil
}

// handleCommit handles COMMIT.
func (c *Conn) handleCommit(f *frame.Frame) error {
	id, err := c.commitID(f)
	if err != nil {
		return err
	}
	name, err := headers.Required(f, "transaction")
	if err != nil {
		return err
	}
	t, err := c.transactions.startCommit(string(name))
	if err != nil {
		return err
	}
	if err := c.commit(f, t, id); err != nil {
		return err // The transaction is still open, and refuseFrame or the teardown discards it.
	}
	_, _ = c.transactions.remove(string(name)) // This cannot fail, because the transaction is open.
	// These RECEIPTs queue up behind the COMMIT's RECEIPT, so the client gets them only if the COMMIT succeeds.
	for _, receiptID := range t.receiptIDs {
		c.sendReceipt(receiptID)
	}
	return nil
}

// commit applies a transaction. The backend stores its messages atomically, together with its ACKs. The messages that
// are not stored are published afterwards.
func (c *Conn) commit(f *frame.Frame, t *openTransaction, id string) error {
	// A client may retry a COMMIT with the same x-dedup-id. Detect the retry before planCommit validates the acks. The
	// first COMMIT has already applied those acks, so planCommit could reject them as invalid.
	if id != "" {
		committed, err := c.env.Backend.WasCommitted(id)
		if err != nil {
			return err
		}
		if committed {
			c.ackRedeliveredMessages(t)
			c.undoUncommittedAcks(t) // Its NACKs have no effect.
			c.completeReceipt(c.reserveReceipt(c.receiptIDOf(f), t.sizeBytes, nil), stream.ErrDuplicate)
			return nil
		}
	}
	// Do not store the x-dedup-id of an empty transaction. Committing an empty transaction needs no permission, so any
	// client could use it to fill the store with ids.
	if len(t.operations) == 0 {
		id = ""
	}
	gate := c.env.Backend.Gate()
	gate.Wait()
	gate.Enter()
	p, err := c.planCommit(t, id)
	if err != nil {
		gate.Leave()
		return err
	}
	p.leaveGate = sync.OnceFunc(gate.Leave)
	receiptSlot := c.reserveReceipt(c.receiptIDOf(f), t.sizeBytes, nil)
	complete := func(err error) { c.completeReceipt(receiptSlot, err) }
	if len(p.unstoredSends) == 0 {
		c.storeCommit(&p, complete)
		return nil
	}
	c.commitWithUnstoredSends(&p, complete)
	return nil
}

// ackRedeliveredMessages applies the ACKs of a repeated COMMIT. The transaction has already been committed once, but
// the messages that it acks may have been redelivered since then.
func (c *Conn) ackRedeliveredMessages(t *openTransaction) {
	for _, op := range t.operations {
		if op.send != nil || op.ack.isNack || op.ack.sub == nil {
			continue
		}
		c.mu.Lock()
		var p commitPlan
		if op.ack.sub.canAck(op.ack.msgNum) {
			p.acks = withImpliedAcks([]ackRequest{op.ack})
			c.takeDeliveries(&p)
		}
		c.mu.Unlock()
		for i, ack := range p.acks {
			c.sendAcks(ack, p.deliveries[i])
		}
	}
}

// commitID returns a hash of the user name and the x-dedup-id of a COMMIT, so that the ids of different users never
// collide. It returns an empty string if the frame has no id.
func (c *Conn) commitID(f *frame.Frame) (string, error) {
	v, ok := f.Lookup("x-dedup-id")
	if !ok || len(v) == 0 {
		return "", nil
	}
	if len(v) > maxCommitIDSize {
		return "", clienterr.Newf("header x-dedup-id on COMMIT is %d bytes long, but the limit is %d", len(v), maxCommitIDSize)
	}
	return transaction.ClientDedupID(c.identity.host, c.identity.userName, v), nil
}

// commitPlan holds the validated operations of a transaction, grouped by how they are applied.
type commitPlan struct {
	stored          transaction.Transaction // what the backend stores; commitWithAcks adds the acks
	unstoredSends   []bridge.Send           // SENDs to live topics and the like; published after the commit
	topicSendsAhead []topicSendsAhead
	acks            []ackRequest
	deliveries      [][]stream.Delivery // deliveries[i] holds the messages that acks[i] applies to
	// leaveGate lets a backup proceed once all stored SENDs and all acks have taken effect. It may be nil, and may be
	// called more than once.
	leaveGate func()
}

// planCommit groups and validates the operations of a transaction. It also removes the messages that the transaction
// acks from their subscriptions' unacked messages.
func (c *Conn) planCommit(t *openTransaction, id string) (commitPlan, error) {
	var p commitPlan
	var hasRequestOrReply bool
	p.stored.Sends = make([]bridge.Send, 0, len(t.operations))
	for _, op := range t.operations {
		if op.send == nil {
			p.acks = append(p.acks, op.ack)
			continue
		}
		if err := c.reauthorizeSend(op); err != nil {
			return p, err
		}
		if op.send.Route.Pattern == router.Events {
			if err := c.env.Backend.WaitForStoredTopics(); err != nil {
				return p, err
			}
		}
		switch {
		case op.send.Route.Pattern == router.Queues || op.send.Route.Pattern == router.Store:
			p.stored.Sends = append(p.stored.Sends, *op.send)
		case c.env.Backend.IsStored(op.send.Route):
			if count := len(p.unstoredSends); count > 0 && !hasRequestOrReply {
				p.topicSendsAhead = append(p.topicSendsAhead, topicSendsAhead{len(p.stored.Sends), count})
			}
			op.send.Options = c.storedTopicOptions(*op.send)
			p.stored.Sends = append(p.stored.Sends, *op.send)
		default:
			hasRequestOrReply = hasRequestOrReply || op.send.Route.Pattern != router.Events
			p.unstoredSends = append(p.unstoredSends, *op.send)
		}
	}
	if p.stored.HasAcks = len(p.acks) > 0; id != "" {
		p.stored.DedupIDs, p.stored.DedupIDRetention = []string{id}, c.env.Transactions.Remember
	}
	if p.stored.Check() != nil {
		return p, clienterr.Newf("COMMIT failed and no message was stored; a transaction that sends to a destination in destinations.bindings " +
			"cannot also use other queues, stored topics, ACK or x-dedup-id")
	}
	if err := c.env.Backend.CheckTopicRoom(p.stored.Sends); err != nil {
		return p, err
	}
	if err := c.checkUnstoredSends(p.unstoredSends); err != nil {
		return p, err
	}
	err := c.removeAllUnacked(&p)
	return p, err
}

// reauthorizeSend checks the permissions of a buffered SEND again, because they may have changed.
func (c *Conn) reauthorizeSend(sendOp txOperation) error {
	c.clientHeaders = sendOp.clientHeaders
	for _, target := range sendOp.viaExchanges {
		if err := c.authorizeWrite(&target.Route, []byte(target.Destination)); err != nil {
			return err
		}
	}
	if s := sendOp.send; s.QueueArguments != nil && s.QueueArguments.DeadLetterQueue != "" {
		// Parsing the headers again also checks that the client may still use the dead-letter queue.
		f := frameOf(*s)
		arguments, err := c.parseQueueArguments(c.env.Dialect.Interpret(f, c.warnAboutHeader(f)), &s.Route, "")
		if err != nil {
			return err
		}
		s.QueueArguments = arguments
	}
	return c.authorizeWrite(&sendOp.send.Route, headers.Destination(sendOp.send.Headers))
}

// storeCommit stores the messages of a transaction and applies its acks. It calls onStored when JetStream has confirmed
// all of them.
func (c *Conn) storeCommit(p *commitPlan, onStored func(error)) {
	leaveGate := p.leaveGate
	done := func(err error) {
		leaveGate()
		onStored(err)
	}
	switch {
	case len(p.stored.Sends) == 0 && len(p.stored.DedupIDs) == 0:
		c.sendPlannedAcks(*p, *p, done) // There is nothing to store, so the acks are applied in order.
	case len(p.acks) == 0:
		c.env.Backend.Commit(p.stored, done)
	default:
		done(c.commitWithAcks(*p))
	}
}

// isSentAfterCommit reports whether the frame is left out of the atomic part of its transaction. That applies to a
// NACK, whose loss only delays a redelivery, and to an ACK for a session queue, which recovery could not repeat.
func (a ackRequest) isSentAfterCommit() bool { return a.isNack || a.sub.route.IsSessionQueue }

// commitWithAcks applies the stored SENDs and the ACKs atomically, and waits for the result.
func (c *Conn) commitWithAcks(p commitPlan) error {
	tx := p.stored
	var laterPlan commitPlan
	for i, ack := range p.acks {
		if ack.isSentAfterCommit() {
			laterPlan.acks, laterPlan.deliveries = append(laterPlan.acks, ack), append(laterPlan.deliveries, p.deliveries[i])
			continue
		}
		tx.Acks = append(tx.Acks, p.deliveries[i]...)
		if s := ack.sub.consumer; s != nil {
			s.forgetFailures(p.deliveries[i]...)
		}
	}
	done := make(chan error, 1)
	c.env.Backend.Commit(tx, func(err error) { done <- err })
	err := <-done
	for i, ack := range p.acks {
		if !ack.isSentAfterCommit() && (err == nil || errors.Is(err, stream.ErrDuplicate)) {
			ack.sub.consumer.recordEvent(queue.Acked, "", p.deliveries[i]...)
		}
	}
	switch {
	case errors.Is(err, transaction.ErrCommitInDoubt):
		// It is unknown whether the commit will take effect, so do not requeue the messages in its record. If the
		// commit turns out to have failed, JetStream redelivers them after the ack timeout.
		c.requeuePlannedAcks(laterPlan)
		return err
	case errors.Is(err, stream.ErrDuplicate):
		// This COMMIT repeats an earlier one with the same x-dedup-id. The client is holding redelivered copies of the
		// messages that it acks, so ack those copies too.
		c.env.Backend.ConfirmAck(tx.Acks, func(error) {})
		c.sendPlannedAcks(laterPlan, commitPlan{}, c.logAckError)
		return err
	case err != nil:
		c.requeuePlannedAcks(p)
		if errors.Is(err, transaction.ErrAlreadyAcked) {
			c.env.Stats.LateAcks.Add(1)
			err = errCommitAfterRequeue
		}
		return err
	}
	for _, ack := range p.acks {
		c.wakePullsAfterAck(ack.sub)
	}
	c.sendPlannedAcks(laterPlan, p, func(err error) { done <- err })
	return <-done
}

// checkUnstoredSends rejects a COMMIT whose requests or replies can no longer be sent.
func (c *Conn) checkUnstoredSends(sends []bridge.Send) error {
	repliedChannels := make(map[string]bool)
	for _, s := range sends {
		if err := c.checkUnstoredSend(s.Route, frameOf(s)); err != nil {
			return err
		}
		if s.Route.Pattern != router.Reply || rpc.IsAddress(s.Route.Channel) {
			continue
		}
		if repliedChannels[s.Route.Channel] {
			return clienterr.Newf("the transaction replies twice to the request with reply-to %q", printableDestination(s.Route))
		}
		repliedChannels[s.Route.Channel] = true
	}
	return nil
}

// frameOf rebuilds the frame of a buffered SEND.
func frameOf(s bridge.Send) *frame.Frame {
	return &frame.Frame{Command: frame.Send, Headers: s.Headers, Body: s.Body}
}

// removeAllUnacked calls removeUnacked for each ack of a COMMIT, and describes the messages in p. If any ack is no
// longer valid, it removes no message and returns an error.
func (c *Conn) removeAllUnacked(p *commitPlan) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.acks, p.stored.OldestDeliveryAt = withImpliedAcks(p.acks), time.Now()
	for _, ack := range p.acks {
		switch {
		case ack.isTooLate():
			c.env.Stats.LateAcks.Add(1)
			return errCommitAfterRequeue
		case !ack.sub.canAck(ack.msgNum):
			return ack.unknownMessageError()
		case ack.sub.consumer == nil:
			continue
		}
		deliveredAt := ack.oldestDeliveryAt()
		if deliveredAt.Before(p.stored.OldestDeliveryAt) {
			p.stored.OldestDeliveryAt = deliveredAt
		}
		if pull, ok := ack.sub.consumer.pull.(*stream.Subscription); ok && pull.IsAckOverdue(deliveredAt) {
			p.stored.IsAckOverdue = true
		}
	}
	c.takeDeliveries(p)
	return nil
}

// oldestDeliveryAt returns when the oldest of the stored messages that the ack applies to was delivered, or the current
// time if there is none. The caller holds conn.mu.
func (a ackRequest) oldestDeliveryAt() time.Time {
	pendingAcks := a.sub.consumer.pendingAcks
	if pending, ok := pendingAcks[a.msgNum]; ok && !a.isCumulative() {
		return pending.deliveredAt
	}
	oldest := time.Now()
	for n, pending := range pendingAcks {
		if a.coversMessage(n) && pending.deliveredAt.Before(oldest) {
			oldest = pending.deliveredAt
		}
	}
	return oldest
}

// takeDeliveries calls removeUnacked for each ack of p, and sets p.deliveries. The caller holds c.mu.
func (c *Conn) takeDeliveries(p *commitPlan) {
	p.deliveries = make([][]stream.Delivery, len(p.acks))
	for i, ack := range p.acks {
		// The error can be ignored, because all acks have already been validated. It only means that an earlier
		// cumulative ack in this transaction has removed the same message.
		p.deliveries[i], _ = c.removeUnacked(ack, nil)
		ack.pausePull(p.deliveries[i])
	}
}
