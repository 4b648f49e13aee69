package topic

import (
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/router"
)

// This file handles a fanout that is slower than the publishers of its topic, as one with thousands of receivers is.
//
// The messages wait in nats.go, which drops new ones for all receivers beyond broker.MaxPendingBytes. Long before that,
// the topic counts as lagging, and this node's publishers wait for it. They wait only for processor time, because a
// fanout never waits for a client or a disk. Native clients and other nodes cannot be slowed down. If messages are
// dropped after all, every receiver is told.

const (
	// A topic lags while more than maxBacklogBytes wait for its fanout. Each message counts as its body and
	// waitingOverheadBytes.
	maxBacklogBytes, waitingOverheadBytes = broker.MaxPendingBytes / 8, 256
	// A Sender waits once for every bytesPerWait that it sends to lagging topics, and for at most maxLagWait. A client
	// that sends little is thus hardly affected if others keep a fanout busy.
	bytesPerWait, maxLagWait = 16 << 10, time.Second
)

// WaitForFanout is called before a message of size bytes is sent to a topic, whether or not that is stored. It waits
// for up to a second if this node cannot deliver the topic's messages fast enough. Only one goroutine may call it.
func (s *Sender) WaitForFanout(subject string, size int) {
	if s.hub.laggingCount.Load() == 0 {
		return
	}
	var lagEnds []chan struct{}
	for key, value := range s.hub.lagging.Range {
		if t := key.(*liveTopic); router.Covers(t.route.Subject, subject) && !t.isMatchedByAccident(&nats.Msg{Subject: subject}) {
			lagEnds = append(lagEnds, value.(chan struct{}))
		}
	}
	if len(lagEnds) == 0 {
		return
	}
	if s.bytesSinceWait += size + waitingOverheadBytes; s.bytesSinceWait < bytesPerWait {
		return
	}
	s.bytesSinceWait = 0
	timeout := time.After(maxLagWait)
	for _, lagEnded := range lagEnds {
		select {
		case <-lagEnded:
		case <-timeout:
			return
		}
	}
}

// checkBacklog runs before m is dispatched. It reports dropped messages to the receivers, and records whether the topic
// lags.
func (t *liveTopic) checkBacklog(m *nats.Msg) {
	// These fail only for a subscription that has ended, and then return -1.
	droppedCount, _ := m.Sub.Dropped()
	pendingCount, pendingBytes, _ := m.Sub.Pending()
	if droppedCount > t.droppedCount {
		t.receivers.notifyBehind(droppedCount - t.droppedCount)
		t.droppedCount = droppedCount
	}
	if pendingBytes-len(m.Data)+pendingCount*waitingOverheadBytes <= maxBacklogBytes {
		t.endLag()
	} else if t.lagEnded == nil {
		t.lagEnded = make(chan struct{})
		t.hub.lagging.Store(t, t.lagEnded)
		t.hub.laggingCount.Add(1)
		m.Sub.SetClosedHandler(func(string) { t.endLag() }) // nats.go calls it on this goroutine.
	}
}

// endLag lets the publishers continue that wait for the topic, if there are any.
func (t *liveTopic) endLag() {
	if t.lagEnded != nil {
		t.hub.lagging.Delete(t)
		t.hub.laggingCount.Add(-1)
		close(t.lagEnded)
		t.lagEnded = nil
	}
}
