package storedtopic

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// This file advances the checkpoints (see checkpoint.go). After an election, it lists the delivered messages above the
// checkpoint that no node has acked. The new leader must be waiting for all of them. If it is not, they are sent to the
// subscription again as copies. The last acks of a crashed node are unknown, so these can be duplicates.

const (
	// acksSubject is the subject on which the nodes answer an ackQuery with the sequences that they have acked.
	acksSubject = "_natstomp.acks"
	// maxQueriedSeqs limits the sequences in one ackQuery.
	maxQueriedSeqs = 10_000
	// A query is repeated, because a node may be reconnecting after the failure that has caused the election.
	ackQueryCount, ackQueryTimeout = 3, time.Second
	// minLeaderAge is when a new leader has counted its unacked messages.
	minLeaderAge = time.Second
)

// ackQuery asks which of a consumer's messages a node has acked. Nodes exchange it as JSON.
type ackQuery struct {
	Key  stream.ConsumerKey
	Seqs []uint64
}

// SkippedMessage is a message that NATS would never deliver to a subscription again, although it was not acked.
type SkippedMessage struct {
	Message *nats.Msg
	// Info names the message and the subscription's consumer.
	Info message.DeliveryInfo
	// Topic is where the message can be sent again, or the zero value; see Recipient.
	Topic router.Route
	// Source and Owner are as for a DeadLetterFunc.
	Source router.Route
	Owner  string
}

// answerAckQuery handles a message on acksSubject.
func (m *Manager) answerAckQuery(request *nats.Msg) {
	var query ackQuery
	if json.Unmarshal(request.Data, &query) != nil {
		return
	}
	acked := slices.DeleteFunc(query.Seqs, func(seq uint64) bool { return !m.cfg.Streams.Acks.Has(query.Key, seq) })
	if response, err := json.Marshal(acked); err == nil && len(acked) > 0 {
		_ = m.cfg.Broker.ControlConn.Publish(request.Reply, response) // The query is repeated.
	}
}

// watchCheckpoints advances the checkpoints after each Config.CheckInterval, until the node stops.
func (m *Manager) watchCheckpoints() {
	var lastErrorLogAt time.Time
	for range stream.Ticks(m.cfg.Streams.Lifetime(), m.cfg.CheckInterval) {
		ctx, cancel := m.cfg.Streams.WithTimeout(broker.ListTimeout)
		err := m.advanceCheckpoints(ctx)
		cancel()
		isTemporary := stream.IsUnavailable(err) || errors.Is(err, cluster.ErrValueChanged)
		if err != nil && !isTemporary && m.cfg.Streams.Lifetime().Err() == nil && time.Since(lastErrorLogAt) > errorLogInterval {
			lastErrorLogAt = time.Now()
			m.cfg.Logger.Warn("failed to check durable subscriptions for skipped messages; retrying", "err", err)
		}
	}
}

// SaveCheckpoints must be called before the node stops, because its acks are unknown afterwards. A failure risks only
// duplicates.
func (m *Manager) SaveCheckpoints(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, ackQueryTimeout)
	defer cancel()
	for isPending := m.cfg.Broker.IsExternal(); isPending; {
		isPending = errors.Is(m.advanceCheckpoints(ctx), cluster.ErrValueChanged)
	}
}

// advanceCheckpoints checks the durable subscriptions for skipped messages, and records the result for all nodes.
func (m *Manager) advanceCheckpoints(ctx context.Context) (err error) {
	if m.cfg.Broker.CheckReady() != nil || m.cfg.Broker.CheckDataFormat("") != nil {
		return nil
	}
	startedAt, isComplete := time.Now(), true
	logged := m.cfg.Streams.Acks.Consumers() // A consumer that is created later may be missing from the lists below.
	floors := make(map[stream.ConsumerKey]uint64)
	for _, name := range m.streamNames {
		streamErr := m.advanceStream(ctx, name, floors)
		err = errors.Join(err, streamErr)
		if streamErr != nil && !errors.Is(streamErr, cluster.ErrValueChanged) {
			isComplete = false
			logged = slices.DeleteFunc(logged, func(key stream.ConsumerKey) bool { return key.Stream == name })
		}
	}
	if isComplete {
		m.checkpoints.lastCheckAt.Store(&startedAt)
	}
	for _, key := range logged {
		floor, exists := floors[key]
		if !exists {
			floor = math.MaxUint64
		}
		m.cfg.Streams.Acks.Forget(key, floor)
	}
	return err
}

// advanceStream advances the checkpoints of one stream. It adds their previous floors to floors, because another node
// may still be checking from there.
func (m *Manager) advanceStream(ctx context.Context, name string, floors map[stream.ConsumerKey]uint64) error {
	infoCtx, cancel := context.WithTimeout(ctx, stream.APITimeout) // JetStream drops requests during an election.
	defer cancel()
	s, err := m.cfg.Broker.JS.Stream(infoCtx, name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil || !m.cfg.needsCheckpoints(s.CachedInfo()) || s.CachedInfo().State.Consumers == 0 {
		return err
	}
	saved, revision, err := m.checkpoints.load(ctx, name)
	if err != nil {
		return err
	}
	infos, err := m.cfg.listConsumers(ctx, s, isDurableConsumer)
	if err != nil {
		return err
	}
	points, errs := make([]checkpoint, len(infos)), make([]error, len(infos))
	indexes := make([]int, len(infos))
	for i, info := range infos {
		indexes[i] = i
		points[i] = m.checkpoints.find(saved, s.CachedInfo(), info)
		floors[consumerKey(info)] = points[i].Floor
		m.cfg.Streams.Acks.Merge(consumerKey(info), points[i].Acked)
	}
	stream.InParallel(indexes, func(i int) { points[i], errs[i] = m.advance(ctx, points[i], infos[i]) })
	updated := make(checkpoints, len(infos))
	wordCount := 0
	maxWords := min(maxSavedWords, int(m.cfg.Broker.ControlConn.MaxPayload()/payloadPerWord))
	for i, info := range infos {
		point := points[i]
		point.Acked = m.cfg.Streams.Acks.After(consumerKey(info), point.Floor)
		if wordCount+len(point.Acked) > maxWords {
			point.Acked = nil
		}
		wordCount += len(point.Acked)
		updated[checkpointID(info)] = point
	}
	if len(saved) != len(updated) || len(saved) > 0 && !reflect.DeepEqual(saved, updated) {
		errs = append(errs, m.checkpoints.save(ctx, name, updated, revision))
	}
	return errors.Join(errs...)
}

func consumerKey(info *jetstream.ConsumerInfo) stream.ConsumerKey {
	return stream.ConsumerKey{Stream: info.Stream, Consumer: info.Name}
}

// advance returns the checkpoint that follows old. After an error, that is old itself.
func (m *Manager) advance(ctx context.Context, old checkpoint, info *jetstream.ConsumerInfo) (checkpoint, error) {
	floor, lastSeq := stream.AckFloor(info), info.Delivered.Stream
	next := checkpoint{Floor: max(old.Floor, floor), ElectedAt: electedAtNanos(info)}
	switch isSameLeader := old.ElectedAt == next.ElectedAt; {
	case old.isTrusted(info):
		return next, nil
	case isSameLeader && floor < old.DoubtUntil, info.TimeStamp.Sub(stream.ElectedAt(info)) < minLeaderAge:
		return old, nil
	case isSameLeader:
		lastSeq = old.DoubtUntil
	}
	// The count can hide a skipped message, because it can include acked ones. The floor will reveal it then.
	isAwaited := func(seqs []uint64) bool { return len(seqs) == 0 || len(seqs) <= info.NumAckPending && seqs[0] > floor }
	unacked, err := m.findUnacked(ctx, info, old.Floor, lastSeq, isAwaited)
	switch {
	case err != nil:
		return old, err
	case !isAwaited(unacked):
		if err := m.resendSkipped(ctx, DurableKey{info.Stream, info.Name}, unacked); err != nil {
			return old, err
		}
		next.Floor = max(next.Floor, lastSeq)
	case len(unacked) > 0:
		next.Floor = unacked[0] - 1
		next.DoubtUntil = unacked[len(unacked)-1]
	}
	return next, nil
}

// findUnacked returns the sorted sequences of a consumer's messages after floor and up to lastSeq that no node has
// acked. It stops waiting for the other nodes when isEnough returns true.
func (m *Manager) findUnacked(ctx context.Context, info *jetstream.ConsumerInfo, floor, lastSeq uint64,
	isEnough func([]uint64) bool,
) (seqs []uint64, _ error) {
	key := consumerKey(info)
	d, _ := m.cfg.durableOf(info)
	err := m.scanDelivered(ctx, &d, DurableAckFloor(floor, info.Config.Metadata), lastSeq, func(msg *nats.Msg, seq uint64) {
		if !m.cfg.Streams.Acks.Has(key, seq) && !message.IsForOtherConsumer(msg.Header, info.Name) {
			seqs = append(seqs, seq)
		}
	})
	slices.Sort(seqs)
	for i := 0; i < ackQueryCount && err == nil && !isEnough(seqs); i++ {
		seqs, err = m.removeAcked(ctx, key, seqs, isEnough)
	}
	return seqs, err
}

// scanDelivered calls handle for the messages after floor and up to lastSeq that NATS has delivered to a subscription.
// It must apply the start position, because a replicated consumer reports the floor 0 until its first ack.
func (m *Manager) scanDelivered(ctx context.Context, d *Durable, floor, lastSeq uint64, handle func(*nats.Msg, uint64)) (err error) {
	switch cfg := &d.info.Config; cfg.DeliverPolicy {
	case jetstream.DeliverByStartTimePolicy:
		var olderSeq uint64
		olderSeq, err = m.cfg.lastSeqBefore(ctx, d.Stream, *cfg.OptStartTime, lastSeq)
		floor = max(floor, olderSeq)
	case jetstream.DeliverLastPolicy, jetstream.DeliverLastPerSubjectPolicy:
		if end := min(replayEnd(cfg.Metadata), lastSeq); floor < end {
			err = m.scanInitial(ctx, d, floor, end, handle)
			floor = end
		}
	}
	if err != nil {
		return err
	}
	return stream.Scan(ctx, m.cfg.Broker, d.Stream, d.filters, floor+1, lastSeq, math.MaxInt, handle)
}

// scanInitial is like scanDelivered for the messages that were the newest of their topics when a subscription was
// created. It leaves out those that have been replaced, because their copies would arrive after the newer messages.
func (m *Manager) scanInitial(ctx context.Context, d *Durable, floor, lastSeq uint64, handle func(*nats.Msg, uint64)) error {
	subjects := d.filters
	if d.info.Config.DeliverPolicy == jetstream.DeliverLastPerSubjectPolicy {
		counts, err := m.cfg.Broker.AllSubjects(ctx, d.Stream)
		if err != nil {
			return err
		}
		maps.DeleteFunc(counts, func(subject string, _ uint64) bool { return !router.AnyCovers(d.filters, subject) })
		subjects = slices.Collect(maps.Keys(counts))
	}
	var mu sync.Mutex // serializes handle
	return stream.TryInParallel(ctx, maxParallelReads, subjects, func(ctx context.Context, subject string) error {
		newest, err := m.cfg.Broker.GetFromLeader(ctx, d.Stream, map[string]any{"last_by_subj": subject})
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return nil
		}
		if err == nil && newest.Sequence > floor && newest.Sequence <= lastSeq {
			mu.Lock()
			defer mu.Unlock()
			handle(&nats.Msg{Header: newest.Header}, newest.Sequence)
		}
		return err
	})
}

// removeAcked asks all nodes once, and returns the sequences that none of them has acked.
func (m *Manager) removeAcked(ctx context.Context, key stream.ConsumerKey, seqs []uint64, isEnough func([]uint64) bool) ([]uint64, error) {
	nc := m.cfg.Broker.ControlConn
	inbox, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = inbox.Unsubscribe() }() // Unsubscribe fails only if the connection is closed.
	for chunk := range slices.Chunk(seqs, maxQueriedSeqs) {
		query, _ := json.Marshal(ackQuery{key, chunk}) // Encoding strings and numbers cannot fail.
		if err := nc.PublishRequest(acksSubject, inbox.Subject, query); err != nil {
			return nil, err
		}
	}
	for !isEnough(seqs) {
		waitCtx, cancel := context.WithTimeout(ctx, ackQueryTimeout)
		response, err := inbox.NextMsgWithContext(waitCtx)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			break
		}
		var acked []uint64
		if err == nil {
			err = json.Unmarshal(response.Data, &acked)
		}
		if err != nil {
			return nil, err
		}
		seqs = slices.DeleteFunc(seqs, func(seq uint64) bool {
			_, isAcked := slices.BinarySearch(acked, seq)
			return isAcked
		})
	}
	return seqs, ctx.Err()
}

// resendSkipped passes a subscription's messages to Config.Resend. NATS may still be waiting for some of them, and
// delivers those in their place too.
func (m *Manager) resendSkipped(ctx context.Context, key DurableKey, seqs []uint64) error {
	d, err := m.fetchDurableState(ctx, key)
	if err != nil {
		return err
	}
	matches, err := m.cfg.newMatcher(&d)
	if err != nil {
		return err
	}
	recipient, err := m.FindRecipient(key)
	if err != nil {
		return err
	}
	m.cfg.Logger.Warn("NATS may have skipped unacknowledged messages after an election; sending them again",
		"subscription", d.ID(), "name", d.Name, "messages", len(seqs))
	for _, seq := range seqs {
		stored, err := m.cfg.Broker.GetFromLeader(ctx, key.Stream, map[string]any{"seq": seq})
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			continue // The message has expired.
		}
		if err != nil {
			return err
		}
		skipped := SkippedMessage{
			Message: &nats.Msg{Subject: stored.Subject, Header: stored.Header, Data: stored.Data},
			Info:    message.DeliveryInfo{Stream: key.Stream, Consumer: key.Consumer, Sequence: seq, StoredAt: stored.Time},
			Source:  d.source(),
			Owner:   d.info.Config.Metadata[share.OwnerMetadataKey],
		}
		if topic, ok := recipient.Route(skipped.Message); ok {
			skipped.Topic = topic
		}
		if matches(skipped.Message, seq) {
			if err := m.cfg.Resend(skipped); err != nil {
				return err
			}
		}
		m.cfg.Streams.LogAck(ackSubjectOf(d.info, seq)) // The copy has taken its place.
	}
	return nil
}
