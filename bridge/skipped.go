package bridge

import (
	"errors"
	"fmt"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
)

// resendSkipped implements storedtopic.Config.Resend. A message that cannot return to its topic becomes a dead letter.
func (b *Bridge) resendSkipped(s storedtopic.SkippedMessage) error {
	m := s.Message
	id := fmt.Sprint("skipped ", s.Info.Consumer, " ", s.Info.Sequence) // Several nodes can find the same message.
	send := Send{Route: s.Topic, Body: m.Data, Options: SendOptions{DedupID: id, Owner: s.Owner}}
	store := func() error {
		send.StoredHeaders[message.PossibleDuplicateHeader] = []string{"true"}
		message.KeepID(send.StoredHeaders, m, &s.Info)
		done := make(chan error, 1)
		b.SendQueue(send, func(err error) { done <- err })
		if err := <-done; !errors.Is(err, stream.ErrDuplicate) {
			return err
		}
		return nil
	}
	if s.Topic.Channel != "" {
		meta := message.Metadata{Timestamp: s.Info.StoredAt.UnixMilli()}
		send.Options.Expires = meta.ExpiresAtMillis(m.Header)
		send.StoredHeaders = message.RedeliveryHeaders(m.Header, s.Info.Consumer, s.Info.Sequence)
		if err := store(); !errors.Is(err, stream.ErrQueueFull) {
			return err
		}
	}
	dlq, origin, ok := b.cfg.Router.DeadLetterQueue(s.Source, m.Subject)
	if !ok {
		return fmt.Errorf("the subject of message %d in stream %s does not map to a destination", s.Info.Sequence, s.Info.Stream)
	}
	send.Options.Expires = 0
	send.StoredHeaders = message.DeadLetterHeaders(m.Header, message.ReturnedReason, origin)
	message.SetDeadLetterSubscription(send.StoredHeaders, &s.Info, m.Subject)
	target, _ := b.Queues.DeadLetterTarget(s.Source)
	if route, err := b.cfg.Router.ParseQueueName(target); err == nil && route.Binding == nil {
		send.Route = route
		if err := store(); !errors.Is(err, stream.ErrQueueFull) {
			return err
		}
	}
	send.Route = dlq
	return store()
}
