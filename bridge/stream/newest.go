package stream

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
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
func (c *Client) ResolveStart(start *StartPosition, streamName string, filters []string, account *share.Account) error {
	if start == nil || start.Kind != StartNewest {
		return nil
	}
	st, err := c.FindStream(streamName)
	if err != nil {
		return err
	}
	info := st.CachedInfo()
	s := newestSearch{client: c, info: info, filters: filters, account: account}
	start.Sequence, err = s.run(info.State.FirstSeq, start.Count)
	return err
}

// newestSearch finds the newest messages of some subjects. It has to read them, because JetStream cannot count exactly:
// a work queue allows no second consumer, and the count in a Direct Get response may come from a lagging replica.
type newestSearch struct {
	client  *Client
	info    *jetstream.StreamInfo
	filters []string
	account *share.Account
	stop    <-chan struct{} // may be nil
}

// run returns the sequence at which the newest n messages begin, but at least firstSeq. It ignores the messages that
// were stored after s.info was read.
func (s *newestSearch) run(firstSeq uint64, n int) (uint64, error) {
	firstSeq = max(firstSeq, 1)
	state := s.info.State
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

// deliverPrevious is called if the reader should start with the last message of some subjects, but the one at seq was
// redriven to a durable subscription. It delivers the newest earlier message instead, and returns what deliver returns.
func (o *OrderedReader) deliverPrevious(filters []string, seq uint64) (isAccepted bool) {
	o.releaseBacklogTurn() // The search takes its own turns.
	isAccepted = true
	err := o.client.Retry(func(ctx context.Context) error {
		info, err := o.stream.infoForReading(ctx)
		if err != nil {
			return err
		}
		earlier := *info
		earlier.State.LastSeq = seq - 1
		s := newestSearch{client: o.client, info: &earlier, filters: filters, account: o.deliveryOpts.Account, stop: o.stop}
		c := cursor{broker: o.client.cfg.Broker, stream: o.stream.Name, filter: subjectFilterForRequest(filters), lastSeq: seq - 1}
		if c.nextSeq, err = s.run(info.State.FirstSeq, 1); err != nil {
			return err
		}
		return c.read(ctx, 1, MaxPageBytes, func(m *nats.Msg, seq uint64, storedAt time.Time) error {
			if matchesFilters(filters, m.Subject) && !message.IsForOtherConsumer(m.Header, "") { // Otherwise there is none.
				isAccepted = o.deliver(m, message.DeliveryInfo{Sequence: seq, StoredAt: storedAt})
			}
			return nil
		})
	})
	if err != nil {
		o.recreateConsumer()
	}
	return isAccepted && err == nil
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
// behalf of a client: it takes turns with other readers, and continues after an outage. It omits redriven messages.
func (s *newestSearch) listSequences(ctx context.Context, filter string, from, to uint64, limit int) (seqs []uint64, err error) {
	c := cursor{s.client.cfg.Broker, s.info.Config.Name, filter, from, to, s.info.Config.AllowDirect}
	for err == nil && !c.isDone() && len(seqs) < limit {
		err = s.runInTurn(ctx, func(ctx context.Context) error {
			if c.isDone() || len(seqs) >= limit {
				return nil // An attempt that failed has read the last message.
			}
			return c.read(ctx, limit-len(seqs), MaxPageBytes, func(m *nats.Msg, seq uint64, _ time.Time) error {
				s.account.ChargeSkipped(m.Size())
				if !message.IsForOtherConsumer(m.Header, "") {
					seqs = append(seqs, seq)
				}
				return nil
			})
		})
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		err = nil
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
	endTurn := s.client.awaitBacklogTurn(s.account, ctx.Done())
	if endTurn == nil {
		return cmp.Or(context.Cause(ctx), ErrStopped)
	}
	defer endTurn()
	return s.client.Retry(readPage)
}
