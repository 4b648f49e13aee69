package session

import (
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

// keptHeaderOverheadBytes is the memory of a header in addition to its text, for each of the copies that memlimit
// assumes.
const keptHeaderOverheadBytes = 32

var errDispatchBacklog = clienterr.New("slow_consumer",
	"slow consumer, the limit on messages that wait for the selectors and /user subscriptions of this user was reached")

// openAccounts prepares the accounts that are charged with the time and the memory of the connection's subscriptions.
func (c *Conn) openAccounts() {
	userName, ledger := c.identity.userName, c.env.SubscriptionMemory
	if c.isTrusted() {
		userName, ledger = "", nil
	}
	c.workAccount = c.env.Scheduler.Open(userName)
	c.subscriptionMemory.Open(ledger, userName, int(c.env.Limits.SelectorBytes), func(err error) { c.closeWithError(err, true) })
	c.subscriptionMemory.LimitOverlaps(&c.env.topicOverlaps, c.identity.shareOwner)
}

// WorkAccount returns the user's scheduler account. Deliveries to the user count against it.
func (c *Conn) WorkAccount() *share.Account { return c.workAccount }

// parseSelector parses the selector header if the kind of destination supports selectors.
func (s *subscription) parseSelector(f *frame.Frame) (err error) {
	if !supportsDurables(s.route.Pattern) && s.route.Pattern != router.User && s.route.Pattern != router.Queues {
		return nil
	}
	text, _ := f.Lookup("selector")
	if s.selector, err = selector.Parse(string(text)); err != nil {
		return clienterr.Newf("header selector is invalid at %v", err)
	}
	if s.selector.UsesMessageID() && !s.conn.env.IsJMS {
		return clienterr.Newf("header selector is invalid, because JMSMessageID cannot be used without the setting headers.jms")
	}
	return nil
}

// reserveMemory counts s against limits.selector_bytes, memory_limit and the limit on overlapping subscriptions. f is
// its SUBSCRIBE, or nil if there is none.
func (s *subscription) reserveMemory(f *frame.Frame, isStored bool, group string) error {
	properties := memlimit.Subscription{
		Route: &s.route, TextBytes: len(s.key) + len(s.rawDestination) + len(s.hidden), SelectorBytes: s.selector.Size(),
		IsStored: isStored, Group: group,
	}
	if s.route.IsQueueWildcard() { // Its queueList keeps the headers.
		properties.TextBytes += message.Size(f.Headers, nil) + len(f.Headers)*keptHeaderOverheadBytes
	}
	if s.nats != nil {
		properties.TextBytes += len(s.nats.subject)
	}
	s.memoryUsage = memlimit.Estimate(properties)
	return s.conn.subscriptionMemory.Add(s.memoryUsage)
}

// acquireSubscriberSlot counts s against limits.subscribers, or returns an error at the limit. A wildcard on queues
// needs no permission, so only the queues that it matches count.
func (s *subscription) acquireSubscriberSlot() error {
	c, limit := s.conn, s.conn.env.Limits.Subscribers
	if limit == 0 || c.isTrusted() || s.route.Pattern.IsPrivate() || s.route.IsQueueWildcard() {
		return nil
	}
	subscriber := c.identity.subscriberOf(&s.route)
	err := c.env.subscriberCounts.acquire(subscriber, s.rawDestination, limit, c.env.Limits.UserShare)
	s.isCountedAsSubscriber = err == nil
	return err
}

// releaseSubscriberSlot undoes acquireSubscriberSlot. It may be called more than once.
func (s *subscription) releaseSubscriberSlot() {
	if s.isCountedAsSubscriber {
		s.isCountedAsSubscriber = false
		s.conn.env.subscriberCounts.release(s.conn.identity.subscriberOf(&s.route))
	}
}

// releaseLimits undoes reserveMemory and acquireSubscriberSlot. It may be called more than once.
func (s *subscription) releaseLimits() {
	s.releaseSubscriberSlot()
	s.conn.subscriptionMemory.Remove(s.memoryUsage)
	s.memoryUsage = memlimit.Usage{}
}
