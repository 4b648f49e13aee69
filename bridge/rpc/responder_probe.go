package rpc

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/interest"
)

// NATS reports "no responders" only if no subscription at all matches a request. A topic subscription that starts with
// a wildcard, such as /topic/>, also matches the subjects of requests, and NATS has no way to exclude them. While any
// node has such a subscription, a node therefore asks NATS who would receive a request before it sends the request.
//
// The node asks by sending a probe; see package interest. If only natstomp's wildcard subscriptions match, the node
// does not send the request, so "no responder" always means "not executed". Otherwise, or if the probe fails, the node
// sends the request unchanged.

const (
	// wildcardAnnouncementSubject is the subject on which a node announces that it has wildcard subscriptions.
	wildcardAnnouncementSubject = "_natstomp.wildcards"
	// announcementInterval is how often a node repeats that announcement. announcementTimeout is how long the nodes
	// keep probing after an announcement.
	announcementInterval, announcementTimeout = time.Second, 3 * time.Second
	// maxProbeTimeout limits the wait for the result of a probe.
	maxProbeTimeout = time.Second
	// probeReuseTimeout is how long requests that overlap in time share the result of a probe. Without sharing, a
	// client with many open requests would wait one round trip for each.
	probeReuseTimeout = 100 * time.Millisecond
)

// responderProber finds out whether a subject has subscribers other than natstomp's wildcard subscriptions.
type responderProber struct {
	n           *Node
	interest    *interest.Prober
	sub         *nats.Subscription        // receives the announcements
	activeUntil atomic.Pointer[time.Time] // requests are probed until this time; nil if they are not probed
	// unprobedCount is the number of running calls of Node.Request that have skipped the probe.
	unprobedCount atomic.Int64
}

func newResponderProber(n *Node) *responderProber {
	return &responderProber{n: n, interest: interest.NewProber(n.conn)}
}

func (r *responderProber) start() (err error) {
	if err := r.interest.Start(); err != nil {
		return err
	}
	if r.sub, err = r.n.conn.Subscribe(wildcardAnnouncementSubject, func(*nats.Msg) { r.activate() }); err != nil {
		return err
	}
	if r.n.cfg.Broker.IsShared() {
		r.activate() // Other nodes may have wildcard subscriptions already.
	}
	ownSubscriptionCount := r.n.cfg.Broker.WildcardConn.NumSubscriptions()
	r.n.wg.Go(func() { r.runAnnouncements(ownSubscriptionCount) })
	return nil
}

func (r *responderProber) stop() {
	r.interest.Stop()
	if r.sub != nil {
		_ = r.sub.Unsubscribe() // Fails only if the connection is closed, which ends the subscription too.
	}
}

// AnnounceWildcardSubscription must be called before a subscription is created on Broker.WildcardConn. It keeps that
// subscription from counting as a responder for the requests of any node.
//
// It waits up to a second until NATS has received the requests that this node sent without a probe. The subscription
// uses another connection and could otherwise overtake them. It does not wait for the requests of other nodes.
func (n *Node) AnnounceWildcardSubscription() {
	n.prober.announce()
	ctx, cancel := context.WithTimeout(n.ctx, maxProbeTimeout)
	defer cancel()
	for n.prober.unprobedCount.Load() > 0 && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	if n.conn.IsConnected() {
		_ = n.conn.FlushWithContext(ctx) // On failure, a request without a responder may end with a timeout.
	}
}

// announce makes all nodes probe their requests. It does not block.
func (r *responderProber) announce() {
	r.activate()
	// This fails only while the connection is down. runAnnouncements repeats the announcement.
	_ = r.n.cfg.Broker.WildcardConn.Publish(wildcardAnnouncementSubject, nil)
}

// runAnnouncements repeats the announcement while the wildcard connection has more subscriptions than it needs for
// itself. It returns when the Node stops.
func (r *responderProber) runAnnouncements(ownSubscriptionCount int) {
	ticker := time.NewTicker(announcementInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-r.n.ctx.Done():
			return
		}
		switch until := r.activeUntil.Load(); {
		case r.n.cfg.Broker.WildcardConn.NumSubscriptions() > ownSubscriptionCount:
			r.announce()
		case !r.n.conn.IsConnected():
			r.activate() // This node may be missing the announcements of other nodes.
		case until != nil && time.Now().After(*until):
			r.activeUntil.CompareAndSwap(until, nil)
		}
	}
}

func (r *responderProber) activate() {
	until := time.Now().Add(announcementTimeout)
	r.activeUntil.Store(&until)
}

func (r *responderProber) isActive() bool { return r.activeUntil.Load() != nil }

// trySkipProbe reports whether a request may be sent without a probe. If so, the caller must decrement unprobedCount
// after it has sent the request.
func (r *responderProber) trySkipProbe() bool {
	r.unprobedCount.Add(1) // Count the request before the check, so that a concurrent announcement cannot miss it.
	if r.isActive() {
		r.unprobedCount.Add(-1)
		return false
	}
	return true
}

// mayHaveResponder sends a probe and waits for the result, at most for timeout. It returns false only if the servers
// have reported that subject has no subscribers except wildcard subscriptions of natstomp.
func (r *responderProber) mayHaveResponder(subject string, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(r.n.ctx, timeout)
	defer cancel()
	return r.interest.MayHaveSubscriber(ctx, subject)
}
