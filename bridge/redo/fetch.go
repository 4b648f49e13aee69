package redo

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// sharedWait is how long a consumer with a priority group, or a limit of pending acks, is asked for more: JetStream does not say that it
// has none.
const sharedWait = time.Second

// fetcher takes what a consumer has now.
type fetcher struct {
	r        *Redo
	consumer *jetstream.ConsumerInfo
	pin      string // what an exclusive one knows it by
}

// fetch takes up to so many messages, until JetStream says that there are no more: nats.go takes a second of silence for that. What has
// come is returned beside an error too.
func (f *fetcher) fetch(most int) (msgs []*nats.Msg, err error) {
	conn, info := f.r.cfg.Broker.Control, f.consumer
	got := make(chan *nats.Msg, most+1)
	sub, err := conn.ChanSubscribe(conn.NewInbox(), got)
	if err != nil {
		return nil, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only when the connection is gone, and then it is done
	request := fmt.Appendf(nil, `{"batch":%d,"no_wait":true}`, most)
	if groups := info.Config.PriorityGroups; len(groups) > 0 {
		request = fmt.Appendf(nil, `{"batch":%d,"expires":%d,"group":%q,"id":%q}`, most, sharedWait, groups[0], f.pin)
	} else if info.Config.MaxAckPending > 0 {
		request = fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, most, sharedWait)
	}
	ctx, cancel := f.r.cfg.Bridge.Streams.Within(stream.APITimeout)
	defer cancel()
	err = conn.PublishRequest(f.r.cfg.Broker.APIPrefix()+"CONSUMER.MSG.NEXT."+info.Stream+"."+info.Name, sub.Subject, request)
	for err == nil && len(msgs) < most {
		select {
		case m := <-got:
			_, ok := message.PositionOf(m.Reply)
			switch status := m.Header.Get("Status"); {
			case ok:
				msgs = append(msgs, m)
				if info.Config.PriorityPolicy == jetstream.PriorityPolicyPinned {
					f.pin = message.LastHeader(m.Header, "Nats-Pin-Id")
				}
			case status == "404" || status == "408": // There are no more, or none for this pull.
				return msgs, nil
			case message.NoResponders(m):
				err = nats.ErrNoResponders
			default:
				err = fmt.Errorf("JetStream answers %s %s", status, m.Header.Get("Description"))
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return msgs, err
}
