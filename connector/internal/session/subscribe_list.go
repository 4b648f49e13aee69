package session

import (
	"slices"
	"strconv"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// subscribeDestinations subscribes to one destination, or to the topics of a comma-separated list. Each topic gets its
// own subscription, which is authorized and counted against the limits like any other. The later subscriptions pass
// their messages to the first, so the client sees one id, one prefetch window and one sequence of messages to ack.
func (c *Conn) subscribeDestinations(f *frame.Frame, key string, destinations [][]byte) (err error) {
	var subs []*subscription
	var scope compat.Scope
	defer func() {
		for i := 0; err != nil && i < len(subs); i++ {
			subs[i].releaseLimits()
		}
	}()
	for _, destination := range destinations {
		route, err := c.parseDestination(destination, router.Subscribe)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(subs, func(s *subscription) bool { return s.route == route }) {
			continue
		}
		if err := c.checkSubscriptionLimit(len(subs) + 1); err != nil {
			return err
		}
		var s *subscription
		if s, scope, err = c.prepareSubscription(f, key, route, destination); err != nil {
			return err
		}
		if subs = append(subs, s); len(destinations) > 1 && scope != compat.SubscribeTopic {
			return headers.RefuseDestination(compat.QueueList, headers.Destination(f.Headers))
		}
		if len(subs) > 1 {
			s.key, s.live.replacedBy = listEntryKey(key, len(subs)-1), subs[0].live
		}
	}
	err = c.startSubscription(f, subs, scope)
	// Check the permissions again, in case the policy was reloaded during this SUBSCRIBE. A reload rechecks only the
	// subscriptions that are already registered, so it may have missed these.
	for i := 0; err == nil && i < len(subs); i++ {
		if err := c.reauthorize(subs[i]); err != nil {
			c.revokeAccess(err)
			return errAlreadyFailed
		}
	}
	return err
}

// listEntryKey returns the key in Conn.subs for entry n of a list, counted from 0. Entry 0 has the plain key. A client
// cannot name the result, because a header cannot contain a NUL byte.
func listEntryKey(key string, n int) string { return key + "\x00" + strconv.Itoa(n) }

// laterListEntries returns the subscriptions that pass their messages to s. It is empty unless s was made from a list.
func (c *Conn) laterListEntries(s *subscription) (entries []*subscription) {
	for {
		entry := c.subs[listEntryKey(s.key, len(entries)+1)]
		if entry == nil {
			return entries
		}
		entries = append(entries, entry)
	}
}
