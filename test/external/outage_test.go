package external_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// maxRecoveryDelay is how soon messages must flow again after a failure has ended. natstomp aims for 2 s, and the limit
// adds a margin for busy machines. A test still fails if natstomp misses the end of the failure and only recovers
// through one of its timeouts.
const maxRecoveryDelay = 10 * time.Second

// TestServerRestarts restarts a single NATS server under load, once with SIGTERM and once with SIGKILL. It checks that
// no message is lost, duplicated or reordered.
func TestServerRestarts(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startSingleNATS(t, "")
	nodeA, nodeB := testserver.Start(t, "--nats-url", n.url()), testserver.Start(t, "--nats-url", n.url())
	load := newQueueLoad("/queue/restarts")
	load.startProducer(t, nodeA, "p1")
	load.startProducer(t, nodeA, "p2")
	load.startProducer(t, nodeB, "p3")
	load.startConsumer(t, nodeA)
	load.startConsumer(t, nodeB)
	for _, stopNATS := range []func(){n.stop, n.kill} {
		load.waitForReceipts(t, 2_000)
		stopNATS()
		n.start(t)
		load.waitForReceipts(t, 2_000)
	}
	_, js := connectNative(t, n.url())
	load.finish(t, js)
	load.checkOrder(t)
}

// TestLinkCut interrupts the connection between natstomp and NATS under load. It checks that every message that was
// confirmed with a RECEIPT is stored. It also checks that receipts resume soon after the connection is restored.
func TestLinkCut(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, tt := range []struct {
		name           string
		outageDuration time.Duration
		interruptLink  func(*faultproxy.Proxy)
	}{
		{"disconnected", time.Second, (*faultproxy.Proxy).DisconnectAndPause},
		{"disconnected for 10 s", 10 * time.Second, (*faultproxy.Proxy).DisconnectAndPause},
		{"paused", time.Second, (*faultproxy.Proxy).Pause},
		{"paused for 10 s", 10 * time.Second, (*faultproxy.Proxy).Pause},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			n := startSingleNATS(t, "")
			proxy := faultproxy.Start(t, "127.0.0.1:"+strconv.Itoa(n.port))
			srv := testserver.Start(t, "--nats-url", proxy.URL())
			load := newQueueLoad("/queue/cut")
			load.startProducer(t, srv, "p1")
			load.startProducer(t, srv, "p2")
			load.startConsumer(t, srv)
			load.waitForReceipts(t, 1_000)
			tt.interruptLink(proxy)
			time.Sleep(tt.outageDuration)
			proxy.Restore()
			start := time.Now()
			load.waitForReceipts(t, 1)
			if elapsed := time.Since(start); elapsed > maxRecoveryDelay {
				t.Errorf("the first receipt came %v after the connection was restored, want at most %v", elapsed, maxRecoveryDelay)
			}
			load.waitForReceipts(t, 1_000)
			_, js := connectNative(t, n.url())
			load.finish(t, js)
			load.checkOrder(t)
		})
	}
}
