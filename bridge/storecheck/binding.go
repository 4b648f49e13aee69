package storecheck

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/router"
)

// RefuseSharedBindings returns an error that wraps router.ErrSharedBinding if the subjects of a bound stream let
// clients bypass the policy. It skips streams that are missing or offline, for which Run raises warnings.
func (c *Checker) RefuseSharedBindings(ctx context.Context) (conflicts error) {
	var mu sync.Mutex
	stream.InParallel(c.cfg.Destinations.Bindings, func(b router.Binding) {
		if err := c.cfg.Bridge.Streams.CheckBoundSubjects(ctx, &b); errors.Is(err, router.ErrSharedBinding) {
			mu.Lock()
			defer mu.Unlock()
			conflicts = errors.Join(conflicts, fmt.Errorf("destinations.bindings: %w in the stream %s", err, b.Stream))
		}
	})
	return conflicts
}

// checkBindings raises a warning for each binding whose stream or consumer cannot be used. If NATS does not respond
// for a binding, its warning stays as it is.
func (c *Checker) checkBindings(ctx context.Context) {
	stream.InParallel(c.cfg.Destinations.Bindings, func(b router.Binding) {
		switch problem, err := c.findBindingProblem(ctx, b); {
		case problem != "":
			c.warnings.Raise(warning.BrokenBinding, b.Destination, b.Destination+" is bound to "+problem+"; fix that in NATS, or correct destinations.bindings")
		case err == nil:
			c.warnings.Clear(warning.BrokenBinding, b.Destination)
		}
	})
}

func (c *Checker) findBindingProblem(ctx context.Context, b router.Binding) (problem string, err error) {
	ctx, cancel := context.WithTimeout(ctx, stream.APITimeout)
	defer cancel()
	var consumer jetstream.Consumer
	if b.Consumer != "" {
		consumer, err = c.cfg.Broker.JS.Consumer(ctx, b.Stream, b.Consumer)
	} else if b.Stream != "" {
		_, err = c.cfg.Broker.JS.Stream(ctx, b.Stream)
	}
	if err == nil {
		err = c.cfg.Bridge.Streams.CheckBoundSubjects(ctx, &b)
	}
	switch {
	case errors.Is(err, router.ErrSharedBinding):
		return "the stream " + b.Stream + ", where " + err.Error(), nil
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return "the stream " + b.Stream + ", which does not exist", nil
	case errors.Is(err, jetstream.ErrConsumerNotFound):
		return "the consumer " + b.Consumer + ", which does not exist in the stream " + b.Stream, nil
	case errors.Is(err, jetstream.ErrNotPullConsumer), consumer != nil && consumer.CachedInfo().Config.AckPolicy != jetstream.AckExplicitPolicy:
		return "the consumer " + b.Consumer + ", which is not a pull consumer with explicit acks", nil
	case consumer != nil && c.cfg.Bridge.Streams.IsUnsafeConsumer(consumer.CachedInfo()):
		return "the replicated consumer " + b.Consumer + ", which needs memory storage to survive a restart of NATS", nil
	}
	return "", err
}
