package conformance

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
)

// runJetStreamStep runs a step that starts with "js", such as "js count" or "js consumer".
func (r *runner) runJetStreamStep(ctx context.Context, js jetstream.JetStream, st scriptStep) error {
	words := make([]string, len(st.argWords))
	for i, w := range st.argWords {
		words[i] = r.expand(w)
	}
	switch words[0] {
	// The queue's message count is polled, because the server may not yet have applied an ACK that requested no
	// receipt.
	case "count":
		return pollJetStream(ctx, func(ctx context.Context) error { return r.checkMessageCount(ctx, js, words[1], words[2]) })
	case "stored":
		return pollJetStream(ctx, func(ctx context.Context) error { return checkStoredCount(ctx, js, words[1], words[2]) })
	case "gone":
		return pollJetStream(ctx, func(ctx context.Context) error { return checkQueueDeleted(ctx, js, words[1]) })
	case "waiting":
		return pollJetStream(ctx, func(ctx context.Context) error { return checkPendingPullRequests(ctx, js, words[1], words[2]) })
	case "stream":
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: words[1], Subjects: words[2:]})
		return err
	case "consumer":
		_, err := js.CreateConsumer(ctx, words[1], jetstream.ConsumerConfig{
			Durable: words[2], FilterSubjects: words[3:], AckPolicy: jetstream.AckExplicitPolicy,
		})
		return err
	case "max-deliver":
		return setMaxDeliver(ctx, js, words[1], words[2], words[3])
	case "next":
		st.argWords = st.argWords[2:]
		return r.pullFromConsumer(ctx, js, words[1], words[2], st)
	case "remove":
		if err := js.DeleteConsumer(ctx, words[1], words[2]); !errors.Is(err, jetstream.ErrConsumerNotFound) {
			return err
		}
		return js.DeleteStream(ctx, words[1])
	}
	return fmt.Errorf("script: unknown step js %s", words[0])
}

// checkStoredCount returns an error unless the stream of a subject holds the given number of its messages.
func checkStoredCount(ctx context.Context, js jetstream.JetStream, subject, countText string) error {
	want, err := strconv.ParseUint(countText, 10, 64)
	if err != nil {
		return err
	}
	name, err := js.StreamNameBySubject(ctx, subject)
	if err != nil {
		return err
	}
	stream, err := js.Stream(ctx, name)
	if err != nil {
		return err
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(subject))
	if err != nil {
		return err
	}
	if got := info.State.Subjects[subject]; got != want {
		return fmt.Errorf("messages of %s in the stream %s: got %d, want %d", subject, name, got, want)
	}
	return nil
}

// setMaxDeliver limits how often a JetStream consumer delivers each message.
func setMaxDeliver(ctx context.Context, js jetstream.JetStream, stream, consumerName, count string) error {
	consumer, err := js.Consumer(ctx, stream, consumerName)
	if err != nil {
		return err
	}
	cfg := consumer.CachedInfo().Config
	if cfg.MaxDeliver, err = strconv.Atoi(count); err != nil {
		return err
	}
	_, err = js.UpdateConsumer(ctx, stream, cfg)
	return err
}

// pullFromConsumer pulls one message from a JetStream consumer, matches it against the step and acks it.
func (r *runner) pullFromConsumer(ctx context.Context, js jetstream.JetStream, stream, consumerName string, st scriptStep) error {
	consumer, err := js.Consumer(ctx, stream, consumerName)
	if err != nil {
		return err
	}
	m, err := consumer.Next(jetstream.FetchMaxWait(poll.Timeout))
	if err != nil {
		return fmt.Errorf("pulling from %s of %s: %w", consumerName, stream, err)
	}
	if err := r.matchNATS(st, m.Headers(), m.Data()); err != nil {
		return err
	}
	return m.DoubleAck(ctx)
}

// pollJetStream calls check until it returns nil. Each call has a short timeout, because a cluster does not respond to
// a request for a stream that has no leader yet.
func pollJetStream(ctx context.Context, check func(context.Context) error) error {
	return poll.Wait(func() error {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		return check(ctx)
	})
}
