package dispatch

import "testing"

// TestConsumerReturnsAfterTakeover simulates a node that was frozen for the ack wait. JetStream has redelivered only
// the first of the two messages of its consumer.
func TestConsumerReturnsAfterTakeover(t *testing.T) {
	for headers, o := range map[string]Options{"group=1": {}, "exclusive=1": {IsExclusive: true}} {
		t.Run(headers, func(t *testing.T) {
			c := newTestChooser(t)
			c.subscribe("a", 2, o)
			c.send(1, headers, headers, headers)
			c.expect("a1 a2")
			c.subscribe("b", 9, o)
			c.leave("a")
			c.send(1, headers)
			c.expect("b1")

			c.subscribe("a", 9, o, 1, 2)
			c.expect("")
			c.setHeld(c.consumers["b"], 1, nil)
			c.setHeld(c.consumers["a"], 0, []uint64{2})
			c.expect("")
			c.leave("a")
			c.send(2, headers)
			c.expect("b2 b3")
		})
	}
}
