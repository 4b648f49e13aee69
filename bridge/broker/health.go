package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// diskInterval is how often the disk of the embedded server is looked at.
	diskInterval = time.Second
	// healthInterval is how often the embedded server is asked for its streams, and an external NATS stores a message.
	healthInterval = 5 * time.Second
	// healthStream keeps the one message by which natstomp knows that an external NATS stores what it is sent.
	healthStream  = "natstomp_health"
	healthSubject = "_natstomp.health"
	// healthTry bounds one try to store it, healthPause is the pause until the next.
	healthTry   = 5 * time.Second
	healthPause = 250 * time.Millisecond
)

// WatchStore finds out again and again whether messages can be stored, also when nobody sends any, until ctx ends. It calls
// report with nil, or with an error that wraps ErrStore. An external NATS has patience, as a SEND has, for what a busy server
// or the election of a leader takes.
func (b *Broker) WatchStore(ctx context.Context, patience time.Duration, report func(error)) {
	interval, look := diskInterval, b.embeddedStore()
	if b.External() {
		interval, look = healthInterval, func() error { return b.externalStore(ctx, patience) }
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		err := look()
		if ctx.Err() != nil {
			return
		}
		if !errors.Is(err, ErrNotReady) { // Else nothing is known, and others say why.
			report(err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// embeddedStore returns a look at the disk and, less often, at all streams. What is said of a stream counts the second time:
// one that is being made or deleted looks as if it were lost.
func (b *Broker) embeddedStore() func() error {
	var said, stay []string
	var asked time.Time
	return func() error {
		if err := b.syncFault(); err != nil {
			return err
		}
		if b.disk != nil {
			if err := b.disk.check(); err != nil {
				return err
			}
		}
		if time.Since(asked) >= healthInterval {
			now := b.streamFaults()
			stay = slices.DeleteFunc(slices.Clone(now), func(fault string) bool { return !slices.Contains(said, fault) })
			said, asked = now, time.Now()
		}
		if len(stay) == 0 {
			return nil
		}
		return fmt.Errorf("%w: embedded NATS: %s; once the cause is gone, restart natstomp", ErrStore, strings.Join(stay, "; "))
	}
}

// streamFaults is why the embedded server stores nothing any more, in all or in some streams, although it answers: after a
// fault of the disk JetStream writes to such a stream only when it has been started anew.
func (b *Broker) streamFaults() []string {
	if !b.srv.Running() {
		return nil
	}
	var faults []string
	for _, e := range b.srv.Healthz(&server.HealthzOptions{Details: true}).Errors {
		switch {
		case e.Type == server.HealthzErrorAccount: // The directory of an account that is configured no more.
		case strings.HasPrefix(e.Stream, "."): // What is still to be removed of a stream that was deleted.
		default:
			faults = append(faults, e.Error)
		}
	}
	return faults
}

// externalStore stores a message, within the patience that a SEND has.
func (b *Broker) externalStore(ctx context.Context, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var lastErr error
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		if err := b.Ready(); err != nil {
			return struct{}{}, backoff.Permanent(err)
		}
		lastErr = b.storeOne(ctx)
		return struct{}{}, lastErr
	}, backoff.WithBackOff(backoff.NewConstantBackOff(healthPause)), backoff.WithMaxElapsedTime(0))
	if err == nil || errors.Is(err, ErrNotReady) {
		return err
	}
	return fmt.Errorf("%w: NATS confirms nothing: %s", ErrStore, lastErr.Error())
}

// storeOne stores the message. Where the stream takes none it is made anew: a single replica may have been on a server that
// is gone, and a stream whose disk was full once takes nothing when there is room again.
func (b *Broker) storeOne(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, healthTry)
	defer cancel()
	store := func() error {
		ctx, cancel := context.WithTimeout(ctx, healthTry/3)
		defer cancel()
		_, err := b.JS.Publish(ctx, healthSubject, nil, jetstream.WithExpectStream(healthStream))
		return err
	}
	if store() == nil {
		return nil
	}
	if err := b.JS.DeleteStream(ctx, healthStream); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	_, err := b.JS.CreateStream(ctx, jetstream.StreamConfig{
		Name:        healthStream,
		Description: "by which natstomp knows that messages can be stored",
		Subjects:    []string{healthSubject},
		MaxMsgs:     1,
		MaxBytes:    1 << 10,
		Replicas:    b.Replicas(),
	})
	if err != nil && !errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return err
	}
	return store()
}
