package operator

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/connections"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// Names of the requests that nodes send to each other. Responses are encoded as JSON.
const (
	connectionsRequestName = "connections" // takes an admin.ConnectionQuery, returns an adminapi.ConnectionPage
	queuesRequestName      = "queues"      // takes totalsOnly or nothing, returns the result of localQueueUsage
	durablesRequestName    = "durables"    // returns an attachedDurables
	disconnectRequestName  = "disconnect"  // takes a kickRequest, returns whether the node had the session
	topicsRequestName      = "topics"      // returns a list of adminapi.Topic
	nodeRequestName        = "node"        // returns an adminapi.Node
	presenceRequestName    = "presence"    // returns the names of the connected users
	refusalsRequestName    = "refusals"    // returns a list of adminapi.Refusal
	compatRequestName      = "compat"      // returns a list of adminapi.CompatibilityWarning

	queueChangedRequestName = "queue-changed" // takes queue.EditResult.Notice, returns whether it was valid
	pauseRequestName        = "pause"         // takes a pauseNotice, returns whether it has taken full effect
	kickUserRequestName     = "kick-user"     // takes a kickUserRequest, returns the number of closed sessions
	unackedRequestName      = "unacked"       // takes a session.UnackedQuery, returns the result of localHolders
	watchRequestName        = "watch"         // takes a watchRequest, returns a watchResponse
)

// Node is the server that an Operator reports on and controls.
type Node interface {
	// IsStarted reports whether the server has been started. Attach has been called once it returns true.
	IsStarted() bool
	// Ready returns nil if the server can serve clients, or an error that explains why it cannot.
	Ready() error
	// StoreError returns the reason why messages cannot be stored, or nil.
	StoreError() error
	// Checks returns the results of the readiness checks.
	Checks() []adminapi.CheckResult
	// Sample returns the current metrics, except for Sample.Totals.
	Sample() metrics.Sample
	// Describe returns the parts of the overview that come from the configuration, the listeners and NATS.
	Describe() adminapi.Overview
	// Drain closes all client connections and rejects new ones. It returns the number of connections closed.
	Drain(ctx context.Context) (int, error)
	// Publish sends a message with the permissions of the caller in ctx, and waits for its confirmation. If the message
	// is invalid or rejected, the error wraps a *clienterr.Error.
	Publish(ctx context.Context, destination string, headers map[string]string, body []byte) error
	// Backups returns the part of the server that makes and restores backups, once IsStarted returns true.
	Backups() *backup.Node
	// Subscribe subscribes to a topic with the permissions of the caller in ctx, and calls handleMessage for each
	// message.
	Subscribe(ctx context.Context, destination string, headers map[string]string,
		handleMessage func(session.HookMessage)) (admin.TailSubscription, error)
}

// Config holds the dependencies and settings of an Operator.
type Config struct {
	Node         Node
	Env          *session.Env
	Sessions     *connections.Registry
	Destinations config.Destinations
	Explainer    access.Explainer
	// Version is natstomp's version.
	Version string
	// Settings is the effective configuration, for display only.
	Settings []adminapi.Setting
	// SettingDigests returns the digests with which the nodes of a cluster compare their settings.
	SettingDigests func() map[string]string
	// LogLevel is the level of the server's log. If it is nil, operators cannot change the level.
	LogLevel *slog.LevelVar
}

// Operator implements admin.Server. Requests that concern other nodes go through NATS. Its methods are safe for
// concurrent use.
type Operator struct {
	cfg       Config
	createdAt time.Time

	// Attach sets the fields in this group when the server starts.
	broker       *broker.Broker
	bridge       *bridge.Bridge
	redoLog      *transaction.Log
	nodeGroup    *cluster.Group
	queueMonitor *queue.Monitor
	cluster      *cluster.Monitor // nil unless the node is part of an embedded cluster

	history        statsHistory
	backlog        backlogHistory
	topicBaselines rateBaselines[topicCounts]
	queueBaselines rateBaselines[usageByNode]
	recentRefusals refusalLog
	watches        localWatches
	losses         lossLedger
	queueTotals    totalsCache[metrics.QueueTotals]
	durableTotals  totalsCache[metrics.DurableTotals]

	queueScanner, virtualQueueScanner *pacedScanner // see QueueStatistics
}

var _ admin.Server = (*Operator)(nil)

// New returns an Operator for a server that has not been started.
func New(cfg Config) *Operator {
	return &Operator{
		cfg: cfg, createdAt: time.Now().UTC(), queueScanner: newPacedScanner(), virtualQueueScanner: newPacedScanner(),
	}
}

// Attach connects the operator to NATS. The server calls it once, while it starts.
func (o *Operator) Attach(b *broker.Broker, br *bridge.Bridge, r *transaction.Log, group *cluster.Group) (err error) {
	o.broker, o.bridge, o.redoLog, o.nodeGroup = b, br, r, group
	o.queueMonitor, err = o.newMonitor()
	if err != nil || !b.IsCluster() {
		return err
	}
	o.cluster = cluster.NewMonitor(cluster.MonitorConfig{
		Broker: b, DescribeProcess: o.describeProcess, SettingDigests: o.cfg.SettingDigests, Drain: o.drainForRemoval,
		Warnings: br.Warnings, Logger: o.cfg.Env.Logs.Log,
	})
	return o.cluster.Start()
}

// Detach stops the work that Attach has started. The server calls it once, before it stops NATS.
func (o *Operator) Detach() { o.cluster.Stop() }

// Handler returns the handler of the admin API, the probes, the metrics and the web UI. It does no authentication.
func (o *Operator) Handler() http.Handler {
	return admin.Handler(o, o.cfg.Env.Metrics.Handler(), metrics.NewPerObjectHandler(o.perQueueMetrics, o.perDurableMetrics))
}

// kickRequest asks a node to close a session. ID is the id of the connection. Text is the message of the ERROR frame
// that the client receives first; if Text is empty, no ERROR frame is sent.
type kickRequest struct{ ID, Text string }

// kickUserRequest asks all nodes except SenderNode to close the sessions of a user. Text is as in kickRequest.
type kickUserRequest struct{ User, Text, SenderNode string }

// NodeHandlers returns the handlers with which this node responds to requests from other nodes, keyed by request name.
func (o *Operator) NodeHandlers() map[string]cluster.Handler {
	return map[string]cluster.Handler{
		connectionsRequestName: func(request []byte) []byte {
			values, err := url.ParseQuery(string(request))
			if err != nil {
				return nil
			}
			q, err := admin.ParseConnectionQuery(values)
			if err != nil {
				return nil
			}
			return encodeJSON(q.FilterAndSort(o.LocalConnections()))
		},
		queuesRequestName:     func(request []byte) []byte { return encodeJSON(o.localQueueUsage(string(request))) },
		disconnectRequestName: handleJSON(func(r *kickRequest) bool { return o.cfg.Sessions.Kick(r.ID, r.Text) }),
		kickUserRequestName: handleJSON(func(r *kickUserRequest) int {
			if r.SenderNode == o.nodeGroup.Name() {
				return 0
			}
			return o.cfg.Sessions.KickUser(r.User, r.Text)
		}),
		durablesRequestName: func([]byte) []byte { return encodeJSON(o.localAttachedDurables()) },
		topicsRequestName:   func([]byte) []byte { return encodeJSON(o.localTopics()) },
		nodeRequestName:     func([]byte) []byte { return encodeJSON(o.localNode()) },
		refusalsRequestName: func([]byte) []byte { return encodeJSON(o.recentRefusals.list()) },
		compatRequestName:   func([]byte) []byte { return encodeJSON(o.localCompatibilityWarnings()) },
		presenceRequestName: func([]byte) []byte { return encodeJSON(o.cfg.Sessions.Users()) },

		unackedRequestName:      handleJSON(o.localHolders),
		watchRequestName:        handleJSON(o.pollLocalWatch),
		pauseRequestName:        handleJSON(o.applyPause),
		queueChangedRequestName: func(notice []byte) []byte { return encodeJSON(o.bridge.Queues.LoadChange(notice) == nil) },
	}
}

// handleJSON returns a handler that decodes the request for f, and encodes its result.
func handleJSON[Request, Response any](f func(*Request) Response) cluster.Handler {
	return func(data []byte) []byte {
		var request Request
		if json.Unmarshal(data, &request) != nil {
			return nil
		}
		return encodeJSON(f(&request))
	}
}

// encodeJSON returns v as JSON, or nil if v cannot be encoded.
func encodeJSON(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		return nil // The node that sent the request treats an empty response as no response.
	}
	return data
}

// requestFromAllNodes sends a request to all nodes, including this one, and decodes each response as a T. It also
// returns the names of the nodes that sent no valid response.
func requestFromAllNodes[T any](
	ctx context.Context, o *Operator, requestName string, request []byte,
) (results []T, unresponsiveNodes []string, err error) {
	byNode, unresponsiveNodes, err := requestByNode[T](ctx, o, requestName, request)
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		results = append(results, byNode[node])
	}
	return results, unresponsiveNodes, err
}

// requestByNode is like requestFromAllNodes, but returns the results by node name.
func requestByNode[T any](
	ctx context.Context, o *Operator, requestName string, request []byte,
) (results map[string]T, unresponsiveNodes []string, err error) {
	if !o.cfg.Node.IsStarted() {
		return nil, nil, ErrNotStarted
	}
	responses, unresponsiveNodes, err := o.nodeGroup.RequestAll(ctx, requestName, request)
	if err != nil {
		return nil, nil, err
	}
	results = make(map[string]T, len(responses))
	for _, response := range responses {
		var result T
		if json.Unmarshal(response.Data, &result) != nil {
			// A response that cannot be decoded comes from an incompatible version, so the node counts as unresponsive.
			unresponsiveNodes = append(unresponsiveNodes, response.Node)
			continue
		}
		results[response.Node] = result
	}
	return results, append([]string{}, unresponsiveNodes...), nil
}

// CheckStarted implements admin.Server.
func (o *Operator) CheckStarted() error {
	if !o.cfg.Node.IsStarted() {
		return ErrNotStarted
	}
	return nil
}

// CheckReady implements admin.Server.
func (o *Operator) CheckReady() error { return o.cfg.Node.Ready() }

// ReadinessChecks implements admin.Server.
func (o *Operator) ReadinessChecks() []adminapi.CheckResult { return o.cfg.Node.Checks() }

// nodeName returns the name of this node, or "" if the server has not been started.
func (o *Operator) nodeName() string {
	if !o.cfg.Node.IsStarted() || o.nodeGroup == nil {
		return ""
	}
	return o.nodeGroup.Name()
}

// Connections implements admin.Server.
func (o *Operator) Connections(ctx context.Context, q admin.ConnectionQuery) (adminapi.ConnectionPage, error) {
	if !q.AllNodes {
		return q.Merge([]adminapi.ConnectionPage{q.FilterAndSort(o.LocalConnections())}, nil), nil
	}
	pages, unresponsiveNodes, err := requestFromAllNodes[adminapi.ConnectionPage](ctx, o, connectionsRequestName, []byte(q.PerNodeParams().Encode()))
	if err != nil {
		return adminapi.ConnectionPage{}, err
	}
	return q.Merge(pages, unresponsiveNodes), nil
}

// LocalConnections implements admin.Server.
func (o *Operator) LocalConnections() []adminapi.Connection {
	connections := o.cfg.Sessions.Connections()
	for i := range connections {
		connections[i].Node = o.nodeName()
	}
	return connections
}

// Kick sends an ERROR frame with errorText to the session with the given id and closes it. The session may be on any
// node. If the session is not found, unresponsiveNodes lists the nodes that did not respond.
func (o *Operator) Kick(ctx context.Context, id, errorText string) (found bool, unresponsiveNodes []string, err error) {
	if o.cfg.Sessions.Kick(id, errorText) {
		return true, nil, nil
	}
	results, unresponsiveNodes, err := requestFromAllNodes[bool](ctx, o, disconnectRequestName, encodeJSON(kickRequest{id, errorText}))
	return slices.Contains(results, true), unresponsiveNodes, err
}

// KickUser closes the sessions of a user on all nodes, and returns their number. It closes those on this node even if
// NATS is unavailable. It respects the deadline of ctx but ignores cancellation, because a hook that closes its own
// session also cancels its own context.
func (o *Operator) KickUser(ctx context.Context, user, errorText string) (count int, unresponsiveNodes []string, err error) {
	deadline, hasDeadline := ctx.Deadline()
	ctx = context.WithoutCancel(ctx)
	if hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	count = o.cfg.Sessions.KickUser(user, errorText)
	request := encodeJSON(kickUserRequest{user, errorText, o.nodeName()})
	counts, unresponsiveNodes, err := requestFromAllNodes[int](ctx, o, kickUserRequestName, request)
	for _, n := range counts {
		count += n
	}
	if err == nil {
		err = o.checkMajority() // Without this check, an isolated node would assume that the others have crashed.
	}
	return count, unresponsiveNodes, err
}

// Disconnect implements admin.Server.
func (o *Operator) Disconnect(ctx context.Context, id string) error {
	found, unresponsiveNodes, err := o.Kick(ctx, id, "disconnected by an operator")
	switch {
	case err != nil || found:
		return err
	case len(unresponsiveNodes) > 0:
		return notFoundError("connection not found, but these nodes did not respond: %s", strings.Join(unresponsiveNodes, ", "))
	}
	return notFoundError("connection not found")
}

// Presence returns the names of the connected users, keyed by the name of each node that responds.
func (o *Operator) Presence(ctx context.Context) (usersByNode map[string][]string, unresponsiveNodes []string, err error) {
	return requestByNode[[]string](ctx, o, presenceRequestName, nil)
}

// auditChange records a request that has changed something, or may have. err is the request's error. A request can fail
// after NATS has carried it out, for example because the caller hangs up, so a failure is recorded too.
func (o *Operator) auditChange(ctx context.Context, event string, err error, attrs ...any) {
	o.cfg.Env.Logs.Audit.Info(event, slices.Concat([]any{"by", admin.CallerName(ctx)}, attrs, []any{"confirmed", err == nil})...)
}
