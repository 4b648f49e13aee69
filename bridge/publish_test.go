package bridge_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
)

// TestOthersAnswerAPublish has a service on the subject of a queue answer before JetStream does.
func TestOthersAnswerAPublish(t *testing.T) {
	g := newRig(t, nil)
	for _, ack := range []string{`{"stream":"X","seq":1}`, `{"error":{"code":503,"err_code":10077,"description":"full"},"stream":"X","seq":0}`} {
		got := make(chan string, 2)
		service, err := g.nc.Subscribe("answered", func(m *nats.Msg) {
			for _, answer := range []string{"done", "", `{"ok":true}`, `{"stream":7}`, `{"error":{"code":500,"description":"out of stock"}}`, "null", ack, "done again"} {
				if err := m.Respond([]byte(answer)); err != nil {
					t.Error(err)
				}
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := g.nc.Flush(); err != nil {
			t.Fatal(err)
		}
		g.nats.Data.RequestAsync(&nats.Msg{Subject: "answered"}, func(m *nats.Msg, err error) {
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

// TestClientHeadersMeanNothingToNATS sends the headers by which NATS acts (reliability H3).
func TestClientHeadersMeanNothingToNATS(t *testing.T) {
	g := newRig(t, nil)
	for i := range 3 {
		if err := g.send("/queue/rollup", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	for _, h := range []frame.Header{
		header("Nats-Rollup", "all"), header("nats-rollup", "sub"), header("Nats-Msg-Id", "same"), header("Nats-Msg-Id", "same"),
		header("Nats-Expected-Last-Sequence", "999"), header("Nats-TTL", "1s"), header("NATS-Schedule", "@at 2020-01-01T00:00:00Z"),
		header("Nats-Batch-Id", "b"),
	} {
		if err := g.send("/queue/rollup", "x", h); err != nil {
			t.Errorf("%s: %v", h.Name, err)
		}
	}
	s, err := g.js.Stream(t.Context(), bridge.QueueStream("rollup"))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := s.CachedInfo().State.Msgs, uint64(11); got != want {
		t.Errorf("%d messages stored, want %d", got, want)
	}
}

// TestPubAckOfAnotherStream: a service on the subject of a queue passes on that of what it has stored itself.
func TestPubAckOfAnotherStream(t *testing.T) {
	g := newRig(t, nil)
	g.stored("/queue/a", "1")
	info, err := g.Streams.Info(t.Context(), bridge.QueueStream("a"))
	if err != nil {
		t.Fatal(err)
	}
	info.Config.NoAck = true // So the test says when the queue answers, and what.
	if _, err := g.js.UpdateStream(t.Context(), info.Config); err != nil {
		t.Fatal(err)
	}
	_, err = g.nc.Subscribe("stomp.>", func(m *nats.Msg) {
		_ = m.Respond([]byte(`{"stream":"AUDIT","seq":1}`)) // What is not sent is missed below.
		_ = m.Respond([]byte(`{"error":{"description":"maximum bytes exceeded"},"stream":"` + info.Config.Name + `"}`))
	})
	if err = errors.Join(err, g.nc.Flush()); err != nil {
		t.Fatal(err)
	}
	if err := g.send("/queue/a", "2"); !errors.Is(err, stream.ErrQueueFull) {
		t.Errorf("got %v, want %v", err, stream.ErrQueueFull)
	}
}
