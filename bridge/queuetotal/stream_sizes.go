package queuetotal

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/router"
)

const (
	// internalSubjects matches a subject of each queue's stream, but not the streams of other applications.
	internalSubjects = "_natstomp.>"
	// JetStream does not respond while it elects a leader, so each kind of request has a timeout.
	namesTimeout, infoTimeout, listTimeout = 2 * time.Second, 250 * time.Millisecond, 10 * time.Second
	// maxInfoAttempts is how often one stream is asked for its size.
	maxInfoAttempts = 4
	// maxParallelRequests limits the concurrent requests of one measurement.
	maxParallelRequests = 16
)

// fetchSizes returns the size in bytes of each queue's stream. For an offline stream, it uses the entry in previous.
//
// It asks each stream separately, because in a cluster, listing the streams takes 4 s if one of them is being created
// or deleted. It uses the list only if a stream does not respond.
func fetchSizes(ctx context.Context, b *broker.Broker, previous map[string]int64) (map[string]int64, error) {
	names, err := fetchNames(ctx, b)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	sizes := make(map[string]int64, len(names)) // guarded by mu
	requests, requestCtx := errgroup.WithContext(ctx)
	requests.SetLimit(maxParallelRequests)
	for _, name := range names {
		requests.Go(func() error {
			size, err := fetchSize(requestCtx, b, name)
			mu.Lock()
			defer mu.Unlock()
			sizes[name] = size
			return err
		})
	}
	if requests.Wait() != nil {
		return listSizes(ctx, b, previous)
	}
	return sizes, nil
}

func fetchNames(ctx context.Context, b *broker.Broker) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	lister := b.JS.StreamNames(ctx, jetstream.WithStreamListSubject(internalSubjects))
	for name := range lister.Name() {
		if isQueueStream(name) {
			names = append(names, name)
		}
	}
	return names, lister.Err()
}

// fetchSize returns the bytes in a stream, or 0 if the stream does not exist.
func fetchSize(ctx context.Context, b *broker.Broker, name string) (size int64, err error) {
	var response struct {
		broker.APIResponse
		State struct{ Bytes int64 }
	}
	for range maxInfoAttempts {
		attemptCtx, cancel := context.WithTimeout(ctx, infoTimeout)
		err = b.CallAPI(attemptCtx, "STREAM.INFO."+name, map[string]any{}, &response)
		cancel()
		if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
			return response.State.Bytes, nil
		}
	}
	return 0, err
}

// listSizes is like fetchSizes, but always lists the streams.
func listSizes(ctx context.Context, b *broker.Broker, previous map[string]int64) (map[string]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := b.ListStreams(ctx, internalSubjects)
	if err != nil {
		return nil, err
	}
	sizes := make(map[string]int64, len(list.Streams))
	for _, name := range list.Offline {
		sizes[name] = previous[name]
	}
	for _, info := range list.Streams {
		if isQueueStream(info.Config.Name) {
			sizes[info.Config.Name] = int64(info.State.Bytes)
		}
	}
	return sizes, nil
}

func isQueueStream(name string) bool {
	return name == sessionqueue.StreamName ||
		bridge.IsQueueOrStoreName(name) && name != bridge.StreamName(router.Route{Pattern: router.Store})
}
