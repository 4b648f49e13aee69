package session

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// matchRetryDelay is how long a wildcard waits before it tries again to subscribe to a new queue.
const matchRetryDelay = 5 * time.Second

// queueList is a SUBSCRIBE to several queues: a comma-separated list, a wildcard, or both. Each queue has an ordinary
// consumerSubscription, called an entry. The entries have the same subscription header, and share a sharedPrefetch.
//
// A wildcard is an entry without a pull. The queues that it matches become further entries, which stay until the
// subscription ends. Conn.readerMu guards a queueList.
type queueList struct {
	conn        *Conn
	frame       *frame.Frame      // a copy of the SUBSCRIBE; only a list with wildcards keeps it
	hookHeaders map[string]string // Conn.clientHeaders of the SUBSCRIBE
	key         string            // the key of the first entry
	prefetch    *sharedPrefetch

	wildcards  []*subscription
	channels   map[string]bool // the channels of all entries
	matchCount int             // the number of entries that the wildcards have added
	position   uint64          // the wildcards have seen all queues up to this queue.Matches.Position

	permissionsChanged chan struct{} // has a value if the queues that were denied must be checked again
	unsubscribed       chan struct{} // closed when the first entry is removed from the connection
}

// subscribeQueueList starts the entries of a SUBSCRIBE to several queues. If one fails, it ends the others.
func (c *Conn) subscribeQueueList(f *frame.Frame, subs []*subscription) error {
	prefetch, err := c.parsePrefetch(f, subs[0].mode)
	if err != nil {
		return err
	}
	clone := f.Clone()
	l := &queueList{
		conn: c, frame: &clone, hookHeaders: c.clientHeaders, key: subs[0].key, channels: make(map[string]bool),
		prefetch:           &sharedPrefetch{mu: &c.mu, limit: prefetch, uncommittedAcks: subs[0].uncommittedAcks, awaitsReceipt: true},
		permissionsChanged: make(chan struct{}, 1), unsubscribed: make(chan struct{}),
	}
	receiptSlot := c.reserveReceipt(c.receiptIDOf(f), 0, l.prefetch.startDelivery)
	for i := 0; err == nil && i < len(subs); i++ {
		err = l.startNamedEntry(subs[i])
	}
	var changed <-chan struct{}
	if err == nil && len(l.wildcards) > 0 {
		changed, err = l.addMatches(true)
	}
	if err != nil {
		started := c.subs.listEntries(l.key)
		for _, s := range started {
			c.closeSubscription(s)
		}
		c.finishUnsubscribe(started, func(error) {})
		return c.failReservedFrame(receiptSlot, err)
	}
	if len(l.wildcards) > 0 {
		c.hasQueueWildcard = true
		c.runInBackground(func() { l.matchNewQueues(changed) })
	} else {
		l.frame, l.hookHeaders = nil, nil
	}
	c.completeReceipt(receiptSlot, nil)
	return nil
}

// startNamedEntry starts an entry that the client has listed.
func (l *queueList) startNamedEntry(s *subscription) (err error) {
	c := l.conn
	openPull := c.virtualTopicOpener(s.consumer)
	switch {
	case s.route.IsQueueWildcard():
		l.wildcards = append(l.wildcards, s)
	case openPull == nil:
		if openPull, err = c.prepareQueue(l.frame, s.consumer); err != nil {
			return err
		}
	}
	return l.startEntry(s.consumer, openPull)
}

// startEntry adds s to the list and to the connection. openPull is nil for a wildcard.
func (l *queueList) startEntry(s *consumerSubscription, openPull pullOpener) error {
	c := l.conn
	req, err := s.parsePullOptions(l.frame)
	if err != nil {
		return err
	}
	s.key, s.uncommittedAcks, s.awaitsReceipt = listEntryKey(l.key, len(l.channels)), l.prefetch.uncommittedAcks, true
	s.entry = &listEntry{list: l, sub: s}
	if openPull != nil {
		req.MaxUnacked = 1 // A dispatcher would send this many messages before the entry has any credit.
		pull, err := openPull(req)
		if err != nil {
			return err
		}
		c.attachPull(s.stored, pull)
		if l.hasEnded() {
			s.stopDelivery()
			c.runInBackground(s.closeBackend)
			return clienterr.ErrStopping
		}
	}
	l.channels[s.route.Channel] = true
	c.registerSubscription(&s.subscription)
	// A reload of the policy may have missed s; see subscribeDestinations.
	if err := c.reauthorize(&s.subscription); err != nil {
		c.revokeAccess(err)
	}
	if openPull != nil {
		l.prefetch.add(s.entry)
	}
	return nil
}

// addMatches subscribes to the matching queues that it has not seen yet. It returns a channel that is closed when there
// may be more, and the first error. After an error, the next call sees the same queues again.
func (l *queueList) addMatches(stopsAtError bool) (changed <-chan struct{}, firstErr error) {
	patterns := make([]string, len(l.wildcards))
	for i, wildcard := range l.wildcards {
		patterns[i] = wildcard.route.Channel
	}
	matches := l.conn.env.Backend.MatchQueues(patterns, l.position)
	for _, route := range matches.Routes {
		if l.hasEnded() {
			return nil, clienterr.ErrStopping
		}
		if !l.channels[route.Channel] && (firstErr == nil || !stopsAtError) {
			firstErr = cmp.Or(firstErr, l.addMatch(route))
		}
	}
	if firstErr == nil {
		l.position = matches.Position
	}
	return matches.Changed, firstErr
}

// addMatch subscribes to a queue that a wildcard matches, unless the client may not read it. It releases readerMu while
// it waits for NATS.
func (l *queueList) addMatch(route router.Route) error {
	c := l.conn
	if c.skipsParent(&l.wildcards[0].route, route.Channel) { // A NATS client has only one wildcard in a list.
		return nil
	}
	if isAllowed, err := l.mayRead(route); !isAllowed {
		return err
	}
	// The first wildcard that matches decides how the queue's name is spelled.
	wildcard := l.wildcards[slices.IndexFunc(l.wildcards, func(s *subscription) bool { return router.CoversWithParent(s.route.Channel, route.Channel) })]
	if limit := c.env.Limits.WildcardQueues; limit > 0 && c.wildcardMatchCount >= limit {
		return clienterr.Newf("with destination %s, the wildcards of this connection match too many queues, limits.wildcard_queues is %d",
			clienterr.Sanitize(wildcard.rawDestination), limit)
	}
	if err := c.checkSubscriptionLimit(1); err != nil {
		return err
	}
	opts := wildcard.deliveryOptions().ForRoute(wildcard.route)
	destination, _ := opts.DestinationFor(c.env.Router, route.Subject) // The name of a queue is always valid.
	s := c.newSubscription(compat.SubscribeQueue, l.key, route, destination)
	s.nats, s.omittedPrefix = wildcard.nats, wildcard.omittedPrefix
	if err := s.prepare(l.frame, compat.SubscribeQueue); err != nil {
		return err
	}
	s.consumer.applyQueueSetting()
	c.wildcardMatchCount++ // Another list may get readerMu before the entry has started.
	err := l.startEntry(s.consumer, func(req queue.SubscribeRequest) (backend.Pull, error) {
		c.readerMu.Unlock()
		defer c.readerMu.Lock()
		req.DeliveryOptions.IsWildcardMatch = true
		return c.queueOpener(nil)(req)
	})
	if err != nil {
		c.wildcardMatchCount--
		s.releaseLimits()
		return err
	}
	l.matchCount++
	return nil
}

// mayRead asks the policy and the Allow hook about a matching queue. A denial is not an error, but a failed hook is.
func (l *queueList) mayRead(route router.Route) (bool, error) {
	c := l.conn
	if isAllowed := c.identity.isAllowed(authz.Read, &route); !isAllowed || c.hooks.Allow == nil {
		return isAllowed, nil
	}
	err := c.callHook("Allow", func() error { return c.hooks.Allow(c.hookContext(), c, authz.Read, route, l.hookHeaders) })
	if refusal := (*clienterr.Error)(nil); errors.As(err, &refusal) {
		return false, nil
	}
	return err == nil, err
}

// matchNewQueues subscribes to matching queues as they appear, until the subscription ends.
func (l *queueList) matchNewQueues(changed <-chan struct{}) {
	defer l.wildcards[0].recoverPanic()
	var retry <-chan time.Time
	for {
		select {
		case <-changed:
		case <-retry:
		case <-l.permissionsChanged:
			l.position = 0
		case <-l.unsubscribed:
			return
		case <-l.conn.reader.Done:
			return
		}
		var err error
		changed, err = l.addMatchesInBackground()
		switch {
		case err == nil || l.hasEnded():
			retry = nil
			continue
		case clienterr.Reason(clienterr.From(err)) == "memory_limit":
			l.conn.Fail(err)
		case retry == nil:
			l.conn.log.Warn("failed to subscribe to a queue that matches a wildcard; will retry",
				"destination", clienterr.Printable(l.frame.Get("destination")), "err", err)
		}
		retry = time.After(matchRetryDelay)
	}
}

// addMatchesInBackground calls addMatches between two frames of the client.
func (l *queueList) addMatchesInBackground() (changed <-chan struct{}, err error) {
	l.conn.readerMu.Lock()
	defer l.conn.readerMu.Unlock()
	return l.addMatches(false)
}

// recheckDeniedQueues makes the wildcards subscribe to the queues that the client may now read. It does not block, and
// any goroutine may call it.
func (l *queueList) recheckDeniedQueues() {
	select {
	case l.permissionsChanged <- struct{}{}:
	default:
	}
}

// hasEnded reports whether the client has unsubscribed, or the connection has stopped reading.
func (l *queueList) hasEnded() bool {
	select {
	case <-l.unsubscribed:
	case <-l.conn.reader.Done:
	default:
		return false
	}
	return true
}
