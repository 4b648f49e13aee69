package dispatch

import (
	"context"
	"errors"
	"time"
)

// flushRequest is a call of Node.Flush that waits for its response.
type flushRequest struct {
	replySubject string
	pause        time.Duration
}

// handleFlushes completes the calls of Node.Flush that are ready. An open pull would take back a requeued message. That
// does no harm if the dispatcher carries on, but a pause or a stop has to wait until the pull has ended.
func (d *dispatcher) handleFlushes() {
	for len(d.flushes) > 0 && d.err == nil {
		f := d.flushes[0]
		if d.pullCount > 0 && (f.pause > 0 || len(d.consumers) == 0) {
			return
		}
		if len(d.consumers) == 0 {
			d.returnSetAside(d.setAsideCount)
		}
		d.returnWindow()
		d.flushes, d.hasBacklog, d.nextPullAt = d.flushes[1:], true, d.now.Add(f.pause)
		d.node.publish(f.replySubject, "", Status{})
		if len(d.consumers)+d.setAsideCount == 0 {
			d.err = errUnused
		}
	}
}

// ownsMessages is false if JetStream may have passed the dispatcher's messages to other clients.
func (d *dispatcher) ownsMessages() bool {
	return !errors.Is(d.err, errConsumerGone) && time.Since(d.renewedAt) < d.ackWait
}

// returnWindow requeues the window and the messages in flight, and waits until JetStream has processed the nacks. All
// errors mean that NATS is unavailable, and JetStream then redelivers the messages after the ack wait.
func (d *dispatcher) returnWindow() {
	if !d.conn.IsConnected() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if d.pullCount > 0 {
		_ = d.confirmAcks(ctx) // The response follows the messages in flight.
	}
	d.receiveBuffered()
	if len(d.waiting) > 0 && d.ownsMessages() {
		d.requeueWindow()
		_ = d.confirmAcks(ctx)
	}
}

// closeWindow lets the open pull end, requeues the window unless other clients may hold its messages, and closes the
// inbox.
func (d *dispatcher) closeWindow() {
	if !errors.Is(d.err, errNotRenewed) && d.conn.IsConnected() {
		d.endPull()
		if d.node.ctx.Err() == nil || d.node.cfg.Broker.IsShared() { // A single node requeues them when it starts.
			d.returnSetAside(maxReturnedAtOnce)
		}
		d.returnWindow()
	}
	_ = d.inbox.Unsubscribe() // This fails only if the connection is closed.
	d.node.bytes.Add(int64(-d.reportedBytes))
	for _, f := range d.flushes {
		d.node.publish(f.replySubject, "", Status{})
	}
}

// endPull receives messages until the open pull has ended. A pull that waits asks for one message, so the wait is long
// only if the queue has nothing to deliver.
func (d *dispatcher) endPull() {
	d.receiveBuffered()
	switch {
	case d.pullCount == 0:
	case len(d.waiting) > 0 && !errors.Is(d.err, errConsumerGone):
		d.requeueEntries(d.entries(false)[:1], false) // This message ends the pull, and returns to the window.
	case d.node.ctx.Err() != nil && !d.node.cfg.Broker.IsShared():
		d.pullCount = 0 // The pull ends with the embedded server.
	}
	timeout := time.After(time.Until(d.pulledAt.Add(lostPullTimeout)))
	for d.pullCount > 0 {
		select {
		case m := <-d.deliveries:
			d.now = time.Now()
			d.receive(m)
		case <-timeout:
			return
		}
	}
}
