package stream

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/router"
)

// This file reads the messages of a queue without consuming them. It implements SUBSCRIBE with browser:true.
//
// A work-queue stream allows no second consumer on the same subjects, so a [Browser] gets the messages by stream
// sequence instead. It reads one page at a time, when its receiver has room, and stops at the message that was last in
// the stream when it started.

// BrowseReceiver receives the messages of a browsed queue.
type BrowseReceiver interface {
	// FreeBytes returns how many bytes the receiver can accept now. If it returns 0, the Browser waits for a call to
	// Wake.
	FreeBytes() int
	// DeliverBrowsed delivers a message. frameTail is the encoded MESSAGE frame from the destination header onward.
	// DeliverBrowsed must not block, and must not retain or modify frameTail. It returns false if the receiver accepts
	// no more messages. isEnd is true for the final frame, which has the header browser:end.
	DeliverBrowsed(frameTail []byte, isEnd bool) bool
	// NotifyFailure reports the error that ended browsing early.
	NotifyFailure(err error)
}

// Browser delivers the messages of a queue, or of other subjects in a stream, to one Receiver without consuming them.
// It runs one goroutine. Its methods are safe for concurrent use.
type Browser struct {
	BrowseConfig
	wake     chan struct{}
	stop     chan struct{}
	stopOnce sync.Once
	done     chan struct{}

	// Only the goroutine that executes Browser.run uses the following fields.
	cursor            cursor // ends at the stream's last sequence when browsing started
	progress          BrowseProgress
	numDelivered      int  // number of messages delivered
	supportsDirectGet bool // the stream supports Direct Get, which can read in batches
	// candidates are the messages of the current page that wait for the selector, and candidateBytes is their size.
	candidates     []browseCandidate
	candidateBytes int
}

// BrowseConfig configures a Browser. All fields are required except Router, FirstSequence, NewestCount and Limit.
type BrowseConfig struct {
	// Client provides access to NATS.
	Client *Client
	// Router is needed if the destination of a message is derived from its subject (see DeliveryOptions.ForRoute).
	Router *router.Router
	// Stream is the name of the stream, and Filters are the subjects to read from it.
	Stream  string
	Filters []string
	// Consumer, if not empty, names the durable subscription whose redriven messages are included.
	Consumer string
	// FirstSequence is the lowest stream sequence to deliver.
	FirstSequence uint64
	// NewestCount, if positive, makes the Browser start with the newest NewestCount messages. See ResolveStart.
	NewestCount int
	// Limit is the maximum number of messages to deliver. Zero means no limit.
	Limit int
	// DeliveryOptions determines which messages are delivered, and how their MESSAGE frames are encoded.
	DeliveryOptions message.DeliveryOptions
	Receiver        BrowseReceiver
}

// Browse starts a Browser that delivers the messages that are in the stream now, including those that other clients
// have received but not acked. A final MESSAGE frame has the header browser:end. A stream that does not exist is
// treated as empty. The caller must call Stop.
func Browse(cfg BrowseConfig) (*Browser, error) {
	r := &Browser{BrowseConfig: cfg, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{})}
	if !cfg.Client.StartGoroutine(r.run) {
		return nil, ErrStopped
	}
	return r, nil
}

// subjectFilterForRequest returns the subject filter to send to JetStream. A request can have only one filter. With
// several filters, the caller requests all subjects and selects the messages itself with matchesFilters.
func subjectFilterForRequest(filters []string) string {
	if len(filters) == 1 {
		return filters[0]
	}
	return ">"
}

func matchesFilters(filters []string, subject string) bool {
	return len(filters) <= 1 || router.AnyCovers(filters, subject)
}

// Wake signals that the receiver may have room again. It does not block.
func (r *Browser) Wake() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Halt asks the Browser to stop and returns immediately.
func (r *Browser) Halt() { r.stopOnce.Do(func() { close(r.stop) }) }

// Halted returns a channel that is closed after the last delivery.
func (r *Browser) Halted() <-chan struct{} { return r.done }

// Stop stops the Browser and waits for the last delivery. It ignores its argument, because browsing leaves no unacked
// messages to requeue.
func (r *Browser) Stop(func() []Delivery) {
	r.Halt()
	<-r.done
}

// BrowseProgress says how far a Browser has come. It is zero if the stream did not exist.
type BrowseProgress struct {
	// All messages before NextSeq have been delivered or skipped. LastSeq was the end of the stream at the start.
	NextSeq, LastSeq uint64
	StreamCreatedAt  time.Time
}

// Progress returns how far the Browser has come. Call it only after Stop.
func (r *Browser) Progress() BrowseProgress { return r.progress }

func (r *Browser) run() {
	defer close(r.done)
	if err := r.browse(); err != nil && !errors.Is(err, ErrStopped) {
		r.Receiver.NotifyFailure(fmt.Errorf("browsing %s: %w", r.Stream, err))
	}
}

// browse delivers the stream's messages page by page, followed by a frame with the header browser:end.
func (r *Browser) browse() error {
	st, err := r.Client.FindStream(r.Stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return r.deliverEndFrame()
	}
	if err != nil {
		return err
	}
	state := st.CachedInfo().State
	r.supportsDirectGet = st.CachedInfo().Config.AllowDirect
	r.cursor = cursor{
		broker: r.Client.cfg.Broker, stream: r.Stream, filter: subjectFilterForRequest(r.Filters),
		nextSeq: max(state.FirstSeq, r.FirstSequence), lastSeq: state.LastSeq,
	}
	if r.NewestCount > 0 {
		s := newestSearch{client: r.Client, info: st.CachedInfo(), filters: r.Filters, account: r.DeliveryOptions.Account, stop: r.stop}
		if r.cursor.nextSeq, err = s.run(r.cursor.nextSeq, r.NewestCount); err != nil {
			return err
		}
	}
	r.progress = BrowseProgress{LastSeq: state.LastSeq, StreamCreatedAt: st.CachedInfo().Created}
	for state.Msgs > 0 && !r.cursor.isDone() && !r.isAtMessageLimit() {
		r.progress.NextSeq = r.cursor.nextSeq
		if err := r.waitForReceiverSpace(); err != nil {
			return err
		}
		if err := r.readPage(); err != nil {
			return err
		}
		if err := r.deliverMatches(); err != nil {
			return err
		}
	}
	return r.deliverEndFrame()
}

func (r *Browser) isAtMessageLimit() bool { return r.Limit > 0 && r.numDelivered >= r.Limit }

// deliverEndFrame delivers the final MESSAGE frame, which has the header browser:end.
func (r *Browser) deliverEndFrame() error {
	if err := r.waitForReceiverSpace(); err != nil {
		return err
	}
	r.Receiver.DeliverBrowsed(message.AppendBrowseEnd(nil, &r.DeliveryOptions, r.DeliveryOptions.Destination), true)
	return nil
}

// waitForReceiverSpace blocks until the receiver has room. It returns ErrStopped if the Browser is stopped
// first.
func (r *Browser) waitForReceiverSpace() error {
	for r.Receiver.FreeBytes() <= 0 {
		select {
		case <-r.wake:
		case <-r.stop:
			return ErrStopped
		}
	}
	return nil
}

// readPage delivers the next batch of messages. Only a limited number of readers on a node may fetch stored messages at
// the same time, so readPage first waits for its turn.
func (r *Browser) readPage() error {
	releaseReadPermit := r.Client.awaitBacklogTurn(r.DeliveryOptions.Account, r.stop)
	if releaseReadPermit == nil {
		return ErrStopped
	}
	defer releaseReadPermit()
	if r.DeliveryOptions.SelectorAccount().IsCongested() {
		return nil // The messages would only wait in memory. deliverMatches pauses before the next attempt.
	}
	err := r.Client.Retry(func(ctx context.Context) error {
		r.cursor.usesDirectGet = r.supportsDirectGet // A lagging replica may have caught up.
		for range MaxPageMessages {
			maxMessages, freeBytes := MaxPageMessages, r.Receiver.FreeBytes()
			if r.cursor.isDone() || freeBytes <= r.candidateBytes || r.isAtMessageLimit() {
				break
			}
			if r.Limit > 0 && r.DeliveryOptions.Selector == nil {
				maxMessages = r.Limit - r.numDelivered
			}
			if err := r.cursor.read(ctx, maxMessages, freeBytes, r.handleMessage); err != nil || r.cursor.usesDirectGet {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, jetstream.ErrStreamNotFound) { // natstomp may delete the stream of an empty queue at any time.
		r.cursor.nextSeq, err = r.cursor.lastSeq+1, nil
	}
	return err
}

// handleMessage delivers m if it matches the filters.
func (r *Browser) handleMessage(m *nats.Msg, seq uint64, storedAt time.Time) error {
	if matchesFilters(r.Filters, m.Subject) && !r.deliver(m, seq, storedAt) {
		return ErrStopped
	}
	return nil
}

// deliver passes m to the receiver unless it has expired. If there is a selector, it leaves m to deliverMatches. It
// returns false if the receiver accepts no more messages.
func (r *Browser) deliver(m *nats.Msg, seq uint64, storedAt time.Time) bool {
	meta := message.Metadata{Sequence: seq, Timestamp: storedAt.UnixMilli()}
	now := time.Now().UnixMilli()
	if expiresAtMillis := meta.ExpiresAtMillis(m.Header); expiresAtMillis > 0 && expiresAtMillis <= now {
		return true // Skip the expired message, which is about to be removed.
	}
	if !r.DeliveryOptions.ShowPastDeadline && message.IsPastDeadline(m.Header) || message.IsForOtherConsumer(m.Header, r.Consumer) {
		return true
	}
	if message.IsHidden(m.Header, r.DeliveryOptions.Hidden) {
		return true
	}
	if due := message.DueTimeMillis(m.Header); due > now {
		meta.DueAtMillis = due
	}
	if r.DeliveryOptions.Selector != nil {
		r.candidates, r.candidateBytes = append(r.candidates, browseCandidate{m, meta}), r.candidateBytes+m.Size()
		return true
	}
	return r.deliverFrame(m, &meta)
}

// deliverFrame encodes m and passes it to the receiver. It returns false if the receiver accepts no more messages.
func (r *Browser) deliverFrame(m *nats.Msg, meta *message.Metadata) bool {
	destination := r.DeliveryOptions.Destination
	if r.Router != nil {
		isWanted := false
		if destination, isWanted = r.DeliveryOptions.DestinationFor(r.Router, m.Subject); !isWanted {
			return true
		}
	}
	r.numDelivered++
	return r.Receiver.DeliverBrowsed(message.AppendFrameTail(nil, &r.DeliveryOptions, destination, m, meta), false)
}
