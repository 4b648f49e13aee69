package cluster_test

import (
	"strconv"
	"sync/atomic"
	"time"
)

// pinInterval is the distance between two pins of a flow.
const pinInterval = 40

// pinFlow returns a fast flow in which a few messages are pins. Until the flow ends, no selector of its first output
// matches them, and the consumer of the second does not ack them. The third output must never get a redriven one.
func pinFlow(number, padding int) *flow {
	name := "pins-" + strconv.Itoa(number)
	topic := "/topic/VirtualTopic." + name
	unmatched := newOutput("unmatched-"+name, "/queue/Consumer.a.VirtualTopic."+name, 1, "selector", "pin IS NULL")
	unacked, bystander := newOutput("unacked-"+name, topic, 1), newOutput("bystander-"+name, topic, 1)
	f := newFlow(flow{name: name, destinations: []string{topic}, interval: 5 * time.Millisecond, padding: padding, hasEnded: new(atomic.Bool)},
		unmatched, unacked, bystander)
	unmatched.isPrompt, unacked.isPrompt, bystander.isPrompt = true, true, true
	unmatched.pinFlow, unacked.pinFlow = f, f
	return inHost(hr, f)[0]
}
