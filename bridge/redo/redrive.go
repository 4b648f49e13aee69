package redo

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ErrNoLetters says that there is no such dead-letter queue.
var ErrNoLetters = errors.New("there is no dead-letter queue")

// letterMemory is how long it is known of a dead letter that it was moved. One comes again, if at all, after stream.AckWait.
const letterMemory = time.Hour

// DeadLetters is the channel of the dead-letter queue of a queue, which may be that itself.
func DeadLetters(queue router.Route) string {
	if IsDead(queue) {
		return queue.Channel
	}
	return bridge.DeadLetterRoot + queue.Channel
}

// Redriven is what became of dead letters.
type Redriven struct {
	// Moved are back in their queues.
	Moved int
	// Stayed come from topics, or from queues that are bound, where others would get them again.
	Stayed int
	// More says that the time was over before all were looked at.
	More bool
}

// Redrive moves the messages of a dead-letter queue back to the queues that they come from, in their order and each once, whatever fails
// meanwhile; it begins with nothing more when ctx is over. Those that clients hold, or that wait for a delay, are not looked at.
func (r *Redo) Redrive(ctx context.Context, channel string) (done Redriven, err error) {
	m := &mover{fetcher: fetcher{r: r}}
	err = r.cfg.Bridge.Streams.Retry(func(ctx context.Context) (err error) {
		if m.from, err = r.cfg.Broker.JS.Stream(ctx, bridge.QueueStream(channel)); err != nil {
			return err
		}
		letters, err := m.from.Consumer(ctx, stream.DurableName)
		if err == nil {
			m.consumer = letters.CachedInfo()
		}
		return err
	})
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return done, ErrNoLetters
	}
	if err != nil {
		return done, fmt.Errorf("looking at dead letters: %w", err)
	}
	defer func() {
		done.Stayed = len(m.stay)
		err = errors.Join(err, m.end())
	}()
	state := m.from.CachedInfo().State
	size := int(state.Bytes/max(state.Msgs, 1)) + 1
	for left := int(state.Msgs); left > 0; { // What comes meanwhile may be the same again.
		if ctx.Err() != nil {
			done.More = done.Moved > 0
			break
		}
		seen, moved, err := m.move(min(left, mostLetters, max(mostOctets/size, 1)))
		done.Moved += moved
		if err != nil || seen == 0 {
			return done, err
		}
		left -= seen
	}
	return done, nil
}

// mover moves dead letters of one queue back.
type mover struct {
	fetcher
	from jetstream.Stream
	stay []stream.Delivery
}

// end gives back what stays.
func (m *mover) end() error {
	err := m.r.cfg.Bridge.Streams.GiveBack(m.stay)
	if cfg := m.consumer.Config; cfg.PriorityPolicy == jetstream.PriorityPolicyPinned {
		ctx, cancel := m.r.cfg.Bridge.Streams.Within(stream.APITimeout)
		defer cancel()
		err = errors.Join(err, m.from.UnpinConsumer(ctx, cfg.Name, cfg.PriorityGroups[0]))
	}
	return err
}

// move looks at up to so many letters, and moves all of them that can be, or none.
func (m *mover) move(most int) (seen, moved int, err error) {
	w := Work{Remember: letterMemory, Since: time.Now()}
	letters, err := m.fetch(most)
	for _, letter := range letters {
		at, _ := message.PositionOf(letter.Reply)
		seen++
		d := stream.Delivery{Reply: letter.Reply, Sequence: at.Sequence, Count: at.DeliveryCount, Size: len(letter.Data)}
		to, ok := m.r.origin(letter)
		if !ok {
			m.stay = append(m.stay, d)
			continue
		}
		w.IDs = append(w.IDs, "letter-"+at.Stream+"-"+strconv.FormatUint(at.Sequence, 10)+"-"+strconv.FormatInt(at.Stored.UnixNano(), 36))
		w.Acks = append(w.Acks, d)
		w.Sends = append(w.Sends, bridge.Send{Route: to, Stored: message.UserHeaders(letter.Header), Body: letter.Data})
	}
	if err != nil {
		return seen, 0, errors.Join(fmt.Errorf("reading dead letters: %w", err), m.r.cfg.Bridge.Streams.GiveBack(w.Acks))
	}
	moved, err = m.r.revive(w)
	return seen, moved, err
}

// revive moves letters, and says how many. One that was moved before, by a node that died over it, is left to the record of that.
func (r *Redo) revive(w Work) (moved int, err error) {
	if len(w.Acks) == 0 {
		return 0, nil
	}
	err = r.Do(w)
	over := errors.Is(err, stream.ErrDuplicate) || errors.Is(err, ErrLate)
	switch {
	case err == nil:
		return len(w.Acks), nil
	case errors.Is(err, ErrInDoubt):
		return 0, err // What was not moved comes again after the ack wait.
	case !over:
		return 0, errors.Join(err, r.cfg.Bridge.Streams.GiveBack(w.Acks))
	case len(w.Acks) == 1:
		return 0, nil
	}
	for i := range w.Acks {
		one := Work{IDs: w.IDs[i : i+1], Remember: w.Remember, Acks: w.Acks[i : i+1], Since: w.Since, Sends: w.Sends[i : i+1]}
		n, err := r.revive(one)
		if moved += n; err != nil {
			return moved, errors.Join(err, r.cfg.Bridge.Streams.GiveBack(w.Acks[i+1:]))
		}
	}
	return moved, nil
}

// origin is the queue that a dead letter comes from. What somebody else has put there comes from the queue that it is named after.
func (r *Redo) origin(letter *nats.Msg) (router.Route, bool) {
	from := message.DeadLetterSource(letter.Header)
	if from == "" {
		channel, _ := r.cfg.Router.Channel(router.Queues, letter.Subject)
		from = "/queue/" + strings.TrimPrefix(channel, bridge.DeadLetterRoot)
	}
	route, err := r.cfg.Router.Parse(from, router.Send)
	return route, err == nil && route.Pattern == router.Queues && route.Bound == nil
}
