package topic

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router/selector"
)

// hookReceiver is a Receiver that counts its deliveries and calls an optional hook for each.
type hookReceiver struct {
	deliveryCount int
	onDelivery    func()
}

func (r *hookReceiver) DeliverTopic([]byte, bool, string) bool {
	r.deliveryCount++
	if r.onDelivery != nil {
		r.onDelivery()
	}
	return true
}

// newSetWithReceivers returns a fanout with the given number of receivers, and assigns the selectors round-robin.
func newSetWithReceivers(t testing.TB, count int, selectors ...string) (*fanout, []*hookReceiver) {
	t.Helper()
	s := newFanout(nil)
	var receivers []*hookReceiver
	for i := range count {
		deliveryOpts := message.DeliveryOptions{Version: frame.Version(i % 3), Destination: "/topic/a"}
		if len(selectors) > 0 {
			var err error
			if deliveryOpts.Selector, err = selector.Parse(selectors[i%len(selectors)]); err != nil {
				t.Fatal(err)
			}
		}
		receivers = append(receivers, new(hookReceiver))
		s.add(deliveryOpts, receivers[i])
	}
	return s, receivers
}

// TestSelectorIsEvaluatedOnce checks that each distinct selector is evaluated once per message, regardless of the
// number of subscriptions and protocol versions.
func TestSelectorIsEvaluatedOnce(t *testing.T) {
	t.Parallel()
	s, receivers := newSetWithReceivers(t, 60, "n > 1", "n > 2")
	m := &nats.Msg{Subject: "a", Header: nats.Header{"n": {"2"}}}
	for _, receiver := range receivers {
		// The first delivery removes the header, so a second evaluation of the selector would reject the message.
		receiver.onDelivery = func() { delete(m.Header, "n") }
	}
	s.dispatch(m)
	for i, receiver := range receivers {
		if want := 1 - i%2; receiver.deliveryCount != want {
			t.Errorf("receiver %d: got %d messages, want %d", i, receiver.deliveryCount, want)
		}
	}
}

// BenchmarkSelectors measures the delivery of one message to 1,000 subscriptions of a topic.
func BenchmarkSelectors(b *testing.B) {
	selectors := make([]string, 10)
	for i := range selectors {
		selectors[i] = fmt.Sprintf("kind = 'order' AND amount > %d", i)
	}
	for _, tt := range []struct {
		name      string
		selectors []string
	}{{"none", nil}, {"one", selectors[:1]}, {"ten", selectors}} {
		b.Run(tt.name, func(b *testing.B) {
			s, _ := newSetWithReceivers(b, 1000, tt.selectors...)
			m := &nats.Msg{Subject: "a", Header: nats.Header{"kind": {"order"}, "amount": {"250"}}, Data: make([]byte, 256)}
			b.ReportAllocs()
			for b.Loop() {
				s.dispatch(m)
			}
		})
	}
}
