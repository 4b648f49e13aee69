package rig

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/poll"
)

// QueueStream returns the documented name of the JetStream stream that holds a queue. channel is the queue's name
// without its prefix, with dots as separators.
func QueueStream(channel string) string {
	name := regexp.MustCompile(`[^A-Za-z0-9_-]`).ReplaceAllString(strings.ReplaceAll(channel, ".", "_"), "-")
	sum := sha256.Sum256([]byte(channel))
	return fmt.Sprintf("Q_%s_%x", name[:min(len(name), 60)], sum[:4])
}

// QueueLength returns the number of messages in a queue. Unlike the message count of the queue's stream, it excludes
// the markers that natstomp stores for recent transactions.
func QueueLength(tb testing.TB, js jetstream.JetStream, channel string) uint64 {
	tb.Helper()
	stream, err := js.Stream(tb.Context(), QueueStream(channel))
	if err != nil {
		tb.Fatal(err)
	}
	subject := "stomp.queue." + channel
	info, err := stream.Info(tb.Context(), jetstream.WithSubjectFilter(subject))
	if err != nil {
		tb.Fatal(err)
	}
	return info.State.Subjects[subject]
}

// ShortenAckWait sets the ack wait of a queue's durable consumer to one second, so that JetStream quickly redelivers
// unacked messages.
func ShortenAckWait(tb testing.TB, js jetstream.JetStream, stream string) {
	tb.Helper()
	c, err := js.Consumer(tb.Context(), stream, "stomp")
	if err != nil {
		tb.Fatal(err)
	}
	cfg := c.CachedInfo().Config
	cfg.AckWait = time.Second
	if _, err := js.UpdateConsumer(tb.Context(), stream, cfg); err != nil {
		tb.Fatal(err)
	}
}

// WaitForRedo waits until all interrupted transactions have been completed. It does so by waiting until no redo records
// (the stored operations of unfinished commits) remain.
func WaitForRedo(tb testing.TB, js jetstream.JetStream) {
	tb.Helper()
	poll.Until(tb, func() error {
		redoStream, err := js.Stream(tb.Context(), "natstomp_redo")
		if err != nil {
			return err
		}
		info, err := redoStream.Info(tb.Context(), jetstream.WithSubjectFilter("_natstomp.redo.>"))
		if err == nil && len(info.State.Subjects) > 0 {
			err = fmt.Errorf("%d parts of redo records remain", len(info.State.Subjects))
		}
		return err
	})
}

// UpdateStream changes the configuration of a stream, as an operator's NATS client would.
func UpdateStream(tb testing.TB, js jetstream.JetStream, stream string, change func(*jetstream.StreamConfig)) {
	tb.Helper()
	s, err := js.Stream(tb.Context(), stream)
	if err != nil {
		tb.Fatal(err)
	}
	cfg := s.CachedInfo().Config
	change(&cfg)
	if _, err := js.UpdateStream(tb.Context(), cfg); err != nil {
		tb.Fatal(err)
	}
}

// LimitMessages sets max_msgs on the stream of an existing queue. natstomp checks only max_bytes before it accepts a
// COMMIT. A transaction that exceeds max_msgs therefore has to wait, as if a native publisher had filled the queue
// just after that check.
func LimitMessages(tb testing.TB, js jetstream.JetStream, channel string, maxMessages int) {
	tb.Helper()
	UpdateStream(tb, js, QueueStream(channel), func(cfg *jetstream.StreamConfig) { cfg.MaxMsgs = int64(maxMessages) })
}
