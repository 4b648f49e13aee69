package session

import (
	"slices"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
)

// This file applies or undoes the ACKs and NACKs of a COMMIT that are not part of a redo record.

// sendPlannedAcks sends the acks in remainingAcks to JetStream, and then calls the AckedOrNacked hook for every ack in
// fullPlan. The hooks run last, so that a slow hook does not delay the redelivery of a nacked message.
func (c *Conn) sendPlannedAcks(remainingAcks, fullPlan commitPlan, done func(error)) {
	stepDone := stream.CallAfterNResults(2, done)
	ackDone := stream.CallAfterNResults(len(remainingAcks.acks)+1, func(err error) {
		if fullPlan.leaveGate != nil {
			fullPlan.leaveGate() // A hook may be waiting at the gate to send a message.
		}
		stepDone(err)
	})
	for i, ack := range remainingAcks.acks {
		c.sendConfirmedAcks(ack, remainingAcks.deliveries[i], ackDone)
	}
	ackDone(nil)
	for i, ack := range fullPlan.acks {
		ack.notifyAckedOrNacked(fullPlan.deliveries[i])
	}
	stepDone(nil)
}

// requeuePlannedAcks requeues the messages of ACKs and NACKs that will not be applied. The failed COMMIT is about to
// close the connection, so the messages must not return to its subscriptions.
func (c *Conn) requeuePlannedAcks(p commitPlan) {
	for i, ack := range p.acks {
		ack.sub.stopDelivery()
		ack.sub.consumer.recordEvent(queue.Requeued, requeuedByFailedCommit, p.deliveries[i]...)
	}
	if err := c.env.Backend.Requeue(slices.Concat(p.deliveries...)); err != nil {
		c.log.Warn("failed to requeue messages; they will be redelivered after the JetStream ack wait", "err", err)
	}
	for i, ack := range p.acks {
		ack.resumePull(p.deliveries[i])
	}
}
