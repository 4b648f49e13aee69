package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
)

// The nodes of a cluster, or on external NATS, are upgraded one at a time. They agree on the format of their data
// through the metadata of the stream natstomp_format. Each node follows the state in it:
//
//   - An older format. The node serves the names that both formats store alike (Broker.CheckDataFormat).
//   - Migrating. The node has no clients, and changes no stream.
//   - The current format. The node reloads the streams if it was paused, and serves all names.
//
// The node with the lease changes the state. It leaves the first once every member has reported that it reads the
// current format, and skips the second if no stream changes. It rewrites the streams once every node has paused.

const (
	// FormatRequestName names the request for a node's formatReport.
	FormatRequestName = "format"

	// migrationInterval is how often a node reads the state until it is the current format.
	migrationInterval = 500 * time.Millisecond
	// migrationRetryDelay is added after an attempt to migrate has failed.
	migrationRetryDelay = 5 * time.Second
)

var currentFormat = dataformat.State{Format: dataformat.Current}

// formatReport is a node's response to FormatRequestName. Versions with the formats 0 to 2 may not respond.
type formatReport struct {
	// Reads is the latest format that the node reads.
	Reads int `json:"reads"`
	// MemberID is the node's ID in the embedded cluster.
	MemberID string `json:"member_id,omitempty"`
	IsPaused bool   `json:"paused,omitempty"`
}

// Migrator migrates the data on shared NATS. Call Load until it succeeds, and Run at the same time.
type Migrator struct {
	node *Node
	// directory is the state of a cluster node's data at the start. Its format is unknown if the node had none.
	directory dataformat.State

	isLoaded atomic.Bool // set by Load; from then on, only Run uses isRecorded and nextScanAt
	// nextScanAt is when the node may scan the streams again in order to record the current format.
	nextScanAt time.Time
	// isRecorded is true once the state is known to be in the stream natstomp_format.
	isRecorded bool
	isPaused   atomic.Bool
	// notReady is the result of CheckReady. It is set before the node pauses, and cleared when it has resumed.
	notReady atomic.Pointer[error]
}

// NewMigrator returns a Migrator. On shared NATS, it keeps the node from changing any stream until Load has found the
// format. Call it before the Bridge starts. On a single node, the Migrator does nothing; see Node.MigrateDirectory.
func NewMigrator(n *Node) *Migrator {
	m := &Migrator{node: n, directory: dataformat.State{Format: dataformat.Unknown}}
	if n.cfg.Broker.HadStoredData() {
		m.directory = n.cfg.Broker.DataFormat()
	}
	if n.cfg.Broker.IsShared() {
		_ = n.cfg.Broker.SetDataFormat(dataformat.State{Format: dataformat.Unknown}) // This state is not saved.
	} else {
		m.isRecorded = true
		m.isLoaded.Store(true)
	}
	return m
}

// CheckReady returns an error while the node must refuse clients because of a migration. It does not block.
func (m *Migrator) CheckReady() error {
	if err := m.notReady.Load(); err != nil {
		return *err
	}
	return nil
}

// HandleFormatRequest is the cluster.Handler for FormatRequestName.
func (m *Migrator) HandleFormatRequest([]byte) []byte {
	report := formatReport{Reads: dataformat.Current, IsPaused: m.isPaused.Load()}
	if b := m.node.cfg.Broker; b.IsCluster() {
		report.MemberID = b.Members().SelfID
	}
	data, _ := json.Marshal(report) // The type can always be encoded.
	return data
}

// Load finds the format of the data, unless an earlier call has. It then returns the result of CheckReady. An error
// that wraps dataformat.ErrNewer or a dataformat.AmbiguousError needs an operator. Calls must not overlap.
func (m *Migrator) Load(ctx context.Context) error {
	if m.isLoaded.Load() {
		return m.CheckReady()
	}
	state, err := m.findState(ctx)
	if err == nil {
		err = m.node.cfg.Broker.SetDataFormat(state)
	}
	if err != nil {
		return err
	}
	if state != currentFormat { // The node serves clients only if Run finds that the migration must wait.
		m.refuseClients(state)
	}
	m.isLoaded.Store(true)
	return m.CheckReady()
}

// resume makes the node serve the names that the state does not block.
func (m *Migrator) resume(ctx context.Context, state dataformat.State) error {
	m.isPaused.Store(false)
	if err := m.node.cfg.Broker.SetDataFormat(state); err != nil || m.CheckReady() == nil {
		return err
	}
	if err := m.node.reloadStreams(ctx); err != nil {
		return err
	}
	m.notReady.Store(nil)
	return nil
}

func (m *Migrator) refuseClients(state dataformat.State) {
	m.notReady.CompareAndSwap(nil, new(fmt.Errorf("%w: it has format %d", broker.ErrMigrationPending, state.Format)))
}

// pause disconnects the clients, and waits for the background tasks that have passed Broker.CheckDataFormat.
func (m *Migrator) pause(ctx context.Context, state dataformat.State) error {
	n := m.node
	m.refuseClients(state)
	// The clients must still be able to finish what they have begun, such as a COMMIT.
	if _, err := n.cfg.CloseClients(ctx); err != nil {
		return err
	}
	if err := n.cfg.Broker.SetDataFormat(state); err != nil {
		return err
	}
	n.cfg.Redo.AwaitRecovery()
	resumeTrimming := n.cfg.Bridge.StoredTopics.PauseTrimming()
	resumeTrimming()
	isSweeping := n.cfg.Bridge.Queues.SuspendSweeps(sweepSuspension)
	m.isPaused.Store(!isSweeping)
	return nil
}

// Run takes part in the migration until the data has the current format or ctx is done. It reports whether the node
// has had to leave out some names.
func (m *Migrator) Run(ctx context.Context) (hasMigrated bool) {
	n := m.node
	for !m.isLoaded.Load() {
		if sleep(ctx, migrationInterval) != nil {
			return false
		}
	}
	for !m.isRecorded || n.cfg.Broker.DataFormat() != currentFormat || m.CheckReady() != nil {
		hasMigrated = hasMigrated || n.cfg.Broker.DataFormat() != currentFormat
		// The first delay also lets the other nodes announce themselves.
		if sleep(ctx, migrationInterval) != nil {
			return false
		}
		err := m.advance(ctx)
		if err == nil || ctx.Err() != nil {
			continue
		}
		if state := n.cfg.Broker.DataFormat(); !state.Blocks("") {
			err = cmp.Or(m.resume(ctx, state), err)
		}
		m.report(ctx, err)
	}
	n.cfg.Bridge.Warnings.Clear(warning.PendingMigration, formatStreamName)
	if hasMigrated {
		n.cfg.Logger.Info("the stored data has been migrated", "format", dataformat.Current)
	}
	return hasMigrated
}

// errOldNodes means that some nodes have yet to be upgraded.
var errOldNodes = errors.New("waiting until all nodes run and have been upgraded")

// report tells the operator why the migration does not advance.
func (m *Migrator) report(ctx context.Context, err error) {
	n := m.node
	state := n.cfg.Broker.DataFormat()
	isWaiting := errors.Is(err, errOldNodes) || stream.IsUnavailable(err)
	if _, isAmbiguous := errors.AsType[*dataformat.AmbiguousError](err); isAmbiguous || errors.Is(err, dataformat.ErrNewer) {
		n.cfg.Bridge.Warnings.Raise(warning.PendingMigration, formatStreamName, err.Error())
	} else if state != currentFormat {
		err = fmt.Errorf("%w: it has format %d: %w", broker.ErrMigrationPending, state.Format, err)
		n.cfg.Bridge.Warnings.Raise(warning.PendingMigration, formatStreamName, err.Error())
		if m.CheckReady() != nil {
			m.notReady.Store(&err)
		}
	}
	if !isWaiting {
		n.cfg.Logger.Warn("failed to migrate the stored data or to record its format; will retry", "err", err)
		_ = sleep(ctx, migrationRetryDelay) // Run checks ctx.
	}
}

// advance follows the recorded state, and changes it if that is due.
func (m *Migrator) advance(ctx context.Context) error {
	n := m.node
	state, err := m.readState(ctx)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return m.recordState(ctx)
	}
	if err != nil {
		return err
	}
	switch {
	case state == currentFormat:
		return m.resume(ctx, state)
	case state.Blocks(""):
		err = m.pause(ctx, state)
	default:
		err = n.cfg.Broker.SetDataFormat(state)
	}
	if err != nil {
		return err
	}
	areAllPaused, err := m.askNodes(ctx)
	if err != nil || state.IsMigrating && !areAllPaused {
		return err
	}
	lease, err := n.cfg.Bridge.Locker.TryLease(ctx, formatStreamName)
	if errors.Is(err, jetstream.ErrKeyExists) || stream.HasErrorCode(err, stream.CodeConflictingWriteInProgress) {
		return nil // Another node does the work.
	}
	if err != nil {
		return err
	}
	defer lease.Release()
	if latest, err := m.readState(ctx); err != nil || latest != state {
		return err
	}
	return m.leaveState(ctx, state, rewriter{Node: n, checkExclusive: func() error {
		if !lease.IsValid() {
			return errors.New("the node has lost its lease")
		}
		return nil
	}})
}

// leaveState does the work that the next state needs, and records that state.
func (m *Migrator) leaveState(ctx context.Context, state dataformat.State, r rewriter) error {
	if state.IsMigrating {
		if err := r.migrateStreams(ctx, state.Format); err != nil {
			return err
		}
		return r.changeState(currentFormat)
	}
	migration, changed, err := r.planMigration(ctx, state.Format)
	if err != nil {
		return err
	}
	if len(changed) == 0 {
		return r.changeState(currentFormat)
	}
	if err := r.checkCanRewrite(ctx, changed, migration); err != nil {
		return err
	}
	return r.changeState(dataformat.State{Format: state.Format, IsMigrating: true})
}

// askNodes returns an error unless all nodes read the current format. In a cluster, that includes stopped members.
func (m *Migrator) askNodes(ctx context.Context) (areAllPaused bool, err error) {
	b := m.node.cfg.Broker
	responses, oldNodes, err := m.node.cfg.Nodes.RequestAll(ctx, FormatRequestName, nil)
	if err != nil {
		return false, err
	}
	var missingIDs []string
	if b.IsCluster() {
		missingIDs = slices.Clone(b.Members().IDs)
	}
	areAllPaused = true
	for _, response := range responses {
		var report formatReport
		if json.Unmarshal(response.Data, &report) != nil || report.Reads < dataformat.Current {
			oldNodes = append(oldNodes, response.Node)
		}
		missingIDs = slices.DeleteFunc(missingIDs, func(id string) bool { return id == report.MemberID })
		areAllPaused = areAllPaused && report.IsPaused
	}
	if len(oldNodes) > 0 {
		return false, fmt.Errorf("%w; upgrade %s", errOldNodes, strings.Join(oldNodes, ", "))
	}
	if len(missingIDs) > 0 || b.IsCluster() && len(responses) < b.Members().Size {
		return false, fmt.Errorf(`%w; see "natstomp cluster status"`, errOldNodes)
	}
	return areAllPaused, nil
}
