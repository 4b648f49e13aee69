package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

const (
	// streamListPageSize is the number of streams in one response to STREAM.LIST.
	streamListPageSize = 256
	// maxParallelListRequests limits the concurrent API requests of one call of ListStreams.
	maxParallelListRequests = 16
	// offlineRecheckTimeout is how long ListStreams waits for the streams that did not respond to STREAM.LIST.
	offlineRecheckTimeout = time.Second
	// streamLookupTimeout is how long LookUpStreams waits for a stream. JetStream waits as long in STREAM.LIST.
	streamLookupTimeout = 4 * time.Second
)

// StreamList is the result of ListStreams.
type StreamList struct {
	// Streams describes the streams that responded, sorted by name.
	Streams []*jetstream.StreamInfo
	// Offline holds the sorted names of the streams for which no NATS server responded.
	Offline []string
}

// streamListPage is a response to STREAM.LIST.
type streamListPage struct {
	APIResponse
	Streams []*jetstream.StreamInfo `json:"streams"`
	Missing []string                `json:"missing"`
}

// ListTimeout is the time limit for listing all streams or consumers. A long list takes many requests, for which the
// default JetStream API timeout is too short.
const ListTimeout = time.Minute

// ListStreams returns the streams that have a subject that overlaps subjectFilter, or all streams if subjectFilter is
// empty. Unlike the listing in nats.go, it also works if some streams are offline. The call then takes up to 5 s,
// because JetStream waits for those streams. The result includes every stream that exists during the whole call.
// ListStreams fails after ListTimeout.
func (b *Broker) ListStreams(ctx context.Context, subjectFilter string) (StreamList, error) {
	ctx, cancel := context.WithTimeout(ctx, ListTimeout)
	defer cancel()
	names, err := b.listNames(ctx, "STREAM.NAMES", map[string]any{"subject": subjectFilter})
	if err != nil {
		return StreamList{}, fmt.Errorf("listing streams: %w", err)
	}
	pages, err := b.fetchStreamListPages(ctx, subjectFilter, len(names))
	if err != nil {
		return StreamList{}, fmt.Errorf("listing streams: %w", err)
	}
	infoByName, isMissing := map[string]*jetstream.StreamInfo{}, map[string]bool{}
	for _, page := range pages {
		for _, info := range page.Streams {
			infoByName[info.Config.Name] = info
		}
		for _, name := range page.Missing {
			isMissing[name] = true
			delete(infoByName, name) // JetStream may have listed the stream with an empty state.
		}
	}
	// Pages are selected by offset, so a stream can fall between two of them while others are created or deleted.
	for _, name := range names {
		if infoByName[name] == nil {
			isMissing[name] = true
		}
	}
	// A stream is also missing from the list if it is being deleted or has just elected a leader.
	recheckCtx, cancelRecheck := context.WithTimeout(ctx, offlineRecheckTimeout)
	defer cancelRecheck()
	list := b.LookUpStreams(recheckCtx, slices.Collect(maps.Keys(isMissing)))
	list.Streams = slices.AppendSeq(list.Streams, maps.Values(infoByName))
	slices.SortFunc(list.Streams, compareStreamNames)
	if f := b.afterListStreams.Load(); f != nil {
		(*f)(ctx, list.Streams)
	}
	return list, ctx.Err()
}

// AfterListStreams sets a function that may correct the streams before ListStreams returns them.
func (b *Broker) AfterListStreams(f func(context.Context, []*jetstream.StreamInfo)) {
	b.afterListStreams.Store(&f)
}

func compareStreamNames(a, b *jetstream.StreamInfo) int {
	return cmp.Compare(a.Config.Name, b.Config.Name)
}

// fetchStreamListPages requests enough pages of the stream list for streamCount streams. It requests them concurrently,
// because each page that includes an offline stream takes 4 s.
func (b *Broker) fetchStreamListPages(ctx context.Context, subjectFilter string, streamCount int) ([]streamListPage, error) {
	pages := make([]streamListPage, (streamCount+streamListPageSize-1)/streamListPageSize)
	var requests errgroup.Group
	requests.SetLimit(maxParallelListRequests)
	for i := range pages {
		requests.Go(func() error {
			return b.CallAPI(ctx, "STREAM.LIST", map[string]any{"subject": subjectFilter, "offset": i * streamListPageSize}, &pages[i])
		})
	}
	return pages, requests.Wait()
}

// LookUpStreams returns the named streams, and omits those that do not exist. A stream counts as offline if it does not
// respond within 4 s.
func (b *Broker) LookUpStreams(ctx context.Context, names []string) StreamList {
	ctx, cancel := context.WithTimeout(ctx, streamLookupTimeout)
	defer cancel()
	var (
		mu       sync.Mutex
		list     StreamList // guarded by mu
		requests errgroup.Group
	)
	requests.SetLimit(maxParallelListRequests)
	for _, name := range names {
		requests.Go(func() error {
			s, err := b.JS.Stream(ctx, name)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				list.Streams = append(list.Streams, s.CachedInfo())
			} else if !errors.Is(err, jetstream.ErrStreamNotFound) {
				list.Offline = append(list.Offline, name)
			}
			return nil
		})
	}
	_ = requests.Wait() // Wait cannot fail, because every goroutine of the group returns nil.
	slices.SortFunc(list.Streams, compareStreamNames)
	slices.Sort(list.Offline)
	return list
}
