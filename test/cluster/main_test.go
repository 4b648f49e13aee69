package cluster_test

import (
	"flag"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// The tests mostly wait for outages to end, so run more of them at once than there are cores.
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		_ = flag.Set("test.parallel", "10")
	}
	// The timeout must exceed the ack wait of queues (30 s), after which messages lost on a broken connection are
	// redelivered.
	poll.Timeout = 45 * time.Second
	rig.Main(m, nil)
}
