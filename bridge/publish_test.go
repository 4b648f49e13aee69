package bridge_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// TestPublishIgnoresRepliesOtherThanPubAck checks that replies from a service on a queue's subject are not mistaken for
// the PubAck.
func TestPublishIgnoresRepliesOtherThanPubAck(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	for _, ack := range []string{`{"stream":"X","seq":1}`, `{"error":{"code":503,"err_code":10077,"description":"full"},"stream":"X","seq":0}`} {
		got := make(chan string, 2)
		service, err := node.Conn.Subscribe("answered", func(m *nats.Msg) {
			for _, reply := range []string{"done", "", `{"ok":true}`, `{"stream":7}`, `{"error":{"code":500,"description":"out of stock"}}`, "null", ack, "done again"} {
				if err := m.Respond([]byte(reply)); err != nil {
					t.Error(err)
				}
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := node.Conn.Flush(); err != nil {
			t.Fatal(err)
		}
		node.Broker.DataConn.RequestAsync(&nats.Msg{Subject: "answered"}, func(m *nats.Msg, err error) {
			if err != nil {
				got <- err.Error()
				return
			}
			got <- string(m.Data)
		})
		if data := <-got; data != ack {
			t.Errorf("got %q, want %q", data, ack)
		}
		if err := service.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestClientsCannotSetNATSControlHeaders checks that client headers such as Nats-Rollup have no effect on JetStream.
func TestClientsCannotSetNATSControlHeaders(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	for i := range 3 {
		if err := node.Send("/queue/rollup", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	for _, h := range []frame.Header{
		bridgetest.Header("Nats-Rollup", "all"), bridgetest.Header("nats-rollup", "sub"), bridgetest.Header("Nats-Msg-Id", "same"), bridgetest.Header("Nats-Msg-Id", "same"),
		bridgetest.Header("Nats-Expected-Last-Sequence", "999"), bridgetest.Header("Nats-TTL", "1s"), bridgetest.Header("NATS-Schedule", "@at 2020-01-01T00:00:00Z"),
		bridgetest.Header("Nats-Batch-Id", "b"),
	} {
		if err := node.Send("/queue/rollup", "x", h); err != nil {
			t.Errorf("%s: %v", h.Name, err)
		}
	}
	st, err := node.JS.Stream(t.Context(), queue.StreamName("rollup"))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := st.CachedInfo().State.Msgs, uint64(11); got != want {
		t.Errorf("%d messages stored, want %d", got, want)
	}
}

// TestPubAckOfAnotherStreamIsIgnored checks that a PubAck that a service relays from its own stream does not confirm a
// SEND.
func TestPubAckOfAnotherStreamIsIgnored(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/a", "1")
	info, err := node.Streams.StreamInfo(t.Context(), queue.StreamName("a"))
	if err != nil {
		t.Fatal(err)
	}
	info.Config.NoAck = true // JetStream sends no PubAck, so that the test can fake the responses.
	if _, err := node.JS.UpdateStream(t.Context(), info.Config); err != nil {
		t.Fatal(err)
	}
	_, err = node.Conn.Subscribe("stomp.>", func(m *nats.Msg) {
		// Errors of Respond are ignored, because the test checks the result of the SEND.
		_ = m.Respond([]byte(`{"stream":"AUDIT","seq":1}`))
		_ = m.Respond([]byte(`{"error":{"description":"maximum bytes exceeded"},"stream":"` + info.Config.Name + `"}`))
	})
	if err = errors.Join(err, node.Conn.Flush()); err != nil {
		t.Fatal(err)
	}
	if err := node.Send("/queue/a", "2"); !errors.Is(err, stream.ErrQueueFull) {
		t.Errorf("got %v, want %v", err, stream.ErrQueueFull)
	}
}
