package queue

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ErrHasHiddenMessages is the error for a purge of a queue that has messages which the caller may not read.
var ErrHasHiddenMessages = errors.New("the queue has dead letters of a topic that you may not read")

// Purge removes all messages of a queue, including unacked messages, and returns their number. If one of them is
// hidden, it removes none and the error wraps ErrHasHiddenMessages. The queue must not be a bound queue. If it does not
// exist and is not a session queue, the error wraps ErrNotFound.
func (m *Monitor) Purge(ctx context.Context, route router.Route, hidden router.HiddenDeadLetters) (purgedCount uint64, err error) {
	streamName := m.streamOf(route)
	var endSeq uint64 // 0 keeps no message.
	if hidden != "" {
		endSeq, err = m.checkNoneHidden(ctx, route, hidden)
	}
	if err == nil {
		purgedCount, err = m.cfg.Broker.PurgeSubjectBefore(ctx, streamName, route.Subject, endSeq)
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		if route.IsSessionQueue {
			return 0, nil // No session queue has been used yet.
		}
		err = ErrNotFound
	}
	if err != nil {
		return 0, fmt.Errorf("purging stream %s: %w", streamName, err)
	}
	m.cfg.Broker.SaveRemovals(streamName)
	return purgedCount, nil
}

// checkNoneHidden checks that a queue has no hidden message. Messages from endSeq on arrived after the check.
func (m *Monitor) checkNoneHidden(ctx context.Context, route router.Route, hidden router.HiddenDeadLetters) (endSeq uint64, err error) {
	var lastSeq uint64
	var hasHidden bool
	err = stream.Scan(ctx, m.cfg.Broker, m.streamOf(route), []string{route.Subject}, 1, math.MaxInt64, math.MaxInt, func(msg *nats.Msg, seq uint64) {
		lastSeq = seq
		hasHidden = hasHidden || message.IsHidden(msg.Header, hidden)
	})
	if hasHidden {
		return 0, ErrHasHiddenMessages
	}
	return lastSeq + 1, err
}
