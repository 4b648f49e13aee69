package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// storeStream holds the messages of /topic-store (DESIGN section 2, names on NATS).
	storeStream = "STORE"
	// storeKey marks the stream as natstomp's own.
	storeKey = "natstomp_store"
)

// ErrForeignStore says that a stream for stored topics is somebody else's and holds other subjects.
var ErrForeignStore = errors.New("the stream for stored topics holds other subjects")

// StoreConfig configures what is stored of topics (DESIGN sections 4.1 and 4.2). Storage and duplicate window are those of the
// queues.
type StoreConfig struct {
	// MaxAge is how long a message is kept; 0 is for ever.
	MaxAge time.Duration
	// MaxBytes is the size of each stream in octets, which drops its oldest messages; 0 is no limit.
	MaxBytes int64
	// Subjects are the subjects of /topic-store, such as "stomp.store.>".
	Subjects string
	// Topics are the subjects, with wildcards, of the topics that are kept and can be replayed.
	Topics []string
	// MayKeep says whether a durable subscription may have NATS keep the messages of a subject. Default: yes.
	MayKeep func(subject string) bool
	// Durables is how many durable subscriptions a stream may have; 0 is no limit.
	Durables int
}

// store is a stream of stored topics.
type store struct {
	b *Bridge
	lazy[*stream.Stream]
	name      string
	about     string
	subjects  string // in it from the beginning
	retention jetstream.RetentionPolicy
	grows     bool // it takes more subjects later; see storedTopics
}

// replayed returns the stream of a topic that is replayed, made if need be.
func (b *Bridge) replayed(route router.Route) (*stream.Stream, error) {
	switch {
	case route.Pattern == router.Events:
		return b.storedTopics.replayed(route.Subject)
	case route.Bound != nil:
		return b.bindings.stream(route.Bound)
	}
	return b.store.open()
}

// SubscribeOrdered starts to read the route's channels, or those subjects of its stream that filters names, from start
// to end. It blocks until JetStream has the consumer: what is stored after that is seen. The caller ends it with Stop.
func (b *Bridge) SubscribeOrdered(route router.Route, filters []string, start stream.Start, end stream.End, view message.View, r stream.OrderedReceiver) (*stream.Ordered, error) {
	st, err := b.replayed(route)
	if err != nil {
		return nil, err
	}
	if len(filters) == 0 {
		filters = []string{filterOf(route)}
	}
	return st.Read(filters, start, end, view.Of(route), r)
}

// filterOf is the subject of a route's messages in their stream.
func filterOf(route router.Route) string {
	if route.Subject == "" {
		return ">" // Bound to a whole stream.
	}
	return route.Subject
}

// recover finds the stream of an earlier start, gives it today's settings, and gives back what was held.
func (s *store) recover(ctx context.Context) error {
	_, err := s.b.Streams.Info(ctx, s.name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("looking for stream %s: %w", s.name, err)
	}
	if _, err = s.open(); errors.Is(err, ErrForeignStore) {
		s.b.log.Warn("stored topics cannot be used", "stream", s.name, "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	return s.release(ctx)
}

// open returns the stream, made or brought up to date at first use.
func (s *store) open() (*stream.Stream, error) {
	return s.get(s.name, func() (*stream.Stream, error) {
		st := stream.NewStream(s.b.Streams, s.name)
		if s.grows {
			st.SendAgainAs(repeated)
		}
		var opened atomic.Bool
		st.Ensure = func(ctx context.Context) error {
			err := st.Make(ctx, s.config(st), s.adopt)
			if err != nil || !s.grows || !opened.Swap(true) {
				return err
			}
			return s.b.storedTopics.mend(ctx, s) // It may have lost the subject of what waits for it.
		}
		return st, s.b.Streams.Retry(st.Ensure)
	})
}

func (s *store) config(st *stream.Stream) jetstream.StreamConfig {
	c := s.b.streamConfig(s.name, s.b.cfg.Store.MaxBytes, s.b.cfg.Store.MaxAge)
	c.Description, c.Metadata = s.about, map[string]string{storeKey: "1"}
	c.Retention, c.Discard = s.retention, jetstream.DiscardOld
	c.Subjects = []string{s.subjects}
	if !s.grows {
		c.Subjects = append(c.Subjects, st.Marker(">"))
	}
	return c
}

// adopt uses the stream that exists: ours is brought up to date, somebody else's is left alone.
func (s *store) adopt(ctx context.Context, want jetstream.StreamConfig) error {
	stream, err := s.b.cfg.Broker.JS.Stream(ctx, s.name)
	if err != nil {
		return err
	}
	have := stream.CachedInfo().Config
	ours := have.Metadata[storeKey] != ""
	if s.grows {
		want.Subjects = have.Subjects
	}
	switch {
	case !ours && !s.grows && slices.Contains(have.Subjects, want.Subjects[0]):
		return nil
	case !ours:
		return fmt.Errorf("%w: %v", ErrForeignStore, have.Subjects)
	case s.b.cfg.Broker.External():
		return s.b.enable(ctx, have, want.Subjects...) // Its limits are whoever's who made it first.
	case !differ(have, want):
		return nil
	}
	want.Storage, want.Replicas = have.Storage, have.Replicas
	_, err = s.b.cfg.Broker.JS.UpdateStream(ctx, want)
	return err
}
