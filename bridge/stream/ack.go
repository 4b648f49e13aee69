package stream

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/resend"
	"github.com/natstomp/natstomp/bridge/message"
)

// maxBufferedAcks limits the acks that are buffered while NATS is unavailable.
const maxBufferedAcks = 200_000

// The payloads of JetStream's ack protocol.
var (
	ackPayload          = []byte("+ACK")
	immediateNakPayload = []byte("-NAK")
	progressPayload     = []byte("+WPI")
)

// Delivery identifies one delivery of a message to a client, so that it can be acked or nacked. Package transaction
// stores it with encoding/gob, so the field names are part of a storage format.
type Delivery struct {
	// Reply is the subject to which the ack or nack is sent.
	Reply string
	// Sequence is the message's stream sequence.
	Sequence uint64
	// Count is JetStream's delivery count for the message, including this delivery.
	Count uint64
	// Redelivered is true if the message may have been delivered before.
	Redelivered bool
	// IsReplay is true if the message was stored before its durable subscription was created.
	IsReplay bool
	// Epoch changes when a stream starts its sequences again. It is set only for session queues.
	Epoch uint32
	// Size is the size of the body in bytes.
	Size int
	// ExpiresAtMillis is when JetStream may remove the message, in milliseconds since the Unix epoch, or 0 for never.
	ExpiresAtMillis int64
	// Origin identifies the connection that sent the message. It is empty if that is unknown.
	Origin string

	unseenCount  uint64        // how many of the earlier deliveries did not reach a client
	subscription *Subscription // received the message; may be nil
	storedAt     int64         // in Unix nanoseconds
	wasLast      bool          // see WasLast
}

// WasLast reports whether no other message was waiting for delivery. It is false if that is unknown.
func (d *Delivery) WasLast() bool { return d.wasLast }

// IsFinal reports whether JetStream will not deliver the message again, because it has reached the max_deliver of a
// bound consumer.
func (d *Delivery) IsFinal() bool {
	return d.subscription != nil && d.subscription.consumer.maxDeliver > 0 && d.Count >= uint64(d.subscription.consumer.maxDeliver)
}

// Ack acknowledges a delivery without waiting for the server. While NATS is unavailable the ack is buffered. If Ack
// returns an error, the message will be redelivered. The ack may be held back briefly; see heldAcks.
func (c *Client) Ack(d Delivery) error {
	c.recordAck(&d)
	if d.isInQueue() && d.subscription.stream.holdAck(&d) {
		return nil
	}
	return c.sendAck(d.Reply, ackPayload)
}

// AckWithConfirmation acknowledges deliveries, and calls done when each ack has been confirmed or has failed. done
// receives the joined errors and must not block.
//
// If the node has a log of acks, the acks of queues are then on disk, with all their earlier acks, and the last one may
// be held back. Any other ack has been confirmed by JetStream. A failed disk is no error, so that queues can be
// emptied.
func (c *Client) AckWithConfirmation(deliveries []Delivery, done func(error)) {
	if !c.cfg.Broker.HasAckLog() || !slices.ContainsFunc(deliveries, func(d Delivery) bool { return d.isInQueue() }) {
		c.ApplyAcks(deliveries, done)
		return
	}
	done = CallAfterNResults(2, done)
	c.ApplyAcks(deliveries, done)
	c.cfg.Broker.NotifyWhenAcksSynced(func(error) { done(nil) })
}

// ApplyAcks is like AckWithConfirmation, but does not wait for the disk. It is for acks that are in a redo record.
func (c *Client) ApplyAcks(deliveries []Delivery, done func(error)) {
	for i := range deliveries {
		c.recordAck(&deliveries[i])
	}
	last := len(deliveries) - 1
	if last < 0 || !c.cfg.Broker.HasAckLog() || !deliveries[last].isInQueue() || !deliveries[last].wasLast {
		c.sendConfirmedAcks(deliveries, nil, done)
		return
	}
	done = CallAfterNResults(2, done)
	c.sendConfirmedAcks(deliveries[:last], nil, done)
	if d := &deliveries[last]; d.subscription.stream.holdAck(d) {
		done(nil)
	} else {
		c.sendConfirmedAcks(deliveries[last:], nil, done)
	}
}

// isInQueue reports whether a Subscription has received d from a queue of the embedded server.
func (d *Delivery) isInQueue() bool {
	return d.subscription != nil && d.subscription.stream.MayHoldAcks != nil
}

// recordAck counts and logs an ack that is about to be sent or held.
func (c *Client) recordAck(d *Delivery) {
	c.LogAck(d.Reply)
	d.countAck()
	if !d.isInQueue() {
		return
	}
	st := d.subscription.stream
	st.heldAcks.extendRun(d)
	if c.cfg.Broker.HasAckLog() {
		c.cfg.Broker.NoteAck(st.Name, st.createdAtNanos.Load(), d.Sequence, d.storedAt)
	}
}

// Nack rejects a delivery without waiting for the server. JetStream redelivers the message after delay, or immediately
// if delay is 0.
func (c *Client) Nack(d Delivery, delay time.Duration) error {
	c.keepUnseenCount(d)
	if delay > 0 {
		payload, postpone := c.planRetry(d, time.Now().Add(delay))
		defer postpone()
		return c.sendAck(d.Reply, payload)
	}
	c.Dispatch.NotifyRequeue([]string{d.Reply})
	return c.sendAck(d.Reply, immediateNakPayload)
}

// NackForDispatcher implements dispatch.Config.Nack.
func (c *Client) NackForDispatcher(ackSubject string, delay time.Duration) {
	if err := c.sendAck(ackSubject, nakPayload(cmp.Or(delay, c.requeueDelay()))); err != nil {
		c.log.Debug("failed to requeue message; it will be redelivered after the JetStream ack wait", "err", err)
	}
}

// keepUnseenCount is called before d is nacked, so that the next x-delivery-count is higher by exactly one.
func (c *Client) keepUnseenCount(d Delivery) {
	if d.unseenCount > 0 {
		c.Dispatch.SetUnseenCount(d.Reply, d.unseenCount)
	}
}

// notifyRequeue tells the dispatchers, if any, about deliveries that are about to be nacked.
func (c *Client) notifyRequeue(deliveries []Delivery, delay func(Delivery) time.Duration) {
	var ackSubjects []string
	for _, d := range deliveries {
		c.keepUnseenCount(d)
		if delay(d) <= 0 {
			ackSubjects = append(ackSubjects, d.Reply)
		}
	}
	c.Dispatch.NotifyRequeue(ackSubjects)
}

// NackWithConfirmation is like AckWithConfirmation, but rejects the deliveries. delay returns the redelivery delay for
// each of them. The nacks are sent in stream order, because JetStream redelivers in the order of the nacks.
func (c *Client) NackWithConfirmation(deliveries []Delivery, delay func(Delivery) time.Duration, done func(error)) {
	deliveries = slices.Clone(deliveries)
	sortDeliveries(deliveries)
	c.notifyRequeue(deliveries, delay)
	now := time.Now()
	c.sendConfirmedAcks(deliveries, func(d Delivery, ack *confirmedAck) {
		if wait := delay(d); wait > 0 {
			ack.payload, ack.onConfirmed = c.planRetry(d, now.Add(wait))
		} else {
			ack.payload = immediateNakPayload
		}
	}, done)
}

func nakPayload(delay time.Duration) []byte {
	if delay <= 0 {
		return immediateNakPayload
	}
	return append(strconv.AppendInt([]byte(`-NAK {"delay": `), int64(delay), 10), '}')
}

// Requeue nacks deliveries in stream order, for immediate redelivery. It sorts the slice in place. Requeue waits until
// JetStream has processed the nacks, so that the next pull gets these messages first. If NATS is unavailable, Requeue
// buffers the nacks and does not wait. A final delivery (see IsFinal) is dead-lettered instead, and Requeue waits for
// that too.
func (c *Client) Requeue(deliveries []Delivery) error {
	if len(deliveries) == 0 {
		return nil
	}
	sortDeliveries(deliveries)
	done := make(chan error, 1)
	deliveries, reportResult := deadLetterFinal(deliveries, func(err error) { done <- err })
	numSentWithoutConfirmation := max(len(deliveries)-1, 0)
	delay, timeout := c.requeueDelay(), c.cfg.PublishTimeout
	if c.cfg.Broker.IsShared() {
		timeout = flushTimeout
	}
	if !c.cfg.Broker.ControlConn.IsConnected() {
		numSentWithoutConfirmation = len(deliveries)
	}
	c.notifyRequeue(deliveries, func(Delivery) time.Duration { return delay })
	var errs []error
	for _, d := range deliveries[:numSentWithoutConfirmation] {
		errs = append(errs, c.sendAck(d.Reply, nakPayload(delay)))
	}
	// JetStream processes a consumer's acks in order, so confirming the last nack confirms all of them.
	c.sendConfirmedAcks(deliveries[numSentWithoutConfirmation:], func(_ Delivery, ack *confirmedAck) { ack.payload = nakPayload(delay) }, reportResult)
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case err := <-done:
		return errors.Join(append(errs, err)...)
	case <-timer.C:
		return errors.Join(append(errs, ErrTimeout)...)
	}
}

// deadLetterFinal starts to dead-letter the final deliveries, and returns the others. done is called when the moves
// have ended and the caller has called reportResult.
func deadLetterFinal(deliveries []Delivery, done func(error)) (others []Delivery, reportResult func(error)) {
	others = slices.DeleteFunc(slices.Clone(deliveries), func(d Delivery) bool { return d.IsFinal() })
	reportResult = CallAfterNResults(len(deliveries)-len(others)+1, done)
	for _, d := range deliveries {
		if d.IsFinal() {
			d.subscription.receiver.DeadLetterFinal(d, reportResult)
		}
	}
	return others, reportResult
}

// sortDeliveries sorts deliveries by stream sequence.
func sortDeliveries(deliveries []Delivery) {
	slices.SortFunc(deliveries, func(a, b Delivery) int { return cmp.Compare(a.Sequence, b.Sequence) })
}

// requeueDelay returns the redelivery delay for requeued messages. The delay is normally 0.
//
// Just before a single node shuts down, the delay is one nanosecond. JetStream saves a nack to disk only if the
// nack has a delay. The saved nack makes JetStream redeliver the message right after the restart.
func (c *Client) requeueDelay() time.Duration {
	if c.serverClosing.Load() {
		return time.Nanosecond
	}
	return 0
}

// sendAck publishes an ack or nack, or buffers it while NATS is unavailable. An error means that the ack will never be
// sent. An ack that is in flight when the connection breaks may be lost, and the message is then redelivered.
func (c *Client) sendAck(ackSubject string, payload []byte) error {
	err := c.cfg.Broker.ControlConn.Publish(ackSubject, payload)
	if !isDisconnected(err) || c.bufferedAckSender.Len() >= maxBufferedAcks {
		return err
	}
	c.bufferedAckSender.Send(&bufferedAck{ackSubject: ackSubject, payload: payload, expiresAt: time.Now().Add(c.cfg.Broker.AckWait())})
	return nil
}

// bufferedAck is an ack or nack that waits for NATS to reconnect.
type bufferedAck struct {
	resend.RetryState
	ackSubject string
	payload    []byte
	expiresAt  time.Time // when a nack is dropped
}

// Transmit implements resend.Resendable.
func (a *bufferedAck) Transmit(attempt int, _ uint64) {
	if !bytes.Equal(a.payload, ackPayload) && time.Now().After(a.expiresAt) {
		// Drop a nack that was buffered for longer than the ack wait. JetStream may have redelivered the message to
		// another client by now, and the nack would take it away from that client.
		a.ReportResult(attempt, nil, false)
		return
	}
	err := a.Conn().Publish(a.ackSubject, a.payload)
	a.ReportResult(attempt, err, isDisconnected(err))
}

// Complete implements resend.Resendable.
func (a *bufferedAck) Complete(error) {}

// sendConfirmedAcks sends an ack for each delivery as a request. If makeNack is not nil, it turns each ack into a nack
// first. done is called when each request has been confirmed or has failed.
//
// With shared NATS, an ack is also resent if its confirmation is overdue. A nack is resent only after an error
// or a reconnect. If a nack arrived twice, the second copy could take the redelivered message away from another client.
func (c *Client) sendConfirmedAcks(deliveries []Delivery, makeNack func(Delivery, *confirmedAck), done func(error)) {
	if len(deliveries) == 0 {
		done(nil)
		return
	}
	reportResult := CallAfterNResults(len(deliveries), done)
	isShared := c.cfg.Broker.IsShared()
	sender := &resend.Sender{
		Scheduler:  c.scheduler,
		Conn:       c.cfg.Broker.ControlConn,
		Idempotent: isShared && makeNack == nil,
	}
	deadline := time.Now().Add(c.cfg.PublishTimeout)
	for _, d := range deliveries {
		if d.subscription != nil {
			d.subscription.stream.SendHeldAcks() // The confirmation also covers the consumer's earlier acks.
		}
		ack := &confirmedAck{RetryState: resend.RetryState{Deadline: deadline}, done: reportResult, ackSubject: d.Reply, payload: ackPayload, isServerShared: isShared}
		if makeNack != nil {
			makeNack(d, ack)
		} else {
			ack.client = c
		}
		sender.Send(ack)
	}
}

// CallAfterNResults returns a function that must be called n times, from any goroutines. The last call passes the
// joined errors of all calls to done.
func CallAfterNResults(n int, done func(error)) func(error) {
	var mu sync.Mutex // Guards n and errs.
	var errs []error
	return func(err error) {
		mu.Lock()
		if err != nil {
			errs = append(errs, err)
		}
		n--
		allResultsReceived := n == 0
		mu.Unlock()
		if allResultsReceived {
			done(errors.Join(errs...))
		}
	}
}

// confirmedAck is an ack or nack that is sent as a request, so that JetStream confirms it.
type confirmedAck struct {
	resend.RetryState
	done           func(error)
	client         *Client // nil for a nack
	onConfirmed    func()  // called before done; may be nil
	ackSubject     string
	payload        []byte
	isServerShared bool // if true, temporary errors are retried
}

// Transmit implements resend.Resendable.
func (a *confirmedAck) Transmit(attempt int, _ uint64) {
	if attempt > 1 && a.client != nil {
		a.client.deleteAckedAsync(a.ackSubject, func() { a.ReportResult(attempt, nil, false) })
	}
	a.Conn().RequestAsync(&nats.Msg{Subject: a.ackSubject, Data: a.payload}, func(m *nats.Msg, err error) {
		mayRetry := a.isServerShared
		if err == nil && message.IsNoResponders(m) {
			err = ErrNoStream
			info, _ := message.ParseAckSubject(a.ackSubject)
			// "No responders" means that the consumer does not exist. For a queue this can be temporary, because
			// natstomp briefly deletes the consumer while it checks whether the queue is in use. Retry in that case,
			// even on a single node.
			mayRetry = mayRetry || info.Consumer == DurableName
		}
		a.ReportResult(attempt, err, mayRetry && isRetryablePublishError(err))
	})
}

// Complete implements resend.Resendable.
func (a *confirmedAck) Complete(err error) {
	if err == nil && a.onConfirmed != nil {
		a.onConfirmed()
	}
	if err == nil && a.client != nil && a.isServerShared {
		a.client.recentAcks.add(a.ackSubject)
	}
	a.done(err)
}
