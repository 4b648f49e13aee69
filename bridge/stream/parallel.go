package stream

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// MaxParallelRequests is the limit for operations that send a NATS request for each of possibly thousands of streams
// or consumers.
const MaxParallelRequests = 32

// InParallel calls f for each item, with up to MaxParallelRequests calls running at once.
func InParallel[T any](items []T, f func(T)) {
	// The context never ends and the function returns nil, so there is no error.
	_ = TryInParallel(context.Background(), MaxParallelRequests, items, func(_ context.Context, item T) error {
		f(item)
		return nil
	})
}

// TryInParallel calls f for each item, with up to limit calls running at once. It stops at the first error or when ctx
// ends, and returns that error after the running calls have returned.
func TryInParallel[T any](ctx context.Context, limit int, items []T, f func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(limit)
	for _, item := range items {
		group.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return f(ctx, item)
		})
	}
	return group.Wait()
}
