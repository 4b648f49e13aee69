package connector

import (
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
)

// rejection is why a socket got no session.
type rejection uint8

const (
	rejectedLimit    rejection = iota // told so at the handshake
	rejectedFlood                     // too many of those already: closed at once
	rejectedStopping                  // closed at once
	rejections
)

var rejectionNames = [rejections]string{"connection_limit", "connection_flood", "stopping"}

// loginCodes are what refused logins are counted by.
var loginCodes = []string{
	auth.CodePasscode, auth.CodeNoToken, auth.CodeMalformed, auth.CodeKey, auth.CodeSignature, auth.CodeExpired, auth.CodeEarly,
	auth.CodeClaims, auth.CodeIdentity, auth.CodeUnavailable,
}

// newMetrics makes the metrics of a server.
func (s *Server) newMetrics() *metrics.Metrics {
	return metrics.New(metrics.Config{
		Version:    s.cfg.Version,
		Sample:     s.sample,
		Reasons:    clienterr.Reasons,
		Logins:     loginCodes,
		Patterns:   []string{router.Events.String(), router.Queues.String(), router.Store.String()},
		Registerer: s.cfg.Registerer,
	})
}

// sample sums up the server for a scrape.
func (s *Server) sample() metrics.Sample {
	m := metrics.Sample{
		Connections:   make(map[metrics.Kind]int),
		Accepted:      make(map[string]uint64),
		Rejected:      make(map[string]uint64),
		Subscriptions: make(map[string]int),
		SlowConsumers: map[string]uint64{"close": 0, "drop": 0},
		LateAcks:      s.lateAcks.Load(),
		DeadLetters:   make(map[string]uint64),
		MemoryPaused:  s.memory.Paused(),
		Shed:          s.shedding.Load(),
		DroppedLines:  s.droppedLines(),
		Unfinished:    s.unfinished.Taken(),
		DroppedReplies: map[string]uint64{
			"late": 0, "no_address": 0, "unsubscribed": s.lostReplies.Load(), "after_deadline": s.lateAnswers.Load(),
		},
		Links: make(map[string]metrics.Link),
	}
	for r := range redo.Reasons {
		m.DeadLetters[r.String()] = s.deadLetters[r].Load()
	}
	m.SlowConsumers[s.cfg.Limits.SlowConsumer] = s.slowDrops.Load()
	for via := range traffic.NumTransports {
		for _, version := range []string{noVersion, frame.V10.String(), frame.V11.String(), frame.V12.String()} {
			m.Connections[metrics.Kind{Transport: via.String(), Version: version}] = 0
		}
	}
	for p := 1; p < traffic.NumPatterns; p++ {
		m.Subscriptions[router.Pattern(p).String()] = 0
	}
	s.mu.Lock()
	sums := s.past
	for c := range s.conns {
		c.sample(&m)
		sums.Add(&c.traffic, c.via)
	}
	for via, n := range s.accepted {
		m.Accepted[traffic.Transport(via).String()] = n
	}
	s.mu.Unlock()
	for reason := range s.turnedAway {
		m.Rejected[rejectionNames[reason]] = s.turnedAway[reason].Load()
	}
	if s.rights != nil {
		st := s.rights.Status()
		m.Policy = metrics.Policy{Epoch: st.Epoch, Refused: st.Refused, Rules: st.Rules}
	}
	m.SettingsRefused = s.settingsFault() != nil
	m.StoreAlarm = s.storeFault() != nil
	sums.CopyTo(&m)
	if s.live.Load() {
		stats := s.bridge.Stats()
		m.Pulls, m.Expired, m.DeletedQueues = stats.Pulls, stats.Expired, stats.DeletedQueues
		m.GroupDrops = stats.GroupDrops
		m.DurableDrops = stats.DurableDrops
		m.OutageDrops, m.Retries, m.LostStreams = stats.Drops, stats.Retries, stats.LostStreams
		m.DroppedReplies["late"], m.DroppedReplies["no_address"] = stats.LateReplies, stats.Undeliverable
		m.Queues = s.queueTotals.get(s)
		m.NATSServer = s.broker.ServerVersion()
		for role, c := range s.broker.Links() {
			m.Links[role] = metrics.Link{Connected: c.IsConnected(), Reconnects: c.Stats().Reconnects}
		}
	}
	return m
}

// noVersion is the version of a connection that has had no CONNECTED.
const noVersion = "none"

// sample adds a connection to m.
func (c *conn) sample(m *metrics.Sample) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.left {
		return
	}
	kind := metrics.Kind{Transport: c.via.String(), Version: noVersion}
	if !c.shown.connectedAt.IsZero() {
		kind.Version = c.version.String()
	}
	m.Connections[kind]++
	for _, s := range c.subs {
		m.Subscriptions[s.route.Pattern.String()]++
	}
	m.PendingReceipts += c.receipts.open()
	m.PendingOctets += c.out.Pending()
	m.Unacked += c.unacked
}
