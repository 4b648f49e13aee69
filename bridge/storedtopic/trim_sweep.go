package storedtopic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
)

const (
	// maxFiltersPerRound limits the subject filters that one round examines and purges.
	maxFiltersPerRound = 500
	// A stream with more than minWildcardSubjects subjects is purged by wildcard where that is possible.
	minWildcardSubjects = 100
	// A subject with largeSubjectBytes is purged even while its subscriptions are busy. So are all subjects if the
	// stream has more than manySubjects.
	largeSubjectBytes, manySubjects = 16 << 20, broker.MaxListedSubjects
	// roundsPerSlowCheck is how often sweepReplicas runs, and how often the subscriptions of a full log are measured.
	roundsPerSlowCheck = 12
)

// errUnfinished means that a round has left messages for the next round.
var errUnfinished = errors.New("more subjects remain")

// trimRound deletes messages according to one list of the subscriptions.
type trimRound struct {
	*trimmer
	ctx   context.Context       // limits the age of the list
	state jetstream.StreamState // read before the list
	info  *jetstream.StreamInfo // the latest state; see refreshInfo
	// lastSeq is the highest sequence that may be deleted. A subscription that is missing from the list was created
	// later, and needs only later messages.
	lastSeq         uint64
	subs            []trimmedSubscription
	filterCount     int      // the filters that purge has examined
	probes          sync.Map // the cache of probe, because many subscriptions can have the same backlog
	isUrgent        bool     // a SEND is waiting for the round
	wantedBytes     int64    // the size of that SEND
	checksReplicas  bool     // sweepReplicas is due
	hasRaisedFloors bool     // raiseIdleFloors has run
}

// trim deletes the messages of a periodic round. It disturbs subscriptions with unacked messages only while the stream
// is nearly full.
func (r *trimRound) trim() error {
	if err := errors.Join(r.deleteExpired(), r.deleteOld()); err != nil {
		return err
	}
	for maxActivity := settled; maxActivity <= pinned; maxActivity++ {
		if err := r.free(maxActivity); err != nil {
			return err
		}
		if usedPercent(r.info) >= warningPercent {
			if err := r.refreshInfo(); err != nil {
				return err
			}
		}
		percent, err := r.heldPercent()
		if err != nil {
			return err
		}
		if percent < warningPercent {
			break
		}
	}
	if r.checksReplicas {
		return r.sweepReplicas()
	}
	return nil
}

// free deletes the messages that the stream need not keep. See sweep for maxActivity.
func (r *trimRound) free(maxActivity consumerActivity) error {
	switch {
	case maxActivity == pinned:
		return r.sweepPinned()
	case r.stream.isLog():
		return r.deleteOldest()
	}
	return r.sweep(maxActivity, r.lastSeq)
}

func (r *trimRound) refreshInfo() error {
	ctx, cancel := context.WithTimeout(r.ctx, stream.APITimeout)
	defer cancel()
	info, err := r.stream.currentInfo(ctx)
	if info == nil {
		return err
	}
	r.info = info // An outdated list of subjects does not matter here.
	return nil
}

// lastSeqBefore returns the sequence up to which all messages of a stream were stored before t. It is at most maxSeq.
func (c *Config) lastSeqBefore(ctx context.Context, streamName string, t time.Time, maxSeq uint64) (uint64, error) {
	next, err := c.Broker.GetFromLeader(ctx, streamName, map[string]any{"start_time": t, "next_by_subj": ">"})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return maxSeq, nil
	}
	return min(maxSeq, next.Sequence-1), err
}

// lastSeqOlderThan returns the sequence up to which all messages are older than age. It is at most r.lastSeq.
func (r *trimRound) lastSeqOlderThan(age time.Duration) (uint64, error) {
	return r.cfg.lastSeqBefore(r.ctx, r.stream.name, r.info.TimeStamp.Add(-age), r.lastSeq)
}

// deleteExpired applies store.durable_max_age. The stream's own maximum age would delete messages without a trace.
func (r *trimRound) deleteExpired() error {
	age := r.cfg.Store.DurableMaxAge
	if age == 0 || r.stream.isLog() || r.info.TimeStamp.Sub(r.state.FirstTime) <= age {
		return nil
	}
	lastSeq, err := r.lastSeqOlderThan(age)
	if err != nil {
		return err
	}
	var filters []string
	for _, s := range r.subs {
		hasExpired, err := r.cfg.Broker.HasMessageInRange(r.ctx, r.stream.name, s.filters, s.floor+1, lastSeq)
		if err != nil {
			return err
		}
		if d, _ := r.cfg.durableOf(s.info); hasExpired {
			filters = append(filters, s.filters...)
			r.cfg.Warnings.Raise(warning.SubscriptionBehind, d.ID(), d.describe()+
				" has lost messages that were older than store.durable_max_age; see `natstomp subscriptions show "+d.ID()+"`")
		}
	}
	for _, filter := range filters {
		count, err := r.purge(filter, lastSeq)
		if r.expiredCount.Add(count); err != nil {
			return err
		}
	}
	return nil
}

// startRound reads the stream and then its consumers. It returns nil if there is nothing to do. The caller holds
// t.semaphore.
func (t *trimmer) startRound(ctx context.Context, isUrgent bool) (*trimRound, error) {
	s, err := t.cfg.Streams.FindStream(t.stream.name)
	if err != nil || !IsOwnStream(&s.CachedInfo().Config) {
		return nil, err
	}
	h, isReplicated := &t.history, s.CachedInfo().Config.Replicas > 1
	checksReplicas := isReplicated && !isUrgent && !t.stream.isLog() && h.roundCount%roundsPerSlowCheck == 0
	if s.CachedInfo().State.Msgs == 0 && !checksReplicas {
		return nil, nil
	}
	infoCtx, cancel := context.WithTimeout(ctx, stream.APITimeout)
	defer cancel()
	info, err := t.cfg.Broker.ListSubjects(infoCtx, t.stream.name, ">")
	if err != nil {
		return nil, err
	}
	r := &trimRound{
		trimmer: t, ctx: ctx, state: info.State, info: info, lastSeq: info.State.LastSeq,
		checksReplicas: checksReplicas, isUrgent: isUrgent,
	}
	if !h.streamCreatedAt.Equal(info.Created) {
		*h = trimHistory{streamCreatedAt: info.Created}
	}
	if time.Since(h.emptySeqsSince) > emptySeqsTTL {
		h.emptySeqs, h.emptySeqsSince = make(map[string]uint64), time.Now()
	}
	if isReplicated && !isUrgent {
		// Give all servers time to learn of new consumers, for example after a pause or during a restore.
		r.lastSeq, h.lastSeq = min(r.lastSeq, h.lastSeq), r.lastSeq
	}
	if err := r.listSubscriptions(s); err != nil {
		return nil, fmt.Errorf("listing consumers: %w", err)
	}
	if r.state.NumSubjects > broker.MaxListedSubjects {
		r.addUnlistedSubjects()
	}
	return r, nil
}

// addUnlistedSubjects extends an incomplete list of subjects, so that one backlog cannot hide all other topics from
// sweep. It adds the filters of the subscriptions, and the subjects that share a prefix with a random message.
func (r *trimRound) addUnlistedSubjects() {
	for _, s := range r.subs {
		for _, filter := range s.filters {
			r.state.Subjects[filter] = 0 // The counts do not matter above manySubjects.
		}
	}
	ctx, cancel := context.WithTimeout(r.ctx, stream.APITimeout)
	defer cancel()
	seq := r.state.FirstSeq + rand.N(r.state.LastSeq-r.state.FirstSeq+1) //nolint:gosec // The choice is not a secret.
	m, err := r.cfg.Broker.GetFromLeader(ctx, r.stream.name, map[string]any{"seq": seq, "next_by_subj": ">"})
	if err != nil {
		return // The next round takes another sample.
	}
	filters := enclosingFilters(m.Subject)[1:]
	if info, err := r.cfg.Broker.ListSubjects(ctx, r.stream.name, filters[rand.N(len(filters))]); err == nil { //nolint:gosec // Neither is this.
		maps.Copy(r.state.Subjects, info.State.Subjects)
	}
}

// trimScope summarizes the subscriptions that overlap a subject filter.
type trimScope struct {
	floor    uint64           // none of them needs a message up to this sequence
	activity consumerActivity // the highest among them
}

// scopeOf returns the scope of a filter. Its floor is at most lastSeq.
func (r *trimRound) scopeOf(filter string, lastSeq uint64) trimScope {
	sc := trimScope{floor: lastSeq}
	for i := range r.subs {
		if s := &r.subs[i]; s.overlaps(filter) {
			sc.floor, sc.activity = min(sc.floor, s.floor), max(sc.activity, s.activity)
		}
	}
	return sc
}

// sweep deletes the messages up to lastSeq that no subscription needs. It leaves out the subjects of subscriptions
// above maxActivity. The subjects are visited in random order, so that none is always left unfinished.
func (r *trimRound) sweep(maxActivity consumerActivity, lastSeq uint64) error {
	emptySeqs, scopes := r.history.emptySeqs, make(map[string]trimScope)
	for subject, count := range r.state.Subjects {
		subjectScope, allowed, filters := r.scopeOf(subject, lastSeq), maxActivity, []string{subject}
		if count*(r.state.Bytes/max(r.state.Msgs, 1)) >= largeSubjectBytes || r.state.NumSubjects > manySubjects {
			allowed = max(allowed, busy)
		}
		if allowed > settled || r.state.NumSubjects > minWildcardSubjects {
			if err := r.raiseIdleFloors(); err != nil {
				return err
			}
			filters = enclosingFilters(subject)
		}
		for _, filter := range filters {
			sc, ok := scopes[filter]
			if filter == subject {
				sc = subjectScope
			} else if !ok {
				sc = r.scopeOf(filter, lastSeq)
				scopes[filter] = sc
			}
			// A wildcard only saves requests, which is no reason to disturb a waiting subscription.
			if sc.activity <= allowed && (sc.activity < waiting || filter == subject) {
				if _, err := r.purge(filter, sc.floor); err != nil {
					return err
				}
			}
			if emptySeqs[filter] >= subjectScope.floor {
				break
			}
		}
	}
	return nil
}

// sweepReplicas deletes the messages that a crash has brought back on one replica. The leader does not list them, so
// sweep would leave the replicas different until the subject has new messages. Each call asks random replicas.
func (r *trimRound) sweepReplicas() error {
	filters := map[string]bool{">": true}
	for _, s := range r.subs {
		for _, filter := range s.filters {
			filters[filter] = true
		}
	}
	for filter := range filters {
		sc := r.scopeOf(filter, r.lastSeq)
		if sc.activity != settled {
			continue
		}
		p, err := r.probe(backlogPosition{filter, 0})
		if err == nil && p.count > 0 && p.firstSeq <= sc.floor {
			ctx, cancel := context.WithTimeout(r.ctx, stream.APITimeout)
			_, err = r.cfg.Broker.PurgeSubjectBefore(ctx, r.stream.name, filter, sc.floor+1)
			cancel()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// enclosingFilters returns ">", "a.>", "a.b.>" and "a.b.c" for the subject "a.b.c".
func enclosingFilters(subject string) []string {
	filters := []string{">"}
	for i := range len(subject) {
		if subject[i] == '.' {
			filters = append(filters, subject[:i+1]+">")
		}
	}
	return append(filters, subject)
}

// raiseIdleFloors moves the floor of each subscription without a backlog to lastSeq. An ack floor does not move while
// no message matches, and would hold back every wildcard that overlaps the subscription.
func (r *trimRound) raiseIdleFloors() error {
	for i := 0; i < len(r.subs) && !r.hasRaisedFloors; i++ {
		if s := &r.subs[i]; !s.hasBacklog {
			ctx, cancel := context.WithTimeout(r.ctx, stream.APITimeout)
			hasMessage, err := r.cfg.Broker.HasMessageInRange(ctx, r.stream.name, s.filters, s.floor+1, r.lastSeq)
			if cancel(); err != nil {
				return err
			}
			if s.hasBacklog = hasMessage; !hasMessage {
				s.floor = r.lastSeq
			}
		}
	}
	r.hasRaisedFloors = true
	return nil
}

// purge deletes the messages up to seq that match filter, and returns their number. It first checks that there are any,
// because a purge reads all stored messages of the filter and delays the publishers meanwhile.
func (r *trimRound) purge(filter string, seq uint64) (count uint64, _ error) {
	if r.history.emptySeqs[filter] >= seq {
		return 0, nil
	}
	if r.filterCount++; r.filterCount > maxFiltersPerRound {
		return 0, errUnfinished
	}
	ctx, cancel := context.WithTimeout(r.ctx, stream.APITimeout)
	defer cancel()
	first, err := r.cfg.Broker.GetFromLeader(ctx, r.stream.name, map[string]any{"seq": 1, "next_by_subj": filter})
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound):
		seq, err = r.lastSeq, nil
	case err == nil && first.Sequence > seq:
		seq = first.Sequence - 1
	case err == nil:
		count, err = r.cfg.Broker.PurgeSubjectBefore(ctx, r.stream.name, filter, seq+1)
	}
	if err != nil {
		return 0, fmt.Errorf("purging subject %s: %w", filter, err)
	}
	r.history.emptySeqs[filter] = seq
	return count, nil
}
