package bench_test

import (
	"fmt"
	"testing"
)

// BenchmarkGateway compares the NATS gateway with the direct port of the same node. The same nats.go clients use both.
func BenchmarkGateway(b *testing.B) {
	srv := getServer(b)
	for _, row := range []struct {
		name   string
		traits trait
		count  int
	}{{"topic=1x1", fansOut, 1}, {"topic=1x10", fansOut, 10}, {"requests", isRequest, 1}} {
		f := feature{to: "/topic/gateway.{name}", traits: row.traits}
		for _, size := range featureSizes() {
			runCell(b, fmt.Sprintf("%s/size=%d", row.name, size), turns{minRounds, samplePeriod}, func(b *testing.B) (gateway, direct contender) {
				return connectWorkload(b, natsClient(srv.GatewayAddr), newWorkload(f, "gateway", size, row.count), ""),
					connectWorkload(b, natsClient(srv.NATSURL), newWorkload(f, "direct", size, row.count), "")
			})
		}
	}
}
