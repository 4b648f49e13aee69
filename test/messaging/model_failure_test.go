package messaging_test

import (
	"slices"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// ackTimeout is the setting queues.ack_timeout. The server notices a timeout within ackCheckInterval.
const ackTimeout, ackCheckInterval = 5 * time.Second, ackTimeout / 10

// failureEvents must occur in a test with failing consumers.
var failureEvents = []string{timedOut, "dead letter after an ack timeout", "dead letter after too many lost connections"}

func TestDeliveriesMatchModelWithFailingConsumers(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		runModel(t, setup{deployment: single, steps: tier.Pick(500, 20_000), unmatchedPercent: 5, hasFailingConsumers: true})
	})
}

// failAtRandom sometimes lets c drop its socket or miss the ack timeout, and reports whether it did. That is more
// likely if c's oldest message has failed in this way before, so that some messages reach the limits.
func (r *run) failAtRandom(c *client) bool {
	if c.consumer == nil || len(c.consumer.unacked) == 0 {
		return false
	}
	switch oldest := c.consumer.unacked[0]; {
	case r.chance(3 + 30*oldest.returns):
		r.leave(c, dropSocket, nil)
	case r.chance(5+10*oldest.failures[c.node]) && c.transaction == nil && !r.isDisplacedOwner(c.consumer):
		r.missAckTimeout(c)
	default:
		return false
	}
	return true
}

// missAckTimeout waits until the messages that c holds have timed out. The other consumers keep theirs.
func (r *run) missAckTimeout(c *client) {
	r.restartAckTimeouts(nil)
	time.Sleep(time.Until(r.restartedAt.Add(ackTimeout - time.Millisecond)))
	r.restartAckTimeouts(c)
	if len(r.incoming) > 0 || slices.ContainsFunc(r.clients, func(c *client) bool { return len(c.arrived) > 0 }) {
		r.fatalf("a message arrived before the ack timeout of %s", c.name)
	}
	time.Sleep(time.Millisecond + ackCheckInterval)
	bubble.Settle()
	// This ACK is late, so it must have no effect. With ack:client, it has to cover all the messages. Otherwise the
	// next ACK would cover the rest, and make a COMMIT fail.
	late := c.consumer.unacked
	if c.consumer.ackMode == "client" {
		late = late[len(late)-1:]
	}
	r.confirm(c, rig.Frame("ACK", "id", c.ackIDs[pick(r.rand, late...)]))
	r.queue.acknowledge(c.consumer, timedOut, slices.Clone(c.consumer.unacked))
	r.count(timedOut)
}

// restartAckTimeouts restarts the ack timeout of all clients except one, which may be nil. An ACK of the oldest
// message has that effect, even in a transaction that is aborted.
func (r *run) restartAckTimeouts(except *client) {
	stepCount := r.stepCount
	r.restartedAt = time.Now()
	for _, c := range r.clients {
		if c != except && c.consumer != nil && len(c.consumer.unacked) > 0 {
			r.send(c, rig.Frame("BEGIN", "transaction", "restart"))
			r.send(c, rig.Frame("ACK", "id", c.ackIDs[c.consumer.unacked[0]], "transaction", "restart"))
			r.confirm(c, rig.Frame("ABORT", "transaction", "restart"))
		}
	}
	r.stepCount = stepCount // These frames are not random steps.
}
