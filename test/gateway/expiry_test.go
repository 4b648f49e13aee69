package gateway_test

import (
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
)

func TestSlowSubscriberSkipsExpiredMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := start(t, nil)
		c := dialRaw(t, s.ListenerAddr("nats"))
		c.send(quietConnect + "SUB a 1\r\nPING\r\n")
		c.expect("PONG")
		publisher, filler := connectSTOMP(t, s), strings.Repeat("x", 1<<20)
		for range 10 {
			publisher.Publish("/topic/a", filler)
		}
		publisher.Publish("/topic/a", "expired", "expiration", "1000")
		publisher.PublishWithReceipt("/topic/a", "new")
		time.Sleep(time.Second)
		for range 10 {
			c.expect("MSG a 1 1048576", filler)
		}
		c.expect("MSG a 1 3", "new")
	})
}
