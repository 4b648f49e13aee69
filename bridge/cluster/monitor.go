package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/warning"
)

const (
	// reportSubject is in the system account, which clients cannot reach.
	reportSubject  = "_natstomp.cluster.report"
	reportInterval = time.Second
	// maxMissedReports is the number of intervals without a report after which a node is down. Intervals are counted
	// instead of timed, so that a node that was suspended does not declare all others down when it resumes.
	maxMissedReports = 3
	// transientProblemTimeout is the delay before a warning about a problem that normally resolves itself.
	transientProblemTimeout = 30 * time.Second
)

// report is what a node tells the others about itself.
type report struct {
	Name      string    `json:"name"`
	IsStopped bool      `json:"stopped"` // set in the last report before a clean stop
	IsLeaving bool      `json:"leaving"` // the node is ready for its replicas to be moved away
	Address   string    `json:"address"` // the result of Broker.ClusterAddress
	Process   Process   `json:"process"`
	Store     Store     `json:"store"`
	Meta      metaGroup `json:"meta"`
	// DigestBySetting is the result of MonitorConfig.SettingDigests.
	DigestBySetting map[string]string `json:"settings"`

	// Older versions lack the remaining fields.

	SentAt time.Time   `json:"sent_at"`
	Disk   *diskReport `json:"disk"`
	// LinkByName has an entry for each other node whose reports arrive directly.
	LinkByName map[string]link `json:"links"`
	// Relayed holds the reports of the nodes that this node hears, but another one does not.
	Relayed []report `json:"relayed,omitempty"`

	receivedAt  time.Time
	missedCount int
	isRelayed   bool // the report has come through another node
}

func (r *report) isUp() bool { return !r.IsStopped && r.missedCount <= maxMissedReports }

// metaGroup is one node's view of the Raft group that holds the metadata. It is zero if JetStream is not running.
type metaGroup struct {
	PeerID      string `json:"peer_id"`
	IsLeader    bool   `json:"leader"`
	Term        uint64 `json:"term"`
	CommitIndex uint64 `json:"commit"`
	// NameByPeerID lists the members. A name is empty if the reporting node has never heard it.
	NameByPeerID map[string]string `json:"peers"`
	// KnowsTooFewNodes is true if the node could not place a new stream as the leader. JetStream uses only the members
	// that the node has heard from since it started.
	KnowsTooFewNodes bool `json:"knows_too_few"`
}

// MonitorConfig holds the dependencies of a Monitor. All fields are required.
type MonitorConfig struct {
	// Broker must be part of an embedded cluster.
	Broker *broker.Broker
	// DescribeProcess returns the state of this natstomp process. It must not block.
	DescribeProcess func() Process
	// SettingDigests returns a digest of each setting that all nodes should share, by its name. It must not block.
	SettingDigests func() map[string]string
	// Drain closes the node's clients for good, before the node is removed. caller is Removal.Caller.
	Drain func(ctx context.Context, caller string) error
	// Warnings receives the lasting problems of the cluster.
	Warnings *warning.Set
	Logger   *slog.Logger
}

// Monitor tracks the nodes of the embedded cluster. Its methods are safe for concurrent use.
type Monitor struct {
	cfg  MonitorConfig
	stop context.CancelFunc
	wg   sync.WaitGroup
	// reportSoon asks for a report ahead of time.
	reportSoon chan struct{}
	// leave passes a request to leaveOnRequest, which then sets isLeaving.
	leave     chan Removal
	isLeaving atomic.Bool
	progress  progressCheck

	mu           sync.Mutex
	reportByName map[string]*report // guarded by mu; the latest report of each node, including this one
	store        Store              // guarded by mu; the latest result of watchStore
	samples      sampleHistory      // guarded by mu
	disk         diskJudge          // guarded by mu
}

// NewMonitor returns a Monitor. Call Start before using it.
func NewMonitor(cfg MonitorConfig) *Monitor {
	return &Monitor{
		cfg: cfg, reportSoon: make(chan struct{}, 1), leave: make(chan Removal, 1), reportByName: map[string]*report{}, samples: sampleHistory{},
	}
}

// Start starts exchanging reports with the other nodes. If it succeeds, the caller must call Stop.
func (m *Monitor) Start() error {
	handlers := map[string]nats.MsgHandler{reportSubject: m.handleReport, sampleSubject: m.handleSample, removalSubject: m.handleLeaveRequest}
	for subject, handle := range handlers {
		if _, err := m.cfg.Broker.SystemConn.Subscribe(subject, handle); err != nil {
			return fmt.Errorf("subscribing to the reports of other nodes: %w", err)
		}
	}
	var ctx context.Context
	ctx, m.stop = context.WithCancel(context.Background())
	m.publishReport(false)
	m.wg.Go(func() { m.run(ctx) })
	m.wg.Go(func() { m.watchStore(ctx) })
	m.wg.Go(func() { m.leaveOnRequest(ctx) })
	m.wg.Go(func() { m.yieldWhileSlow(ctx) })
	return nil
}

// Stop tells the other nodes that this node is stopping. It does nothing if m is nil or has not been started.
func (m *Monitor) Stop() {
	if m == nil || m.stop == nil {
		return
	}
	m.stop()
	m.wg.Wait()
	m.publishReport(true)
}

// Status returns the state of the cluster as this node sees it. It does not block.
func (m *Monitor) Status() Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return newStatus(slices.Collect(maps.Values(m.reportByName)), m.cfg.Broker.Members().Size)
}

func (m *Monitor) run(ctx context.Context) {
	ticker := time.NewTicker(reportInterval)
	defer ticker.Stop()
	var problemSince map[problemID]time.Time
	for intervalCount := 0; ; {
		select {
		case <-ticker.C:
			m.ageReports()
			m.publishReport(false)
			if intervalCount++; intervalCount > maxMissedReports { // The other nodes have had time to report.
				problemSince = m.raiseWarnings(problemSince)
			}
		case <-m.reportSoon:
			m.publishReport(false)
		case <-ctx.Done():
			return
		}
	}
}

// signal wakes the receiver of a channel that has a buffer of one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// ageReports counts one more interval for each report, and forgets the nodes that are neither up nor members.
func (m *Monitor) ageReports() {
	status := m.Status()
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, r := range m.reportByName {
		if r.missedCount++; !r.isUp() {
			delete(m.samples, name)
		}
		if _, isListed := status.find(name); !isListed && !r.isUp() {
			delete(m.reportByName, name)
		}
	}
}

func (m *Monitor) publishReport(isStopped bool) {
	r := report{
		Name: m.cfg.Broker.NodeName(), IsStopped: isStopped, Process: m.cfg.DescribeProcess(), Meta: m.inspectMetaGroup(),
		IsLeaving: m.isLeaving.Load(), Address: m.cfg.Broker.ClusterAddress(), DigestBySetting: m.cfg.SettingDigests(), receivedAt: time.Now(),
	}
	totalStalls, longestStall := m.cfg.Broker.DiskStalls()
	m.mu.Lock()
	r.Store = m.store
	r.Disk = m.disk.judge(totalStalls, longestStall, r.Name, m.reportByName)
	for id, name := range r.Meta.NameByPeerID {
		if name == "" { // Keep the name of a node that is down known while the other nodes restart in turn.
			r.Meta.NameByPeerID[id] = nameOfPeer(slices.Collect(maps.Values(m.reportByName)), id)
		}
	}
	var relayed []report
	r.LinkByName, relayed = describeLinks(r.Name, m.reportByName)
	m.reportByName[r.Name] = new(r)
	m.mu.Unlock()
	r.Relayed = relayed
	r.SentAt = time.Now()
	m.publish(reportSubject, r)
}

// publish sends a value to all nodes, as JSON.
func (m *Monitor) publish(subject string, value any) {
	data, err := json.Marshal(value)
	if err == nil {
		err = m.cfg.Broker.SystemConn.Publish(subject, data)
	}
	if err != nil {
		m.cfg.Logger.Debug("failed to report to the other nodes", "err", err)
	}
}

// handleReport saves the report of another node. A node that has just come up gets this node's report at once.
func (m *Monitor) handleReport(msg *nats.Msg) {
	r := &report{receivedAt: time.Now()}
	if json.Unmarshal(msg.Data, r) != nil || r.Name == m.cfg.Broker.NodeName() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if previous := m.reportByName[r.Name]; previous == nil || !previous.isUp() || previous.isRelayed {
		signal(m.reportSoon)
	}
	if previous := m.reportByName[r.Name]; previous != nil && !previous.Process.StartedAt.Equal(r.Process.StartedAt) {
		delete(m.samples, r.Name) // The node may have new data.
	}
	saveRelayed(m.cfg.Broker.NodeName(), m.reportByName, r.Relayed)
	r.Relayed = nil
	m.reportByName[r.Name] = r
}

func (m *Monitor) inspectMetaGroup() metaGroup {
	g, exists := m.cfg.Broker.MetaGroup()
	if !exists {
		return metaGroup{}
	}
	meta := metaGroup{PeerID: g.ID, IsLeader: g.Leader == g.ID, Term: g.Term, CommitIndex: g.Committed, NameByPeerID: map[string]string{}}
	if broker.IncludesSelf(g) {
		meta.NameByPeerID[g.ID] = m.cfg.Broker.NodeName()
	}
	knownCount := 1
	for id, peer := range g.Peers {
		if meta.NameByPeerID[id] = peer.Name; peer.Name != "" {
			knownCount++
		}
	}
	meta.KnowsTooFewNodes = knownCount < m.cfg.Broker.Replicas()
	return meta
}

// problemID identifies a problem over time.
type problemID struct {
	kind warning.Kind
	key  string
}

// raiseWarnings updates the warnings about the cluster. Its result holds the time at which each current problem was
// first seen, and must be passed to the next call.
func (m *Monitor) raiseWarnings(previousSince map[problemID]time.Time) map[problemID]time.Time {
	since := map[problemID]time.Time{}
	textsByKind := map[warning.Kind]map[string]string{
		warning.NoQuorum: {}, warning.MissingNode: {}, warning.LaggingReplicas: {}, warning.DifferentReplicas: {}, warning.DifferentSettings: {},
		warning.MissingLink: {}, warning.StoppedStreams: {}, warning.WrongClock: {}, warning.SlowDisk: {},
	}
	status := m.Status()
	for _, p := range slices.Concat(status.Problems, status.Warnings) {
		if since[p.id] = previousSince[p.id]; since[p.id].IsZero() {
			since[p.id] = time.Now()
		}
		if !p.isTransient || time.Since(since[p.id]) >= transientProblemTimeout {
			textsByKind[p.id.kind][p.id.key] = p.Text
		}
	}
	for kind, texts := range textsByKind {
		m.cfg.Warnings.Replace(kind, texts)
	}
	return since
}
