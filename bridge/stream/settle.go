package stream

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/message"
)

// Statistics, browsing and the like must not see the messages whose acks are held, on whichever node. They all begin
// with a request to the JetStream API. Before a request about one stream, its held acks are therefore settled: sent and
// confirmed. A list of streams is corrected instead. Streams are listed as often as once a second, and settling them
// all would replace the file of every active queue each time.

// heldAcksSubject carries a request to the other nodes of a cluster. With the name of a stream, they send its held acks
// and respond with a pendingRemoval. Without one, they respond with a heldAcksSummary for each stream. Both are JSON.
const heldAcksSubject = "_natstomp.held_acks"

// maxRemovalTime limits the wait for a pendingRemoval, because an ack is lost if its consumer has no leader.
const maxRemovalTime = 2 * time.Second

// pendingRemoval is the message of the last ack that a node has held. In a cluster, the confirmation of an ack does not
// mean that the message is gone: the stream's leader removes it with a Raft entry of its own.
type pendingRemoval struct {
	AckedMessage
	// TimeLeft is how long the removal may still be awaited.
	TimeLeft time.Duration `json:"left"`
}

// heldAcksSummary describes the acks of one stream that a node holds, or has recently held.
type heldAcksSummary struct {
	// OnlySeq is the sequence of the held ack if there is exactly one, and otherwise 0.
	OnlySeq uint64 `json:"only"`
	MaxSeq  uint64 `json:"max"`
}

// settleHeldAcks is called before a request to the JetStream API. It settles the streams that the request's subject
// names. The other nodes do so only before a queue is deleted, and before its state is read, with which every other
// operation on it begins.
func (c *Client) settleHeldAcks(apiSubject string) {
	for token := range strings.SplitSeq(apiSubject, ".") {
		c.settleNamed(token)
	}
	for _, request := range []string{"STREAM.INFO.", "STREAM.DELETE."} {
		if _, name, _ := strings.Cut(apiSubject, request); strings.HasPrefix(name, fsync.QueueStreamPrefix) && c.cfg.Broker.IsCluster() {
			c.settleOnAllNodes(name)
		}
	}
}

// settleOnAllNodes makes each node send its held acks of a stream, and waits until their messages are gone.
func (c *Client) settleOnAllNodes(streamName string) {
	removals := []pendingRemoval{c.startRemoval(streamName)}
	for _, response := range c.cfg.Broker.AskNodes(heldAcksSubject, []byte(streamName), maxClusterSettleTime) {
		var removal pendingRemoval
		_ = json.Unmarshal(response, &removal) // An invalid response has no time left.
		removals = append(removals, removal)
	}
	removals = slices.DeleteFunc(removals, func(r pendingRemoval) bool { return r.TimeLeft <= 0 })
	InParallel(removals, func(r pendingRemoval) { c.awaitRemoval(streamName, r) })
}

// startRemoval sends the held acks of a stream. The time for a removal starts with the first call that returns it.
func (c *Client) startRemoval(streamName string) pendingRemoval {
	st, exists := c.streams.Load(streamName)
	if !exists {
		return pendingRemoval{}
	}
	h := &st.(*Stream).heldAcks
	h.mu.Lock()
	defer h.mu.Unlock()
	h.send(c)
	if h.awaited != h.newest {
		h.awaited = h.newest
		h.awaitedUntil = time.Now().Add(maxRemovalTime)
	}
	return pendingRemoval{h.newest, time.Until(h.awaitedUntil)}
}

// awaitRemoval returns when the stream's leader no longer has the message, or cannot tell, or the time is up.
func (c *Client) awaitRemoval(streamName string, r pendingRemoval) {
	ctx, cancel := c.WithTimeout(r.TimeLeft)
	defer cancel()
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		if isStored, _ := c.isStillStored(ctx, streamName, r.AckedMessage); !isStored {
			return
		}
		c.Sleep(pause)
	}
}

// isStillStored asks the stream's leader for a message. It returns false with any error.
func (c *Client) isStillStored(ctx context.Context, streamName string, m AckedMessage) (bool, error) {
	var response struct {
		broker.APIResponse
		Message struct{ Time time.Time }
	}
	err := c.cfg.Broker.CallAPI(ctx, "STREAM.MSG.GET."+streamName, map[string]any{"seq": m.Sequence}, &response)
	return err == nil && response.Message.Time.UnixNano() == m.StoredAt, err
}

func (c *Client) settleNamed(streamName string) {
	if st, exists := c.streams.Load(streamName); exists {
		c.settle(st.(*Stream))
	}
}

// settle sends the held acks of streams. It waits until JetStream has applied them and those that were in flight.
func (c *Client) settle(streams ...*Stream) {
	var results []<-chan struct{}
	for _, st := range streams {
		h := &st.heldAcks
		h.mu.Lock()
		h.sendConfirmed(c)
		if h.settled != nil {
			results = append(results, h.settled)
		}
		h.mu.Unlock()
	}
	for _, settled := range results {
		<-settled
	}
}

// respondWithHeldAcks handles a request on heldAcksSubject. If a response fails, the other node stops waiting for it.
func (c *Client) respondWithHeldAcks(m *nats.Msg) {
	isStarted := c.StartGoroutine(func() {
		var response []byte
		if len(m.Data) > 0 {
			response, _ = json.Marshal(c.startRemoval(string(m.Data))) // The struct can always be encoded.
		} else {
			response, _ = json.Marshal(c.summarizeHeldAcks()) // The map can always be encoded.
		}
		_ = m.Respond(response)
	})
	if !isStarted {
		_ = m.Respond(nil) // Stop has settled all streams.
	}
}

// summarizeHeldAcks returns the summaries of the streams that may still hold the message of a held ack, by name.
func (c *Client) summarizeHeldAcks() map[string]heldAcksSummary {
	summaries := make(map[string]heldAcksSummary)
	for _, st := range c.KnownStreams() {
		h := &st.heldAcks
		h.mu.Lock()
		summary := heldAcksSummary{MaxSeq: h.maxSeq}
		if len(h.subjects) == 1 {
			held, _ := message.ParseAckSubject(h.subjects[0])
			summary.OnlySeq = held.Sequence
		}
		if h.maxSeq > 0 && (!h.isCluster || time.Since(h.ackedAt) < maxClusterAckHold+maxSettleTime) {
			summaries[st.Name] = summary
		}
		h.mu.Unlock()
	}
	return summaries
}

// hideHeldAcks removes the messages of held acks from a list of streams.
func (c *Client) hideHeldAcks(ctx context.Context, infos []*jetstream.StreamInfo) {
	summariesOfNodes := []map[string]heldAcksSummary{c.summarizeHeldAcks()}
	for _, response := range c.cfg.Broker.AskNodes(heldAcksSubject, nil, maxClusterSettleTime) {
		var summaries map[string]heldAcksSummary
		_ = json.Unmarshal(response, &summaries) // An invalid response hides nothing.
		summariesOfNodes = append(summariesOfNodes, summaries)
	}
	inexact := slices.DeleteFunc(slices.Clone(infos), func(info *jetstream.StreamInfo) bool {
		var maxSeq uint64
		for _, summaries := range summariesOfNodes {
			summary := summaries[info.Config.Name]
			summary.hideMessage(&info.State)
			maxSeq = max(maxSeq, summary.MaxSeq)
		}
		return info.State.Msgs == 0 || info.State.FirstSeq > maxSeq
	})
	InParallel(inexact, func(info *jetstream.StreamInfo) {
		if settled, err := c.StreamInfo(ctx, info.Config.Name); err == nil { // The stream may have been deleted.
			*info = *settled
		}
	})
}

// hideMessage makes s empty if its only message is that of the held ack.
func (h heldAcksSummary) hideMessage(s *jetstream.StreamState) {
	if s.Msgs == 1 && s.FirstSeq == h.OnlySeq {
		*s = jetstream.StreamState{FirstSeq: s.LastSeq + 1, LastSeq: s.LastSeq, LastTime: s.LastTime, Consumers: s.Consumers}
	}
}
