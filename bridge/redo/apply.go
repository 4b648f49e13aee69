package redo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// dedupMarkerLocation is the stream and subject of a deduplication marker. A marker is an empty message that is stored
// together with a transaction's messages to one stream. It keeps those messages from being stored twice.
type dedupMarkerLocation struct{ stream, subject string }

// prepareDestinations creates the destination queues and checks that the messages fit within JetStream's size limits.
// It runs before the transaction is committed, because a committed transaction cannot be rolled back if JetStream
// rejects a message.
func (l *Log) prepareDestinations(sends []bridge.Send) error {
	bytesByQueue := make(map[string]int)
	for i := range sends {
		s := &sends[i]
		err := l.cfg.Bridge.CheckDelay(s)
		if err == nil {
			err = l.cfg.Bridge.Streams.CheckMessageSize(s.NATSHeaders(), len(s.Body), true)
		}
		if _, isQueueCounted := bytesByQueue[s.Route.Channel]; !isQueueCounted && err == nil && s.Route.Pattern == router.Queues {
			err = l.cfg.Bridge.EnsureQueue(s.Route, s.Options.Owner)
			bytesByQueue[s.Route.Channel] = messageOverheadBytes
		}
		if err != nil {
			return err
		}
		if s.Route.Pattern == router.Queues {
			bytesByQueue[s.Route.Channel] += s.Size() + messageOverheadBytes
		}
	}
	for channel, size := range bytesByQueue {
		err := l.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
			info, err := l.cfg.Bridge.Streams.StreamInfo(ctx, bridge.QueueStream(channel))
			if err == nil && info.Config.MaxBytes > 0 && int64(info.State.Bytes)+int64(size) > info.Config.MaxBytes {
				err = stream.ErrQueueFull
			}
			return err
		})
		if err = errors.Join(err, l.cfg.Broker.ReserveDiskSpace(size)); err != nil {
			return err
		}
	}
	return nil
}

// messageOverheadBytes is the approximate number of bytes that a message uses in a stream in addition to its headers
// and body.
const messageOverheadBytes = 300

// apply carries out a committed transaction: it sends the record's acks and stores its messages. It returns the
// deduplication markers that it wrote. isRecovery is true if the record may have been partly applied before. The acks
// are sent even if storing fails, so that the acked messages are not redelivered to another client.
func (l *Log) apply(ctx context.Context, rec *redoRecord, isRecovery bool) ([]dedupMarkerLocation, error) {
	ackResult := make(chan error, 1)
	if isRecovery {
		err := l.removeAckedMessages(ctx, rec)
		if err != nil {
			l.markRecoveryBehind()
		}
		ackResult <- err
	} else {
		l.cfg.Bridge.Streams.AckWithConfirmation(rec.Acks, func(err error) { ackResult <- err })
	}
	dedupMarkers, err := l.storeMessages(ctx, rec, isRecovery)
	return dedupMarkers, errors.Join(err, awaitResults(ctx, ackResult, 1))
}

// storeMessages stores the messages of a transaction, concurrently and with one atomic batch per stream. Messages to
// topics are sent last. Their subscribers receive them immediately, and by then the transaction's other messages must
// be stored.
func (l *Log) storeMessages(ctx context.Context, rec *redoRecord, isRecovery bool) ([]dedupMarkerLocation, error) {
	var batches [][]bridge.Send
	var topicSends []bridge.Send
	for _, s := range rec.Sends {
		if s.Route.Pattern == router.Events {
			topicSends = append(topicSends, s)
			continue
		}
		batches = addToStreamBatch(batches, s)
	}
	if isRecovery {
		batches = slices.DeleteFunc(batches, func(batch []bridge.Send) bool { return l.isOlderThanStreamMaxAge(ctx, rec, batch) })
	}
	var dedupMarkers []dedupMarkerLocation
	done := make(chan error, len(rec.Sends))
	for _, batch := range batches {
		targetStream := l.cfg.Bridge.SendOnce(rec.id, dedupMarkerTTL, batch, rec.createdAt, func(err error) { done <- err })
		if targetStream != nil {
			dedupMarkers = append(dedupMarkers, dedupMarkerLocation{targetStream.Name, targetStream.DedupMarkerSubject(rec.id)})
		}
	}
	if err := awaitResults(ctx, done, len(batches)); err != nil {
		return nil, err
	}
	if len(topicSends) == 0 {
		return dedupMarkers, nil
	}
	return append(dedupMarkers, dedupMarkerLocation{redoStreamName, l.recordStream.DedupMarkerSubject(topicsSentMarkerPrefix + rec.id)}), l.sendTopicMessages(ctx, rec.id, topicSends, isRecovery)
}

// isOlderThanStreamMaxAge reports whether a transaction is older than the max_age of the stream that batch goes to.
// Recovery skips such a batch. If the batch was stored before, its deduplication marker has expired by now, so
// JetStream would store the messages a second time.
func (l *Log) isOlderThanStreamMaxAge(ctx context.Context, rec *redoRecord, batch []bridge.Send) bool {
	route := batch[0].Route
	maxAge, err := l.cfg.Bridge.MaxAge(ctx, route, batch[0].Options.Owner)
	if err != nil || maxAge == 0 || time.Since(rec.createdAt) < maxAge {
		// Store the batch. This also applies if the stream's max_age could not be read, because a duplicate is better
		// than a lost message.
		return false
	}
	l.cfg.Logger.Warn("skipping transaction messages older than max_age; they may already have been stored",
		"id", rec.id, "destination", route.Prefix()+route.Channel, "messages", len(batch))
	return true
}

// topicsSentMarkerPrefix is the ID prefix of topic markers. A topic marker is an empty message in the redo stream,
// which records that a transaction's topic messages were sent. The prefix keeps these IDs from colliding with the
// deduplication IDs in Transaction.DedupIDs.
const topicsSentMarkerPrefix = "topics."

// sendTopicMessages publishes a transaction's messages to stored topics. It then writes a marker message to the redo
// stream, so that recovery does not publish them again. If the process dies between the two steps, live subscribers
// receive the messages twice.
func (l *Log) sendTopicMessages(ctx context.Context, id string, sends []bridge.Send, isRecovery bool) error {
	if isRecovery {
		if alreadySent, err := l.WasCommitted(topicsSentMarkerPrefix + id); alreadySent || err != nil {
			return err
		}
	}
	done := make(chan error, len(sends))
	for i, s := range sends {
		s.Options.DedupID, s.Options.Identity = fmt.Sprint(id, ".", i), ""
		l.cfg.Bridge.SendQueue(s, func(err error) { done <- err })
	}
	if err := awaitResults(ctx, done, len(sends)); err != nil {
		return err
	}
	l.recordStream.PublishWindow.Acquire(1, 0)
	l.recordStream.PublishOnce([]string{topicsSentMarkerPrefix + id}, dedupMarkerTTL, 0, func(err error) { done <- err })
	return awaitResults(ctx, done, 1)
}

// addToStreamBatch appends s to the batch that goes to the same stream, or starts a new batch.
func addToStreamBatch(batches [][]bridge.Send, s bridge.Send) [][]bridge.Send {
	for i := range batches {
		if bridge.SameStream(batches[i][0].Route, s.Route) {
			batches[i] = append(batches[i], s)
			return batches
		}
	}
	return append(batches, []bridge.Send{s})
}

// awaitResults receives count results and returns their joined errors. stream.ErrDuplicate counts as success.
func awaitResults(ctx context.Context, results <-chan error, count int) error {
	var errs []error
	for range count {
		select {
		case err := <-results:
			if !errors.Is(err, stream.ErrDuplicate) {
				errs = append(errs, err)
			}
		case <-ctx.Done():
			return errors.Join(append(errs, ctx.Err())...)
		}
	}
	return errors.Join(errs...)
}

// purgeSubject deletes all messages on subject from the named stream. A missing stream is not an error.
func (l *Log) purgeSubject(streamName, subject string) error {
	ctx, cancel := context.WithTimeout(context.Background(), stream.APITimeout)
	defer cancel()
	if _, err := l.cfg.Broker.PurgeSubject(ctx, streamName, subject); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	return nil
}
