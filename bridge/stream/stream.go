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
	// checkTimeout is the timeout for one request that checks a stream or consumer.
	checkTimeout = 5 * time.Second
	// consumerRecheckDelay is the time between the two checks that must both fail before a consumer counts as deleted.
	// A server that has just started may not have loaded all consumers yet.
	consumerRecheckDelay = 2 * time.Second
	// streamRecheckDelay is the time between the two checks that must both fail before a stream counts as deleted. A
	// node that deletes a stream announces that to the other nodes, and the delay leaves time for the announcement to
	// arrive.
	streamRecheckDelay = time.Second
	// topicResendTimeout is how long to wait for a PubAck before resending a message to a stream of stored topics (see
	// EnableResend). The timeout is long because native subscribers receive every copy.
	topicResendTimeout = 5 * time.Second
)

// Stream is this node's handle on a JetStream stream that it publishes to or reads from.
//
// The stream on the server can be deleted or replaced at any time, which a Stream detects by comparing creation times.
// When a publish gets no response or a pull fails, the Stream checks the server. If a stream that natstomp owns is
// missing, the Stream recreates it with Ensure, reports the lost messages, and resumes its publishes and subscriptions.
//
// Set the exported fields before first use. After that, the methods are safe for concurrent use.
type Stream struct {
	client *Client
	Name   string // name of the JetStream stream; empty if only the subject is known
	// Bound is true for an existing stream that a destination is bound to and that natstomp does not own. Publishes
	// must be stored in exactly this stream.
	Bound      bool
	Watermark  Watermark
	Window     *Window
	batchSlots chan struct{} // semaphore for atomic batches in flight
	sender     resend.Sender
	// SingleSubject is true if all messages of the stream have the same subject. A PubAck that names another
	// stream is then ignored, since it comes from a subscriber that stored the message elsewhere.
	SingleSubject bool
	// Ensure creates the stream and its consumers if they are missing. It is nil if natstomp does not own the stream.
	Ensure func(context.Context) error
	// IdleExpiry returns how long the stream may be unused before natstomp deletes it. If the function is nil or
	// returns 0, the stream does not expire.
	IdleExpiry func() time.Duration
	// copyForResend returns a copy of a message, with a flag that marks the copy as a repeat. The copy is published in
	// place of the original when a message is sent again without a reconnect in between. copyForResend may be nil.
	copyForResend func(*nats.Msg) *nats.Msg

	lastAckedSeq            atomic.Uint64 // stream sequence in the latest PubAck; tracked only if sender.Idempotent
	verifyRunning           atomic.Bool   // verifyAsync is running
	watermarkRefreshRunning atomic.Bool   // refreshWatermarkAsync is running
	createdAt               atomic.Int64  // creation time of the stream in Unix nanoseconds; 0 if unknown
	// lastSeenGeneration is the number of times that the control connection had connected when the stream was last seen
	// to exist. If that number has changed, this node may have missed the stream's deletion.
	lastSeenGeneration atomic.Uint64
	deletedAt          atomic.Int64 // when a node announced that it deletes the stream, in Unix nanoseconds
	replacedAt         atomic.Int64 // when this node noticed that the stream was recreated, in Unix nanoseconds

	subs sync.Map // set of subscriber values that read from the stream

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
	// reportLost reports that the stream no longer exists.
	reportLost(err error)
}

// NewStream returns a handle for the named stream. It does not contact NATS; call Ensure or MarkExists next.
func NewStream(c *Client, name string) *Stream {
	st := &Stream{
		client:     c,
		Name:       name,
		Window:     newWindow(maxWindowMessages, maxWindowBytes),
		batchSlots: make(chan struct{}, maxBatchesInFlight),
	}
	if watermark, ok := c.savedMaxDeliveredSeqs.LoadAndDelete(name); ok {
		st.Watermark.Raise(watermark.(uint64))
	}
	st.sender = resend.Sender{
		Scheduler:  c.scheduler,
		Conn:       c.cfg.Broker.Data,
		Idempotent: c.cfg.Broker.External(),
		OnStall:    st.verifyAsync,
	}
	return st
}

// EnableResend makes the stream resend unconfirmed messages even on the embedded server. It is for streams of stored
// topics, which can miss a message while their subjects change. Topic subscribers see every transmission. copyForResend
// must therefore return a copy of the message that subscribers can recognize as a repeat.
func (st *Stream) EnableResend(copyForResend func(*nats.Msg) *nats.Msg) {
	st.copyForResend, st.sender.Idempotent, st.sender.ResponseTimeout = copyForResend, true, topicResendTimeout
}

// IsKnown reports whether the stream existed when this node last checked.
func (st *Stream) IsKnown() bool { return st.createdAt.Load() != 0 }

// SetCreated records the stream's creation time from info. Unlike MarkExists, it does not register the stream with the
// Client.
func (st *Stream) SetCreated(info *jetstream.StreamInfo) { st.createdAt.Store(info.Created.UnixNano()) }

// ExpectDeletion records that a natstomp node is deleting the stream, so that its disappearance is not reported as data
// loss.
func (st *Stream) ExpectDeletion() {
	st.deletedAt.Store(time.Now().UnixNano())
	st.resetState(st.createdAt.Load())
}

// SetDeleted records that natstomp has deleted the stream. From then on, this handle accepts no new publishes or
// subscriptions. Callers must look the stream up again.
func (st *Stream) SetDeleted() {
	st.client.streams.CompareAndDelete(st.Name, st) // Keep the entry if a newer Stream has taken over the name.
	st.Window.markDeleted()
}

// forEachSubscriber calls f for every subscription that reads from the stream.
func (st *Stream) forEachSubscriber(f func(subscriber)) {
	st.subs.Range(func(sub, _ any) bool {
		f(sub.(subscriber))
		return true
	})
}

// Resubscribe makes all subscriptions abandon their open pulls and pull again.
func (st *Stream) Resubscribe() { st.forEachSubscriber(subscriber.resubscribe) }

// Recheck returns the current info of a stream that this node has found before. It returns nil, nil if the stream was
// never found or has disappeared. If a stream that natstomp owns has disappeared without natstomp deleting it, Recheck
// reports the data loss.
func (st *Stream) Recheck(ctx context.Context) (*jetstream.StreamInfo, error) {
	created := st.createdAt.Load()
	if created == 0 {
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
	if st.Ensure != nil {
		// A missing stream is reported as data loss unless natstomp deleted it. That is the case if a node announced
		// the deletion after the stream was created. It may also be the case if the stream can expire and this node was
		// disconnected, because the node would then have missed the announcement.
		mayHaveExpired := st.IdleExpiry != nil && st.IdleExpiry() > 0 && st.lastSeenGeneration.Load() != st.client.cfg.Broker.Control.Generation()
		if st.resetState(created) && !mayHaveExpired && created > st.deletedAt.Load() {
			st.client.reportLoss(st.Name, "a stream was deleted on NATS and is made anew; what was in it is lost")
		}
	}
	return nil, nil
}

func (c *Client) reportLoss(stream, message string) {
	c.lostStreams.Add(1)
	c.log.Warn(message, "stream", stream)
	c.cfg.Audit.Warn("stream.lost", "stream", stream)
}

// resetState forgets all sequence numbers recorded for the stream, because a recreated stream starts again at sequence
// 1. created is the creation time of the old stream. resetState returns false if that stream's state has already been
// cleared.
func (st *Stream) resetState(created int64) bool {
	if created == 0 || !st.createdAt.CompareAndSwap(created, 0) {
		return false
	}
	st.Watermark.sequence.Store(0)
	st.lastAckedSeq.Store(0)
	return true
}

// MarkExists records that the stream exists, and registers it with the Client. If the stream's creation time has
// changed, the subscriptions start pulling again.
func (st *Stream) MarkExists(info *jetstream.StreamInfo) {
	created := info.Created.UnixNano()
	if previousCreated := st.createdAt.Load(); previousCreated != created {
		if previousCreated != 0 {
			st.resetState(previousCreated) // Another node or an operator has recreated the stream.
		}
		st.createdAt.Store(created)
		st.replacedAt.Store(time.Now().UnixNano())
		defer st.Resubscribe()
	}
	generation := st.client.cfg.Broker.Control.Generation()
	st.lastSeenGeneration.Store(generation)
	if st.client.cfg.Broker.External() {
		st.Watermark.replicas.Store(int32(info.Config.Replicas))
		if generation == st.client.trustedGeneration.Load() {
			// This node has not reconnected since startup, so JetStream's delivery counts can be trusted and the
			// watermark is marked as up to date. If invalidateWatermark was called earlier, the swap fails and the
			// watermark stays invalid.
			st.Watermark.validGeneration.CompareAndSwap(0, generation+validGenerationBase)
		}
	}
	st.client.streams.Store(st.Name, st)
}

// recordAckedSeq records the stream sequence from a PubAck. Sequences normally increase, unless the stream was
// recreated. Any other step backward means that the stream's only server restarted with older data, which is reported
// as data loss.
func (st *Stream) recordAckedSeq(sequence uint64) {
	if st.lastAckedSeq.Swap(sequence) < sequence || st.Watermark.replicas.Load() != 1 {
		return
	}
	created := st.createdAt.Load()
	st.client.Launch(func() {
		ctx, cancel := st.client.WithTimeout(checkTimeout)
		defer cancel()
		if info, err := st.client.StreamInfo(ctx, st.Name); err == nil && info.Created.UnixNano() == created {
			st.client.reportLoss(st.Name, "a stream ends before what it had confirmed; what is missing is lost")
		}
	})
}

// verifyAsync runs verify in the background, unless it is already running, and then resumes or fails the waiting
// publishes. It does not block.
func (st *Stream) verifyAsync() {
	if st.Name == "" || !st.verifyRunning.CompareAndSwap(false, true) {
		return
	}
	st.client.Launch(func() {
		defer st.forEachSubscriber(subscriber.Wake)
		defer st.verifyRunning.Store(false)
		err := st.verify()
		switch {
		case err == nil:
			st.sender.Resume(time.Unix(0, st.replacedAt.Load()))
		case isRetryableAPIError(err) || st.client.isStopping():
			st.client.log.Debug("a stream could not be looked at", "stream", st.Name, "err", err)
			st.client.Sleep(pullRetryDelay)
		default:
			st.sender.FailAll(err) // The stream cannot be recreated.
		}
	})
}

// verify checks that the stream exists. If a stream that natstomp owns is missing, verify recreates it. If a stream
// that natstomp does not own is missing, verify fails its publishes and subscriptions with the result of notFoundError,
// and returns that error. Any other error means that the check itself failed.
func (st *Stream) verify() error {
	ctx, cancel := st.client.WithTimeout(max(2*checkTimeout, st.client.cfg.PublishTimeout))
	defer cancel()
	if st.Ensure != nil {
		return st.Ensure(ctx)
	}
	info, err := st.Recheck(ctx)
	switch {
	case err != nil:
		return err
	case info == nil:
		st.sender.FailAll(st.notFoundError())
		st.forEachSubscriber(func(sub subscriber) { sub.reportLost(st.notFoundError()) })
		return st.notFoundError()
	}
	st.MarkExists(info)
	return nil
}

// notFoundError returns the error to report when the stream does not exist.
func (st *Stream) notFoundError() error {
	if st.Bound {
		return ErrBindingNotFound
	}
	return ErrNoStream
}

// SetSubjects records the current subjects of a stream of stored topics. If the subjects have changed, the server may
// have missed recent publishes, so those are resent sooner.
//
// A pending publish on a subject that the stream no longer has will never get a PubAck, but must still reach the
// topic's live subscribers. If it was sent since the last reconnect, a flush of the connection confirms it. Otherwise
// it is sent again over core NATS.
func (st *Stream) SetSubjects(subjects []string) {
	st.mu.Lock()
	changed := !slices.Equal(st.subjects, subjects)
	st.subjects = subjects
	st.mu.Unlock()
	if changed {
		st.sender.SuspectLoss()
	}
	conn, corePublisher := st.client.cfg.Broker.Data, st.client.NewCorePublisher()
	unstorablePublishes := st.sender.Remove(func(item resend.Item) bool {
		subject := item.(*batch).msgs[0].Subject
		return !slices.ContainsFunc(subjects, func(filter string) bool { return router.Covers(filter, subject) })
	})
	for _, item := range unstorablePublishes {
		b := item.(*batch)
		send := func() {
			corePublisher.sender.Send(&corePublish{Entry: resend.Entry{Deadline: b.Deadline}, msg: b.msgs[0], done: b.Complete})
		}
		if generation := conn.Generation(); b.WasInFlight() && b.sentGeneration.Load() == generation+1 {
			conn.ConfirmAsync(generation, func(err error) {
				if isDisconnected(err) {
					send()
					return
				}
				b.Complete(err)
			})
			continue
		}
		send()
	}
}
