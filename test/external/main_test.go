package external_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestMain(m *testing.M) {
	// A queue message that was lost on a broken connection is redelivered only after JetStream's ack timeout of 30 s.
	// The tests must be able to wait longer than that.
	poll.Timeout = 45 * time.Second
	rig.Main(m, nil)
}
