package storedtopic

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// A restarted server of an external NATS cluster can lose a consumer's deliveries (see TestServerLosesUnackedMessages).
// If it then becomes the consumer's leader, it takes those messages for acked. natstomp sees only the election.
//
// The nodes therefore share a checkpoint for each durable subscription. It follows the ack floor while the leader stays
// the same. After an election, the trimmer deletes nothing above the checkpoint until the messages there have been
// compared with the acks that the nodes have sent (skipped.go).
//
// Resetting the consumer after each election would be simpler. But it would repeat acked messages, and apply their
// COMMITs twice, at every restart of a server.

const (
	// checkpointKeyPrefix and the name of a stream form the key of its checkpoints; see cluster.Locker.Load.
	checkpointKeyPrefix = "checkpoints."
	// A consumer gets its first leader within firstElectionDuration, and its first checkpoint within maxUncheckedAge.
	firstElectionDuration, maxUncheckedAge = 500 * time.Millisecond, time.Minute
	// maxSavedWords limits the size of all checkpoint.Acked of a stream to about 100 KB. Further acks risk duplicates.
	maxSavedWords = 8_192
	// The checkpoints of a stream are one NATS message. payloadPerCheckpoint is the part of max_payload that each
	// needs, with its share of the saved acks. payloadPerWord limits those acks if max_payload is less than 1 MiB.
	payloadPerCheckpoint, payloadPerWord = 48, 128
)

// checkpoint is what is known about a consumer. It is stored with encoding/gob.
type checkpoint struct {
	// Floor is a sequence up to which NATS has skipped no message.
	Floor uint64
	// ElectedAt is when the leader that was last checked was elected, in Unix nanoseconds.
	ElectedAt int64
	// DoubtUntil, if not 0, is the last message that was unacked at that check. Floor stays until it is passed.
	DoubtUntil uint64
	// Acked holds the known acks above Floor, so that they outlast their node.
	Acked stream.SequenceSet
}

// checkpoints holds the checkpoints of a stream by the result of checkpointID. The IDs are short, because all
// checkpoints must fit into one message.
type checkpoints map[uint64]checkpoint

func checkpointID(info *jetstream.ConsumerInfo) uint64 {
	h := fnv.New64a()
	_, _ = fmt.Fprint(h, info.Name, " ", info.Created.UnixNano()) // A hash does not fail.
	return h.Sum64()
}

func electedAtNanos(info *jetstream.ConsumerInfo) int64 {
	if electedAt := stream.ElectedAt(info); !electedAt.IsZero() {
		return electedAt.UnixNano()
	}
	return 0
}

// isTrusted reports whether the ack floor in info can be believed.
func (c checkpoint) isTrusted(info *jetstream.ConsumerInfo) bool {
	return c.ElectedAt == electedAtNanos(info) && c.DoubtUntil == 0
}

// needsCheckpoints reports whether the consumers of a stream are replicated on external NATS, or are about to be.
func (c *Config) needsCheckpoints(info *jetstream.StreamInfo) bool {
	return c.Broker.IsExternal() && max(info.Config.Replicas, c.Broker.Replicas()) > 1
}

// maxCheckpoints returns how many durable subscriptions of a stream can have a checkpoint, or 0 if none needs one.
func (c *Config) maxCheckpoints() int {
	if !c.Broker.IsExternal() || c.Broker.Replicas() <= 1 {
		return 0
	}
	return int(c.Broker.ControlConn.MaxPayload() / payloadPerCheckpoint)
}

// checkpointStore reads and writes the checkpoints of all streams. It is safe for concurrent use.
type checkpointStore struct {
	cfg *Config
	// lastCheckAt is when the node last checked and saved all checkpoints, or else when it started.
	lastCheckAt atomic.Pointer[time.Time]
}

func (c *checkpointStore) load(ctx context.Context, streamName string) (saved checkpoints, revision uint64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, stream.APITimeout)
	defer cancel()
	value, revision, err := c.cfg.Locker.Load(ctx, checkpointKeyPrefix+streamName)
	if len(value) > 0 {
		err = gob.NewDecoder(bytes.NewReader(value)).Decode(&saved)
	}
	return saved, revision, err
}

func (c *checkpointStore) save(ctx context.Context, streamName string, updated checkpoints, revision uint64) error {
	var value bytes.Buffer
	if err := gob.NewEncoder(&value).Encode(updated); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stream.APITimeout)
	defer cancel()
	return c.cfg.Locker.Save(ctx, checkpointKeyPrefix+streamName, value.Bytes(), revision)
}

// find returns the checkpoint of a consumer of the stream st. A consumer without one is believed, because its
// acks are unknown. The exception is a new consumer that has had a second election already. A consumer stays new while
// an outage keeps this node from saving checkpoints.
func (c *checkpointStore) find(saved checkpoints, st *jetstream.StreamInfo, info *jetstream.ConsumerInfo) checkpoint {
	if point, ok := saved[checkpointID(info)]; ok {
		return point
	}
	isNew := info.TimeStamp.Sub(info.Created) < maxUncheckedAge+time.Since(*c.lastCheckAt.Load())
	if isNew && stream.ElectedAt(info).Sub(info.Created) > firstElectionDuration {
		restoredSeq, _ := strconv.ParseUint(st.Config.Metadata[stream.RestoredMetadataKey], 10, 64) // A missing entry gives 0.
		return checkpoint{Floor: max(restoredSeq, max(info.Config.OptStartSeq, 1)-1)}
	}
	return checkpoint{Floor: stream.AckFloor(info), ElectedAt: electedAtNanos(info)}
}

// DoubtFinder reports whether the ack floor of a consumer may be too high. It then also returns a floor that is not.
type DoubtFinder func(*jetstream.ConsumerInfo) (floor uint64, isInDoubt bool)

// LoadDoubts returns the DoubtFinder for the named consumers of a stream.
func (m *Manager) LoadDoubts(ctx context.Context, streamName string, names []string) (DoubtFinder, error) {
	if !m.cfg.Broker.IsExternal() || !slices.Contains(m.streamNames, streamName) || !slices.ContainsFunc(names, isDurableConsumer) {
		return hasNoDoubt, nil
	}
	info, err := m.cfg.Streams.StreamInfo(ctx, streamName)
	if err != nil {
		return nil, err
	}
	return m.checkpoints.loadDoubts(ctx, info)
}

func hasNoDoubt(*jetstream.ConsumerInfo) (uint64, bool) { return 0, false }

func (c *checkpointStore) loadDoubts(ctx context.Context, st *jetstream.StreamInfo) (DoubtFinder, error) {
	if !c.cfg.needsCheckpoints(st) {
		return hasNoDoubt, nil
	}
	saved, _, err := c.load(ctx, st.Config.Name)
	return func(info *jetstream.ConsumerInfo) (uint64, bool) {
		point := c.find(saved, st, info)
		return point.Floor, isDurableConsumer(info.Name) && !point.isTrusted(info)
	}, err
}

// limitToCheckpoints lowers the floors of the subscriptions whose leader has not been checked.
func (r *trimRound) limitToCheckpoints() error {
	findDoubt, err := r.stream.checkpoints.loadDoubts(r.ctx, r.info)
	for i := range r.subs {
		s := &r.subs[i]
		if floor, isInDoubt := findDoubt(s.info); isInDoubt {
			s.floor = min(s.floor, floor)
			s.isInDoubt = true
		}
	}
	return err
}
