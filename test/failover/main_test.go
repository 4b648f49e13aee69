package failover_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
)

func TestMain(m *testing.M) {
	poll.Timeout = 40 * time.Second // Some waits span several elections.
	rig.Main(m, nil)
}
