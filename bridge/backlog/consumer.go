package backlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// subscription is the state of one consumer of the stream.
type subscription struct {
	name, owner string
	filters     []string
	// The subscription needs no message up to the sequence floor, and has received all messages up to deliveredSeq.
	floor, deliveredSeq            uint64
	unackedCount, undeliveredCount int64
	deliveryCount                  uint64 // JetStream's consumer sequence of the latest delivery
}

func (t *Trimmer) newSubscription(info *jetstream.ConsumerInfo) subscription {
	s := subscription{
		name: info.Name, owner: t.cfg.Owner(info), filters: info.Config.FilterSubjects, floor: info.AckFloor.Stream,
		deliveredSeq: info.Delivered.Stream, unackedCount: int64(info.NumAckPending), undeliveredCount: int64(info.NumPending),
		deliveryCount: info.Delivered.Consumer,
	}
	if len(s.filters) == 0 {
		s.filters = []string{cmp.Or(info.Config.FilterSubject, ">")}
	}
	if s.unackedCount == 0 {
		s.floor = s.deliveredSeq
	}
	return s
}

// listSubscriptions returns the stream's consumers, sorted by name. It omits the consumers that Trimmers use to read
// the stream. The list must be complete, because a purge could otherwise remove the messages of an unlisted consumer.
func (t *Trimmer) listSubscriptions() (subs []subscription, err error) {
	err = t.withStream(func(ctx context.Context, s jetstream.Stream) error {
		isListed := make(map[string]bool)
		infos := s.ListConsumers(ctx)
		for info := range infos.Info() {
			if !isListed[info.Name] && !strings.HasPrefix(info.Name, readerPrefix) {
				subs = append(subs, t.newSubscription(info))
			}
			isListed[info.Name] = true
		}
		// The list lacks a consumer if its server did not respond in time, or if the list changed between two pages.
		var unlistedNames []string
		names := s.ConsumerNames(ctx)
		for name := range names.Name() {
			if !isListed[name] && !strings.HasPrefix(name, readerPrefix) {
				unlistedNames = append(unlistedNames, name)
			}
		}
		for _, name := range unlistedNames {
			if sub, err := t.fetchSubscription(name); err == nil {
				subs = append(subs, sub)
			} else if !errors.Is(err, jetstream.ErrConsumerNotFound) {
				return err
			}
		}
		return errors.Join(infos.Err(), names.Err())
	})
	if err != nil {
		return nil, fmt.Errorf("listing consumers: %w", err)
	}
	slices.SortFunc(subs, func(a, b subscription) int { return cmp.Compare(a.name, b.name) })
	return subs, nil
}

func (t *Trimmer) fetchSubscription(name string) (subscription, error) {
	ctx, cancel := t.cfg.Client.WithTimeout(stream.APITimeout)
	defer cancel()
	c, err := t.cfg.Broker.JS.Consumer(ctx, t.cfg.Stream, name)
	if err != nil {
		return subscription{}, err
	}
	return t.newSubscription(c.CachedInfo()), nil
}

// pull requests messages from a consumer without waiting for new ones, and calls f with each message and its stream
// sequence. It returns the number of messages.
func (t *Trimmer) pull(consumer string, maxMessages, maxBytes int, f func(m *nats.Msg, seq uint64)) (int, error) {
	ctx, cancel := t.cfg.Client.WithTimeout(stream.APITimeout)
	defer cancel()
	nc := t.cfg.Broker.ControlConn
	inbox, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return 0, err
	}
	defer func() { _ = inbox.Unsubscribe() }() // Unsubscribe fails only if the connection is closed.
	request := fmt.Appendf(nil, `{"no_wait":true,"batch":%d,"max_bytes":%d}`, maxMessages, maxBytes)
	if err := nc.PublishRequest(t.cfg.Client.APIPrefix+"CONSUMER.MSG.NEXT."+t.cfg.Stream+"."+consumer, inbox.Subject, request); err != nil {
		return 0, err
	}
	count := 0
	for count < maxMessages && maxBytes > 0 {
		m, err := inbox.NextMsgWithContext(ctx)
		if err != nil {
			return count, fmt.Errorf("reading from consumer %s: %w", consumer, err)
		}
		if info, ok := message.ParseAckSubject(m.Reply); ok {
			count, maxBytes = count+1, maxBytes-m.Size()
			f(m, info.Sequence)
			continue
		}
		// A status ends the pull. In a cluster the status can overtake messages, so wait for every message that the
		// server has sent.
		unsentCount, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
		switch status := m.Header.Get("Status"); {
		case err == nil:
			maxMessages -= unsentCount
		case status == "404" || status == "408": // The consumer has no more messages.
			return count, nil
		default:
			return count, fmt.Errorf("reading from consumer %s: status %s %s", consumer, status, m.Header.Get("Description"))
		}
	}
	return count, nil
}
