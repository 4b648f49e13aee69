package bridge_test

import (
	"errors"
	"fmt"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// TestCheckSizeMatchesNATSLimit checks that NATS accepts the largest message that passes CheckSize. The test sends that
// message in a batch and to a topic, because both add headers. A COMMIT relies on CheckSize to reject oversized
// messages before it stores any message.
func TestCheckSizeMatchesNATSLimit(t *testing.T) {
	t.Parallel()
	const maxPayload = 2 << 20 // as set by StartNATS
	node := bridgetest.NewNode(t, nil)
	var manyHeaders []frame.Header
	for i := range 60 {
		name := strings.Repeat("n", i+1)
		manyHeaders = append(manyHeaders, bridgetest.Header(name, strings.Repeat("v", 100)))
	}
	for _, tt := range []struct {
		name    string
		headers []frame.Header
	}{
		{"no headers", nil},
		{"one header", []frame.Header{bridgetest.Header("a", "b")}},
		{"many headers", manyHeaders},
		{"packed headers", []frame.Header{bridgetest.Header("a b", strings.Repeat("%", 8_000)), bridgetest.Header("c d", "\r\n")}},
		{"repeated and owned headers", []frame.Header{bridgetest.Header("a", "b"), bridgetest.Header("a", "c"), bridgetest.Header("receipt", "r")}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			send := bridge.Send{Route: node.Route("/queue/fits", router.Send), Headers: tt.headers}
			body := make([]byte, maxPayload)
			size := sort.Search(maxPayload, func(n int) bool {
				send.Body = body[:n+1]
				err := node.CheckSize(send)
				if err != nil && !errors.Is(err, stream.ErrTooLarge) {
					t.Fatalf("got %v, want %v", err, stream.ErrTooLarge)
				}
				return err != nil
			})
			send.Body = body[:size] // This is the largest body that passes.
			if size < maxPayload-64<<10 {
				t.Fatalf("a body of %d bytes does not fit, max_payload is %d", size+1, maxPayload)
			}
			done := make(chan error, 1)
			node.SendBatch([]bridge.Send{send, send}, func(err error) { done <- err })
			if err := bridgetest.AwaitResult(t, "SendBatch", done); err != nil {
				t.Errorf("a batch with bodies of %d bytes: %v", size, err)
			}
			err := node.PublishTopic(node.Route("/topic/fits", router.Send), send.Headers, send.Body, strings.Repeat("f", 32))
			if err != nil {
				t.Errorf("a topic message with a body of %d bytes: %v", size, err)
			}
		})
	}
}

// TestHeadersWithinLimitAreStored checks the limit of 64 KiB that JetStream puts on a message's headers. Headers just
// below the limit must be stored and delivered. Larger headers must be rejected at the SEND, because JetStream would
// lose the message when delivering it.
func TestHeadersWithinLimitAreStored(t *testing.T) {
	t.Parallel()
	const limit = 64 << 10 // JetStream's limit on headers
	node := bridgetest.NewNode(t, nil)
	queue := "/queue/" + strings.Repeat("long.", 30) + "name"
	trySend := func(size int, opts bridge.SendOptions, batchSize int) error {
		t.Helper()
		headers := []frame.Header{bridgetest.Header("h", strings.Repeat("v", size))}
		sends := make([]bridge.Send, batchSize)
		for i := range sends {
			sends[i] = node.NewSend(queue, "x", opts, headers...)
		}
		done := make(chan error, 1)
		node.SendBatch(sends, func(err error) { done <- err })
		return bridgetest.AwaitResult(t, "SendBatch", done)
	}
	for _, tt := range []struct {
		name      string
		opts      bridge.SendOptions
		batchSize int
	}{
		{"single message", bridge.SendOptions{}, 1},
		{"a batch", bridge.SendOptions{}, 2},
		{"with a TTL and an id", bridge.SendOptions{TTL: time.Minute, DedupID: "i", Identity: "me"}, 1},
		{"delayed", bridge.SendOptions{Delay: time.Millisecond, TTL: time.Minute, Identity: "me"}, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			consumer := bridgetest.NewConsumer(100)
			sub := node.Subscribe(queue, consumer)
			defer func() {
				consumer.Close()
				sub.Stop(consumer.TakeUnacked)
			}()
			storedCount := 0
			// Search for the largest header that is accepted, measured in bytes below JetStream's limit.
			bytesBelowLimit := sort.Search(4<<10, func(n int) bool {
				opts := tt.opts
				if opts.DedupID != "" {
					opts.DedupID = fmt.Sprint(n)
				}
				err := trySend(limit-n, opts, tt.batchSize)
				if err != nil && !errors.Is(err, stream.ErrHeadersTooLarge) {
					t.Fatalf("%d bytes below the limit: %v, want %v", n, err, stream.ErrHeadersTooLarge)
				}
				if err == nil {
					storedCount += tt.batchSize
				}
				return err == nil
			})
			if maxBytesBelowLimit := 2 << 10; bytesBelowLimit > maxBytesBelowLimit {
				t.Errorf("%d bytes below the limit are refused, want at most %d", bytesBelowLimit-1, maxBytesBelowLimit)
			}
			for range storedCount {
				consumer.NextMessage(t)
			}
			node.AckAll(consumer)
		})
	}
}
