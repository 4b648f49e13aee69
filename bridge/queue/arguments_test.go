package queue_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

func newSendWithArguments(node *bridgetest.Node, destination, body string, arguments queue.Arguments) bridge.Send {
	s := node.NewSend(destination, body, bridge.SendOptions{})
	s.QueueArguments = &queue.ArgumentsRequest{Arguments: arguments}
	return s
}

// sendWithArguments stores one message and waits for the PubAck.
func sendWithArguments(node *bridgetest.Node, destination, body string, arguments queue.Arguments) {
	node.T.Helper()
	result := make(chan error, 1)
	node.SendQueue(newSendWithArguments(node, destination, body, arguments), func(err error) { result <- err })
	if err := bridgetest.AwaitResult(node.T, "SendQueue", result); err != nil {
		node.T.Fatal(err)
	}
}

// TestArgumentsKeepMarkers checks that a transaction's marker outlasts the messages that the queue's arguments discard,
// so that recovery does not store them again.
func TestArgumentsKeepMarkers(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		arguments  queue.Arguments
		wantLength uint64
	}{
		"max length":       {queue.Arguments{MaxLength: 2}, 2},
		"max length bytes": {queue.Arguments{MaxLengthBytes: 2}, 2},
		"message TTL":      {queue.Arguments{MessageTTL: time.Millisecond}, 0},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			node := bridgetest.NewNode(t, nil)
			node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: []bridge.Send{newSendWithArguments(node, "/queue/q", "t", tt.arguments)}})
			node.MustSend("/queue/q", "1", "2", "3")
			poll.Equal(t, "messages", func() (got, want any) { return node.QueueLength("q"), tt.wantLength })
			node.RestartRedoLog()
			st, err := node.JS.Stream(t.Context(), queue.StreamName("q"))
			if err != nil {
				t.Fatal(err)
			}
			if state := st.CachedInfo().State; state.LastSeq != 5 || state.Msgs != tt.wantLength+1 {
				t.Errorf("got %+v, want the marker and no message from recovery", state)
			}
		}))
	}
}

// TestRecoveryRecreatesQueueWithArguments checks that a redo record holds the arguments of its messages.
func TestRecoveryRecreatesQueueWithArguments(t *testing.T) {
	t.Parallel()
	node, arguments := bridgetest.NewNode(t, nil), queue.Arguments{MaxLength: 7}
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: []bridge.Send{newSendWithArguments(node, "/queue/q", "t", arguments)}})
	if err := node.Queues.ExpireQueue("q"); err != nil {
		t.Fatal(err)
	}
	node.RestartRedoLog()
	st, err := node.JS.Stream(t.Context(), queue.StreamName("q"))
	if err != nil || queue.ArgumentsOfStream(&st.CachedInfo().Config) != arguments {
		t.Errorf("the queue was not recreated with its arguments (error: %v)", err)
	}
}

// TestSlowTransactionCanAckDroppedMessage checks a COMMIT that comes so late that it verifies its acked messages.
func TestSlowTransactionCanAckDroppedMessage(t *testing.T) {
	t.Parallel()
	node, consumer := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(1)
	sendWithArguments(node, "/queue/in", "job", queue.Arguments{MaxLength: 1})
	defer node.AckAllAndStop(node.Subscribe("/queue/in", consumer), consumer)
	consumer.ExpectBodies(t, "job")
	node.MustSend("/queue/in", "next")
	tx := transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: consumer.TakeUnacked(), IsAckOverdue: true}
	if err := bridgetest.CommitWithRecord(node.NewRedoLog(&bridgetest.LogBuffer{}), tx); err != nil {
		t.Error(err)
	}
}

// TestSlowTransactionCannotAckConsumedMessage checks that two transactions cannot both ack a message. The queue has
// arguments, but none of them could have discarded the message.
func TestSlowTransactionCannotAckConsumedMessage(t *testing.T) {
	t.Parallel()
	node, consumer := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(1)
	sendWithArguments(node, "/queue/in", "job", queue.Arguments{MaxLength: 100, MessageTTL: time.Hour})
	defer node.AckAllAndStop(node.Subscribe("/queue/in", consumer), consumer)
	consumer.ExpectBodies(t, "job")
	tx := transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: consumer.TakeUnacked(), IsAckOverdue: true}
	log := node.NewRedoLog(&bridgetest.LogBuffer{})
	if err := bridgetest.CommitWithRecord(log, tx); err != nil {
		t.Fatal(err)
	}
	poll.Equal(t, "messages", func() (got, want any) { return node.QueueLength("in"), uint64(0) })
	if err := bridgetest.CommitWithRecord(log, tx); !errors.Is(err, transaction.ErrAlreadyAcked) {
		t.Errorf("got %v, want %v", err, transaction.ErrAlreadyAcked)
	}
}

// TestByteLimitFollowsRemovedMessages checks that the limit in bytes stays exact when messages are removed from the
// middle of a long queue. The limit must also be exact on a node that did not create the queue.
func TestByteLimitFollowsRemovedMessages(t *testing.T) {
	t.Parallel()
	const count, body = 300, "0123456789"
	for _, overflow := range []string{queue.DropHead, queue.RejectPublish} {
		t.Run(overflow, func(t *testing.T) {
			t.Parallel()
			creator := bridgetest.NewNode(t, nil)
			node := creator.NewPeerNode()
			sendWithArguments(creator, "/queue/q", body, queue.Arguments{MaxLengthBytes: count * int64(len(body)), Overflow: overflow})
			for range count - 1 {
				node.MustSend("/queue/q", body)
			}
			st, err := node.JS.Stream(t.Context(), queue.StreamName("q"))
			if err != nil {
				t.Fatal(err)
			}
			node.Queues.TrimQueue("q")
			if err := errors.Join(st.DeleteMsg(t.Context(), 2), st.DeleteMsg(t.Context(), 200)); err != nil {
				t.Fatal(err)
			}
			node.MustSend("/queue/q", strings.Repeat(body, 2))
			if node.Queues.TrimQueue("q"); node.QueueLength("q") != count-1 {
				t.Fatalf("got %d messages in a queue that is exactly full, want %d", node.QueueLength("q"), count-1)
			}
			sendErr := node.Send("/queue/q", body+"x")
			node.Queues.TrimQueue("q")
			if overflow == queue.RejectPublish {
				if !errors.Is(sendErr, stream.ErrQueueFull) {
					t.Errorf("got %v, want %v", sendErr, stream.ErrQueueFull)
				}
				return
			}
			oldest, err := st.GetMsg(t.Context(), 1, jetstream.WithGetMsgSubject(">"))
			if err = errors.Join(sendErr, err); err != nil || oldest.Sequence != 4 {
				t.Errorf("got %+v, %v as the oldest message, want sequence 4", oldest, err)
			}
			poll.Equal(t, "dropped messages", func() (got, want any) {
				return node.Stats().TrimmedMessages + creator.Stats().TrimmedMessages, uint64(2)
			})
		})
	}
}

// TestRemovedMessageIsFoundWithFewReads checks that a long queue is not read again when one of its newest messages is
// removed.
func TestRemovedMessageIsFoundWithFewReads(t *testing.T) {
	t.Parallel()
	const pageCount, pageMessages = 64, 128
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.ExpiryCheckInterval = time.Hour })
	sendWithArguments(node, "/queue/q", "x", queue.Arguments{MaxLengthBytes: pageCount * pageMessages})
	for range pageCount*pageMessages - 1 {
		if err := node.Conn.Publish(node.Route("/queue/q", router.Send).Subject, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	poll.Equal(t, "messages", func() (got, want any) { return node.QueueLength("q"), uint64(pageCount * pageMessages) })
	// TrimQueue has a time limit. On a busy machine it would leave some reads to the next call.
	meter := node.Queues.QueueMeter("q")
	if _, err := meter.Trim(t.Context()); err != nil {
		t.Fatal(err)
	}
	st, err := node.JS.Stream(t.Context(), queue.StreamName("q"))
	if err != nil {
		t.Fatal(err)
	}
	reads, err := node.Conn.SubscribeSync("$JS.API.DIRECT.GET.>")
	if err = errors.Join(err, st.DeleteMsg(t.Context(), pageCount*pageMessages-1)); err != nil {
		t.Fatal(err)
	}
	node.MustSend("/queue/q", "x")
	if _, err := meter.Trim(t.Context()); err != nil {
		t.Fatal(err)
	}
	length := node.QueueLength("q")
	if count, _, _ := reads.Pending(); count == 0 || count >= pageCount || length != pageCount*pageMessages {
		t.Errorf("got %d messages after %d reads, want %d after a few", length, count, pageCount*pageMessages)
	}
}

// TestAutoDeleteStartsWithFirstConsumer creates an AutoDelete queue with a SEND. The queue must get its expiry only
// after a SUBSCRIBE, which may arrive on any node.
func TestAutoDeleteStartsWithFirstConsumer(t *testing.T) {
	t.Parallel()
	node, consumer := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(1)
	expectExpiry := func(want string) {
		t.Helper()
		st, err := node.JS.Stream(t.Context(), queue.StreamName("q"))
		if err != nil {
			t.Fatal(err)
		}
		if got := st.CachedInfo().Config.Metadata["natstomp_expires"]; got != want {
			t.Errorf("got the expiry %q, want %q", got, want)
		}
	}
	sendWithArguments(node, "/queue/q", "x", queue.Arguments{AutoDelete: true})
	expectExpiry("")
	peer := node.NewPeerNode()
	defer peer.AckAllAndStop(peer.Subscribe("/queue/q", consumer), consumer)
	expectExpiry("30000")
}

// TestLaterSettingsReplaceLengthLimit checks that a node applies its max_length to a queue that a client has created
// with another limit.
func TestLaterSettingsReplaceLengthLimit(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	node := bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) {
		cfg.QueueSettings = func(string) queue.Settings { return queue.Settings{MaxLength: 3, Overflow: queue.DropHead} }
	})
	sendWithArguments(node.NewPeerNode(), "/queue/q", "1", queue.Arguments{MaxLength: 1, DeadLetterQueue: "dead"})
	node.MustSend("/queue/q", "2", "3", "4")
	if target, _ := node.Queues.DeadLetterTarget(node.Route("/queue/q", router.Send)); node.QueueLength("q") != 3 || target != "dead" {
		t.Errorf("got %d messages and the target %q, want 3 and the creator's target", node.QueueLength("q"), target)
	}
}

// TestDeclaringRemovesArguments checks that an operator can take over a queue that a client has created with a limit.
func TestDeclaringRemovesArguments(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNodeOnServer(t, bridgetest.StartNATS(t), func(cfg *bridge.Config) {
		cfg.QueueSettings = func(string) queue.Settings { return queue.Settings{IsDeclared: true} }
	})
	sendWithArguments(node.NewPeerNode(), "/queue/q", "1", queue.Arguments{MaxLength: 1})
	if node.MustSend("/queue/q", "2", "3"); node.QueueLength("q") != 3 {
		t.Errorf("got %d messages, want 3", node.QueueLength("q"))
	}
}

func TestSettingsOverrideArguments(t *testing.T) {
	t.Parallel()
	type arguments = queue.Arguments
	for name, tt := range map[string]struct {
		settings     queue.Settings
		client, want arguments
	}{
		"max age":                {queue.Settings{MaxAge: time.Hour}, arguments{MessageTTL: time.Second}, arguments{MessageTTL: time.Hour}},
		"length limits":          {queue.Settings{MaxLength: 5}, arguments{MaxLengthBytes: 1, Overflow: queue.RejectPublish}, arguments{MaxLength: 5}},
		"max bytes":              {queue.Settings{MaxBytes: 5}, arguments{MaxLengthBytes: 9}, arguments{MaxLengthBytes: 9}},
		"shorter expiry":         {queue.Settings{IdleExpiry: time.Hour}, arguments{Expires: time.Second}, arguments{Expires: time.Second}},
		"longer expiry":          {queue.Settings{IdleExpiry: time.Second}, arguments{Expires: time.Hour}, arguments{Expires: time.Second}},
		"the queue's own expiry": {queue.Settings{IdleExpiry: time.Hour, HasOwnExpiry: true}, arguments{Expires: 1, AutoDelete: true}, arguments{Expires: time.Hour}},
		"declared queue":         {queue.Settings{IsDeclared: true}, arguments{Expires: 1, AutoDelete: true, MessageTTL: 1}, arguments{}},
	} {
		if got := tt.settings.Arguments(tt.client); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}
