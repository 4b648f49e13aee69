package cluster_test

import (
	"strconv"
	"time"
)

// wildcardFlows returns flows to several queues that one wildcard subscription reads. Its small prefetch is often full.
func wildcardFlows() (flows []*flow) {
	o := newOutput("wildcard", "/queue/fleet.>", 2, "prefetch-count", "8")
	for _, name := range []string{"fleet", "fleet.a", "fleet.b.c"} {
		flows = append(flows, newWildcardFlow(name, 300*time.Millisecond, o))
	}
	return flows
}

// lateWildcardFlow returns a flow that creates another matching queue during the fault with the given number. The
// twins take turns.
func (l *load) lateWildcardFlow(number int) *flow {
	return newWildcardFlow("fleet.late-"+strconv.Itoa(number), time.Second, l.flow([]string{"fleet", "@shop.fleet"}[number%2]).outputs[0])
}

func newWildcardFlow(name string, interval time.Duration, o *output) *flow {
	return newFlow(flow{host: o.host, name: name, destinations: []string{"/queue/" + name}, interval: interval}, o)
}
