package soak_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }

// unexpectedReadError returns the error for a read that failed or that returned a different frame than expected.
func unexpectedReadError(f stompclient.Frame, err error, want string) error {
	if err != nil {
		return fmt.Errorf("want %s: %w", want, err)
	}
	return fmt.Errorf("got %s, want %s", f, want)
}

// consumerInfo returns the state of the JetStream consumer of the queue with the given channel.
func consumerInfo(tb testing.TB, js jetstream.JetStream, channel string) *jetstream.ConsumerInfo {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
	defer cancel()
	c, err := js.Consumer(ctx, rig.QueueStream(channel), "stomp")
	if err != nil {
		tb.Fatal(err)
	}
	return c.CachedInfo()
}

// errorGroup runs goroutines and collects their errors. The zero value is ready to use.
type errorGroup struct {
	wg sync.WaitGroup

	mu   sync.Mutex
	errs []error // guarded by mu
}

// start runs f in a new goroutine.
func (g *errorGroup) start(f func() error) {
	g.wg.Go(func() {
		if err := f(); err != nil {
			g.mu.Lock()
			g.errs = append(g.errs, err)
			g.mu.Unlock()
		}
	})
}

// wait waits for all goroutines and returns their first ten errors, joined.
func (g *errorGroup) wait() error {
	g.wg.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	errs := g.errs
	if omittedCount := len(errs) - 10; omittedCount > 0 {
		errs = append(errs[:10:10], fmt.Errorf("and %d more errors", omittedCount))
	}
	return errors.Join(errs...)
}
