package bridge

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// topicsStream has the messages of the topics that are kept to be replayed, durablesStream those of other topics that durable
	// subscriptions are for.
	topicsStream, durablesStream = "TOPICS", "DURABLE_TOPICS"
	// topicsChanged is the subject on which nodes tell each other that the subjects of one of them have changed.
	topicsChanged = "_natstomp.stored_topics"
	// repeatHeader marks a message that everybody who listens has had, for the stream that may not have it.
	repeatHeader = "Nats-Stomp-Repeat"
)

var (
	// ErrNotReplayed says that nothing keeps the messages of a topic so that they can be read again.
	ErrNotReplayed = errors.New("the topic is not stored")
	// ErrMayNotKeep says that no durable subscription may have NATS keep the messages of a topic.
	ErrMayNotKeep = errors.New("no durable subscriptions on the topic")
	// ErrWideDurable says that a durable subscription would have NATS keep everything.
	ErrWideDurable = errors.New("a durable subscription begins with a wildcard")
	// ErrKeptInPart says that another stream has some of the topics of a durable subscription.
	ErrKeptInPart = errors.New("another stream has a part of the topics")
)

// storedTopics are the topics whose messages are kept on their own subjects, native ones too. Subscriptions that are not durable
// do not notice.
type storedTopics struct {
	b          *Bridge
	configured store // what the configuration names
	durable    store // what durable subscriptions are for, until each of them has it
	kept       atomic.Pointer[subjects]
	wanted     atomic.Pointer[[]string] // of the configuration, but for those of other streams. They count as kept while their stream lacks them too
	reading    chan struct{}            // one token, for who reads which subjects are kept
	changes    *nats.Subscription
	looked     atomic.Pointer[jetstream.StreamInfo] // what watchDrops compares with

	// However many ask for it, one at a time waits to do this.
	refreshing, tidying atomic.Bool
}

func newStoredTopics(b *Bridge) *storedTopics {
	return &storedTopics{
		b: b,
		configured: store{
			b: b, name: topicsStream, about: "natstomp destinations.stored_topics",
			subjects: "_natstomp.topics", retention: jetstream.LimitsPolicy, grows: true,
		},
		durable: store{
			b: b, name: durablesStream, about: "natstomp durable subscriptions of topics",
			subjects: "_natstomp.durable_topics", retention: jetstream.InterestPolicy, grows: true,
		},
		reading: make(chan struct{}, 1),
	}
}

// subjects are those that the streams have. Never changed once published.
type subjects struct {
	exact map[string]*store
	wild  []wildSubject
	lacks bool // some that are listed: their stream has vanished
}

type wildSubject struct {
	pattern string
	of      *store
}

func (s *subjects) add(subject string, of *store) {
	if strings.ContainsAny(subject, "*>") {
		s.wild = append(s.wild, wildSubject{subject, of})
	} else {
		s.exact[subject] = of
	}
}

// find returns who has a subject, or all that a filter is for; nil if nobody. It is asked for each SEND to a topic.
func (s *subjects) find(subject string) *store {
	if s == nil {
		return nil
	}
	if of := s.exact[subject]; of != nil {
		return of
	}
	for i := range s.wild {
		if router.Covers(s.wild[i].pattern, subject) {
			return s.wild[i].of
		}
	}
	return nil
}

// Stores says whether a SEND to the route is to be stored: SendQueue does that.
func (b *Bridge) Stores(route router.Route) bool {
	switch route.Pattern {
	case router.Queues, router.Store:
		return true
	case router.Events:
		return b.storedTopics.kept.Load().find(route.Subject) != nil
	}
	return false
}

// target returns the stream that has a subject.
func (t *storedTopics) target(subject string) (*stream.Stream, error) {
	if of := t.kept.Load().find(subject); of != nil {
		return of.open()
	}
	return t.durable.open() // It has lost the subject since Stores: see Stream.SetSubjects.
}

// start makes the streams of an embedded server ready.
func (t *storedTopics) start(ctx context.Context) (err error) {
	t.b.Streams.Launch(t.watchDrops)
	t.changes, err = t.b.cfg.Broker.Control.Subscribe(topicsChanged, func(*nats.Msg) {
		if t.refreshing.CompareAndSwap(false, true) {
			t.b.Streams.Launch(t.refresh)
		}
	})
	if err != nil || t.b.cfg.Broker.External() {
		return err
	}
	if err := errors.Join(t.configured.recover(ctx), t.durable.recover(ctx)); err != nil {
		return err
	}
	if _, err := t.b.Streams.Info(ctx, durablesStream); err == nil {
		t.tidy() // A durable subscription may have been deleted on NATS, or just before a kill.
	}
	return t.open(ctx, true)
}

func (t *storedTopics) stop() {
	if t.changes != nil {
		_ = t.changes.Unsubscribe() // Fails only when the connection is gone, and then it is done.
	}
}

// open has the stream of the listed topics take their subjects, and reads which are kept. alone: no other node may list more,
// so what is not needed goes.
func (t *storedTopics) open(ctx context.Context, alone bool) error {
	var free []string
	for _, subject := range t.b.cfg.Store.Topics {
		other, _, err := t.keeper(ctx, subject, topicsStream)
		if err != nil {
			return err
		}
		if other == "" {
			free = append(free, subject)
			continue
		}
		t.b.log.Error("a topic of destinations.stored_topics is not stored: another stream has its subject, or a part", "subject", subject, "stream", other)
	}
	t.wanted.Store(&free)
	_, err := t.b.Streams.Info(ctx, topicsStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) && len(free) == 0 {
		return t.read()
	}
	if _, err = t.configured.open(); err == nil {
		err = t.change(&t.configured, func(ctx context.Context, have []string) (_ []string, err error) {
			if alone {
				have, err = t.needed(ctx, &t.configured, have, free)
			}
			return wider(have, free), err
		})
	}
	if !errors.Is(err, ErrForeignStore) {
		return err
	}
	t.b.log.Error("destinations.stored_topics are not stored", "err", err)
	t.wanted.Store(nil)
	return t.read()
}

// keeper returns a stream, no queue's and not that one, which has subjects of a filter, empty if there is none; whole says that it has all.
func (t *storedTopics) keeper(ctx context.Context, filter, beside string) (name string, whole bool, err error) {
	names := t.b.cfg.Broker.JS.StreamNames(ctx, jetstream.WithStreamListSubject(filter))
	for one := range names.Name() {
		if one == beside || whole || strings.HasPrefix(one, queueStreamPrefix) {
			continue // To the end, or who lists them waits.
		}
		info, err := t.b.Streams.Info(ctx, one)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			continue // It is gone meanwhile.
		}
		if err != nil {
			return "", false, err
		}
		name, whole = one, covered(info.Config.Subjects, filter)
	}
	if err := names.Err(); err != nil {
		return "", false, fmt.Errorf("looking for streams on %s: %w", filter, err)
	}
	return name, whole, nil
}

func covered(subjects []string, filter string) bool {
	return slices.ContainsFunc(subjects, func(s string) bool { return router.Covers(s, filter) })
}

// wider returns subjects that cover the filters too. What covers them already stays as it is: while subjects change, messages
// may be missed.
func wider(have, filters []string) []string {
	for _, filter := range filters {
		if !covered(have, filter) {
			have = router.Merge(append(slices.Clone(have), filter))
		}
	}
	return have
}

// needed returns those subjects of a stream that somebody reads, or that are configured. What is too wide stays: see wider.
func (t *storedTopics) needed(ctx context.Context, s *store, have, configured []string) ([]string, error) {
	filters := append([]string{s.subjects}, configured...)
	told := make(map[string]bool)
	err := t.b.eachConsumer(ctx, s.name, func(info *jetstream.ConsumerInfo) {
		told[info.Name] = true
		filters = append(filters, filtersOf(info.Config)...)
	})
	if err != nil {
		return nil, err
	}
	names, err := t.b.consumerNames(ctx, s.name)
	if err != nil || slices.ContainsFunc(names, func(name string) bool { return !told[name] }) {
		return have, err // A server of the cluster did not answer in time: what is its durables' must not go.
	}
	exact := make(map[string]bool, len(filters))
	for _, filter := range filters {
		exact[filter] = true
	}
	return slices.DeleteFunc(slices.Clone(have), func(subject string) bool {
		return !exact[subject] && !slices.ContainsFunc(filters, func(filter string) bool { return router.Overlap(subject, filter) })
	}), nil
}

// eachConsumer calls f for each consumer of a stream, native ones too.
func (b *Bridge) eachConsumer(ctx context.Context, stream string, f func(*jetstream.ConsumerInfo)) error {
	s, err := b.cfg.Broker.JS.Stream(ctx, stream)
	if err != nil {
		return err
	}
	list := s.ListConsumers(ctx)
	for info := range list.Info() {
		f(info)
	}
	if err := list.Err(); err != nil {
		return fmt.Errorf("listing the consumers of %s: %w", stream, err)
	}
	return nil
}

// change changes the subjects of a stream, while no other node does, and tells all nodes.
func (t *storedTopics) change(s *store, to func(ctx context.Context, have []string) ([]string, error)) error {
	changed := false
	err := t.b.Streams.Retry(func(ctx context.Context) error {
		return t.b.locked(ctx, "topics", func() error {
			info, err := t.b.Streams.Info(ctx, s.name)
			if err != nil {
				return err
			}
			cfg := info.Config
			if cfg.Metadata[storeKey] == "" {
				return ErrForeignStore
			}
			if cfg.Subjects, err = to(ctx, cfg.Subjects); err != nil || slices.Equal(cfg.Subjects, info.Config.Subjects) {
				return err
			}
			changed = true
			_, err = t.b.cfg.Broker.JS.UpdateStream(ctx, cfg)
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("changing the subjects of %s: %w", s.name, err)
	}
	if err := t.read(); err != nil || !changed {
		return err
	}
	return t.b.cfg.Broker.Control.Publish(topicsChanged, nil)
}

// read finds out which subjects are kept. Publishes that wait for a stream which has lost their subject are over then.
func (t *storedTopics) read() error {
	t.reading <- struct{}{}
	defer func() { <-t.reading }()
	t.refreshing.Store(false) // What changes from now on is to be read again.
	kept, has := &subjects{exact: map[string]*store{}}, map[string][]string{topicsStream: nil, durablesStream: nil}
	for _, s := range []*store{&t.configured, &t.durable} {
		found, err := t.b.Streams.FindStream(s.name)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		info := found.CachedInfo()
		if s == &t.durable {
			t.looked.CompareAndSwap(nil, info)
		}
		has[s.name] = info.Config.Subjects
		for _, subject := range info.Config.Subjects {
			if subject != s.subjects {
				kept.add(subject, s)
			}
		}
	}
	if wanted := t.wanted.Load(); wanted != nil {
		for _, subject := range *wanted {
			if !covered(has[topicsStream], subject) { // A SEND waits until it is, and gets no RECEIPT before.
				has[topicsStream], kept.lacks = append(has[topicsStream], subject), true
				kept.add(subject, &t.configured)
			}
		}
	}
	t.kept.Store(kept)
	for _, st := range t.b.Streams.Known() {
		if subjects, ours := has[st.Name]; ours {
			st.SetSubjects(subjects)
		}
	}
	return nil
}

// mend is read for a stream that was looked after, and may have been made anew: that of the listed topics takes their subjects again.
func (t *storedTopics) mend(ctx context.Context, s *store) error {
	if err := t.read(); err != nil || s != &t.configured || !t.kept.Load().lacks {
		return err
	}
	return t.open(ctx, false)
}

// refresh is read for whoever has nobody to tell of a fault. The next change, link or SEND brings it again.
func (t *storedTopics) refresh() {
	err := t.read()
	if err == nil && t.kept.Load().lacks { // Native publishers are to be kept again, too.
		var st *stream.Stream
		if st, err = t.configured.open(); err == nil {
			err = t.b.Streams.Retry(st.Ensure)
		}
	}
	if err != nil {
		t.b.log.Debug("it is not known which topics are stored", "err", err)
	}
}

// replayed returns the stream that has all of a filter's messages, for those who read them again.
func (t *storedTopics) replayed(filter string) (*stream.Stream, error) {
	if t.kept.Load().find(filter) == &t.configured {
		return t.configured.open()
	}
	return nil, ErrNotReplayed
}

// home returns the stream that a durable subscription of topics is in, or is to be made in.
func (t *storedTopics) home(route router.Route, id DurableID, start *stream.Start) (*stream.Stream, error) {
	name, _, err := t.b.findDurable(route, id)
	switch {
	case err == nil:
		return t.stream(name)
	case !errors.Is(err, ErrNoDurable):
		return nil, err
	case route.Wide:
		return nil, ErrWideDurable
	}
	whole := false
	err = t.b.Streams.Retry(func(ctx context.Context) (err error) {
		name, whole, err = t.keeper(ctx, route.Subject, durablesStream)
		return err
	})
	switch mayKeep := t.b.cfg.Store.MayKeep; {
	case err != nil:
		return nil, err
	case whole:
		return t.stream(name)
	case name != "":
		t.b.log.Warn("a durable subscription is refused: another stream has a part of its topics", "subject", route.Subject, "stream", name)
		return nil, ErrKeptInPart
	case mayKeep != nil && !mayKeep(route.Subject):
		return nil, ErrMayNotKeep
	case start != nil && start.Kind != stream.StartNew:
		return nil, ErrNotReplayed
	}
	return t.durable.open()
}

// stream returns a stream of stored topics by its name, whoever made it.
func (t *storedTopics) stream(name string) (*stream.Stream, error) {
	switch name {
	case topicsStream:
		return t.configured.open()
	case durablesStream:
		return t.durable.open()
	}
	return t.b.bindings.stream(&router.Binding{Stream: name})
}

// keep has the stream of durable subscriptions take the subjects of one, which is there already: what is sent from now on is for
// it. made says that it is a new one; else they are there unless a node died in between.
func (t *storedTopics) keep(filters []string, made bool) error {
	kept := t.kept.Load()
	if !made && !slices.ContainsFunc(filters, func(filter string) bool { return kept.find(filter) == nil }) {
		return nil
	}
	if t.b.cfg.Broker.External() && made {
		t.b.log.Warn("a durable subscription has NATS keep a topic, requests of native clients there are answered with a PubAck too", "subjects", filters)
	}
	err := t.change(&t.durable, func(_ context.Context, have []string) ([]string, error) { return wider(have, filters), nil })
	if stream.Refused(err, stream.CodeOverlap) {
		return fmt.Errorf("%w: %w", ErrKeptInPart, err)
	}
	return err
}

// tidySoon has tidy called, unless that is about to be.
func (t *storedTopics) tidySoon() {
	if t.tidying.CompareAndSwap(false, true) {
		t.b.Streams.Launch(t.tidy)
	}
}

// tidy takes the subjects out that no durable subscription needs any more.
func (t *storedTopics) tidy() {
	defer t.tidying.Store(false)
	err := t.change(&t.durable, func(ctx context.Context, have []string) ([]string, error) {
		t.tidying.Store(false) // Who is deleted from now on may not be seen.
		return t.needed(ctx, &t.durable, have, nil)
	})
	if err != nil && !errors.Is(err, ErrForeignStore) {
		t.b.log.Warn("a topic is still kept though no durable subscription is left on it", "err", err)
	}
}

// repeated is a message as it is sent again, for the stream alone.
func repeated(m *nats.Msg) *nats.Msg {
	again := *m
	again.Header = maps.Clone(m.Header)
	message.Set(&again, repeatHeader, "1")
	return &again
}
