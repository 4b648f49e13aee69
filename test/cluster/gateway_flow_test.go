package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const (
	// pubAckTimeout is how long a NATS producer waits for a confirmation.
	pubAckTimeout = 10 * time.Second
	// maxSubscriptionLifetime limits the time after which a NATS worker replaces its subscription.
	maxSubscriptionLifetime = 8 * time.Second
)

// gatewayFlow returns a flow whose producer and consumers use nats.go and the NATS gateway. Each of them has one
// nats.Conn for the whole run, and leaves reconnecting to the library.
func gatewayFlow() *flow {
	o := newQueue("gateway", 2)
	o.usesGateway = true
	return newFlow(flow{name: "gateway", usesGateway: true, interval: 40 * time.Millisecond}, o)
}

func (o *output) gatewaySubject() string { return "stomp.queue." + o.name }

// runGatewayClient connects to the host of o, and calls use. It is a failure if use returns before ctx is done, as it
// does when nats.go closes the connection permanently.
func (l *load) runGatewayClient(ctx context.Context, o *output, use func(*nats.Conn) error) {
	nc, err := nats.Connect(strings.Join(l.gatewayAddresses, ","), nats.UserInfo(o.host.Name()+":", ""),
		nats.MaxReconnects(-1), nats.ReconnectWait(reconnectDelay), nats.RetryOnFailedConnect(true),
		nats.PingInterval(heartbeatTimeout/3))
	if err == nil {
		defer nc.Close()
		err = use(nc)
	}
	if ctx.Err() == nil {
		l.reportError(fmt.Errorf("%s a NATS client of %s has stopped: %w (last error: %w)", clock(time.Now()), o, err, nc.LastError()))
	}
}

// publishThroughGateway sends the messages of f in batches. It never repeats one, so any second copy is natstomp's.
func (l *load) publishThroughGateway(nc *nats.Conn, f *flow) error {
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncTimeout(pubAckTimeout))
	if err != nil {
		return err
	}
	defer js.CleanupPublisher()
	for number := 1; l.producerCtx.Err() == nil; {
		var batch []jetstream.PubAckFuture
		for ; len(batch) == 0 || len(batch) < maxUnconfirmed && l.rushCount.Add(-1) >= 0; number++ {
			l.recordSend(f, number)
			future, err := js.PublishAsync(f.outputs[0].gatewaySubject(), []byte(f.body(f.messageID(number), "0")))
			if err != nil {
				return err
			}
			batch = append(batch, future)
		}
		for _, future := range batch {
			select {
			case <-future.Ok():
				id, _ := messageID(future.Msg().Data)
				l.recordReceipt(id)
			case <-future.Err(): //nolint:errcheck // The message has no receipt, whatever the cause.
			}
		}
		if l.rushCount.Load() <= 0 {
			time.Sleep(f.interval)
		}
	}
	return nil
}

// gatewayWorker consumes from a queue through a series of subscriptions. It holds some messages, and so acknowledges
// them after their subscription or their connection has ended.
type gatewayWorker struct {
	*load
	output *output
	held   []heldNATSMessage
}

type heldNATSMessage struct {
	*nats.Msg
	delivery *delivery
	dueAt    time.Time
}

func (w *gatewayWorker) work(nc *nats.Conn) (err error) {
	for err == nil && w.consumerCtx.Err() == nil {
		err = w.subscribeAndConsume(nc)
	}
	return err
}

// subscribeAndConsume consumes for a random time, and ends with Unsubscribe or Drain.
func (w *gatewayWorker) subscribeAndConsume(nc *nats.Conn) error {
	startedAt, lifetime, isEnding := time.Now(), rand.N(maxSubscriptionLifetime), false
	sub, err := nc.SubscribeSync(w.output.gatewaySubject())
	var reconnectsBeforeEnd uint64
	for err == nil && sub.IsValid() && w.consumerCtx.Err() == nil {
		if m, err := sub.NextMsg(100 * time.Millisecond); err == nil {
			w.receive(m, &client{node: slices.Index(w.gatewayAddresses, nc.ConnectedAddr()), startedAt: startedAt})
		}
		w.held = slices.DeleteFunc(w.held, w.respondIfDue)
		if !isEnding && time.Since(startedAt) > lifetime && !w.isFinishing.Load() {
			reconnectsBeforeEnd = nc.Stats().Reconnects
			isEnding, err = true, []func() error{sub.Unsubscribe, sub.Drain}[rand.IntN(2)]()
		}
	}
	// If nats.go reconnects during Drain, it subscribes again and never sends UNSUB. It then discards the messages of
	// that subscription, which return only after the ack timeout. A new connection ends the subscription.
	if err == nil && isEnding && nc.Stats().Reconnects != reconnectsBeforeEnd {
		return nc.ForceReconnect()
	}
	return err
}

func (w *gatewayWorker) receive(m *nats.Msg, c *client) {
	f := stompclient.New("MESSAGE", "x-seq", m.Header.Get("x-seq"), "redelivered", m.Header.Get("redelivered"))
	f.Body = m.Data
	held := heldNATSMessage{Msg: m, delivery: w.recordDelivery(w.output, c, f)}
	if rand.IntN(holdOneIn) == 0 {
		held.dueAt = time.Now().Add(rand.N(maxHoldTime))
	}
	w.held = append(w.held, held)
}

// respondIfDue reports whether it has responded to m. It ignores errors, because the message must then be redelivered.
func (w *gatewayWorker) respondIfDue(m heldNATSMessage) bool {
	switch choice := rand.IntN(8); {
	case m.dueAt.After(time.Now()) && !w.isFinishing.Load():
		return false
	case choice == 0 && !m.delivery.isRedelivered:
		_ = m.Nak()
	case choice == 1:
		w.recordResponse(m.delivery)
		_ = m.AckSync(nats.AckWait(time.Second))
	default:
		w.recordResponse(m.delivery)
		_ = m.Ack()
	}
	return true
}
