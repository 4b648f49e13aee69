package storedtopic

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/safetext"
)

const (
	// warningPercent is the percentage of store.max_bytes at which the stream is nearly full.
	warningPercent = 80
	// maxReportedHolders limits the subscriptions that the warnings about a nearly full stream name.
	maxReportedHolders = 5
	// minSamples is the number of messages from which the size of a backlog is estimated.
	minSamples = 16
	// responseOverheadBytes is about how much larger the response to a direct get is than the stored message.
	responseOverheadBytes = 128
	// These limit the probes in flight. The size is half of the default max_pending of nats-server.
	maxProbeCount, maxExternalProbeBytes = 16, 32 << 20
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

// usedPercent returns how full a stream is, or 0 if it has no limit.
func usedPercent(info *jetstream.StreamInfo) int64 {
	if info.Config.MaxBytes <= 0 {
		return 0
	}
	return 100 * int64(info.State.Bytes) / info.Config.MaxBytes
}

// holder is a subscription with a backlog, and the estimated size of the messages that it keeps in the stream. That
// includes the acked messages after an unacked one. Several subscriptions can hold the same messages.
type holder struct {
	*trimmedSubscription
	bytes int64
}

// findHolders returns the holders, largest first. Each takes about 20 probes, so it measures several at once.
func (r *trimRound) findHolders() (holders []*holder, _ error) {
	for i := range r.subs {
		if r.subs[i].hasBacklog {
			holders = append(holders, &holder{trimmedSubscription: &r.subs[i]})
		}
	}
	err := stream.TryInParallel(r.ctx, r.maxConcurrentProbes(), holders, func(_ context.Context, h *holder) error {
		for _, filter := range h.filters {
			bytes, err := r.estimateBytes(backlogPosition{filter, h.floor}, 0, r.state.LastSeq)
			if err != nil {
				return err
			}
			h.bytes += bytes
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(holders, func(a, b *holder) int { return cmp.Compare(b.bytes, a.bytes) })
	return holders, nil
}

// maxConcurrentProbes keeps the responses within the server's buffer for a connection. Each contains a whole message.
func (r *trimRound) maxConcurrentProbes() int {
	if !r.cfg.Broker.IsExternal() {
		return maxProbeCount
	}
	return int(min(maxProbeCount, max(maxExternalProbeBytes/max(r.cfg.Broker.ControlConn.MaxPayload(), 1), 1)))
}

// totalBytes adds up the result of findHolders. Of those that overlap, only the largest counts.
func totalBytes(holders []*holder) (total int64) {
	var counted []string
	for _, h := range holders {
		if !slices.ContainsFunc(counted, h.overlaps) {
			counted = append(counted, h.filters...)
			total += h.bytes
		}
	}
	return total
}

// heldPercent returns how much of the size limit the subscriptions hold. It is only an upper bound if that is below
// warningPercent.
func (r *trimRound) heldPercent() (int64, error) {
	percent := usedPercent(r.info)
	if percent < warningPercent || !r.stream.isLog() {
		return percent, nil
	}
	holders, err := r.findHolders()
	return min(percent, 100*totalBytes(holders)/r.info.Config.MaxBytes), err
}

// describeHolders returns a warning for each of the subscriptions that hold the most space of a nearly full stream.
func (r *trimRound) describeHolders() (map[string]string, error) {
	percent, err := r.heldPercent()
	if err != nil || percent < warningPercent {
		return nil, err
	}
	holders, err := r.findHolders()
	if err != nil {
		return nil, err
	}
	texts := make(map[string]string)
	for _, s := range holders[:min(len(holders), maxReportedHolders)] {
		if s.bytes < holders[0].bytes/2 {
			break
		}
		d, isDurable := r.cfg.durableOf(s.info)
		name, command := d.describe(), "natstomp subscriptions purge "+d.ID()
		if !isDurable {
			name, command = "the NATS consumer "+d.Consumer, "nats consumer rm "+safetext.QuoteArguments(d.Stream, d.Consumer)
		}
		texts[d.ID()] = fmt.Sprintf("durable subscriptions use %d%% of store.max_bytes, and at the limit their topics reject messages; "+
			"%s holds about %d KiB; consume its messages, discard them with `%s`, or raise store.max_bytes", percent, name, s.bytes>>10, command)
		if s.moveErr != nil {
			texts[d.ID()] += "; its oldest unacknowledged message cannot be dead-lettered: " + s.moveErr.Error()
		}
	}
	return texts, nil
}

// estimateBytes estimates the size of those messages after start whose sequence is above low and at most high. It
// halves the range until the first message can stand for the others.
func (r *trimRound) estimateBytes(start backlogPosition, low, high uint64) (int64, error) {
	all, allErr := r.probe(start)
	first, firstErr := r.probe(backlogPosition{start.filter, max(start.seq, low)})
	later, laterErr := r.probe(backlogPosition{start.filter, max(start.seq, high)})
	count := max(first.count-later.count, 0)
	if err := cmp.Or(allErr, firstErr, laterErr); err != nil || count <= max(all.count/minSamples, 1) || high-low <= 1 {
		return count * first.firstSize, err
	}
	lowerBytes, lowerErr := r.estimateBytes(start, low, (low+high)/2)
	upperBytes, upperErr := r.estimateBytes(start, (low+high)/2, high)
	return lowerBytes + upperBytes, cmp.Or(lowerErr, upperErr)
}

// probe counts the messages after a position, and reads the first. Only a direct get reports that count without a
// consumer. Any replica may respond, which is good enough for an estimate.
func (r *trimRound) probe(at backlogPosition) (backlogProbe, error) {
	result, _ := r.probes.LoadOrStore(at, sync.OnceValues(func() (backlogProbe, error) { return r.requestProbe(at) }))
	return result.(func() (backlogProbe, error))()
}

func (r *trimRound) requestProbe(at backlogPosition) (backlogProbe, error) {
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
	if err = nc.PublishRequest(r.cfg.Streams.APIPrefix+"DIRECT.GET."+r.stream.name, inbox.Subject, request); err == nil {
		first, err = inbox.NextMsgWithContext(ctx)
	}
	if err == nil && first.Header.Get("Status") == "404" && first.Header.Get(nats.JSStream) == "" {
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
	firstSize := max(first.Size()-len(first.Subject)-responseOverheadBytes, 1)
	return backlogProbe{laterCount + 1, int64(firstSize), seq}, errors.Join(countErr, seqErr)
}
