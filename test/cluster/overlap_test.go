package cluster_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// TestBesideStreamsOfOthers has an operator keep what natstomp uses: every pattern works, or the start says that it does not,
// and so does the ERROR.
func TestBesideStreamsOfOthers(t *testing.T) {
	t.Parallel()
	const refused = "NATS refused it, a stream that is not natstomp's keeps the subject (JetStream error 10065)"
	for _, tt := range []struct {
		name          string
		stream        jetstream.StreamConfig
		queues, store bool // work beside it
	}{
		{"everything", jetstream.StreamConfig{Subjects: []string{">"}, NoAck: true}, false, false},
		{"all of natstomp", jetstream.StreamConfig{Subjects: []string{"stomp.>"}}, false, false},
		{"queues", jetstream.StreamConfig{Subjects: []string{"stomp.queue.>"}}, false, true},
		{"topics, requests and answers", jetstream.StreamConfig{Subjects: []string{"a.>", "stomp.command.>", "stomp.query.>", "_INBOX.>"}}, true, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			n := single(t, "")
			nc, js := native(t, n.url())
			tt.stream.Name = "OTHERS"
			if _, err := js.CreateStream(t.Context(), tt.stream); err != nil {
				t.Fatal(err)
			}
			srv := testserver.Start(t, "--nats-url", n.url())
			rig.Connect(t, srv.TCPAddr)
			log := srv.WaitForLog(t, "client.connected")
			for what, works := range map[string]bool{"no queue can be made": tt.queues, "there are no stored topics": tt.store} {
				if said := strings.Contains(log, what); said == works {
					t.Errorf("the log says that %s: got %v, want %v", what, said, !works)
				}
			}
			for destination, works := range map[string]bool{"/queue/a/b": tt.queues, "/topic-store/a/b": tt.store} {
				c := rig.Connect(t, srv.TCPAddr)
				if !works {
					c.SendFrame(rig.Send(destination, "x", "receipt", "r"))
					c.ExpectError(refused)
					continue
				}
				c.Subscribe("1", destination)
				c.SendFrame(rig.Send(destination, "x"))
				c.ExpectMessage("x")
			}
			respond(t, nc, "stomp.command.a")
			c := rig.Connect(t, srv.TCPAddr)
			c.Subscribe("1", "/topic/a/b")
			c.SendFrame(rig.Send("/topic/a/b", "x"))
			c.ExpectMessage("x")
			c.Subscribe("2", "/reply/r")
			c.SendFrame(rig.Send("/command/a", "ask", "reply-to", "/reply/r"))
			if f := c.ExpectFrame("MESSAGE"); f.Get("x-executed") != "true" || strings.Contains(string(f.Body), "stream") {
				t.Errorf("got %s, want the answer", f)
			}
			c.SendFrame(rig.Send("/topic/a/c", "ask", "reply-to", "/temp-queue/t"))
			c.ExpectIdle()
		})
	}
}
