package storedtopic

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
)

const (
	// Each backlog is sampled minSamples times, or more often while the estimates do not explain the stream's size.
	// Sampling stops after samplingTimeout, because users choose the number of subscriptions and the message sizes.
	minSamples, samplingTimeout = 12, time.Second
	// responseOverheadBytes is about how much larger the response to a direct get is than the stored message.
	responseOverheadBytes = 128
)

// backlogPosition names the stored messages that match a subject filter and come after a sequence.
type backlogPosition struct {
	filter string
	seq    uint64
}

// backlogProbe is what JetStream reports about a position. It is the zero value if there are no such messages.
type backlogProbe struct {
	count, firstSize int64
	firstSeq         uint64
}

// holding is the messages that the stream keeps for the subscriptions of one owner with the same filter. It includes
// the acked messages after an unacked one, because they cannot be deleted either.
type holding struct {
	backlogPosition
	count int64
	sizes *sizeSample
}

// sizeSample estimates the average size of the messages after a position.
type sizeSample struct {
	backlogPosition
	lastSeq    uint64 // the end of the range from which samples are taken
	sizesBySeq map[uint64]int64
	totalBytes int64
}

func (s *sizeSample) average() int64 { return s.totalBytes / int64(max(len(s.sizesBySeq), 1)) }

// ownerBacklog is the backlog of all subscriptions of one owner.
type ownerBacklog struct {
	owner    string
	holdings map[string]*holding // by filter
}

func (b *ownerBacklog) bytes() (sum int64) {
	for _, h := range b.holdings {
		sum += h.count * h.sizes.average()
	}
	return sum
}

// dropOldest drops the oldest messages of the largest backlog. If other owners need these messages too, it repeats that
// until some message is deleted.
func (r *trimRound) dropOldest() error {
	if _, err := r.applyCuts(); err != nil { // Other owners may have acked messages that were dropped earlier.
		return err
	}
	m, err := r.measure()
	if err != nil || !m.isFull() {
		return err
	}
	backlogs, err := r.estimateBacklogs(m)
	for cutCount := 0; err == nil && len(backlogs) > 0; cutCount++ {
		slices.SortFunc(backlogs, func(a, b *ownerBacklog) int {
			return cmp.Or(cmp.Compare(b.bytes(), a.bytes()), cmp.Compare(a.owner, b.owner))
		})
		largest, bytes, nextBytes := backlogs[0], backlogs[0].bytes(), int64(0)
		if len(backlogs) > 1 {
			nextBytes = backlogs[1].bytes()
		}
		// The estimate may be too low, so leave at least half of the backlog for the next round to judge.
		cutSeq, err := r.findCut(largest, min(m.bytes-m.target, bytes/2, max(bytes-nextBytes, bytes/10)))
		if err != nil || cutSeq == 0 {
			return cmp.Or(err, errNoRoomMade)
		}
		latest, err := r.measure()
		if err != nil || !latest.isFull() || latest.bytes < m.bytes-m.slack()/2 {
			return err // Another node has made room, so the estimates are outdated.
		}
		if cutCount > 0 && latest.deletedCount != m.deletedCount {
			return nil // The previous cut may have deleted nothing only because another node was faster.
		}
		if count, err := r.cut(largest, cutSeq); err != nil || count > 0 {
			return err
		}
	}
	return cmp.Or(err, errNoRoomMade)
}

// applyCuts raises the floors of the subscriptions that have lost messages, and deletes what has become unneeded. The
// consumers are not changed, so they can still deliver the messages that stay for other owners.
func (r *trimRound) applyCuts() (uint64, error) {
	cutSeqs := make(map[string]uint64)
	for i := range r.subs {
		if s, seq := &r.subs[i], r.history.cutSeqs[r.subs[i].name]; seq > 0 && seq >= s.floor {
			s.floor, s.activity, cutSeqs[s.name] = seq, settled, seq
		}
	}
	r.history.cutSeqs = cutSeqs
	count, err := r.sweep(waiting)
	r.droppedCount.Add(count)
	return count, err
}

// cut drops the messages of b up to seq, and returns the number of deleted messages.
func (r *trimRound) cut(b *ownerBacklog, seq uint64) (uint64, error) {
	r.lastDropAt[b.owner] = time.Now()
	r.cfg.Warnings.Raise(warning.DurableStoreFull, b.owner, fmt.Sprintf(
		"the messages of durable subscriptions reached store.max_bytes; the largest backlog (about %d KiB) lost its oldest messages, and belongs to %s; "+
			"consume or delete that backlog, or raise the limit", b.bytes()>>10, b.owner))
	for _, h := range b.holdings {
		h.seq = max(h.seq, seq)
		p, err := r.probe(h.backlogPosition)
		if h.count = p.count; err != nil {
			return 0, err
		}
	}
	for _, s := range r.subs {
		if s.owner == b.owner {
			r.history.cutSeqs[s.name] = max(r.history.cutSeqs[s.name], seq)
		}
	}
	return r.applyCuts()
}

// estimateBacklogs returns the backlog of each owner. It returns none if they are too small to explain the size of the
// stream, unless the stream is running out of its reserve.
func (r *trimRound) estimateBacklogs(m measurement) ([]*ownerBacklog, error) {
	byOwner := make(map[string]*ownerBacklog)
	for _, s := range r.subs {
		if !s.hasBacklog {
			continue
		}
		if byOwner[s.owner] == nil {
			byOwner[s.owner] = &ownerBacklog{s.owner, make(map[string]*holding)}
		}
		for _, filter := range s.filters {
			if h := byOwner[s.owner].holdings[filter]; h == nil || s.floor < h.seq {
				byOwner[s.owner].holdings[filter] = &holding{backlogPosition: backlogPosition{filter, s.floor}}
			}
		}
	}
	samples := make(map[backlogPosition]*sizeSample)
	for _, b := range byOwner {
		for _, h := range b.holdings {
			p, err := r.probe(h.backlogPosition)
			if err != nil {
				return nil, err
			}
			if samples[h.backlogPosition] == nil {
				start := backlogPosition{h.filter, cmp.Or(p.firstSeq, r.lastSeq)}
				samples[h.backlogPosition] = &sizeSample{start, r.lastSeq, map[uint64]int64{p.firstSeq: p.firstSize}, p.firstSize}
			}
			h.count, h.sizes = p.count, samples[h.backlogPosition]
		}
	}
	isExplained := false
	for i, deadline := 0, time.Now().Add(samplingTimeout); (i < minSamples || !isExplained) && time.Now().Before(deadline); i++ {
		var sum int64
		for start, s := range samples {
			if err := r.addSample(s); err != nil {
				return nil, err
			}
			sum += r.probes[start].count * s.average()
		}
		isExplained = sum >= m.bytes/2
	}
	if !isExplained && m.bytes <= m.throttle {
		return nil, nil
	}
	return slices.Collect(maps.Values(byOwner)), nil
}

// addSample reads the message after a random sequence. If that gives no new sample, the sequence was probably in a long
// gap between the filter's messages, and later samples are taken before it.
func (r *trimRound) addSample(s *sizeSample) error {
	if s.lastSeq <= s.seq {
		s.lastSeq = r.lastSeq
		return nil
	}
	seq := s.seq + rand.N(s.lastSeq-s.seq) //nolint:gosec // A sample is not a secret.
	p, err := r.probe(backlogPosition{s.filter, seq})
	if _, isKnown := s.sizesBySeq[p.firstSeq]; isKnown || p.count == 0 {
		s.lastSeq = seq
	} else {
		s.sizesBySeq[p.firstSeq], s.totalBytes = p.firstSize, s.totalBytes+p.firstSize
	}
	return err
}

// findCut returns a sequence up to which b has at least one message, and about wantedBytes. It returns 0 if b has no
// message that may be deleted.
func (r *trimRound) findCut(b *ownerBacklog, wantedBytes int64) (uint64, error) {
	low, high := r.lastSeq+1, r.lastSeq
	for _, h := range b.holdings {
		if p := r.probes[h.backlogPosition]; p.count > 0 {
			low = min(low, p.firstSeq)
		}
	}
	if low > high {
		return 0, nil
	}
	for low < high {
		seq, bytes := low+(high-low)/2, int64(0)
		for _, h := range b.holdings {
			p, err := r.probe(backlogPosition{h.filter, max(h.seq, seq)})
			if err != nil {
				return 0, err
			}
			bytes += (h.count - p.count) * h.sizes.average()
		}
		switch {
		case bytes < wantedBytes:
			low = seq + 1
		case bytes < wantedBytes+wantedBytes/8:
			return seq, nil
		default:
			high = seq
		}
	}
	return low, nil
}

// probe counts the messages after a position, and reads the first. Only a direct get reports that count without a
// consumer. Any replica may respond, which is good enough for an estimate.
func (r *trimRound) probe(at backlogPosition) (backlogProbe, error) {
	if p, ok := r.probes[at]; ok {
		return p, nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, stream.APITimeout)
	defer cancel()
	nc := r.cfg.Broker.ControlConn
	inbox, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return backlogProbe{}, err
	}
	defer func() { _ = inbox.Unsubscribe() }() // Unsubscribe fails only if the connection is closed.
	// Encoding strings and numbers cannot fail.
	request, _ := json.Marshal(map[string]any{"seq": at.seq + 1, "next_by_subj": at.filter, "batch": 1})
	var first, end *nats.Msg
	if err = nc.PublishRequest(r.cfg.Streams.APIPrefix+"DIRECT.GET."+durableTopicsStreamName, inbox.Subject, request); err == nil {
		first, err = inbox.NextMsgWithContext(ctx)
	}
	if err == nil && first.Header.Get("Status") == "404" && first.Header.Get(nats.JSStream) == "" {
		r.probes[at] = backlogProbe{}
		return backlogProbe{}, nil
	}
	if err == nil {
		end, err = inbox.NextMsgWithContext(ctx) // Unlike the message, the end of the batch has no headers of a publisher.
	}
	if err != nil {
		return backlogProbe{}, fmt.Errorf("counting the messages of subject %s: %w", at.filter, err)
	}
	laterCount, countErr := strconv.ParseInt(end.Header.Get("Nats-Num-Pending"), 10, 64)
	seq, seqErr := strconv.ParseUint(end.Header.Get(nats.JSLastSequence), 10, 64)
	r.probes[at] = backlogProbe{laterCount + 1, int64(max(first.Size()-len(first.Subject)-responseOverheadBytes, 1)), seq}
	return r.probes[at], errors.Join(countErr, seqErr)
}
