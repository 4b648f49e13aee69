package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
)

// This file turns the snapshots, which were taken one after the other, into the state of one moment.
//
// A stream only gains messages at its end, and a removed message never returns. A pass therefore brings the copy of
// each stream up to date by adding the newer messages and noting the removed ones (changes.go). The passes are repeated
// while they get shorter. During the last one, all nodes hold back SENDs, acks, transactions and moves (hold.go).
//
// Some changes still happen during the hold: those that were in flight, automatic acks, expiry, and the trimming of
// acked messages. None of them can lose a message that moves. Its removal follows an ack that was sent after the copy
// or the result had been confirmed, and the last pass begins after all such acks.
//
// Holding the acks for the whole backup would be simpler, but queues would fill up and JetStream would redeliver.

const (
	// maxCatchUpPasses limits the passes before the hold. They also end with one that takes less than shortPassTime.
	maxCatchUpPasses, shortPassTime = 10, 50 * time.Millisecond
	// maxBytesInFlight limits the large messages that a pass requests at once. NATS closes a connection at 64 MiB.
	maxBytesInFlight = 32 << 20
)

// saveMoment completes the copies of the streams, and adds the redo stream.
func (c *creation) saveMoment(ctx context.Context) error {
	if err := c.catchUp(ctx); err != nil {
		return err
	}
	if c.cfg.Nodes == nil { // A data directory has no clients.
		return errors.Join(c.runLastPass(ctx, nil), c.saveTransactions(ctx))
	}
	if err := c.checkCanHold(ctx); err != nil {
		return err
	}
	heldAt := time.Now()
	err := c.whileHeld(ctx, c.runLastPass)
	c.cfg.Logger.Info("paused the clients for a backup", "duration_ms", time.Since(heldAt).Milliseconds())
	if err != nil {
		return err
	}
	return c.saveTransactions(ctx)
}

// catchUp runs passes until little is left for the last one.
func (c *creation) catchUp(ctx context.Context) error {
	previous := time.Duration(math.MaxInt64)
	for range maxCatchUpPasses {
		start := time.Now()
		if err := c.runPass(ctx, pass{}); err != nil {
			return err
		}
		duration := time.Since(start)
		if duration < shortPassTime || duration > previous {
			break
		}
		previous = duration
	}
	return nil
}

// pass describes one pass over the streams.
type pass struct {
	isLast bool
	// acked lists, by stream, the messages that are acked but may not be removed yet.
	acked map[string][]stream.AckedMessage
}

// runLastPass reads the state of the moment, and selects the transactions that a restore has to finish.
func (c *creation) runLastPass(ctx context.Context, nodes []holdResponse) (err error) {
	if c.CheckNotRestoring() != nil || c.cfg.Broker.DataFormat().Format != c.DataFormat {
		return refusef("a restore or a migration has begun meanwhile; repeat the backup after its end")
	}
	if c.Transactions, c.LastRedoSequence, err = c.cfg.Redo.ListRecords(); err != nil {
		return err
	}
	p := pass{isLast: true, acked: make(map[string][]stream.AckedMessage)}
	for _, node := range nodes {
		c.Transactions = slices.DeleteFunc(c.Transactions, node.Applied.Contains)
		for name, acked := range node.Acked {
			p.acked[name] = append(p.acked[name], acked...)
		}
	}
	return c.runPass(ctx, p)
}

// runPass updates the copies of all streams, including new ones, and forgets those of deleted streams.
func (c *creation) runPass(ctx context.Context, p pass) error {
	names, err := c.listMessageStreams()
	if err != nil {
		return err
	}
	// A request about one queue makes a single node send its held ack and replace its file, but a list does not.
	listed := make(map[string]*jetstream.StreamInfo)
	if !c.cfg.Broker.IsShared() {
		list, err := c.cfg.Broker.ListStreams(ctx, stream.InternalSubjects)
		if err != nil {
			return err
		}
		for _, info := range list.Streams {
			listed[info.Config.Name] = info
		}
	}
	maps.DeleteFunc(c.copies, func(name string, _ *trackedStream) bool {
		_, exists := slices.BinarySearch(names, name)
		return !exists
	})
	for _, name := range names {
		if c.copies[name] == nil {
			c.copies[name] = &trackedStream{}
		}
	}
	return stream.TryInParallel(ctx, stream.MaxParallelRequests, names, func(ctx context.Context, name string) error {
		err := c.updateCopy(ctx, p, name, listed[name])
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			*c.copies[name] = trackedStream{}
			err = c.checkIsGone(name)
		}
		if err != nil {
			return fmt.Errorf("saving stream %s: %w", name, err)
		}
		return nil
	})
}

// updateCopy updates the copy of one stream. info may be nil.
func (c *creation) updateCopy(ctx context.Context, p pass, name string, info *jetstream.StreamInfo) (err error) {
	t := c.copies[name]
	if info == nil {
		if info, err = c.findInfo(name); err != nil {
			return err
		}
	}
	kind := c.kindOf(&info.Config)
	if kind == foreignStream || storedtopic.IsUnusedStore(info) {
		*t = trackedStream{} // Restoring an unused store would only reserve storage, or conflict with the target's.
		return nil
	}
	if !info.Created.Equal(t.createdAt) || info.State.LastSeq < t.lastSeq {
		*t = trackedStream{createdAt: info.Created} // The stream is new, or has been deleted and created again.
	}
	t.kind = kind
	if kind == topicStream {
		if err := c.updateConsumers(ctx, p, t, info); err != nil {
			return err
		}
		if info, err = c.findInfo(name); err != nil { // No position may be ahead of the messages.
			return err
		}
		if !info.Created.Equal(t.createdAt) {
			return stream.ErrStreamDeleted
		}
	}
	t.Config = info.Config
	largestMessage := min(int64(info.State.Bytes), c.cfg.Broker.ControlConn.MaxPayload(), maxBytesInFlight)
	if err := c.bytesInFlight.Acquire(ctx, largestMessage); err != nil {
		return err
	}
	defer c.bytesInFlight.Release(largestMessage)
	if err := c.saveNewMessages(ctx, t, info); err != nil {
		return err
	}
	return c.noteRemovedMessages(ctx, p, t, info)
}

// findInfo returns the state of a stream according to its leader.
func (n *Node) findInfo(name string) (info *jetstream.StreamInfo, err error) {
	err = n.streams.Retry(func(ctx context.Context) error {
		info, err = stream.FromLeader(n.streams.StreamInfo(ctx, name))
		return err
	})
	return info, err
}

// saveTransactions saves the redo stream as it was during the last pass. That needs no hold, because a record stays for
// seconds after its transaction has finished.
func (c *creation) saveTransactions(ctx context.Context) error {
	if err := c.saveStream(ctx, transaction.StreamName); err != nil {
		return err
	}
	if t := c.copies[transaction.StreamName]; t != nil {
		t.Removed = []sequenceRange{{c.LastRedoSequence + 1, maxSequence}}
	}
	if len(c.Transactions) == 0 {
		return nil
	}
	remaining, _, err := c.cfg.Redo.ListRecords()
	for _, id := range c.Transactions {
		if _, exists := slices.BinarySearch(remaining, id); !exists && err == nil {
			return errors.New("a waiting transaction has finished before its record was saved; repeat the backup")
		}
	}
	return err
}
