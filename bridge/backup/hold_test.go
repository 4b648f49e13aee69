package backup_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestCrashedBackupEndsItsPause sends the request with which a backup begins its pause, and nothing more. The pause is
// longer than the ack timeout and the heart-beats, and lets more frames pile up than a second allows.
func TestCrashedBackupEndsItsPause(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startNode(t, externalNATS(t), func(c *connector.Config) {
			c.Queues.AckTimeout = 2 * time.Second
			c.Limits.FramesPerSecond = 10
		})
		n.send("/queue/in", "input")
		n.send("/queue/acked", "input")
		worker, inputs := n.receiveAll("/queue/in")
		consumer, acked := n.receiveAll("/queue/acked")
		producer := rig.Connect(t, n.ListenerAddr("tcp"), "heart-beat", "1000,0")
		live := n.connect()
		live.Subscribe("s", "/topic/live")

		if _, err := n.js.Conn().Request("_natstomp.nodes.ask.backup", []byte(`{"ID":"crashed"}`), time.Second); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		worker.SendCommand("BEGIN", "transaction", "t")
		worker.SendCommand("ACK", "id", inputs[0].Get("ack"), "transaction", "t")
		worker.Publish("/queue/out", "output", "transaction", "t")
		worker.SendCommand("COMMIT", "transaction", "t", "receipt", "r")
		consumer.SendCommand("ACK", "id", acked[0].Get("ack"), "receipt", "r")
		for range 24 {
			producer.Publish("/queue/in", "paused")
			live.Publish("/topic/live", "not paused")
			live.ExpectMessage("not paused")
			time.Sleep(200 * time.Millisecond)
		}
		for _, queue := range []string{"in", "acked"} {
			if state := n.streamInfo(rig.QueueStream(queue)).State; state.Msgs != 1 || state.LastSeq != 1 {
				t.Errorf("%s has changed during the pause: %+v", queue, state)
			}
		}
		producer.PublishWithReceipt("/queue/other", "last")
		consumer.ExpectReceipt("r")
		consumer.ExpectIdle()
		if f := worker.ReadAny(); f.Command == "ERROR" {
			t.Errorf("got %s", f)
		}
		if waited := time.Since(start).Truncate(time.Second); waited != 5*time.Second {
			t.Errorf("the pause has lasted %v, want 5 s", waited)
		}
		live.Subscribe("out", "/queue/out")
		live.ExpectMessage("output")
	})
}

// TestBackupNeedsAllRunningNodes lets a native client announce itself as a node that ignores the requests of a backup.
func TestBackupNeedsAllRunningNodes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startNode(t, externalNATS(t))
		n.send("/queue/a", "1")
		conn, name := n.js.Conn(), nats.Header{"Natstomp-Node": {"other"}}
		subscribe := func(subject string, handle nats.MsgHandler) *nats.Subscription {
			sub, err := conn.Subscribe(subject, handle)
			if err != nil {
				t.Fatal(err)
			}
			bubble.Settle()
			return sub
		}
		probes := subscribe("_natstomp.nodes.name.other", func(*nats.Msg) {})
		if err := conn.PublishMsg(&nats.Msg{Subject: "_natstomp.nodes.here", Header: name}); err != nil {
			t.Fatal(err)
		}
		bubble.Settle()
		n.expectResponse("backup", nil, http.StatusConflict, "these did not respond: other; repeat the backup when")

		subscribe("_natstomp.nodes.ask.restore", func(m *nats.Msg) { _ = m.RespondMsg(&nats.Msg{Header: name, Data: []byte("{}")}) })
		n.expectResponse("backup", nil, http.StatusConflict, "node other runs an older version of natstomp")

		if err := probes.Unsubscribe(); err != nil { // The node is down.
			t.Fatal(err)
		}
		bubble.Settle()
		n.backup()
	})
}
