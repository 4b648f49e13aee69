package stream

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/resend"
	"github.com/natstomp/natstomp/router"
)

const (
	// existenceCheckTimeout is the timeout for one request that checks a stream or consumer.
	existenceCheckTimeout = 5 * time.Second
	// A consumer counts as deleted only after two checks have failed to find it, because a server that has just started
	// may not have loaded all consumers. consumerRecheckDelay is the time between the two checks.
	consumerRecheckDelay = 2 * time.Second
	// A stream counts as deleted only after two checks have failed to find it, and streamRecheckDelay is the time
	// between them. If another natstomp node deleted the stream, its announcement can arrive during the delay. The
	// deletion is then not reported as data loss.
	streamRecheckDelay = time.Second
	// deletionRetention is how long a Client remembers a deletion. It exceeds the age of any response from NATS.
	deletionRetention = time.Minute
	// topicResendTimeout is how long to wait for a PubAck before a message to a stored topic is sent again (see
	// EnableResend). The timeout is long to keep resends rare, because native NATS subscribers receive each resend as a
	// duplicate. The embedded cluster uses clusterTopicResendTimeout, because a stopping node can drop a message while
	// it hands the stream over, and sends must resume within 2 s.
	topicResendTimeout, clusterTopicResendTimeout = 5 * time.Second, time.Second
)

// Stream is this node's handle on a JetStream stream that it publishes to or reads from.
//
// The stream on the server can be deleted or replaced at any time, which a Stream detects by comparing creation times.
// When a publish gets no response or a pull fails, the Stream checks the server. If a stream that natstomp owns is
// missing, the Stream recreates it with EnsureExists, reports the lost messages, and resumes its publishes and
// subscriptions.
//
// Set the exported fields before first use. After that, the methods are safe for concurrent use.
type Stream struct {
	client *Client
	Name   string // name of the JetStream stream; empty if only the subject is known
	// IsOperatorManaged is true if the stream is managed outside natstomp and a destination is bound to it in the
	// configuration. Messages published through this handle must not be stored in any other stream.
	IsOperatorManaged  bool
	Watermark          Watermark
	PublishWindow      *PublishWindow
	batchSemaphore     chan struct{} // semaphore for atomic batches in flight
	fastBatchSemaphore chan struct{} // semaphore for fast batches in flight
	sender             resend.Sender
	// HasSingleSubject is true if all messages of the stream have the same subject, as in a queue. A publish then
	// ignores PubAcks that name another stream. Such a PubAck comes from a subscriber to the subject that has stored
	// the message elsewhere.
	HasSingleSubject bool
	// EnsureExists creates the stream and its consumers if they are missing. It is nil if natstomp does not own the
	// stream.
	EnsureExists func(context.Context) error
	// IdleExpiry returns how long the stream may be unused before natstomp deletes it. If the function is nil or
	// returns 0, the stream does not expire.
	IdleExpiry func() time.Duration
	// MayHoldAcks reports whether count acked messages, whose bodies have the given total size, may stay in the stream
	// for a moment (see heldAcks). areOldest reports whether they are known to be its oldest messages. MayHoldAcks is
	// nil unless the stream is a queue of the embedded server.
	MayHoldAcks func(count, bodyBytes int, areOldest func() bool) bool
	// OnPublished, if not nil, is called with the messages of each publish that has ended, even if it has failed. It
	// must not block.
	OnPublished func([]*nats.Msg)
	// copyForResend returns a copy of a message that is marked as a repeat, so that subscribers can drop it. The copy
	// is sent instead of the original when a publish is retried. After a reconnect, the unmarked original is sent,
	// because subscribers may have missed it. copyForResend may be nil.
	copyForResend func(*nats.Msg) *nats.Msg

	// See Totals for the fields in this group.
	storedCount, removedCount, expiredCount atomic.Uint64
	removalCount                            atomic.Int32
	hasStoredTTL                            atomic.Bool

	lastAckedSeq            atomic.Uint64 // sequence in the latest PubAck
	existenceCheckRunning   atomic.Bool   // verifyExistsAsync is running
	watermarkRefreshRunning atomic.Bool   // refreshWatermarkAsync is running
	createdAtNanos          atomic.Int64  // creation time of the stream in Unix nanoseconds; 0 if unknown
	// connGenerationWhenLastSeen is the value of the control connection's reconnect counter when the stream was last
	// seen to exist. If the counter has changed since, this node was disconnected and may have missed the announcement
	// of the stream's deletion.
	connGenerationWhenLastSeen atomic.Uint64
	deletedAtNanos             atomic.Int64 // when a node announced that it deletes the stream, in Unix nanoseconds
	recreatedAtNanos           atomic.Int64 // when this node noticed that the stream was recreated, in Unix nanoseconds

	subscribers    sync.Map // set of subscriber values that read from the stream
	abandonedPulls abandonedPulls
	heldAcks       heldAcks
	// unconfirmedBatches maps the ID of a fast batch to a channel that is closed when its messages may be delivered.
	unconfirmedBatches sync.Map

	mu       sync.Mutex
	subjects []string // guarded by mu; the stream's subjects, as last passed to SetSubjects
}

// subscriber is a subscription that reads from a stream.
type subscriber interface {
	// resubscribe signals that open pulls are lost, because the connection, the stream or its server has changed. It
	// does not block.
	resubscribe()
	// Wake makes the subscription check whether it can pull. It does not block.
	Wake()
	// reportFailure reports that the stream no longer exists.
	reportFailure(err error)
}

// NewStream returns a handle for the named stream. It does not contact NATS; call EnsureExists or MarkExists next.
func NewStream(c *Client, name string) *Stream {
	st := &Stream{
		client:             c,
		Name:               name,
		heldAcks:           heldAcks{isCluster: c.cfg.Broker.IsCluster()},
		batchSemaphore:     make(chan struct{}, maxBatchesInFlight),
		fastBatchSemaphore: make(chan struct{}, maxFastBatchesInFlight),
	}
	st.PublishWindow = newPublishWindow(st.fetchInfo, c.cfg.Broker.HurrySyncs, c.cfg.PublishTimeout)
	st.PublishWindow.Queue = "stream " + name
	if watermark, ok := c.savedMaxDeliveredSeqs.LoadAndDelete(name); ok {
		st.Watermark.Raise(watermark.(uint64))
	}
	st.sender = resend.Sender{
		Scheduler:  c.scheduler,
		Conn:       c.cfg.Broker.DataConn,
		Idempotent: c.cfg.Broker.IsShared(),
		OnStall:    st.verifyExistsAsync,
	}
	return st
}

// EnableResend makes the stream resend a message whose PubAck does not arrive, even on a single node. Streams of
// stored topics need this, because they can miss a message while their list of subjects is being updated.
//
// The topic's live subscribers receive the resent message too. copyForResend must therefore return a copy that they can
// recognize as a repeat.
func (st *Stream) EnableResend(copyForResend func(*nats.Msg) *nats.Msg) {
	st.copyForResend, st.sender.Idempotent, st.sender.ResponseTimeout = copyForResend, true, topicResendTimeout
	if st.client.cfg.Broker.IsCluster() {
		st.sender.ResponseTimeout = clusterTopicResendTimeout
	}
}

// IsKnownToExist reports whether the stream existed when this node last checked.
func (st *Stream) IsKnownToExist() bool { return st.createdAtNanos.Load() != 0 }

// SetCreationTime records the stream's creation time from info. Unlike MarkExists, it does not register the stream with
// the Client.
func (st *Stream) SetCreationTime(info *jetstream.StreamInfo) {
	st.createdAtNanos.Store(info.Created.UnixNano())
	st.refreshDeletionTime() // The stream may have been deleted since info was fetched.
}

// ExpectDeletion records that a natstomp node is deleting the named stream. It covers the handles that the caller
// cannot reach, because they were just replaced or are about to be created.
func (c *Client) ExpectDeletion(streamName string) {
	now := time.Now().UnixNano()
	c.recentDeletions.Store(streamName, now)
	time.AfterFunc(deletionRetention, func() { c.recentDeletions.CompareAndDelete(streamName, now) })
}

// refreshDeletionTime updates deletedAtNanos from the Client's recent deletions, and returns it.
func (st *Stream) refreshDeletionTime() int64 {
	if nanos, ok := st.client.recentDeletions.Load(st.Name); ok {
		st.deletedAtNanos.Store(nanos.(int64))
	}
	return st.deletedAtNanos.Load()
}

// ExpectDeletion records that a natstomp node is deleting the stream, so that its disappearance is not reported as data
// loss.
func (st *Stream) ExpectDeletion() {
	st.client.ExpectDeletion(st.Name)
	st.refreshDeletionTime()
	st.resetSequenceTracking(st.createdAtNanos.Load())
}

// SetDeleted records that natstomp has deleted the stream. From then on, this handle accepts no new publishes or
// subscriptions. Callers must look the stream up again.
func (st *Stream) SetDeleted() {
	st.client.streams.CompareAndDelete(st.Name, st) // Keep the entry if a newer Stream has taken over the name.
	st.PublishWindow.markDeleted()
}

// forEachSubscriber calls f for every subscription that reads from the stream.
func (st *Stream) forEachSubscriber(f func(subscriber)) {
	st.subscribers.Range(func(sub, _ any) bool {
		f(sub.(subscriber))
		return true
	})
}

// Resubscribe makes all subscriptions abandon their open pulls and pull again.
func (st *Stream) Resubscribe() { st.forEachSubscriber(subscriber.resubscribe) }

// RefreshInfo asks the server for the current info of a stream that this node has found before. It returns nil, nil if
// the stream was never found or no longer exists. If one of natstomp's own streams was deleted from outside,
// RefreshInfo also reports the data loss.
func (st *Stream) RefreshInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	createdAtNanos := st.createdAtNanos.Load()
	if createdAtNanos == 0 {
		return nil, nil
	}
	info, err := st.client.StreamInfo(ctx, st.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		st.client.Sleep(streamRecheckDelay)
		if st.client.isStopping() {
			return nil, ErrStopped
		}
		info, err = st.client.StreamInfo(ctx, st.Name)
	}
	if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return info, err
	}
	if st.EnsureExists != nil {
		// Report the missing stream as data loss, unless natstomp itself deleted it. Nodes announce their deletions,
		// and deletedAtNanos is the time of the last announcement. This node may have missed an announcement while it
		// was disconnected. After a reconnect, a stream with an idle expiry is therefore assumed to have expired.
		mayHaveExpired := st.IdleExpiry != nil && st.IdleExpiry() > 0 && st.connGenerationWhenLastSeen.Load() != st.client.cfg.Broker.ControlConn.ReconnectGeneration()
		if st.resetSequenceTracking(createdAtNanos) && !mayHaveExpired && createdAtNanos > st.refreshDeletionTime() {
			st.client.reportDataLoss(st.Name, "recreating a stream that was deleted from NATS; its messages are lost")
		}
	}
	return nil, nil
}

// fetchInfo asks the server for the stream's current info. It recreates a missing stream if natstomp owns it.
func (st *Stream) fetchInfo() (info *jetstream.StreamInfo, err error) {
	err = st.client.Retry(func(ctx context.Context) (err error) {
		info, err = st.client.StreamInfo(ctx, st.Name)
		if errors.Is(err, jetstream.ErrStreamNotFound) && st.EnsureExists != nil {
			if err = st.EnsureExists(ctx); err == nil {
				info, err = st.client.StreamInfo(ctx, st.Name)
			}
		}
		return err
	})
	return info, err
}

func (c *Client) reportDataLoss(streamName, logMessage string) {
	c.lostStreamCount.Add(1)
	c.cfg.OnDataLoss(streamName)
	c.log.Warn(logMessage, "stream", streamName)
	c.cfg.AuditLogger.Warn("stream.lost", "stream", streamName)
}

// resetSequenceTracking forgets the sequence numbers recorded for a deleted stream, because a recreated stream starts
// again at sequence 1. createdAtNanos is the creation time of the deleted stream. resetSequenceTracking returns false
// if the state of that stream was already reset.
func (st *Stream) resetSequenceTracking(createdAtNanos int64) bool {
	if createdAtNanos == 0 || !st.createdAtNanos.CompareAndSwap(createdAtNanos, 0) {
		return false
	}
	st.Watermark.sequence.Store(0)
	st.lastAckedSeq.Store(0)
	return true
}

// MarkExists records that the stream exists, and registers it with the Client. If the stream's creation time has
// changed, the subscriptions start pulling again.
func (st *Stream) MarkExists(info *jetstream.StreamInfo) {
	createdAtNanos := info.Created.UnixNano()
	if previousCreatedAtNanos := st.createdAtNanos.Load(); previousCreatedAtNanos != createdAtNanos {
		if previousCreatedAtNanos != 0 {
			st.resetSequenceTracking(previousCreatedAtNanos) // Another node or an operator has recreated the stream.
		}
		st.createdAtNanos.Store(createdAtNanos)
		st.recreatedAtNanos.Store(time.Now().UnixNano())
		defer st.Resubscribe()
	}
	st.Watermark.raiseIfRestored(info.Config.Metadata)
	connGeneration := st.client.cfg.Broker.ControlConn.ReconnectGeneration()
	st.connGenerationWhenLastSeen.Store(connGeneration)
	if st.client.cfg.Broker.IsShared() {
		st.Watermark.replicaCount.Store(int32(info.Config.Replicas))
		if connGeneration == st.client.connGenerationAtStartup.Load() {
			// This node has not reconnected since startup, so JetStream's delivery counts are trusted. Mark the
			// redelivery watermark as up to date, which lets subscriptions pull. The swap has no effect if
			// invalidateWatermark has already recorded a possible server restart.
			st.Watermark.connGenerationAtUpdate.CompareAndSwap(0, connGeneration+connGenerationOffset)
		}
	}
	st.client.streams.Store(st.Name, st)
}

// recordAckedSeq records the stream sequence from a PubAck, and uses it to detect lost messages. The sequence normally
// increases with each PubAck. If it goes backward in a single-replica stream that was not recreated, the server has
// restarted with older data. recordAckedSeq reports that as data loss.
func (st *Stream) recordAckedSeq(sequence uint64) {
	if st.lastAckedSeq.Swap(sequence) < sequence || st.Watermark.replicaCount.Load() != 1 {
		return
	}
	createdAtNanos := st.createdAtNanos.Load()
	st.client.StartGoroutine(func() {
		ctx, cancel := st.client.WithTimeout(existenceCheckTimeout)
		defer cancel()
		if info, err := st.client.StreamInfo(ctx, st.Name); err == nil && info.Created.UnixNano() == createdAtNanos {
			st.client.reportDataLoss(st.Name, "stream has lost messages that NATS had confirmed as stored")
		}
	})
}

// verifyExistsAsync checks in the background that the stream exists, and recreates it if necessary (see verifyExists).
// It then resumes the waiting publishes, or fails them if the stream cannot be recreated. It does nothing if a check is
// already running.
func (st *Stream) verifyExistsAsync() {
	if st.Name == "" || !st.existenceCheckRunning.CompareAndSwap(false, true) {
		return
	}
	st.client.StartGoroutine(func() {
		defer st.forEachSubscriber(subscriber.Wake)
		defer st.existenceCheckRunning.Store(false)
		err := st.verifyExists()
		switch {
		case err == nil:
			st.sender.Resume(time.Unix(0, st.recreatedAtNanos.Load()))
		case isRetryableAPIError(err) || st.client.isStopping():
			st.client.log.Debug("failed to check whether stream exists", "stream", st.Name, "err", err)
			st.client.Sleep(pullRetryDelay)
		default:
			st.sender.FailAll(err) // The stream cannot be recreated.
		}
	})
}

// verifyExists checks that the stream exists, and recreates a missing stream if natstomp owns it. If any other stream
// is missing, verifyExists fails its publishes and subscriptions, and returns ErrBindingNotFound or ErrNoStream. Any
// other error means that the check itself failed.
func (st *Stream) verifyExists() error {
	if st.EnsureExists != nil && st.client.cfg.Broker.IsShared() {
		// JetStream drops requests during an election, and subscriptions do not pull meanwhile. The callers try again.
		return st.client.callAPIOnce(st.client.lifetimeCtx, existenceCheckTimeout, st.EnsureExists)
	}
	ctx, cancel := st.client.WithTimeout(max(2*existenceCheckTimeout, st.client.cfg.PublishTimeout))
	defer cancel()
	if st.EnsureExists != nil {
		return st.EnsureExists(ctx)
	}
	info, err := st.RefreshInfo(ctx)
	switch {
	case err != nil:
		return err
	case info == nil:
		st.sender.FailAll(st.notFoundError())
		st.forEachSubscriber(func(sub subscriber) { sub.reportFailure(st.notFoundError()) })
		return st.notFoundError()
	}
	st.MarkExists(info)
	return nil
}

// notFoundError returns the error to report when the stream does not exist.
func (st *Stream) notFoundError() error {
	if st.IsOperatorManaged {
		return ErrBindingNotFound
	}
	return ErrNoStream
}

// SetSubjects records the current subjects of a stream of stored topics. The stream may have missed publishes while its
// subjects were changing, so after a change unconfirmed publishes are resent sooner than usual.
//
// If a subject was removed, pending publishes to it will never get a PubAck. They must still reach the topic's live
// subscribers, so they are completed as core NATS messages. A message that was sent since the last reconnect is
// confirmed by flushing the connection. Any other message is sent again.
func (st *Stream) SetSubjects(subjects []string) {
	st.mu.Lock()
	changed := !slices.Equal(st.subjects, subjects)
	st.subjects = subjects
	st.mu.Unlock()
	if changed {
		st.sender.MarkSendsPossiblyLost()
	}
	conn, corePublisher := st.client.cfg.Broker.DataConn, st.client.NewCorePublisher()
	publishesToRemovedSubjects := st.sender.Remove(func(item resend.Resendable) bool {
		subject := item.(*publishBatch).msgs[0].Subject
		return !router.AnyCovers(subjects, subject)
	})
	for _, item := range publishesToRemovedSubjects {
		b := item.(*publishBatch)
		sendOverCoreNATS := func() { corePublisher.SendConfirmed(b.msgs[0], b.Deadline, b.Complete) }
		if connGeneration := conn.ReconnectGeneration(); b.WasInFlight() && b.connGenerationAtSend.Load() == connGeneration+1 {
			conn.ConfirmPublishAsync(connGeneration, func(err error) {
				if isDisconnected(err) {
					sendOverCoreNATS()
					return
				}
				b.Complete(err)
			})
			continue
		}
		sendOverCoreNATS()
	}
}
