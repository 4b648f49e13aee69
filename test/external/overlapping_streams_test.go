package external_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestOverlappingStreams starts natstomp on a NATS server where another application's stream already captures some of
// natstomp's subjects. Each kind of destination must either work or be reported as unavailable. If it is unavailable,
// natstomp must log a warning at startup and send an ERROR to a client that uses it.
func TestOverlappingStreams(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const overlapError = "NATS rejected the operation because another application's stream already uses the subject (JetStream error 10065)"
	for _, tt := range []struct {
		name                              string
		stream                            jetstream.StreamConfig
		wantQueuesUsable, wantStoreUsable bool
	}{
		{"everything", jetstream.StreamConfig{Subjects: []string{">"}, NoAck: true}, false, false},
		{"all of natstomp", jetstream.StreamConfig{Subjects: []string{"stomp.>"}}, false, false},
		{"queues", jetstream.StreamConfig{Subjects: []string{"stomp.queue.>"}}, false, true},
		{"topics, requests and replies", jetstream.StreamConfig{Subjects: []string{"a.>", "stomp.command.>", "stomp.query.>", "_INBOX.>"}}, true, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			n := startSingleNATS(t, "")
			nc, js := connectNative(t, n.url())
			tt.stream.Name = "OTHERS"
			if _, err := js.CreateStream(t.Context(), tt.stream); err != nil {
				t.Fatal(err)
			}
			srv := testserver.Start(t, "--nats-url", n.url())
			rig.Connect(t, srv.TCPAddr)
			log := srv.WaitForLog(t, "client.connected")
			for warning, works := range map[string]bool{"queues cannot be created": tt.wantQueuesUsable, "topics cannot be stored": tt.wantStoreUsable} {
				if isWarningLogged := strings.Contains(log, warning); isWarningLogged == works {
					t.Errorf("the log says that %s: got %v, want %v", warning, isWarningLogged, !works)
				}
			}
			for destination, works := range map[string]bool{"/queue/a/b": tt.wantQueuesUsable, "/topic-store/a/b": tt.wantStoreUsable} {
				c := rig.Connect(t, srv.TCPAddr)
				if !works {
					c.SendFrame(rig.Send(destination, "x", "receipt", "r"))
					c.ExpectError(overlapError)
					continue
				}
				c.Subscribe("1", destination)
				c.SendFrame(rig.Send(destination, "x"))
				c.ExpectMessage("x")
			}
			startResponder(t, nc, "stomp.command.a")
			c := rig.Connect(t, srv.TCPAddr)
			c.Subscribe("1", "/topic/a/b")
			c.SendFrame(rig.Send("/topic/a/b", "x"))
			c.ExpectMessage("x")
			c.Subscribe("2", "/reply/r")
			c.SendFrame(rig.Send("/command/a", "ask", "reply-to", "/reply/r"))
			if f := c.ExpectFrame("MESSAGE"); f.Get("x-executed") != "true" || strings.Contains(string(f.Body), "stream") {
				t.Errorf("got %s, want the reply", f)
			}
			c.SendFrame(rig.Send("/topic/a/c", "ask", "reply-to", "/temp-queue/t"))
			c.ExpectIdle()
		})
	}
}
