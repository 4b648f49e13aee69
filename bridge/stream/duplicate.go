package stream

import (
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// duplicatePause lets a message that is being stored be stored.
const duplicatePause = 20 * time.Millisecond

// dropDuplicates takes the messages that were stored before out of a batch that JetStream refused for them, and sends the rest:
// JetStream does not say which they are.
func (bt *batch) dropDuplicates() {
	c, sent := bt.to.c, bt.again || bt.tries > 1
	rest, err := c.withoutDuplicates(bt.msgs)
	switch {
	case err == nil && len(rest) == 0 && !sent:
		err = ErrDuplicate
	case err == nil && len(rest) == 0: // By an earlier transmission whose PubAck got lost.
		bt.finish(nil)
		return
	case (err == nil || c.cfg.Broker.External() && transient(err)) && time.Now().After(bt.until):
		err = ErrTimeout
	case err != nil && c.cfg.Broker.External() && transient(err):
		c.Pause(retryLeast)
		rest, err = bt.msgs, nil // It is refused again, unless what was being stored has been forgotten.
	case len(rest) == len(bt.msgs):
		c.Pause(duplicatePause) // Forgotten meanwhile, or not stored yet.
	}
	if err != nil {
		bt.finish(err)
		return
	}
	bt.to.Window.Leave(len(bt.msgs)-len(rest), 0)
	left := batch{unacked: unacked{until: bt.until}, to: bt.to, msgs: rest, size: bt.size, marked: bt.marked, again: sent, floor: bt.floor, done: bt.done}
	left.store()
}

// withoutDuplicates returns those messages whose ids JetStream does not know. It publishes each id with a header that JetStream refuses, but
// only after it has looked for the id.
func (c *Client) withoutDuplicates(msgs []*nats.Msg) (rest []*nats.Msg, fault error) {
	var wg sync.WaitGroup
	answers := make([]error, len(msgs))
	for i, m := range msgs {
		id := m.Header.Get(jetstream.MsgIDHeader)
		if id == "" {
			continue
		}
		wg.Add(1)
		ask := &nats.Msg{Subject: m.Subject, Header: nats.Header{jetstream.MsgIDHeader: {id}, nats.MsgRollup: {"none"}}}
		c.cfg.Broker.Data.RequestAsync(ask, func(answer *nats.Msg, err error) {
			if err == nil {
				err = PubAck(answer)
			}
			answers[i] = err
			wg.Done()
		})
	}
	wg.Wait()
	for i, err := range answers {
		switch {
		case errors.Is(err, ErrDuplicate):
		case err == nil || Refused(err, codeNoRollup, codeInProcess):
			rest = append(rest, msgs[i])
		default:
			fault = errors.Join(fault, err)
		}
	}
	return rest, fault
}
