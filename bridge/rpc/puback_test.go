package rpc_test

import (
	"runtime"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestPubAckFloodIsBounded sends PubAcks to a reply address faster than they can be checked. It checks that none is
// delivered as a reply and that the number of goroutines stays bounded.
func TestPubAckFloodIsBounded(t *testing.T) {
	node := newTestNode(t)
	streamConfig := jetstream.StreamConfig{Name: "KEEP", Subjects: []string{"kept"}, Storage: jetstream.MemoryStorage}
	if _, err := node.js.CreateStream(t.Context(), streamConfig); err != nil {
		t.Fatal(err)
	}
	requester := newRecordingReceiver()
	address := node.OpenAddress(message.DeliveryOptions{Version: frame.V12, Destination: "/temp-queue/x"}, requester)
	defer address.Close()
	route, headers := node.parseRoute("/topic/kept", router.Send), []frame.Header{header("reply-to", address.String())}
	const maxGoroutines = 2_000
	for i := range 5_000 {
		m := rpc.NewMessage(route.Subject, headers, nil)
		if err := node.broker.DataConn.PublishMsg(&m); err != nil {
			t.Fatal(err)
		}
		if goroutineCount := runtime.NumGoroutine(); goroutineCount > maxGoroutines {
			t.Fatalf("got %d goroutines after %d messages, want at most %d", goroutineCount, i, maxGoroutines)
		}
	}
	node.flush()
	address.Close()
	if n := len(requester.messages); n > 0 {
		t.Errorf("got %d PubAcks as replies", n)
	}
}

// TestPubAckRecognition checks which replies are dropped as PubAcks. A PubAck must be recognized even if it has unknown
// JSON fields. A reply that only resembles a PubAck must be delivered.
func TestPubAckRecognition(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := newTestNode(t)
		cfg := jetstream.StreamConfig{
			Name: "S", Subjects: []string{"stored", "other"}, Storage: jetstream.MemoryStorage,
		}
		if _, err := node.js.CreateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		for _, subject := range cfg.Subjects {
			if _, err := node.js.Publish(t.Context(), subject, nil); err != nil {
				t.Fatal(err)
			}
		}
		for body, want := range map[string]bool{
			`{"stream":"S","seq":1}`:                              true,
			`{"stream":"S","seq":1,"new":{"field":true}}`:         true,
			`{"error":{"code":503},"stream":"S","seq":0,"new":1}`: true,
			`{"stream":"S","seq":2,"new":1}`:                      false, // Sequence 2 is not on the request's subject.
			`{"stream":"UNKNOWN","seq":1,"new":1}`:                false,
			`{"stream":"S","status":"ok"}`:                        false,
			`{"error":{"code":500},"stream":"S"}`:                 false,
			`{"ok":true,"stream":"S","seq":1}`:                    false,
			`{"stream":"S","seq":1} and more`:                     false,
		} {
			if got := node.IsPubAck("stored", body); got != want {
				t.Errorf("%s: got %v, want %v", body, got, want)
			}
		}
	})
}
