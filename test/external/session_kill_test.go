package external_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	// sessionHoldTime is longer than a node takes to purge a session queue that seems to have no subscriber.
	sessionHoldTime = 50 * time.Second
	// sessionReturnDelay is within the 30 s for which a session queue keeps its messages without a subscriber.
	sessionReturnDelay = 25 * time.Second
	// maxSessionPurgeDelay is how long the queues of a session may keep their messages after the session has ended.
	maxSessionPurgeDelay = time.Minute
)

// TestSessionQueuesNodeKill runs sessions on two nodes under load. Some sessions hold their messages unacked, and the
// other node must not purge them. The test then kills one node. Some of that node's sessions reconnect to the other
// node, and must get all their messages. The queues of the sessions that do not reconnect must be emptied.
func TestSessionQueuesNodeKill(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	natsServers := startNATSCluster(t)
	nodeA, nodeB := startSessionNodes(t, joinURLs(natsServers))
	_, js := connectNative(t, joinURLs(natsServers))
	load := newSessionLoad()
	returning := slices.Concat(load.startSessions(t, nodeA, 3, ackMessages), load.startSessions(t, nodeA, 1, holdMessages))
	ending := slices.Concat(load.startSessions(t, nodeA, 1, ackMessages), load.startSessions(t, nodeA, 1, holdMessages))
	load.startSessions(t, nodeB, 5, ackMessages)
	holder := load.startSessions(t, nodeB, 1, holdMessages)[0]
	producerA := load.startProducer(t, nodeA, "a")
	load.startProducer(t, nodeB, "b")
	load.waitForReceipts(t, 1_000)
	time.Sleep(sessionHoldTime)
	load.waitForReceipts(t, 100)

	producerA.isClosing.Store(true)
	for _, s := range slices.Concat(returning, ending) {
		s.client.isClosing.Store(true)
	}
	nodeA.Kill()
	killedAt := time.Now()
	load.waitForReceipts(t, 500)
	for _, s := range ending {
		s.hasEnded.Store(true)
	}
	time.Sleep(time.Until(killedAt.Add(sessionReturnDelay)))
	for _, s := range returning {
		load.move(t, s, nodeB)
	}
	load.move(t, holder, nodeB)
	load.waitForReceipts(t, 500)
	load.finish(t)
	waitForEmptySessionQueues(t, js)
	elapsed := time.Since(killedAt)
	t.Logf("all queues were empty %v after the kill", elapsed.Round(time.Millisecond))
	if elapsed > maxSessionPurgeDelay {
		t.Errorf("the queues of the ended sessions were emptied after %v, want at most %v", elapsed, maxSessionPurgeDelay)
	}
}

// TestSessionQueuesLeaderKill repeatedly kills and restarts the leader of the stream of the session queues under load.
// No client may be disconnected, and each session must receive its messages in order. The queues of a session that ends
// during an outage must be emptied.
func TestSessionQueuesLeaderKill(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const killCount = 3
	natsServers := startNATSCluster(t)
	nodeA, nodeB := startSessionNodes(t, joinURLs(natsServers))
	_, js := connectNative(t, joinURLs(natsServers))
	load := newSessionLoad()
	load.startSessions(t, nodeA, 5, ackMessages)
	load.startSessions(t, nodeB, 5, ackMessages)
	holderA, holderB := load.startSessions(t, nodeA, 1, holdMessages)[0], load.startSessions(t, nodeB, 1, holdMessages)[0]
	ending := load.startSessions(t, nodeA, 1, holdMessages)[0]
	load.startProducer(t, nodeA, "a")
	load.startProducer(t, nodeB, "b")
	for i := range killCount {
		load.waitForReceipts(t, 1_000)
		leader := streamLeader(t, js, natsServers, sessionqueue.StreamName)
		leader.kill()
		killedAt := time.Now()
		if i == 0 {
			ending.hasEnded.Store(true)
			ending.client.close()
		}
		load.waitForReceipts(t, 2*maxInFlight+1)
		t.Logf("receipts resumed %v after %s was killed", time.Since(killedAt).Round(time.Millisecond), leader.name)
		load.waitForReceipts(t, 1_000)
		leader.start(t)
		poll.Until(t, func() error { return checkFullyReplicated(t, js) })
	}
	load.move(t, holderA, nodeB)
	load.move(t, holderB, nodeA)
	load.waitForReceipts(t, 500)
	load.finish(t)
	waitForEmptySessionQueues(t, js)
}

// startSessionNodes starts two nodes with session queues.
func startSessionNodes(t *testing.T, natsURL string) (nodeA, nodeB *testserver.Server) {
	t.Helper()
	args := []string{"--nats-url", natsURL, "--queues-sessions", "*-user*"}
	return testserver.Start(t, args...), testserver.Start(t, args...)
}

func waitForEmptySessionQueues(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	poll.Until(t, func() error {
		s, err := js.Stream(t.Context(), sessionqueue.StreamName)
		if err != nil {
			return err
		}
		if state := s.CachedInfo().State; state.Msgs > 0 {
			return fmt.Errorf("%d messages are left in %d queues", state.Msgs, state.NumSubjects)
		}
		return nil
	})
}
