package cluster_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestMain(m *testing.M) {
	poll.Timeout = 40 * time.Second // Some waits span several elections.
	rig.Main(m, nil)
}
