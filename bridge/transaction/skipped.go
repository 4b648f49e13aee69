package transaction

import (
	"errors"
	"fmt"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
)

// ResendSkipped implements storedtopic.Config.Resend. A message that cannot return to its topic becomes a dead letter.
// It writes no redo record, so it also works before Start and after Stop.
func (l *Log) ResendSkipped(s storedtopic.SkippedMessage) error {
	m := s.Message
	store := func(send bridge.Send) error {
		send.Body = m.Data
		// Several nodes can find the same message.
		send.Options.DedupID = fmt.Sprint("skipped ", s.Info.Consumer, " ", s.Info.Sequence)
		send.StoredHeaders[message.PossibleDuplicateHeader] = []string{"true"}
		message.KeepID(send.StoredHeaders, m, &s.Info)
		done := make(chan error, 1)
		l.cfg.Bridge.SendQueue(send, func(err error) { done <- err })
		if err := <-done; !errors.Is(err, stream.ErrDuplicate) {
			return err
		}
		return nil
	}
	if s.Topic.Channel != "" {
		meta := message.Metadata{Timestamp: s.Info.StoredAt.UnixMilli()}
		send := bridge.Send{Route: s.Topic, Options: bridge.SendOptions{Owner: s.Owner, Expires: meta.ExpiresAtMillis(m.Header)}}
		send.StoredHeaders = message.RedeliveryHeaders(m.Header, s.Info.Consumer, s.Info.Sequence)
		if err := store(send); !errors.Is(err, stream.ErrQueueFull) {
			return err
		}
	}
	deadLetter := DeadLetter{SourceRoute: s.Source, Owner: s.Owner, Reason: ReasonTooManyDisconnects}
	for {
		send, ok := l.newDeadLetterSend(deadLetter, m.Subject, m.Header)
		if !ok {
			return fmt.Errorf("the subject of message %d in stream %s does not map to a destination", s.Info.Sequence, s.Info.Stream)
		}
		message.SetDeadLetterSubscription(send.StoredHeaders, &s.Info, m.Subject)
		if err := store(send); !hasNoRoom(err) || l.targetOf(deadLetter) == "" {
			return err
		}
		deadLetter.hasTargetFailed = true
	}
}
