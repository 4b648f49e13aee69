package stream

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/message"
)

// On external NATS, a replicated queue has its consumer in memory, because a restarted server can lose messages through
// a consumer's file (see TestServerLosesUnackedMessages). If a majority of the servers restart, such a consumer
// forgets some or all of its deliveries. It repeats them with the count 1, and until then ignores their acks.
//
// JetStream does not report that loss, but it always comes with an election. Each election therefore counts as one.

// electionCheckInterval is how long the result of [Client.LeaderSince] stays valid. After the loss of a leader, NATS
// waits at least 3 s before it elects the next one. A leader that hands over sooner passes its state on.
const electionCheckInterval = 2 * time.Second

// electionCheck is what a Stream last learned about the leader of its consumer.
type electionCheck struct {
	checkedAt             time.Time // by this node's clock
	serverTime, electedAt time.Time // by the leader's clock; zero if it did not respond
}

// coversNow reports whether no leader can have been lost since the check, or since a message was stored at storedAt.
func (c *electionCheck) coversNow(storedAt time.Time) bool {
	age := time.Since(c.checkedAt)
	if !c.serverTime.IsZero() && age < time.Minute { // The clocks can drift apart.
		age = min(age, c.serverTime.Add(age).Sub(storedAt))
	}
	return age < electionCheckInterval
}

// HasMemoryConsumer reports whether a stream that this node uses is a replicated queue on external NATS, or is about to
// become one.
func (c *Client) HasMemoryConsumer(streamName string) bool {
	st, ok := c.streams.Load(streamName)
	return ok && st.(*Stream).hasMemoryConsumer()
}

func (st *Stream) hasMemoryConsumer() bool {
	b := st.client.cfg.Broker
	return b.IsExternal() && strings.HasPrefix(st.Name, fsync.QueueStreamPrefix) && !st.IsOperatorManaged &&
		(b.Replicas() > 1 || st.Watermark.replicaCount.Load() > 1)
}

// LeaderSince returns when a queue's consumer got its leader, and the current time, both by that leader's clock. For a
// consumer without replicas, electedAt is when it was created. LeaderSince does not retry.
func (c *Client) LeaderSince(ctx context.Context, streamName string) (electedAt, serverTime time.Time, err error) {
	consumer, err := c.cfg.Broker.JS.Consumer(ctx, streamName, DurableName)
	if err != nil {
		return electedAt, serverTime, err
	}
	info := consumer.CachedInfo()
	return cmp.Or(ElectedAt(info), info.Created), info.TimeStamp, nil
}

// ElectedAt returns when a consumer got its leader, by that leader's clock. It is zero if the consumer has no replicas.
func ElectedAt(info *jetstream.ConsumerInfo) time.Time {
	if info.Cluster == nil || len(info.Cluster.Replicas) == 0 {
		return time.Time{}
	}
	return *cmp.Or(info.Cluster.LeaderSince, &info.TimeStamp) // LeaderSince is nil until the election is over.
}

// mayHaveForgotten reports whether the stream's consumer may have forgotten a delivery of the message that was stored
// at storedAt. It blocks for up to electionCheckInterval, and returns true if NATS does not respond.
func (st *Stream) mayHaveForgotten(storedAt time.Time) bool {
	if !st.hasMemoryConsumer() {
		return false
	}
	check := st.Watermark.election.Load()
	if check == nil || !check.coversNow(storedAt) {
		ctx, cancel := st.client.WithTimeout(electionCheckInterval)
		defer cancel()
		check = &electionCheck{checkedAt: time.Now()}
		var err error
		if check.electedAt, check.serverTime, err = st.client.LeaderSince(ctx, st.Name); err != nil {
			check.checkedAt = time.Now() // The next messages must not wait too.
		}
		st.Watermark.election.Store(check)
	}
	// The first election of a new queue is ignored, or a small difference of the servers' clocks would flag messages.
	isFirstLeader := check.electedAt.Sub(time.Unix(0, st.createdAtNanos.Load())) < electionCheckInterval
	return check.electedAt.IsZero() || !isFirstLeader && storedAt.Before(check.electedAt)
}

// deleteAckedAsync is called when an ack is overdue. If the consumer may have forgotten the delivery, it deletes the
// message in the background, and calls onDeleted if the message is then gone.
func (c *Client) deleteAckedAsync(ackSubject string, onDeleted func()) {
	info, _ := message.ParseAckSubject(ackSubject)
	st, ok := c.streams.Load(info.Stream)
	if !ok || !st.(*Stream).hasMemoryConsumer() {
		return
	}
	c.StartGoroutine(func() {
		if !st.(*Stream).mayHaveForgotten(info.StoredAt) {
			return // A slow disk also delays acks, and must not get more work.
		}
		ctx, cancel := c.WithTimeout(electionCheckInterval)
		defer cancel()
		isStored, err := c.isStillStored(ctx, info.Stream, AckedMessage{info.Sequence, info.StoredAt.UnixNano()})
		if isStored {
			request := map[string]any{"seq": info.Sequence, "no_erase": true}
			err = c.cfg.Broker.CallAPI(ctx, "STREAM.MSG.DELETE."+info.Stream, request, &broker.APIResponse{})
		}
		if err == nil || errors.Is(err, jetstream.ErrMsgNotFound) {
			onDeleted()
		}
	})
}
