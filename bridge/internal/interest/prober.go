// Package interest finds out whether a NATS subject has subscribers other than natstomp's wildcard subscriptions. The
// "no responders" status of NATS cannot tell, because a subscription such as /topic/> matches every subject.
//
// A probe is an empty message with the headers of NATS message tracing. NATS delivers it to no subscriber. Instead,
// each server on its path reports the subscriptions that it matches.
package interest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"strconv"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
)

// traceSubjectPrefix is the prefix of the subjects on which the servers report the path of a probe.
const traceSubjectPrefix = "_natstomp.trace."

// The kinds of connection in a trace report. The numbers are those of nats-server.
const traceKindClient, traceKindRoute = 0, 1

// Prober sends probes. After Start, its methods are safe for concurrent use.
type Prober struct {
	conn        *broker.Conn
	tracePrefix string
	sub         *nats.Subscription

	mu          sync.Mutex
	lastProbeID uint64            // guarded by mu
	probesByID  map[string]*probe // guarded by mu; the probes that wait for reports
}

// probe holds the state of one probe. Its counters are guarded by Prober.mu.
type probe struct {
	hasFirstReport bool      // the server that received the probe from this node has reported
	missingReports int       // reports of other servers that are still to come; valid once hasFirstReport is set
	result         chan bool // capacity 1; receives the result of MayHaveSubscriber
}

// NewProber returns a Prober that uses conn. Call Start before using it.
func NewProber(conn *broker.Conn) *Prober {
	return &Prober{conn: conn, tracePrefix: traceSubjectPrefix + rand.Text() + ".", probesByID: make(map[string]*probe)}
}

// Start subscribes to the reports of the servers.
func (r *Prober) Start() (err error) {
	r.sub, err = r.conn.Subscribe(r.tracePrefix+"*", r.receiveReport)
	return err
}

// Stop unsubscribes from the reports. It may be called without Start.
func (r *Prober) Stop() {
	if r.sub != nil {
		_ = r.sub.Unsubscribe() // Fails only if the connection is closed, which ends the subscription too.
	}
}

// MayHaveSubscriber sends a probe and waits for the result until ctx is done. It returns false only if the servers
// have reported that subject has no subscribers except wildcard subscriptions of natstomp.
func (r *Prober) MayHaveSubscriber(ctx context.Context, subject string) bool {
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
	if r.conn.PublishMsg(&nats.Msg{Subject: subject, Header: header}) != nil {
		return true
	}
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
		Type  string `json:"type"` // "in" for the probe's incoming connection, "eg" for an outgoing one
		Kind  int    `json:"kind"`
		Name  string `json:"name"`
		Error string `json:"error"`
	} `json:"events"`
}

// mayHaveSubscriber reports whether the probe reached a possible subscriber. Streams, subject mappings, other accounts,
// leaf nodes and gateways all count. Wildcard connections do not count. Neither do the other servers of the cluster,
// because they send their own reports.
func (t *traceReport) mayHaveSubscriber() bool {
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
func (r *Prober) receiveReport(m *nats.Msg) {
	var report traceReport
	mayHaveSubscriber := json.Unmarshal(m.Data, &report) != nil || report.mayHaveSubscriber()
	id := m.Subject[len(r.tracePrefix):]
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.probesByID[id]
	if p == nil {
		return
	}
	if !mayHaveSubscriber {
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
	p.result <- mayHaveSubscriber
}
