package queue_test

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// setOverrides replaces the overrides of a queue. It does not tell the other nodes.
func setOverrides(node *bridgetest.Node, destination string, overrides queue.Overrides) queue.EditResult {
	node.T.Helper()
	patch := func(o *queue.Overrides) { *o = overrides }
	result, err := node.Queues.Change(node.T.Context(), node.Route(destination, router.Send), patch, false)
	if err != nil {
		node.T.Fatal(err)
	}
	return result
}

func TestLateNoticeDoesNotRestoreOldOverrides(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/q", "1", "2")
	earlier := setOverrides(node, "/queue/q", queue.Overrides{MessageTTL: time.Hour})
	setOverrides(node, "/queue/q", queue.Overrides{MaxLength: 1, Overflow: queue.RejectPublish})
	if err := node.Queues.LoadChange(earlier.Notice); err != nil {
		t.Fatal(err)
	}
	if err := node.Send("/queue/q", "3"); !errors.Is(err, stream.ErrQueueFull) || node.QueueLength("q") != 2 {
		t.Errorf("got %v and %d messages, want a full queue with 2", err, node.QueueLength("q"))
	}
}

func TestOverrideShortensConfiguredMaxAge(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, func(cfg *bridge.Config) {
			cfg.QueueSettings = func(string) queue.Settings { return queue.Settings{MaxAge: time.Hour} }
		})
		if err := node.Queues.Ensure(node.Route("/queue/q", router.Send), ""); err != nil {
			t.Fatal(err)
		}
		setOverrides(node, "/queue/q", queue.Overrides{MessageTTL: time.Minute})
		node.MustSend("/queue/q", "1")
		time.Sleep(time.Minute - time.Millisecond)
		if node.QueueLength("q") != 1 {
			t.Fatal("the message expired early")
		}
		poll.True(t, "the message has expired", func() bool { return node.QueueLength("q") == 0 })
	})
}

func TestNodeThatMissedOverridesKeepsQueue(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNodeOnServer(t, bridgetest.StartNATS(t), func(cfg *bridge.Config) {
		cfg.Limits.Queues, cfg.ExpiryCheckInterval = 2, time.Hour
		cfg.QueueSettings = func(string) queue.Settings { return queue.Settings{IdleExpiry: time.Nanosecond} }
	})
	peer := node.NewPeerNode()
	for _, destination := range []string{"/queue/expiring", "/queue/evictable"} {
		if err := node.Queues.Ensure(node.Route(destination, router.Send), ""); err != nil {
			t.Fatal(err)
		}
		setOverrides(peer, destination, queue.Overrides{Expires: queue.None})
	}
	if err := node.Queues.ExpireQueue("expiring"); !errors.Is(err, queue.ErrInUse) {
		t.Errorf("expiry: got %v, want ErrInUse", err)
	}
	if err := node.Send("/queue/third", "1"); !errors.Is(err, queue.ErrLimit) {
		t.Errorf("eviction: got %v, want ErrQueueLimit", err)
	}
}

func TestLowerMaxBytesAtStartupDeletesNoMessages(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	node := bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.QueueSettings = bridgetest.QueueSettingsWithMaxBytes(1 << 20) })
	body := strings.Repeat("x", 1_000)
	node.MustSend("/queue/large", body, body, body, body)
	node.MustSend("/queue/small", body)
	bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.QueueSettings = bridgetest.QueueSettingsWithMaxBytes(2_000) })
	for channel, want := range map[string][2]int64{"large": {4, 2_000}, "small": {1, 2_000}} {
		s, err := node.JS.Stream(t.Context(), queue.StreamName(channel))
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]int64{int64(s.CachedInfo().State.Msgs), s.CachedInfo().Config.MaxBytes}; got != want {
			t.Errorf("the length and the size limit of %s: got %v, want %v", channel, got, want)
		}
	}
}

// unconfirmedUpdates makes the next update of a queue's overrides time out. update decides whether the server gets the
// request.
type unconfirmedUpdates struct {
	jetstream.JetStream
	update func(apply func() error) error
}

func (js *unconfirmedUpdates) UpdateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	update := js.update
	if update == nil || !queue.ArgumentsOfStream(&cfg).HasOverrides() {
		return js.JetStream.UpdateStream(ctx, cfg)
	}
	js.update = nil
	return nil, cmp.Or(update(func() error {
		_, err := js.JetStream.UpdateStream(ctx, cfg)
		return err
	}), context.DeadlineExceeded)
}

// TestUnconfirmedChangeIsNotRefused lets a request end while its update is unconfirmed. The result must not say that
// nothing was changed.
func TestUnconfirmedChangeIsNotRefused(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		js := &unconfirmedUpdates{}
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), func(cfg *bridge.Config) { js.JetStream, cfg.Broker.JS = cfg.Broker.JS, js })
		for destination, want := range map[string]error{"/queue/applied": nil, "/queue/delayed": stream.ErrTimeout} {
			node.MustSend(destination, "1")
			ctx, cancel := context.WithCancel(t.Context())
			js.update = func(apply func() error) error {
				if cancel(); want == nil {
					return apply()
				}
				return nil
			}
			patch := func(o *queue.Overrides) { o.MaxLength = 5 }
			if _, err := node.Queues.Change(ctx, node.Route(destination, router.Send), patch, false); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", destination, err, want)
			}
			cancel()
		}
	})
}
