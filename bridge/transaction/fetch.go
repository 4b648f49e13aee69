package transaction

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// pullRequestExpiry is how long a pull request waits for messages if the consumer has a limit on pending acks. Such a
// consumer may never respond to a no-wait pull when it has no messages, so the request needs an expiry.
const pullRequestExpiry = time.Second

// consumerFetcher fetches the messages that a consumer has available now.
type consumerFetcher struct {
	log      *Log
	consumer *jetstream.ConsumerInfo
}

// fetch returns up to maxMessages messages. It returns fewer once JetStream reports that no more are available. The
// Fetch methods of nats.go are not used, because they mistake a second of silence for the end of the messages. On an
// error, fetch also returns the messages received so far.
func (f *consumerFetcher) fetch(maxMessages int) (msgs []*nats.Msg, err error) {
	conn, info := f.log.cfg.Broker.ControlConn, f.consumer
	responses := make(chan *nats.Msg, maxMessages+1)
	sub, err := conn.ChanSubscribe(conn.NewInbox(), responses)
	if err != nil {
		return nil, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only if the connection is closed
	request := fmt.Appendf(nil, `{"batch":%d,"no_wait":true}`, maxMessages)
	if info.Config.MaxAckPending > 0 {
		request = fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, maxMessages, pullRequestExpiry)
	}
	ctx, cancel := f.log.cfg.Bridge.Streams.WithTimeout(stream.APITimeout)
	defer cancel()
	err = conn.PublishRequest(f.log.cfg.Broker.APIPrefix()+"CONSUMER.MSG.NEXT."+info.Stream+"."+info.Name, sub.Subject, request)
	for err == nil && len(msgs) < maxMessages {
		select {
		case m := <-responses:
			_, ok := message.ParseAckSubject(m.Reply)
			switch status := m.Header.Get("Status"); {
			case ok:
				msgs = append(msgs, m)
			case status == "404" || status == "408": // No more messages are available to this pull.
				return msgs, nil
			case message.IsNoResponders(m):
				err = nats.ErrNoResponders
			default:
				err = fmt.Errorf("JetStream returned status %s %s", status, m.Header.Get("Description"))
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return msgs, err
}
