package rpc_test

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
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

// TestImpossiblePubAckIsNotChecked checks that a reply which JetStream cannot have sent causes no API request.
func TestImpossiblePubAckIsNotChecked(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	node.broker.BeforeAPIRequests(func(subject string) { t.Errorf("got a request to %.60q", subject) })
	bodies := []string{`{"stream":"S","seq":1,"padding":"` + strings.Repeat("a", 1<<20) + `"}`}
	for _, name := range []string{`a\u0000`, `a\f`, `a\u007f`, strings.Repeat("a", 256), strings.Repeat("a", 5_000)} {
		bodies = append(bodies, `{"stream":"`+name+`","seq":1}`, `{"stream":"S","seq":1,"domain":"`+name+`"}`)
	}
	for _, body := range bodies {
		if node.IsPubAck("stored", body) {
			t.Errorf("%.60s counts as a PubAck", body)
		}
	}
}

// unverifiablePubAck names a domain that does not exist.
const unverifiablePubAck = `{"stream":"S","seq":1,"domain":"unknown"}`

// TestClientReplyIsNotChecked checks that a client's reply is delivered without occupying a worker, whatever its body.
func TestClientReplyIsNotChecked(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	node.broker.BeforeAPIRequests(func(subject string) { t.Errorf("got a request to %q", subject) })
	route, requester := node.parseRoute("/query/a", router.Send), newRecordingReceiver()
	requests, otherNode := node.subscribe(route.Subject), node.addNode()
	for _, reply := range []func(subject string) error{
		func(subject string) error { return otherNode.Reply(subject, nil, []byte(unverifiablePubAck)) },
		func(subject string) error {
			otherNode.sendToAddress(node.EncryptedReplyAddress(subject, time.Now()), unverifiablePubAck)
			return nil
		},
	} {
		_, requestErr := node.Request(rpc.Request{
			Route: route, Timeout: time.Hour, DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "/reply/r"},
			Done: func(r rpc.Response) { requester.DeliverTopic(r.FrameTail, false, "") },
		})
		request, err := requests.NextMsg(poll.Timeout)
		if err = errors.Join(requestErr, err); err == nil {
			err = reply(request.Reply)
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := requester.nextMessage(t); !strings.Contains(got, unverifiablePubAck) || strings.Contains(got, "Nats-") {
			t.Errorf("got %q, want the reply without internal headers", got)
		}
	}
}

func TestFailedPubAckChecksAreLoggedOncePerMinute(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		var log strings.Builder
		node := rpc.New(rpc.Config{Broker: newTestNode(t).broker, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		defer node.Stop()
		for want := 1; want <= 2; want++ {
			for i := range 10 {
				node.IsPubAck(fmt.Sprint("subject", i), unverifiablePubAck)
			}
			if got := strings.Count(log.String(), "failed to verify"); got != want {
				t.Fatalf("got %d warnings, want %d", got, want)
			}
			time.Sleep(time.Minute)
		}
	})
}

// TestReplyToLongSubject replies to a native request, and asks for a reply in turn. The line would contain the native
// reply subject twice.
func TestReplyToLongSubject(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	address := node.OpenAddress(message.DeliveryOptions{Version: frame.V12}, newRecordingReceiver())
	err := node.Reply(strings.Repeat("a", 2_100), []frame.Header{header("reply-to", address.String())}, nil)
	if !errors.Is(err, broker.ErrTooLarge) {
		t.Errorf("got %v, want %v", err, broker.ErrTooLarge)
	}
	node.flush()
}
