package redo

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// streamName is the stream of the records.
	streamName = "natstomp_redo"
	// maxBytes bounds it where it reserves nothing. Everywhere the IDs that it remembers have half of that, so that there is room for records.
	maxBytes = 1 << 30
	// markerLife is how long a part's marker outlives a record that nobody finishes. It is removed with the record.
	markerLife = 7 * 24 * time.Hour
)

var (
	// ErrInDoubt says that NATS, or the disk, did not say whether it has the record of some work: it is done later, or never.
	ErrInDoubt = errors.New("it is not known whether the transaction is decided")
	// ErrLate says that an input has been settled by somebody else.
	ErrLate = errors.New("a message is settled already")
	// ErrManyIDs says that there is no room to remember the IDs of more work, until some have expired.
	ErrManyIDs = errors.New("too many ids of transactions are remembered")
)

// Config is what a Redo works with. All fields are required, but for CleanStart.
type Config struct {
	// Broker has the connections to NATS.
	Broker *broker.Broker
	// Bridge stores the messages and settles deliveries.
	Bridge *bridge.Bridge
	// Router reads the destinations of records.
	Router *router.Router
	// Logger receives faults.
	Logger *slog.Logger
	// CleanStart says that the last stop was clean.
	CleanStart bool
	// Timeout is how long work may wait for NATS before the caller is told that it is decided, but not done yet.
	Timeout time.Duration
}

// Redo does work over several streams. Its methods are safe for concurrent use.
type Redo struct {
	cfg     Config
	records *stream.Stream
	crowded atomic.Bool // that was half full at the last look

	mu       sync.Mutex
	working  map[string]bool   // guarded by mu; records that this node works on, or is done with
	seen     map[string]*sight // guarded by mu; records that it has found
	done     []trace           // guarded by mu; of work that is done
	letters  []Letter          // guarded by mu; those that are to be moved
	moving   bool              // guarded by mu; a goroutine moves them
	lastLook time.Time         // guarded by mu; at the records, that has succeeded
	keptUp   time.Time         // guarded by mu; see hasKeptUp

	life    context.Context // ends with Stop, under mu: no goroutine is started any more
	endLife context.CancelFunc
	wg      sync.WaitGroup
}

// Work is what happens as a whole.
type Work struct {
	// IDs are what it is known by: while Remember lasts, no work is done that has one of them again.
	IDs      []string
	Remember time.Duration
	// Sends are stored, those of one queue in their order. Destinations that are bound are not possible.
	Sends []bridge.Send
	// Acks are settled. The client holds the oldest of them since then.
	Acks  []stream.Delivery
	Since time.Time
}

// New returns a Redo that is not started.
func New(cfg Config) *Redo {
	r := &Redo{cfg: cfg, working: make(map[string]bool), seen: make(map[string]*sight)}
	r.records = stream.NewStream(cfg.Bridge.Streams, streamName)
	r.records.Ensure = r.ensure
	r.life, r.endLife = context.WithCancel(context.Background())
	return r
}

// Start finishes, on an embedded NATS, what the last process left undone, and begins to look for what other nodes leave.
func (r *Redo) Start(ctx context.Context) error {
	if !r.cfg.Broker.External() {
		if err := r.finishAll(ctx, 0); err != nil {
			return err
		}
		r.looked(0)
		if !r.cfg.CleanStart {
			if err := r.tidy(ctx); err != nil {
				return err
			}
		}
	}
	r.wg.Go(r.watch)
	return nil
}

// Stop waits for the work that is being done. The Bridge must not have stopped.
func (r *Redo) Stop() {
	r.mu.Lock()
	r.endLife()
	r.mu.Unlock()
	r.wg.Wait()
	rest := markerRest // Who else uses the embedded server ends with it.
	if r.cfg.Broker.External() {
		rest = aloneRest
	}
	soon := time.Now().Add(aloneRest)
	r.sweep(soon) // Records first, then their markers.
	r.sweep(soon.Add(rest))
}

// ensure makes the stream of the records if it is not there.
func (r *Redo) ensure(ctx context.Context) error {
	cfg := jetstream.StreamConfig{
		Name: streamName, Description: "natstomp transactions over several queues", Subjects: []string{recordRoot + ">", r.records.Marker(">")},
		Storage: r.cfg.Broker.Storage(), Replicas: r.cfg.Broker.Replicas(), Discard: jetstream.DiscardNew, MaxBytes: -1,
		AllowMsgTTL: true, AllowAtomicPublish: true, // Not AllowDirect: only the leader has what was stored just now.
	}
	if !r.cfg.Broker.External() {
		cfg.MaxBytes = maxBytes
	}
	return r.records.Make(ctx, cfg, nil)
}

// Do does the work, and returns when that is done: what the caller stores next comes behind it. It returns stream.ErrDuplicate if work with
// one of its IDs was done before, and ErrLate if an input is somebody else's by now. After an error that is no ErrInDoubt nothing has happened,
// nor will. Work that is decided while NATS does not let it be done within the time-out is done later, which is no error.
func (r *Redo) Do(w Work) error {
	rec := &record{id: rand.Text(), at: time.Now(), Work: w}
	if len(w.IDs) > 0 && r.crowded.Load() {
		return ErrManyIDs
	}
	if err := r.prepare(w.Sends); err != nil {
		return err
	}
	if err := r.checkInputs(w); err != nil {
		return err
	}
	r.begin(rec.id)
	if err := r.decide(rec); err != nil {
		r.end(rec.id)
		if stream.Away(err) || errors.Is(err, stream.ErrStopped) || errors.Is(err, broker.ErrStore) {
			err = fmt.Errorf("%w: %w", ErrInDoubt, err)
		}
		return err
	}
	ctx, cancel := r.cfg.Bridge.Streams.Within(r.cfg.Timeout)
	defer cancel()
	markers, err := r.apply(ctx, rec, false)
	if err == nil {
		r.keep(rec, markers, true)
		return nil
	}
	r.end(rec.id)
	r.cfg.Logger.Warn("a transaction is decided and will be finished later", "id", rec.id, "err", err)
	if r.cfg.Bridge.Streams.Lifetime().Err() != nil {
		return fmt.Errorf("%w: %w", ErrInDoubt, stream.ErrStopped)
	}
	return nil
}

func (r *Redo) begin(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.working[id] = true
}

func (r *Redo) works(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.working[id]
}

func (r *Redo) end(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.working, id)
}
