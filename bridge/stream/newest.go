package stream

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/share"
)

// searchTimeout limits one search for the newest messages, which can be slow if the messages are large.
const searchTimeout = 30 * time.Second

// ErrSearchTimeout means that the newest messages of a destination were not found within 30 s.
var ErrSearchTimeout = errors.New("the search for the newest messages timed out")

// ResolveStart sets start.Sequence if start is of the kind StartNewest. It does nothing for other kinds, or if
// start is nil. Only the messages that match one of the filters count, and the filters must not overlap.
//
// ResolveStart blocks while it reads the messages, and may fail with ErrSearchTimeout. It charges the work to account,
// which may be nil.
func ResolveStart(start *StartPosition, c *Client, b *broker.Broker, streamName string, filters []string, account *share.Account) error {
	if start == nil || start.Kind != StartNewest {
		return nil
	}
	st, err := c.FindStream(streamName)
	if err != nil {
		return err
	}
	info := st.CachedInfo()
	s := newestSearch{client: c, broker: b, stream: st, filters: filters, account: account, supportsDirectGet: info.Config.AllowDirect}
	info.Config.AllowDirect = false
	start.Sequence, err = s.run(info.State.FirstSeq, start.Count)
	return err
}

// newestSearch finds the newest messages of some subjects. It has to read them, because JetStream cannot count exactly:
// a work queue allows no second consumer, and the count in a Direct Get response may come from a lagging replica.
type newestSearch struct {
	client            *Client
	broker            *broker.Broker
	stream            jetstream.Stream // AllowDirect is cleared in its cached info, so that GetMsg asks the leader
	supportsDirectGet bool
	filters           []string
	account           *share.Account
	stop              <-chan struct{} // may be nil
}

// run returns the sequence at which the newest n messages begin, but at least firstSeq. It ignores the messages that
// were stored after s.stream was looked up.
func (s *newestSearch) run(firstSeq uint64, n int) (uint64, error) {
	firstSeq = max(firstSeq, 1)
	state := s.stream.CachedInfo().State
	if state.Msgs <= uint64(n) {
		return firstSeq, nil
	}
	ctx, cancel := context.WithTimeoutCause(s.client.Lifetime(), searchTimeout, ErrSearchTimeout)
	defer cancel()
	seq, err := findNewest(firstSeq, state.LastSeq, n, func(from, to uint64, limit int) (seqs []uint64, err error) {
		for _, filter := range s.filters {
			found, err := s.listSequences(ctx, filter, from, to, limit-len(seqs))
			if err != nil {
				return nil, err
			}
			seqs = append(seqs, found...)
		}
		return seqs, nil
	})
	if errors.Is(err, context.Canceled) {
		err = ErrStopped
	}
	return seq, err
}

// findNewest returns the sequence of the nth newest message from first to last, or first if there are fewer messages.
// first must be positive. list returns the sequences of up to limit messages in an inclusive range, in any order.
//
// JetStream reads only forward, so findNewest moves backward in ranges that double in size. If a range has too many
// messages to list, it is bisected. That takes O(log(last-first)) calls of list, each for at most 2n messages.
func findNewest(first, last uint64, n int, list func(from, to uint64, limit int) ([]uint64, error)) (uint64, error) {
	isBisecting := false
	for size := uint64(n); first <= last; size *= 2 {
		if size = min(size, last-first+1); isBisecting {
			size = (last-first)/2 + 1
		}
		from := last - size + 1
		seqs, err := list(from, last, 2*n)
		switch {
		case err != nil:
			return 0, err
		case len(seqs) < n:
			n, last = n-len(seqs), from-1
		case len(seqs) >= 2*n && size > 1:
			first, isBisecting = from, true
		default:
			slices.Sort(seqs)
			return seqs[len(seqs)-n], nil
		}
	}
	return first, nil
}

// listSequences returns the sequences of up to limit messages in an inclusive range. It is like Scan, but works on
// behalf of a client: it takes turns with other readers, and continues after an outage.
func (s *newestSearch) listSequences(ctx context.Context, filter string, from, to uint64, limit int) (seqs []uint64, err error) {
	record := func(m *nats.Msg, seq uint64, _ time.Time) error {
		s.account.ChargeSkipped(m.Size())
		seqs, from = append(seqs, seq), seq+1
		return nil
	}
	isDone := func() bool { return from > to || len(seqs) >= limit }
	// Direct Get may be served by a replica that lacks the newest messages, so read the rest from the stream's leader.
	usesDirectGet := s.supportsDirectGet
	readPage := func(ctx context.Context) error {
		if usesDirectGet {
			count := int(min(uint64(limit-len(seqs)), MaxPageMessages, to-from+1))
			request := BatchRequest{Sequence: from, Subject: filter, MaxMessages: count, MaxBytes: MaxPageBytes}
			hasMore, err := GetBatch(ctx, s.broker, s.stream.CachedInfo().Config.Name, request, to, record)
			usesDirectGet = hasMore || err != nil && !isDone()
			return err
		}
		m, err := s.stream.GetMsg(ctx, from, jetstream.WithGetMsgSubject(filter))
		switch {
		case errors.Is(err, jetstream.ErrMsgNotFound), errors.Is(err, jetstream.ErrStreamNotFound), err == nil && m.Sequence > to:
			from = to + 1
			return nil
		case err != nil:
			return err
		}
		return record(&nats.Msg{Header: m.Header, Data: m.Data}, m.Sequence, m.Time)
	}
	for err == nil && !isDone() {
		err = s.runInTurn(ctx, readPage)
	}
	return seqs, err
}

// runInTurn waits until the account may read another page, and then calls readPage with retries.
func (s *newestSearch) runInTurn(ctx context.Context, readPage func(context.Context) error) error {
	select {
	case <-time.After(s.account.ChargeSkipped(0)):
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-s.stop:
		return ErrStopped
	}
	endTurn := s.client.AwaitBacklogTurn(s.account, ctx.Done())
	if endTurn == nil {
		return cmp.Or(context.Cause(ctx), ErrStopped)
	}
	defer endTurn()
	return s.client.Retry(readPage)
}
