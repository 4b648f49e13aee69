package storedtopic

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// maxSkipMessages limits the messages in one pull of skipUndelivered. The pull's size is limited to skipBytes plus
	// one message.
	maxSkipMessages, skipBytes = 256, 1 << 20
	// maxAcksInFlight is the number of acks that are sent before waiting for JetStream.
	maxAcksInFlight = 1024
	// purgeAckTimeout limits that wait. If two nodes ack the same message, a NATS cluster confirms only one of the
	// acks.
	purgeAckTimeout = time.Second
)

// PurgeResult is the outcome of a call to purgeConsumer. It is valid after an error too.
type PurgeResult struct {
	// Count is the number of messages that the call removed from the consumer's backlog.
	Count uint64
	// HasMore is true if the call ran out of time. To continue, pass LastSeq to the next call.
	HasMore bool
	LastSeq uint64
}

// purger carries out one call of purgeConsumer. It acks messages one by one, because JetStream cannot reset a consumer
// that started with new messages. A reset could also move the consumer backwards if its client had advanced it
// meanwhile.
type purger struct {
	broker           *broker.Broker
	client           *stream.Client
	stream, consumer string
	deadline         time.Time
	ackedCount       uint64
}

// purgeConsumer acks the backlog of a consumer of any stream up to the sequence lastSeq, including the messages that
// its clients hold. A lastSeq of 0 stands for the stream's last sequence. No other consumer is affected. It stops
// after about timeLimit.
//
// Later messages stay. If lastSeq is given or a client consumes during the call, purgeConsumer may pull and requeue
// some of them.
func purgeConsumer(b *broker.Broker, client *stream.Client, streamName, consumer string, lastSeq uint64, timeLimit time.Duration) (PurgeResult, error) {
	p := purger{broker: b, client: client, stream: streamName, consumer: consumer, deadline: time.Now().Add(timeLimit)}
	// The consumer is read first, so that it counts no message after the stream's last sequence.
	info, err := p.fetchInfo()
	if err != nil {
		return PurgeResult{}, err
	}
	st, err := client.FindStream(streamName)
	if err != nil {
		return PurgeResult{}, err
	}
	lastSeq = cmp.Or(lastSeq, st.CachedInfo().State.LastSeq)
	if err = p.purgeUndelivered(info, lastSeq); err == nil {
		err = p.purgeDelivered(lastSeq)
	}
	return PurgeResult{Count: p.ackedCount, HasMore: err == nil && !p.hasTimeLeft(), LastSeq: lastSeq}, err
}

func (p *purger) hasTimeLeft() bool { return time.Now().Before(p.deadline) }

func (p *purger) fetchInfo() (*jetstream.ConsumerInfo, error) {
	ctx, cancel := p.client.WithTimeout(stream.APITimeout)
	defer cancel()
	c, err := p.broker.JS.Consumer(ctx, p.stream, p.consumer)
	if err != nil {
		return nil, err
	}
	return c.CachedInfo(), nil
}

// purgeUndelivered pulls and acks the messages up to lastSeq, including those that JetStream has stored but not yet
// counted as pending.
func (p *purger) purgeUndelivered(info *jetstream.ConsumerInfo, lastSeq uint64) error {
	for {
		if err := p.skipUndelivered(info, lastSeq, info.NumPending, 0); err != nil || !p.hasTimeLeft() {
			return err
		}
		ctx, cancel := p.client.WithTimeout(stream.APITimeout)
		latest, err := p.broker.FindUndelivered(ctx, p.stream, p.consumer, lastSeq)
		cancel()
		if latest == nil {
			return err
		}
		if info.NumPending > 0 && latest.Delivered.Stream == info.Delivered.Stream {
			return nil // The consumer has counted its messages, but does not deliver them. Another attempt would not help.
		}
		if info = latest; info.NumPending == 0 {
			if err := p.skipUndelivered(info, lastSeq, 1, time.Second); err != nil {
				return err
			}
		}
	}
}

// skipUndelivered pulls and acks the messages up to lastSeq. If it receives later messages, it requeues them.
// Requeuing flags a message as redelivered, so it pulls at most undeliveredCount new messages. It waits for each
// pull for at most wait.
func (p *purger) skipUndelivered(info *jetstream.ConsumerInfo, lastSeq, undeliveredCount uint64, wait time.Duration) error {
	maxBytes := int(p.broker.ControlConn.MaxPayload()) + skipBytes
	for seq := info.Delivered.Stream; seq < lastSeq && undeliveredCount > 0 && p.hasTimeLeft(); {
		var ackSubjects, nackSubjects []string
		req := stream.FetchRequest{
			Stream: p.stream, Consumer: p.consumer, MaxMessages: int(min(maxSkipMessages, lastSeq-seq, undeliveredCount)), MaxBytes: maxBytes,
			Wait: wait,
		}
		ctx, cancel := p.client.WithTimeout(stream.APITimeout)
		err := p.client.Fetch(ctx, req, func(m *nats.Msg, delivery message.DeliveryInfo) {
			if delivery.Sequence > seq {
				seq = delivery.Sequence
				undeliveredCount--
			}
			if delivery.Sequence > lastSeq {
				nackSubjects = append(nackSubjects, m.Reply)
			} else {
				ackSubjects = append(ackSubjects, m.Reply)
			}
		})
		cancel()
		if err := errors.Join(err, p.respond(ackSubjects, "+ACK"), p.respond(nackSubjects, "-NAK")); err != nil || len(ackSubjects)+len(nackSubjects) == 0 {
			return err
		}
		p.ackedCount += uint64(len(ackSubjects))
	}
	return nil
}

// purgeDelivered acks the unacked messages up to lastSeq. JetStream does not list them, so purgeDelivered acks every
// sequence above the ack floor. The server identifies a message only by the stream sequence in the ack subject.
func (p *purger) purgeDelivered(lastSeq uint64) error {
	info, err := p.fetchInfo()
	if err != nil {
		return err
	}
	lastSeq = min(lastSeq, info.Delivered.Stream)
	for seq := stream.AckFloor(info); seq < lastSeq && info.NumAckPending > 0 && p.hasTimeLeft(); seq = max(seq, stream.AckFloor(info)) {
		var ackSubjects []string
		for ; seq < lastSeq && len(ackSubjects) < maxAcksInFlight; seq++ {
			ackSubjects = append(ackSubjects, ackSubjectOf(info, seq+1))
		}
		if err := p.respond(ackSubjects, "+ACK"); err != nil {
			return err
		}
		unackedCount := info.NumAckPending
		if info, err = p.fetchInfo(); err != nil {
			return err
		}
		p.ackedCount += uint64(max(unackedCount-info.NumAckPending, 0))
	}
	return nil
}

// respond sends an ack or a nack to each subject, and waits until JetStream has processed them or purgeAckTimeout
// has passed.
func (p *purger) respond(ackSubjects []string, payload string) error {
	if len(ackSubjects) == 0 {
		return nil
	}
	if payload == "+ACK" {
		for _, subject := range ackSubjects {
			p.client.LogAck(subject)
		}
	}
	last := len(ackSubjects) - 1
	for _, subject := range ackSubjects[:last] {
		if err := p.broker.ControlConn.Publish(subject, []byte(payload)); err != nil {
			return err
		}
	}
	ctx, cancel := p.client.WithTimeout(purgeAckTimeout)
	defer cancel()
	if _, err := p.broker.ControlConn.RequestWithContext(ctx, ackSubjects[last], []byte(payload)); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}
