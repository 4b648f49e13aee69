package rpc

import (
	"context"
	"encoding/json"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
)

// NATS reports "no responders" only if no subscription at all matches a request. A topic subscription that starts with
// a wildcard, such as /topic/>, also matches the subjects of requests, and NATS has no way to exclude them. While any
// node has such a subscription, a node therefore asks NATS who would receive a request before it sends the request.
//
// The question is a probe: an empty message with the headers of NATS message tracing. NATS delivers the probe to no
// subscriber. Instead, each server on its path reports the subscriptions that it matches. If they all belong to the
// wildcard connections of natstomp nodes, the request is not sent, so "no responder" is certain to mean "not executed".
// In every other case, including a probe that fails, the request is sent unchanged.

const (
	// wildcardAnnouncementSubject is the subject on which a node announces that it has wildcard subscriptions.
	wildcardAnnouncementSubject = "_natstomp.wildcards"
	// announcementInterval is how often a node repeats that announcement, and announcementTimeout is how long the nodes
	// probe after one.
	announcementInterval, announcementTimeout = time.Second, 3 * time.Second
	// traceSubjectPrefix is the prefix of the subjects on which the servers report the path of a probe.
	traceSubjectPrefix = "_natstomp.trace."
	// maxProbeTimeout limits the wait for these reports.
	maxProbeTimeout = time.Second
	// probeReuseTimeout is how long requests that overlap in time share the result of a probe. Without sharing, a
	// client with many open requests would wait one round trip for each.
	probeReuseTimeout = 100 * time.Millisecond
)

// The kinds of connection in a trace report. The numbers are those of nats-server.
const traceKindClient, traceKindRoute = 0, 1

// responderProber finds out whether a subject has subscribers other than natstomp's wildcard subscriptions.
type responderProber struct {
	n           *Node
	tracePrefix string
	subs        []*nats.Subscription
	activeUntil atomic.Pointer[time.Time] // requests are probed until this time; nil if they are not probed

	mu          sync.Mutex
	lastProbeID uint64            // guarded by mu
	probesByID  map[string]*probe // guarded by mu; the probes that wait for reports
}

// probe holds the state of one probe. Its counters are guarded by responderProber.mu.
type probe struct {
	hasFirstReport bool      // the server that received the probe from this node has reported
	missingReports int       // reports of other servers that are still to come; valid once hasFirstReport is set
	result         chan bool // capacity 1; receives the result of mayHaveResponder
}

func newResponderProber(n *Node) *responderProber {
	return &responderProber{n: n, tracePrefix: traceSubjectPrefix + randomToken() + ".", probesByID: make(map[string]*probe)}
}

func (r *responderProber) start() error {
	for subject, handler := range map[string]nats.MsgHandler{
		r.tracePrefix + "*":         r.receiveReport,
		wildcardAnnouncementSubject: func(*nats.Msg) { r.activate() },
	} {
		sub, err := r.n.conn.Subscribe(subject, handler)
		if err != nil {
			return err
		}
		r.subs = append(r.subs, sub)
	}
	if r.n.cfg.Broker.IsShared() {
		r.activate() // Other nodes may have wildcard subscriptions already.
	}
	ownSubscriptionCount := r.n.cfg.Broker.WildcardConn.NumSubscriptions()
	r.n.wg.Go(func() { r.runAnnouncements(ownSubscriptionCount) })
	return nil
}

func (r *responderProber) stop() {
	for _, sub := range r.subs {
		_ = sub.Unsubscribe() // Fails only if the connection is closed, which ends the subscription too.
	}
}

// AnnounceWildcardSubscription must be called before a subscription is created on Broker.WildcardConn. It keeps that
// subscription from counting as a responder for the requests of any node. It does not block.
func (n *Node) AnnounceWildcardSubscription() {
	n.prober.activate()
	// This fails only while the connection is down. runAnnouncements repeats the announcement.
	_ = n.cfg.Broker.WildcardConn.Publish(wildcardAnnouncementSubject, nil)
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
			r.n.AnnounceWildcardSubscription()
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

// mayHaveResponder sends a probe and waits for the result, at most for timeout. It returns false only if the servers
// have reported that subject has no subscribers except wildcard subscriptions of natstomp.
func (r *responderProber) mayHaveResponder(subject string, timeout time.Duration) bool {
	p := &probe{result: make(chan bool, 1)}
	r.mu.Lock()
	r.lastProbeID++
	id := strconv.FormatUint(r.lastProbeID, 10)
	r.probesByID[id] = p
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		delete(r.probesByID, id)
		r.mu.Unlock()
	}()
	header := nats.Header{"Nats-Trace-Dest": {r.tracePrefix + id}, "Nats-Trace-Only": {"true"}}
	if r.n.conn.PublishMsg(&nats.Msg{Subject: subject, Header: header}) != nil {
		return true
	}
	ctx, cancel := context.WithTimeout(r.n.ctx, timeout)
	defer cancel()
	select {
	case result := <-p.result:
		return result
	case <-ctx.Done():
		return true
	}
}

// traceReport is one server's report on the path of a probe.
type traceReport struct {
	Hops   int `json:"hops"` // the number of servers to which this server forwarded the probe
	Events []struct {
		Type  string `json:"type"` // "in" for the connection that brought the probe, "eg" for one that it would leave on
		Kind  int    `json:"kind"`
		Name  string `json:"name"`
		Error string `json:"error"`
	} `json:"events"`
}

// mayHaveResponder reports whether the probe reached anything but wildcard connections and other servers of the
// cluster, which send their own reports. Streams, subject mappings, other accounts, leaf nodes and gateways all count.
func (t *traceReport) mayHaveResponder() bool {
	for _, e := range t.Events {
		isWildcardConn := e.Kind == traceKindClient && e.Name == broker.WildcardRole.ConnName()
		if isIgnored := e.Type == "in" || e.Type == "eg" && (isWildcardConn || e.Kind == traceKindRoute); !isIgnored || e.Error != "" {
			return true
		}
	}
	return len(t.Events) == 0
}

// receiveReport adds a report to its probe, and completes the probe if its result is known. The reports of a probe can
// arrive in any order.
func (r *responderProber) receiveReport(m *nats.Msg) {
	var report traceReport
	mayHaveResponder := json.Unmarshal(m.Data, &report) != nil || report.mayHaveResponder()
	id := m.Subject[len(r.tracePrefix):]
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.probesByID[id]
	if p == nil {
		return
	}
	if !mayHaveResponder {
		p.missingReports += report.Hops
		if report.Events[0].Kind == traceKindClient {
			p.hasFirstReport = true
		} else {
			p.missingReports--
		}
		if !p.hasFirstReport || p.missingReports != 0 {
			return
		}
	}
	delete(r.probesByID, id)
	p.result <- mayHaveResponder
}
