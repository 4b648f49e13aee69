package connector_test

import (
	"net/http"
	"testing"

	natsserver "github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestExistingQueueStaysOrdinary turns on queues.sessions for the name of a queue that exists. The queue must keep its
// messages and accept selectors until it is deleted. From then on, the name is that of a session queue.
func TestExistingQueueStaysOrdinary(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"embedded", "external"} {
		t.Run(mode, bubble.Wrap(func(t *testing.T) {
			nats := rig.Config(natstest.StoreDir(t)).NATS
			if mode == "external" {
				nats = connector.DefaultConfig().NATS
				nats.URL = natstest.Start(t, &natsserver.Options{Host: "127.0.0.1", Port: -1, JetStream: true}).ClientURL()
			}
			start := func(sessions ...string) *rig.Server {
				s := rig.Start(t, func(cfg *connector.Config) {
					cfg.NATS, cfg.Queues.Sessions, cfg.Listeners.Admin.Address = nats, sessions, "127.0.0.1:0"
				})
				poll.Until(t, s.Ready)
				return s
			}
			const queue = "/queue/new-users"
			s := start()
			rig.Connect(t, s.ListenerAddr("tcp")).SendFrameWithReceipt(rig.Send(queue, "old", "n", "1"))
			s.Stop()

			s = start("*-user*")
			sender, c := rig.Connect(t, s.ListenerAddr("tcp")), rig.Connect(t, s.ListenerAddr("tcp"))
			sender.SendFrameWithReceipt(rig.Send(queue, "new", "n", "1"))
			c.Subscribe("s", queue, "selector", "n = 1")
			c.ExpectMessage("old")
			c.ExpectMessage("new")
			c.SendWithReceipt("DISCONNECT")

			// The queue cannot be deleted until NATS has noticed that its consumer is gone.
			poll.True(t, "the queue is deleted", func() bool { return deleteQueue(t, s, "new-users") == http.StatusOK })
			sender.SendFrameWithReceipt(rig.Send(queue, "session"))
			c = rig.Connect(t, s.ListenerAddr("tcp"))
			c.Subscribe("s", queue)
			c.ExpectMessage("session")
			sender.SendFrame(rig.Subscribe("second", queue))
			sender.ExpectError("queues.sessions")
		}))
	}
}

// deleteQueue asks the admin API to delete a queue, and returns the HTTP status.
func deleteQueue(t *testing.T, s *rig.Server, name string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+s.ListenerAddr("admin")+"/api/v1/queues/"+name, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}
