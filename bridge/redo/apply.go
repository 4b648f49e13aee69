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

// marker says in the stream of a part that it is done.
type marker struct{ stream, subject string }

// prepare makes the queues that SENDs go to, and returns what JetStream would refuse them for: what is decided must be possible.
func (r *Redo) prepare(sends []bridge.Send) error {
	sizes := make(map[string]int)
	for i := range sends {
		s := &sends[i]
		err := r.cfg.Bridge.MayDelay(s)
		if err == nil {
			err = r.cfg.Bridge.Streams.CheckMessage(s.Carried(), len(s.Body), true)
		}
		if _, known := sizes[s.Route.Channel]; !known && err == nil && s.Route.Pattern == router.Queues {
			err = r.cfg.Bridge.EnsureQueue(s.Route, true)
			sizes[s.Route.Channel] = overhead
		}
		if err != nil {
			return err
		}
		if s.Route.Pattern == router.Queues {
			sizes[s.Route.Channel] += s.Size() + overhead
		}
	}
	for channel, size := range sizes {
		err := r.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
			info, err := r.cfg.Bridge.Streams.Info(ctx, bridge.QueueStream(channel))
			if err == nil && info.Config.MaxBytes > 0 && int64(info.State.Bytes)+int64(size) > info.Config.MaxBytes {
				err = stream.ErrQueueFull
			}
			return err
		})
		if err = errors.Join(err, r.cfg.Broker.Room(size)); err != nil {
			return err
		}
	}
	return nil
}

// overhead is about what a message, or a marker, takes in a stream besides headers and body.
const overhead = 300

// apply does what a record says. again: some of it may be done already. The inputs are settled whatever becomes of the rest, or somebody
// else would get them.
func (r *Redo) apply(ctx context.Context, rec *record, again bool) ([]marker, error) {
	settled := make(chan error, 1)
	if again {
		err := r.remove(ctx, rec)
		if err != nil {
			r.fallBehind()
		}
		settled <- err
	} else {
		r.cfg.Bridge.Streams.ConfirmAck(rec.Acks, func(err error) { settled <- err })
	}
	markers, err := r.store(ctx, rec, again)
	return markers, errors.Join(err, await(ctx, settled, 1))
}

// store stores the messages: those of each stream as a whole, side by side, then those of topics one by one, which who listens must
// not get before.
func (r *Redo) store(ctx context.Context, rec *record, again bool) ([]marker, error) {
	var parts [][]bridge.Send
	var topics []bridge.Send
	for _, s := range rec.Sends {
		if s.Route.Pattern == router.Events {
			topics = append(topics, s)
			continue
		}
		parts = add(parts, s)
	}
	if again {
		parts = slices.DeleteFunc(parts, func(part []bridge.Send) bool { return r.hasAgedOut(ctx, rec, part) })
	}
	var markers []marker
	done := make(chan error, len(rec.Sends))
	for _, part := range parts {
		to := r.cfg.Bridge.SendOnce(rec.id, markerLife, part, rec.at, func(err error) { done <- err })
		if to != nil {
			markers = append(markers, marker{to.Name, to.Marker(rec.id)})
		}
	}
	if err := await(ctx, done, len(parts)); err != nil {
		return nil, err
	}
	if len(topics) == 0 {
		return markers, nil
	}
	return append(markers, marker{streamName, r.records.Marker(topicsSent + rec.id)}), r.sendTopics(ctx, rec.id, topics, again)
}

// hasAgedOut says that the stream of a part would have removed it by now, and so may have its marker.
func (r *Redo) hasAgedOut(ctx context.Context, rec *record, part []bridge.Send) bool {
	to := part[0].Route
	most, err := r.cfg.Bridge.MaxAge(ctx, to)
	if err != nil || most == 0 || time.Since(rec.at) < most {
		return false // Rather twice than never.
	}
	r.cfg.Logger.Warn("a part of a transaction is older than max_age by now and is left out; it may have been stored before",
		"id", rec.id, "destination", to.Prefix()+to.Channel, "messages", len(part))
	return true
}

// topicsSent begins the ids of the markers of topics, to tell them from Work.IDs, which outlive their record.
const topicsSent = "topics."

// sendTopics sends to topics that are kept. Their marker follows them, in the stream of the records: who listens gets them twice only if the
// process dies in between.
func (r *Redo) sendTopics(ctx context.Context, id string, sends []bridge.Send, again bool) error {
	if again {
		if sent, err := r.WasDone(topicsSent + id); sent || err != nil {
			return err
		}
	}
	done := make(chan error, len(sends))
	for i, s := range sends {
		s.Options.DedupID, s.Options.Identity = fmt.Sprint(id, ".", i), ""
		r.cfg.Bridge.SendQueue(s, func(err error) { done <- err })
	}
	if err := await(ctx, done, len(sends)); err != nil {
		return err
	}
	r.records.Window.Enter(1, 0)
	r.records.PublishOnce([]string{topicsSent + id}, markerLife, 0, func(err error) { done <- err })
	return await(ctx, done, 1)
}

// add puts a SEND to those of its stream.
func add(parts [][]bridge.Send, s bridge.Send) [][]bridge.Send {
	for i := range parts {
		if bridge.SameStream(parts[i][0].Route, s.Route) {
			parts[i] = append(parts[i], s)
			return parts
		}
	}
	return append(parts, []bridge.Send{s})
}

// await waits for answers. That something was stored before is as good.
func await(ctx context.Context, answers <-chan error, count int) error {
	var errs []error
	for range count {
		select {
		case err := <-answers:
			if !errors.Is(err, stream.ErrDuplicate) {
				errs = append(errs, err)
			}
		case <-ctx.Done():
			return errors.Join(append(errs, ctx.Err())...)
		}
	}
	return errors.Join(errs...)
}

// purge removes what a stream has on a subject.
func (r *Redo) purge(name, subject string) error {
	ctx, cancel := context.WithTimeout(context.Background(), stream.APITimeout)
	defer cancel()
	if _, err := r.cfg.Broker.Purge(ctx, name, subject); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	return nil
}
