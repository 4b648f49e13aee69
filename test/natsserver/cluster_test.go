package natsserver

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// TestServerLosesUnackedMessages uses a work queue and a consumer with three replicas.
//
//  1. Message 1 is delivered, and a follower stops.
//  2. Message 2 is delivered, and the consumer's leader takes a snapshot.
//  3. Message 1 is acked, and message 3 is delivered.
//  4. The follower starts. Its stream catches up before its consumer has joined its Raft group. That happens by itself
//     on a server with a few hundred streams. The test pauses the start in the logger instead.
//  5. The follower becomes the leader of the stream and the consumer.
//
// Expected: messages 2 and 3 are pending. Actual: message 2 is deleted, although it was never acked.
//
// When the stream deletes message 1, decStreamPending acks it in the state that was loaded from o.dat. The ack floor is
// then above that of the leader's snapshot, which is dropped with ErrStoreOldUpdate. The follower thus never learns of
// the delivery of message 2. A consumer with MemoryStorage has no such file, and loses nothing.
func TestServerLosesUnackedMessages(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	t.Run("file", func(t *testing.T) {
		t.Parallel()
		expectDefect(t, losesUnackedMessage(t, false), notFixed, "nodestore.DiscardConsumerStates can be removed. "+
			"The consumers in memory and the checkpoints of package storedtopic must stay for older external servers")
	})
	t.Run("memory", func(t *testing.T) {
		t.Parallel()
		if losesUnackedMessage(t, true) {
			t.Error("a consumer in memory has lost a message; do not use this version")
		}
	})
}

func losesUnackedMessage(t *testing.T, isInMemory bool) bool {
	nodes := startCluster(t, server.Options{}, jetstream.StreamConfig{Name: "S", Retention: jetstream.WorkQueuePolicy})
	cfg := jetstream.ConsumerConfig{Durable: "C", AckWait: time.Hour, MemoryStorage: isInMemory}
	_, err := nodes[0].js.CreateConsumer(t.Context(), "S", cfg)
	check(t, err)
	leader := find(t, nodes, (*node).leadsConsumer)
	follower := find(t, nodes, func(n *node) bool { return n != leader && !n.leadsStream() })
	c, err := leader.js.Consumer(t.Context(), "S", "C")
	check(t, err)
	deliver := func() jetstream.Msg {
		leader.publish(1, 0)
		m, err := c.Next()
		check(t, err)
		return m
	}
	hasCaughtUp := func() bool { return follower.raft("C-").Applied == leader.raft("C-").PIndex }

	first := deliver()
	waitUntil(t, "the follower knows the delivery", func() bool { return hasCaughtUp() && follower.state().Msgs == 1 })
	follower.stop()
	deliver()
	index := leader.raft("C-").PIndex
	waitUntil(t, "the log is long enough for a snapshot", func() bool {
		for range 200 {
			check(t, first.InProgress())
		}
		return leader.raft("C-").WAL.FirstSeq > index
	})
	check(t, first.DoubleAck(t.Context()))
	deliver()

	var wasPaused atomic.Bool
	resumed := make(chan struct{})
	resume := sync.OnceFunc(func() { close(resumed) })
	defer resume()
	follower.onLog = func(line string) {
		if strings.HasPrefix(line, "RAFT [") && strings.Contains(line, " - C-") {
			wasPaused.Store(true)
			<-resumed
		}
	}
	follower.start()
	waitUntil(t, "the stream has caught up during the pause", func() bool { return wasPaused.Load() && follower.state().FirstSeq == 2 })
	resume()
	waitUntil(t, "the consumer has caught up", hasCaughtUp)
	follower.takeOver("$JS.API.STREAM.LEADER.STEPDOWN.S", (*node).leadsStream)
	follower.takeOver("$JS.API.CONSUMER.LEADER.STEPDOWN.S.C", (*node).leadsConsumer)
	waitUntil(t, "the new leader responds", func() bool {
		info, err := c.Info(t.Context())
		return err == nil && info.Cluster.Leader == follower.Name()
	})
	if c.CachedInfo().NumAckPending == 2 {
		return false
	}
	waitUntil(t, "message 2 is deleted", func() bool { return leader.state().FirstSeq == 3 })
	return true
}

// TestEmptiedStreamFindsNoLeader uses a stream with three replicas and sync_interval: always. Each server takes a
// snapshot with one message. That message is then deleted, and all servers lose power.
//
// Expected: the stream recovers from its Raft log. Actual: the servers keep logging "catchup aborted, no leader".
//
// The server removes 1.blk, and writes the last sequence to 2.blk, which it syncs only with the next snapshot. The test
// imitates the power cut by emptying that file, so it cannot notice a fix that only adds a sync. Each replica then ends
// before its own snapshot, and waits for a leader to send the rest.
func TestEmptiedStreamFindsNoLeader(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	nodes := startCluster(t, server.Options{SyncAlways: true}, jetstream.StreamConfig{Name: "S"})
	s, err := nodes[0].js.Stream(t.Context(), "S")
	check(t, err)
	nodes[0].publish(1, 0)
	for _, n := range nodes {
		waitUntil(t, "the snapshot has the message", func() bool {
			return n.state().Msgs == 1 && n.JetStreamSnapshotStream("$G", "S") == nil && n.raft("S-").WAL.Msgs == 0
		})
	}
	check(t, s.DeleteMsg(t.Context(), 1))
	for _, n := range nodes {
		waitUntil(t, "1.blk is removed", func() bool { _, err := os.Stat(n.streamFile("msgs/1.blk")); return err != nil })
	}
	var abortCount atomic.Int32
	for _, n := range nodes {
		n.crash()
		check(t, os.Truncate(n.streamFile("msgs/2.blk"), 0))
		n.onLog = func(line string) {
			if strings.Contains(line, "catchup aborted, no leader") {
				abortCount.Add(1)
			}
		}
	}
	for _, n := range nodes {
		n.start()
	}
	var isStuck bool
	waitUntil(t, "the stream works, or the servers keep giving up", func() bool {
		_, err := nodes[0].js.Publish(t.Context(), "S", nil)
		isStuck = err != nil && abortCount.Load() >= 12 // Each server gives up every 5 s, so elections had 20 s.
		return err == nil || isStuck
	})
	expectDefect(t, isStuck, notFixed, "nodestore's prepareReplica need not write a tombstone")
}

// TestUncommittedEntriesAreRemovedSlowly lets a stream's leader append entries while both followers are down. The
// leader then stops, the followers return and store other messages, and the old leader rejoins.
//
// Expected: it truncates its log once. Actual: it removes one entry, cancels the catchup, and asks again only with a
// later heartbeat, after 1 to 3 s. A leader that was isolated under load stays behind for minutes.
func TestUncommittedEntriesAreRemovedSlowly(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	const entryCount = 8
	nodes := startCluster(t, server.Options{}, jetstream.StreamConfig{Name: "S"})
	old := find(t, nodes, (*node).leadsStream)
	followers := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n == old })
	old.publish(1, 0)
	for _, n := range followers {
		waitUntil(t, "the follower has the message", func() bool { return n.state().Msgs == 1 })
	}
	for _, n := range followers {
		n.stop()
	}
	for range entryCount {
		index := old.raft("S-").PIndex
		check(t, old.js.Conn().Publish("S", nil))
		waitUntil(t, "the entry is appended", func() bool { return old.raft("S-").PIndex > index })
	}
	old.stop()
	for _, n := range followers {
		n.start()
	}
	leader := find(t, followers, (*node).leadsStream)
	leader.publish(2*entryCount, 0)

	var truncationCount atomic.Int32
	old.onLog = func(line string) {
		if strings.Contains(line, " - S-") && strings.Contains(line, "Truncating and repairing WAL") {
			truncationCount.Add(1)
		}
	}
	start := time.Now()
	old.start()
	waitUntil(t, "the old leader has caught up", func() bool { return old.state().LastSeq == leader.state().LastSeq })
	t.Logf("removing %d entries took %d truncations and %v", entryCount, truncationCount.Load(), time.Since(start))
	if truncationCount.Load() == 0 {
		t.Fatal("no truncation was logged; look for the message that this version uses")
	}
	expectDefect(t, truncationCount.Load() >= entryCount, notFixed, "broker's stepDown can be removed")
}

// TestLostMessageBlocksItsID lets a stream's leader step down amid a burst of messages with IDs, and then lead again.
//
// Expected: each message can be sent again. Actual: an ID whose message was dropped can stay "in process" on that
// server for the whole duplicate window. A former leader forgets only the pending IDs that follow the last stored one,
// and may store a message before it does so. That depends on timing, so the test has many rounds.
func TestLostMessageBlocksItsID(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	const stepDownSubject, roundCount, burstLength = "$JS.API.STREAM.LEADER.STEPDOWN.S", 300, 2000
	nodes := startCluster(t, server.Options{}, jetstream.StreamConfig{Name: "S", Duplicates: time.Hour})
	n := find(t, nodes, (*node).leadsStream)
	isBlocked := false
	for round := 0; round < roundCount && !isBlocked; round++ {
		for i := range burstLength {
			if i == burstLength/2 {
				check(t, n.js.Conn().PublishRequest(stepDownSubject, "ignored", nil))
			}
			check(t, n.js.Conn().PublishMsg(&nats.Msg{Subject: "S", Header: nats.Header{jetstream.MsgIDHeader: {fmt.Sprint(round, "-", i)}}}))
		}
		waitUntil(t, "the leader has stepped down", func() bool { return !n.leadsStream() })
		n.takeOver(stepDownSubject, (*node).leadsStream)
		waitUntil(t, "no message is in process", func() bool { _, err := n.js.Publish(t.Context(), "S", nil); return err == nil })
		for i := 0; i < burstLength && !isBlocked; i++ {
			_, err := n.js.Publish(t.Context(), "S", nil, jetstream.WithMsgID(fmt.Sprint(round, "-", i)))
			isBlocked = is(t, err, &jetstream.APIError{ErrorCode: 10158})
		}
	}
	// The workaround relies on this response to tell that the stream applies new entries.
	response, err := n.js.Conn().Request("$JS.API.STREAM.MSG.DELETE.S", []byte(`{"seq":0,"no_erase":true}`), time.Minute)
	check(t, err)
	if !strings.Contains(string(response.Data), `"err_code":10057`) {
		t.Errorf("deleting message 0: got %s, want the error code 10057", response.Data)
	}
	expectDefect(t, isBlocked, notFixed, "stream's replaceLeaderIfIDIsBlocked can be removed")
}
