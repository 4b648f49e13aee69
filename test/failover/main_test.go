package failover_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
)

func TestMain(m *testing.M) {
	// The unacknowledged messages of a killed node are redelivered after JetStream's ack wait of 30 s. That can happen
	// twice in a row to one message.
	poll.Timeout = 90 * time.Second
	rig.Main(m, nil)
}
