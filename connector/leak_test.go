package connector_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestShutdownReportsOnlyLeaks stops a server that has had a large pull, and still has an abandoned pull, an open
// transaction and half a frame. Only the memory that the test itself has leaked may be reported.
func TestShutdownReportsOnlyLeaks(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		var log rig.Log
		srv, nc := startWithNativeClient(t, func(cfg *connector.Config) { cfg.MemoryLimit, cfg.Logger = 256<<20, log.Logger() })
		c, body := srv.dial(), strings.Repeat("x", 2<<20)
		c.Subscribe("1", "/queue/jobs", "ack", "client")
		srv.dial().PublishWithReceipt("/queue/jobs", body)
		c.ExpectFrame("MESSAGE")
		if _, err := nc.SubscribeSync(">"); err != nil { // This keeps the next pull from being canceled.
			t.Fatal(err)
		}
		c.Subscribe("2", "/queue/empty")
		c.SendCommand("BEGIN", "transaction", "t")
		c.Publish("/queue/jobs", body, "transaction", "t")
		c.SendRaw("SEND\ndestination:/queue/jobs\n\n" + body)
		bubble.Settle()
		srv.LeakMemory(7)
		srv.Stop()
		err := testserver.FindLeaks(log.String())
		if err == nil || strings.Contains(err.Error(), "\n") || !strings.HasSuffix(err.Error(), `"account":"memory_budget","amount":7}`) {
			t.Errorf("got %v, want only a leak of 7 bytes in memory_budget", err)
		}
	})
}
