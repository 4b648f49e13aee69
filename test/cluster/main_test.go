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
	// Messages that were lost on a broken connection are redelivered only after the ack wait of queues (30 s). The
	// timeout must be longer than that.
	poll.Timeout = 45 * time.Second
	rig.Main(m, nil)
}
