package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v7"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// diskCheckInterval is how often the embedded server's disk is checked.
	diskCheckInterval = time.Second
	// healthCheckInterval is how often WatchStore checks that streams can store messages. It inspects the streams of an
	// embedded server, or stores a probe message on an external server.
	healthCheckInterval = 5 * time.Second
	// healthStreamName names the stream for the probe message that shows whether an external NATS server can store
	// messages.
	healthStreamName = "natstomp_health"
	healthSubject    = "_natstomp.health"
	// probeTimeout limits one attempt to store the probe message. probeRetryDelay is the delay before the next attempt.
	probeTimeout    = 5 * time.Second
	probeRetryDelay = 250 * time.Millisecond
)

// WatchStore periodically checks whether messages can be stored, even if no client is sending. It runs until ctx is
// done. After each check it calls reportHealth with nil or with an error that wraps ErrStoreUnavailable.
//
// A failed check of an external server is retried for up to timeout, as a SEND would be. A busy server or a leader
// election is therefore not reported as an error.
func (b *Broker) WatchStore(ctx context.Context, timeout time.Duration, reportHealth func(error)) {
	interval, checkStore := diskCheckInterval, b.newEmbeddedStoreCheck()
	if b.IsExternal() {
		interval, checkStore = healthCheckInterval, func() error { return b.checkSharedStore(ctx, timeout) }
	} else if b.IsCluster() {
		checkStore = b.newClusterStoreCheck(ctx, timeout)
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		err := checkStore()
		if ctx.Err() != nil {
			return
		}
		// ErrNotReady means that NATS is unreachable, so the state of the store is unknown. Do not report it as a store
		// error; Broker.CheckReady already reports the outage.
		if !errors.Is(err, ErrNotReady) {
			reportHealth(err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// newEmbeddedStoreCheck returns a function that checks the disk and, less often, all streams. The function reports a
// stream error only if two consecutive checks find it. A stream that "could not be recovered" counts only if the first
// check has found it too. Later, that error means that the stream is being created or deleted.
func (b *Broker) newEmbeddedStoreCheck() func() error {
	var previousErrors, persistentErrors []string
	var checkedAt time.Time
	return func() error {
		if err := b.syncError(); err != nil {
			return err
		}
		if b.disk != nil {
			if err := b.disk.checkFreeSpace(); err != nil {
				return err
			}
		}
		if time.Since(checkedAt) >= healthCheckInterval {
			currentErrors := slices.DeleteFunc(b.streamErrors(), func(text string) bool {
				return strings.Contains(text, "could not be recovered") && !checkedAt.IsZero() && !slices.Contains(previousErrors, text)
			})
			persistentErrors = slices.DeleteFunc(slices.Clone(currentErrors), func(text string) bool { return !slices.Contains(previousErrors, text) })
			previousErrors, checkedAt = currentErrors, time.Now()
		}
		if len(persistentErrors) == 0 {
			return nil
		}
		return fmt.Errorf("%w: embedded NATS server: %s; fix the cause, then restart natstomp", ErrStoreUnavailable, strings.Join(persistentErrors, "; "))
	}
}

// newClusterStoreCheck returns a function that checks the nodes' disks and, less often, stores a probe message.
func (b *Broker) newClusterStoreCheck(ctx context.Context, timeout time.Duration) func() error {
	var probeErr error
	var probedAt time.Time
	return func() error {
		if err := cmp.Or(b.disk.checkFreeSpace(), b.checkDiskAlarm()); err != nil {
			return err
		}
		if probeErr != nil || time.Since(probedAt) >= healthCheckInterval {
			probeErr, probedAt = b.checkSharedStore(ctx, timeout), time.Now()
		}
		return probeErr
	}
}

// streamErrors returns the reasons why the running embedded server cannot store messages in some or all streams. After
// a disk error, JetStream does not write to the affected stream until it is restarted.
func (b *Broker) streamErrors() []string {
	if !b.srv.Running() {
		return nil
	}
	var descriptions []string
	for _, e := range b.srv.Healthz(&server.HealthzOptions{Details: true}).Errors {
		switch {
		case e.Type == server.HealthzErrorAccount: // Ignore the leftover directory of an account that was removed.
		case strings.HasPrefix(e.Stream, "."): // Ignore the files of a deleted stream, which are still being removed.
		default:
			descriptions = append(descriptions, e.Error)
		}
	}
	if b.syncer != nil {
		for _, name := range b.syncer.LostStreams() {
			descriptions = append(descriptions, "the files of stream "+name+" were deleted")
		}
	}
	return descriptions
}

// checkSharedStore tries to store a probe message until it succeeds or the timeout expires.
func (b *Broker) checkSharedStore(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var lastErr error
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		if err := b.CheckReady(); err != nil {
			return struct{}{}, backoff.Permanent(err)
		}
		lastErr = b.publishHealthProbe(ctx)
		return struct{}{}, lastErr
	}, backoff.WithBackOff(backoff.NewConstantBackOff(probeRetryDelay)), backoff.WithMaxElapsedTime(0))
	if err == nil || errors.Is(err, ErrNotReady) {
		return backoff.LastError(err)
	}
	return fmt.Errorf("%w: test write to JetStream failed: %s", ErrStoreUnavailable, lastErr.Error())
}

// publishHealthProbe publishes a test message to the health stream, and creates the stream if that fails. On an
// external server it deletes the old stream first. That helps if the stream's only replica was on a lost server, or if
// the stream keeps rejecting messages because its disk was once full.
func (b *Broker) publishHealthProbe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	publishProbe := func() error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout/3)
		defer cancel()
		_, err := b.JS.Publish(ctx, healthSubject, nil, jetstream.WithExpectStream(healthStreamName))
		return err
	}
	if publishProbe() == nil {
		return nil
	}
	if b.IsExternal() {
		if err := b.JS.DeleteStream(ctx, healthStreamName); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
	}
	if err := b.createHealthStream(ctx, b.Replicas()); err != nil {
		return err
	}
	return publishProbe()
}

// createHealthStream creates the stream for probe messages, unless it exists.
func (b *Broker) createHealthStream(ctx context.Context, replicas int) error {
	_, err := b.JS.CreateStream(ctx, jetstream.StreamConfig{
		Name:        healthStreamName,
		Description: "natstomp storage health check",
		Subjects:    []string{healthSubject},
		MaxMsgs:     1,
		MaxBytes:    1 << 10,
		Replicas:    replicas,
	})
	if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return nil
	}
	return err
}
