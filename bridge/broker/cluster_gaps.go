package broker

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

// A missing file leaves a gap before or between the block files of a replica, and so do consumed messages. A node asks
// the other replicas of each held stream whether they have messages in its gaps. Unlike a comparison of message counts,
// that works while the stream is busy or has no leader. cluster_verdict.go judges the responses.

const (
	// gapSubjectPrefix is followed by the Raft ID of the responding node. It is in the system account.
	gapSubjectPrefix = "_natstomp.cluster.gaps."
	// gapCheckInterval is the time between two rounds of requests, and gapRequestTimeout limits one request.
	gapCheckInterval, gapRequestTimeout = 250 * time.Millisecond, 2 * time.Second
)

// gapRequest is sent for each held replica, by the name of its Raft group.
type gapRequest struct {
	Stream string `json:"stream"`
	// Gaps holds the first and the last sequence of each gap, in ascending order.
	Gaps [][2]uint64 `json:"gaps"`
}

// gapResponse describes one replica.
type gapResponse struct {
	HasMessages  bool   `json:"has_messages"` // in the gaps of the request
	IsChecked    bool   `json:"checked"`
	LastSeq      uint64 `json:"last"`
	RemovedCount uint64 `json:"removed"`
	LogIndex     uint64 `json:"index"` // of the last entry of the Raft log
}

// startGapChecks responds to the requests of other nodes, and checks this node's held replicas.
func (b *Broker) startGapChecks() error {
	if len(b.UncheckedGroups) > 0 {
		checkByGroup := make(map[string]*gapCheck)
		b.repeatUntilCompared(gapCheckInterval, func() { b.checkGaps(checkByGroup) })
	}
	_, err := b.SystemConn.Subscribe(gapSubjectPrefix+b.srv.Node(), b.handleGapRequests)
	return err
}

func (b *Broker) handleGapRequests(m *nats.Msg) {
	var requests map[string]gapRequest
	_ = json.Unmarshal(m.Data, &requests) // An invalid request gets an empty response.
	nodes := natsfields.RaftNodes(b.srv)
	responses := make(map[string]gapResponse)
	for group, request := range requests {
		isChecked := b.cluster.hold.isChecked(group)
		if store := natsfields.StreamStore(b.srv, request.Stream); store != nil && nodes[group] != nil {
			responses[group] = describeReplica(store, nodes[group], request.Gaps, isChecked)
		}
	}
	data, _ := json.Marshal(responses) // The map can always be encoded.
	_ = m.Respond(data)                // The other node asks again.
}

func describeReplica(store server.StreamStore, node server.RaftNode, gaps [][2]uint64, isChecked bool) gapResponse {
	var state server.StreamState
	store.FastState(&state)
	r := gapResponse{IsChecked: isChecked, LastSeq: state.LastSeq, RemovedCount: state.LastSeq - state.Msgs}
	r.LogIndex, _, _ = node.Progress()
	r.HasMessages = slices.ContainsFunc(gaps, func(gap [2]uint64) bool {
		if gap[1] < state.FirstSeq {
			return false
		}
		_, seq, err := store.LoadNextMsg(">", true, gap[0], nil)
		return err == nil && seq <= gap[1]
	})
	return r
}

// findGaps returns the gaps before and between the block files of a store.
func findGaps(store server.StreamStore) (gaps [][2]uint64, err error) {
	data, err := store.EncodedStreamState(0, false)
	if err != nil {
		return nil, err
	}
	state, err := server.DecodeStreamState(data)
	if err != nil {
		return nil, err
	}
	if state.FirstSeq > 1 {
		gaps = append(gaps, [2]uint64{1, state.FirstSeq - 1})
	}
	for _, deleted := range state.Deleted {
		if r, isBetweenFiles := deleted.(*server.DeleteRange); isBetweenFiles {
			gaps = append(gaps, [2]uint64{r.First, r.First + r.Num - 1})
		}
	}
	return gaps, nil
}

// checkGaps runs one round of requests for all held replicas, and acts on the verdicts.
func (b *Broker) checkGaps(checkByGroup map[string]*gapCheck) {
	held := make(map[server.RaftNode]*heldReplica)
	requestsByPeer := make(map[string]map[string]gapRequest)
	for stream, node := range b.cluster.hold.update() {
		r := b.inspectHeldReplica(stream, node)
		if r == nil {
			continue
		}
		held[node] = r
		for _, peer := range r.peers {
			if requestsByPeer[peer] == nil {
				requestsByPeer[peer] = make(map[string]gapRequest)
			}
			requestsByPeer[peer][node.Group()] = r.gapRequest
		}
	}
	for peer, requests := range requestsByPeer {
		responses := b.requestGaps(peer, requests)
		for node, r := range held {
			if response, exists := responses[node.Group()]; exists {
				r.responseByPeer[peer] = response
			}
		}
	}
	var shares sync.WaitGroup
	for node, r := range held {
		if checkByGroup[node.Group()] == nil {
			checkByGroup[node.Group()] = newGapCheck(time.Now())
		}
		b.applyVerdict(checkByGroup[node.Group()], node, r, &shares)
	}
	shares.Wait()
}

// inspectHeldReplica returns nil if the server has not loaded the stream yet.
func (b *Broker) inspectHeldReplica(stream string, node server.RaftNode) *heldReplica {
	store := natsfields.StreamStore(b.srv, stream)
	if store == nil {
		return nil
	}
	gaps, err := findGaps(store)
	if err != nil {
		return nil
	}
	own := describeReplica(store, node, nil, false)
	entryCount, _ := node.Size()
	return &heldReplica{
		gapRequest:     gapRequest{Stream: stream, Gaps: gaps},
		gapResponse:    own,
		id:             node.ID(),
		peers:          slices.DeleteFunc(node.PeerNames(), func(id string) bool { return id == node.ID() }),
		snapshotIndex:  own.LogIndex - min(entryCount, own.LogIndex),
		hasLeader:      hasOtherLeader(node),
		responseByPeer: make(map[string]gapResponse),
	}
}

// requestGaps returns nil if the peer does not respond.
func (b *Broker) requestGaps(peer string, requests map[string]gapRequest) (responses map[string]gapResponse) {
	ctx, cancel := context.WithTimeout(b.cluster.hold.ctx, gapRequestTimeout)
	defer cancel()
	data, _ := json.Marshal(requests) // The map can always be encoded.
	m, err := b.SystemConn.RequestWithContext(ctx, gapSubjectPrefix+peer, data)
	if err != nil || json.Unmarshal(m.Data, &responses) != nil {
		return nil
	}
	return responses
}

// applyVerdict releases a replica, or shares the logs without which the other replicas cannot lead.
func (b *Broker) applyVerdict(check *gapCheck, node server.RaftNode, r *heldReplica, shares *sync.WaitGroup) {
	hold := &b.cluster.hold
	streamMu, muByConsumer := natsfields.GroupLocks(b.srv, r.Stream)
	for consumer := range muByConsumer {
		if hasOtherLeader(consumer) {
			delete(muByConsumer, consumer)
		}
	}
	r.hasLeaderlessConsumer = len(muByConsumer) > 0
	switch check.judge(r, time.Now()) {
	case mayLead:
		hold.release(node.Group())
	case mustShareStreamLog:
		if streamMu != nil {
			shares.Go(func() { hold.shareLog(node, streamMu) })
		}
	case mustShareConsumerLogs:
		for consumer, mu := range muByConsumer {
			shares.Go(func() { hold.shareLog(consumer, mu) })
		}
	case needsMissingReplica:
		check.warnOnce.Do(func() {
			b.log.Warn("this node has crashed, and cannot lead a stream until another replica has confirmed its messages; "+
				"start the other nodes, or if they are lost, restart this node with --cluster-allow-damaged-data", "stream", r.Stream)
		})
	case mustWait:
	}
}
