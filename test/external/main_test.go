package external_test

import (
	"flag"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// The tests mostly wait for outages to end, so run more of them at once than there are cores.
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		_ = flag.Set("test.parallel", "10")
	}
	// A queue message that was lost on a broken connection is redelivered only after JetStream's ack timeout of 30 s.
	// The tests must be able to wait longer than that.
	poll.Timeout = 45 * time.Second
	rig.Main(m, nil)
}
