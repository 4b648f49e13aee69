package broker

import "github.com/nats-io/nats.go"

// AwaitDeliveries waits until the handler of sub has returned for all messages that the server has sent so far. sub may
// be nil. AwaitDeliveries gives up if NATS is unavailable.
func (c *Conn) AwaitDeliveries(sub *nats.Subscription) {
	roundTrip := func() bool { return c.IsConnected() && c.FlushTimeout(c.responseTimeout) == nil }
	if !roundTrip() {
		return
	}
	// nats.go has a barrier only for all subscriptions of a connection together. A message counts as delivered before
	// its handler runs, and as pending until that has returned. Both counts are -1 for a closed subscription.
	pendingCount, _, _ := sub.Pending()
	deliveredCount, _ := sub.Delivered()
	for last := deliveredCount + int64(pendingCount); pendingCount > 0 && deliveredCount <= last && roundTrip(); {
		pendingCount, _, _ = sub.Pending()
		deliveredCount, _ = sub.Delivered()
	}
}
