package storedtopic

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge/broker"
)

const (
	// maxParallelReads limits the concurrent requests for oldest messages. Each response includes the message's body.
	maxParallelReads = 4
	// maxReadBytesPerScan limits the total size of those responses, because users choose the number of subscriptions
	// and the size of the messages. JetStream cannot omit the body.
	maxReadBytesPerScan = 16 << 20
	// oldestMessageCacheTTL is how long List reuses the time of an oldest message while the backlog does not shrink.
	// It limits how late List notices that the message has expired.
	oldestMessageCacheTTL = time.Minute
)

// DurableListing is the result of List.
type DurableListing struct {
	// Subscriptions is in no particular order. Callers share it and must not modify it.
	Subscriptions []Durable
	// OfflineCount is the number of subscriptions that are missing because no NATS server responded for them.
	OfflineCount int
	// OfflineStreams holds the names of the streams of those subscriptions.
	OfflineStreams []string
}

// durableLister holds the state that the calls of List share.
type durableLister struct {
	semaphore chan struct{}  // capacity 1; guards the following fields
	listing   DurableListing // the result of the latest successful scan
	startedAt time.Time      // when that scan started
	oldest    map[backlogStart]oldestMessage
}

// backlogStart identifies the backlogs that have the same oldest message.
type backlogStart struct {
	stream, filters string
	firstSeq        uint64
}

func (s *Durable) backlogStart() backlogStart {
	return backlogStart{s.Stream, strings.Join(s.filters, " "), s.firstSeq}
}

// oldestMessage is an entry of the cache of oldest messages.
type oldestMessage struct {
	storedAt, fetchedAt time.Time
	backlog             uint64 // the size of the backlog at fetchedAt
}

// ListDurables returns all subscriptions. The result reflects all changes made before the call. The node runs one scan
// at a time, and the calls that wait for it share the next scan.
//
// If the oldest messages are too large to read in one scan, some values of OldestMessageAt are zero or outdated. The
// next scans read those first.
func (m *Manager) ListDurables(ctx context.Context) (DurableListing, error) {
	l, calledAt := &m.lister, time.Now()
	select {
	case l.semaphore <- struct{}{}:
		defer func() { <-l.semaphore }()
	case <-ctx.Done():
		return DurableListing{}, ctx.Err()
	}
	if l.startedAt.After(calledAt) {
		return l.listing, nil
	}
	startedAt, listing := time.Now(), DurableListing{}
	for _, name := range m.streamNames {
		if err := m.listStream(ctx, name, &listing); err != nil {
			return DurableListing{}, fmt.Errorf("listing the consumers of stream %s: %w", name, err)
		}
	}
	if err := m.updateOldestMessages(ctx, listing.Subscriptions); err != nil {
		return DurableListing{}, err
	}
	for i := range listing.Subscriptions {
		if s := &listing.Subscriptions[i]; s.Backlog > 0 {
			s.OldestMessageAt = l.oldest[s.backlogStart()].storedAt
		}
	}
	l.listing, l.startedAt = listing, startedAt
	return listing, nil
}

// listStream adds the subscriptions of a stream to listing. Unlike the listing in nats.go, it notices offline
// consumers.
func (m *Manager) listStream(ctx context.Context, name string, listing *DurableListing) error {
	isListed := map[string]bool{} // A consumer appears on two pages if another one is created in between.
	for offset := 0; ; {
		var page struct {
			broker.APIResponse
			Total     int                       `json:"total"`
			Limit     int                       `json:"limit"`
			Consumers []*jetstream.ConsumerInfo `json:"consumers"`
			Missing   []string                  `json:"missing"`
		}
		err := m.cfg.Broker.CallAPI(ctx, "CONSUMER.LIST."+name, map[string]any{"offset": offset}, &page)
		if err != nil && !isNotFound(err) {
			return err
		}
		for _, consumer := range page.Missing {
			if strings.HasPrefix(consumer, ConsumerPrefix) && !isListed[consumer] {
				isListed[consumer] = true
				listing.OfflineCount++
				listing.OfflineStreams = slices.Compact(append(listing.OfflineStreams, name))
			}
		}
		for _, info := range page.Consumers {
			if s, ok := m.cfg.durableOf(info); ok && !isListed[info.Name] {
				isListed[info.Name] = true
				listing.Subscriptions = append(listing.Subscriptions, s)
			}
		}
		if offset += page.Limit; page.Limit == 0 || offset >= page.Total {
			return nil
		}
	}
}

// updateOldestMessages updates the entries of lister.oldest for the backlogs in subs, until it has read
// maxReadBytesPerScan. If it fails, the entries that it has fetched remain, so that the next call has less to do.
// The caller holds lister.semaphore.
func (m *Manager) updateOldestMessages(ctx context.Context, subs []Durable) error {
	previous, current, outdated := m.lister.oldest, map[backlogStart]oldestMessage{}, map[backlogStart]*Durable{}
	for i := range subs {
		s := &subs[i]
		if s.Backlog == 0 {
			continue
		}
		start := s.backlogStart()
		entry := previous[start]
		if current[start] = entry; time.Since(entry.fetchedAt) >= oldestMessageCacheTTL || s.Backlog < entry.backlog {
			outdated[start] = s
		}
	}
	// Backlogs that were never read come first, in random order, so that no user can always be ahead of another.
	starts := slices.SortedFunc(maps.Keys(outdated), func(a, b backlogStart) int { return current[a].fetchedAt.Compare(current[b].fetchedAt) })
	type result struct {
		start backlogStart
		entry oldestMessage
	}
	results := make(chan result, len(outdated))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(maxParallelReads)
	var readBytes atomic.Int64
	for _, start := range starts {
		reads.Go(func() error {
			if readBytes.Load() >= maxReadBytesPerScan {
				return nil
			}
			storedAt, size, err := m.fetchOldestMessageTime(ctx, outdated[start])
			if readBytes.Add(int64(size)); err == nil {
				results <- result{start, oldestMessage{storedAt, time.Now(), outdated[start].Backlog}}
			}
			return err
		})
	}
	err := reads.Wait()
	close(results)
	for r := range results {
		current[r.start] = r.entry
	}
	m.lister.oldest = current
	return err
}

// fetchOldestMessageTime returns when the oldest message of the backlog was stored, or zero if there is none. It also
// returns the size of the messages that it has read.
func (m *Manager) fetchOldestMessageTime(ctx context.Context, s *Durable) (oldest time.Time, readBytes int, _ error) {
	if s.Backlog == 0 {
		return oldest, 0, nil
	}
	for _, filter := range s.filters {
		msg, err := m.cfg.Broker.GetFromLeader(ctx, s.Stream, map[string]any{"seq": s.firstSeq, "next_by_subj": filter})
		readBytes += (&nats.Msg{Subject: msg.Subject, Header: msg.Header, Data: msg.Data}).Size()
		switch {
		case isNotFound(err):
		case err != nil:
			return time.Time{}, readBytes, fmt.Errorf("reading the oldest message of consumer %s of stream %s: %w", s.Consumer, s.Stream, err)
		case oldest.IsZero() || msg.Time.Before(oldest):
			oldest = msg.Time
		}
	}
	return oldest, readBytes, nil
}
