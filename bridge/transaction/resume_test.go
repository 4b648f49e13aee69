package transaction_test

import (
	"context"
	"errors"
	"fmt"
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

// newSends returns a SEND to the destination for each body.
func newSends(node *bridgetest.Node, destination string, bodies ...string) (sends []bridge.Send) {
	for _, body := range bodies {
		sends = append(sends, node.NewSend(destination, body, bridge.SendOptions{}))
	}
	return sends
}

// expectQueueContent consumes a queue and compares it with want, which has a "!" after the body of each message that is
// flagged as redelivered.
func expectQueueContent(node *bridgetest.Node, channel string, want ...string) {
	node.T.Helper()
	if got := node.QueueLength(channel); got != uint64(len(want)) {
		node.T.Fatalf("got %d messages, want %q", got, want)
	}
	c := bridgetest.NewConsumer(len(want))
	defer node.AckAllAndStop(node.Subscribe("/queue/"+channel, c), c)
	for i := range want {
		headers, got := c.NextMessage(node.T)
		if strings.Contains(headers, "redelivered:true") {
			got += "!"
		}
		if got != want[i] {
			node.T.Errorf("message %d is %q, want %q", i, got, want[i])
		}
	}
}

func queueStream(node *bridgetest.Node, channel string) jetstream.Stream {
	node.T.Helper()
	st, err := node.JS.Stream(node.T.Context(), queue.StreamName(channel))
	if err != nil {
		node.T.Fatal(err)
	}
	return st
}

// TestRecoveryCompletesInterruptedFastBatch cuts a part after each of its messages. Recovery must store exactly the
// rest, and flag it, because a native consumer may have consumed it.
func TestRecoveryCompletesInterruptedFastBatch(t *testing.T) {
	t.Parallel()
	for storedCount, want := range [][]string{{"a!", "b!", "c!"}, {"a", "b!", "c!"}, {"a", "b", "c!"}, {"a", "b", "c"}} {
		t.Run(fmt.Sprint(storedCount), func(t *testing.T) {
			t.Parallel()
			node := bridgetest.NewNode(t, nil)
			node.MustSend("/queue/x", "before")
			node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: newSends(node, "/queue/x", "a", "b", "c")})
			const firstSequence, markerSequence = 2, 5
			for sequence := firstSequence + storedCount; sequence <= markerSequence; sequence++ {
				if err := queueStream(node, "x").DeleteMsg(t.Context(), uint64(sequence)); err != nil {
					t.Fatal(err)
				}
			}
			node.RestartRedoLog()
			expectQueueContent(node, "x", append([]string{"before"}, want...)...)
			// The messages are consumed now. A second recovery must not bring them back.
			poll.Equal(t, "messages", func() (got, want any) { return node.QueueLength("x"), uint64(0) })
			node.RestartRedoLog()
			if got := node.QueueLength("x"); got != 0 {
				t.Errorf("the second recovery stored %d messages", got)
			}
		})
	}
}

// TestRecoveryFillsGapInFastBatch removes messages as a power cut does if it keeps a new block file but not the end of
// the previous one. The sequences 1 to 4 are "a", "b", "c" and their marker, and 5 to 7 are "d", "e" and their marker.
func TestRecoveryFillsGapInFastBatch(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		lostSeqs    []uint64
		seqAfterGap uint64
		want        []string
	}{
		"beginning":             {[]uint64{5}, 6, []string{"a", "b", "c", "d!", "e!"}},
		"before the marker":     {[]uint64{6}, 7, []string{"a", "b", "c", "d", "e!"}},
		"middle":                {[]uint64{2, 5, 6, 7}, 3, []string{"a", "b!", "c!", "d!", "e!"}},
		"without a marker":      {[]uint64{5, 7}, 6, []string{"a", "b", "c", "d!", "e!"}},
		"two transactions":      {[]uint64{3, 4, 5}, 6, []string{"a", "b", "c!", "d!", "e!"}},
		"earlier part consumed": {[]uint64{1, 2, 5}, 6, []string{"c", "d!", "e!"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := bridgetest.NewNode(t, nil)
			log := node.NewRedoLog(&bridgetest.LogBuffer{})
			for _, bodies := range [][]string{{"a", "b", "c"}, {"d", "e"}} {
				if err := bridgetest.CommitWithRecord(log, transaction.Transaction{Sends: newSends(node, "/queue/x", bodies...)}); err != nil {
					t.Fatal(err)
				}
			}
			for _, seq := range tt.lostSeqs {
				if err := queueStream(node, "x").DeleteMsg(t.Context(), seq); err != nil {
					t.Fatal(err)
				}
			}
			node.Broker.StoreGaps = map[string][]uint64{queue.StreamName("x"): {tt.seqAfterGap}}
			node.RestartRedoLog()
			node.RestartRedoLog() // The second recovery sees the same gap, and must change nothing.
			expectQueueContent(node, "x", tt.want...)
		})
	}
}

// TestRecoveryRepeatsSplitBatch cuts the power just after recovery has stored the rest of a waiting transaction. The
// beginning of that batch is lost, but its marker survives in a new block file.
func TestRecoveryRepeatsSplitBatch(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: newSends(node, "/queue/x", "a", "b", "c")})
	st := queueStream(node, "x")
	marker, err := st.GetMsg(t.Context(), 4)
	if err != nil {
		t.Fatal(err)
	}
	recoverWithout := func(seqs ...uint64) {
		id := strings.TrimPrefix(marker.Subject, stream.DedupMarkerSubject(queue.StreamName("x"), ""))
		_, err := node.JS.Publish(t.Context(), "_natstomp.redo."+id+".part0", []byte(`{"stored":1}`))
		for _, seq := range seqs {
			err = errors.Join(err, st.DeleteMsg(t.Context(), seq))
		}
		if err != nil {
			t.Fatal(err)
		}
		node.RestartRedoLog()
	}
	recoverWithout(2, 3, 4) // This stores "b", "c" and the marker as 5 to 7.
	node.Broker.StoreGaps = map[string][]uint64{queue.StreamName("x"): {6}}
	recoverWithout(5)
	node.RestartRedoLog()
	expectQueueContent(node, "x", "a", "c", "b!", "c!")
}

// TestRecoveryFlagsMessagesOfDeletedQueue deletes a queue right after a COMMIT, while it still holds the transaction's
// marker. If the node then crashes, recovery cannot know that the messages were stored.
func TestRecoveryFlagsMessagesOfDeletedQueue(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: newSends(node, "/queue/x", "a", "b")})
	expectQueueContent(node, "x", "a", "b")
	poll.Equal(t, "messages", func() (got, want any) { return node.QueueLength("x"), uint64(0) })
	if err := node.Queues.Delete(node.Route("/queue/x", router.Send)); err != nil {
		t.Fatal(err)
	}
	node.RestartRedoLog()
	expectQueueContent(node, "x", "a!", "b!")
}

// TestCleanupKeepsWaitingRecord checks that a waiting transaction survives the cleanup of the transactions that were
// committed at the same time, and that their records and markers are deleted.
func TestCleanupKeepsWaitingRecord(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/full", "first")
	setMaxMessages := func(maxMessages int64) {
		cfg := queueStream(node, "full").CachedInfo().Config
		cfg.MaxMsgs = maxMessages
		if _, err := node.JS.UpdateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
	}
	setMaxMessages(2)
	log := node.NewRedoLog(&bridgetest.LogBuffer{})
	for _, destination := range []string{"/queue/x", "/queue/full", "/queue/x"} {
		if err := bridgetest.CommitWithRecord(log, transaction.Transaction{Sends: newSends(node, destination, "a", "b")}); err != nil {
			t.Fatal(err)
		}
	}
	log.Stop()
	if err := bridgetest.CommitWithRecord(log, transaction.Transaction{Sends: newSends(node, "/queue/x", "late")}); !errors.Is(err, stream.ErrStopped) {
		t.Errorf("Commit after Stop: got %v, want %v", err, stream.ErrStopped)
	}
	if records, messages := node.StreamMessageCount(redoStreamName), node.StreamMessageCount(queue.StreamName("x")); records != 3 || messages != 4 {
		t.Errorf("the redo stream has %d messages and the queue %d, want one record with its note and the finished list, and 4 without markers", records, messages)
	}
	setMaxMessages(-1)
	node.RestartRedoLog()
	expectQueueContent(node, "full", "first", "a", "b")
}

// leaderlessJetStream fails the lookup of one stream, as JetStream does during an election.
type leaderlessJetStream struct {
	jetstream.JetStream
	streamName string
}

func (js leaderlessJetStream) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	if name == js.streamName {
		return nil, context.DeadlineExceeded
	}
	return js.JetStream.Stream(ctx, name)
}

// TestRecoveryDuringElection checks that a queue which recovery cannot examine rejects other COMMITs only if it has
// failed to store the waiting messages before.
func TestRecoveryDuringElection(t *testing.T) {
	t.Parallel()
	for name, wantErr := range map[string]error{"stored": nil, "not stored": transaction.ErrEarlierTransactionWaits} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			srv := bridgetest.StartNATS(t)
			node := bridgetest.NewNodeOnServer(t, srv, nil)
			node.Broker = bridgetest.InProcessBroker(t, srv)
			node.Broker.JS = leaderlessJetStream{node.Broker.JS, queue.StreamName("x")}
			log := node.RestartRedoLog()
			node.MustSend("/queue/x", "first")
			tx := transaction.Transaction{Sends: newSends(node, "/queue/x", "a", "b")}
			if wantErr == nil {
				node.CommitAndKeepRedoRecord(tx)
			} else {
				makeUnavailable(node, "x")
				if err := bridgetest.CommitWithRecord(log, tx); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Minute)
			if waiting := log.WaitingTransactions(); len(waiting) != 1 || waiting[0].Parts[0].Reason != context.DeadlineExceeded.Error() {
				t.Fatalf("got %+v, want one transaction that waits for the election", waiting)
			}
			if err := bridgetest.CommitWithRecord(log, tx); !errors.Is(err, wantErr) {
				t.Errorf("the next COMMIT: got %v, want %v", err, wantErr)
			}
		}))
	}
}
