package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/monitor"
	"github.com/natstomp/natstomp/bridge/nodes"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/registry"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// ErrNotStarted means that the server has not been started yet.
var ErrNotStarted = errors.New("not started")

// Node is the server that an Operator reports on and controls.
type Node interface {
	// IsStarted reports whether the server has been started. Attach has been called once it returns true.
	IsStarted() bool
	// Ready returns nil if the server can serve clients, and otherwise the reason why it cannot.
	Ready() error
	// Checks returns the results of the readiness checks.
	Checks() []admin.Check
	// Sample returns the current metrics.
	Sample() metrics.Sample
	// Describe returns the parts of the overview that come from the configuration, the listeners and NATS.
	Describe() admin.Overview
	// Drain closes all client connections, refuses new ones, and returns how many it closed.
	Drain(ctx context.Context) (int, error)
	// Subscribe subscribes to a topic without checking permissions and calls handle for each message.
	Subscribe(ctx context.Context, destination string, headers map[string]string, handle func(session.Message)) (admin.Tail, error)
}

// Config is the argument of New.
type Config struct {
	Node         Node
	Env          *session.Env
	Sessions     *registry.Registry
	Destinations config.Destinations
	// Settings is the effective configuration, for display only.
	Settings []admin.Setting
	// LogLevel is the level of the server's log. If it is nil, operators cannot change the level.
	LogLevel *slog.LevelVar
}

// Operator implements admin.Server. Requests that concern other nodes go through NATS. Its methods are safe for
// concurrent use.
type Operator struct {
	cfg Config

	// Set by Attach.
	broker  *broker.Broker
	bridge  *bridge.Bridge
	redo    *redo.Log
	nodes   *nodes.Group
	monitor *monitor.Monitor

	recent      recent
	refusals    admin.Refusals
	queueTotals queueTotals
}

var _ admin.Server = (*Operator)(nil)

// New returns an Operator for a server that has not been started.
func New(cfg Config) *Operator { return &Operator{cfg: cfg} }

// Attach connects the operator to NATS. The server calls it once, while it starts.
func (o *Operator) Attach(b *broker.Broker, br *bridge.Bridge, r *redo.Log, group *nodes.Group) (err error) {
	o.broker, o.bridge, o.redo, o.nodes = b, br, r, group
	o.monitor, err = o.newMonitor()
	return err
}

// Handler returns the handler of the admin API, the probes, the metrics and the web UI. It does no authentication.
func (o *Operator) Handler() http.Handler {
	return admin.Handler(o, o.cfg.Env.Metrics.Handler(), metrics.PerObject(o.perQueue))
}

// Questions that nodes answer each other.
const (
	askConnections = "connections" // with an admin.ConnectionQuery; the answer is an admin.ConnectionPage
	askQueues      = "queues"      // the answer is a map of queueUse by channel
	askDisconnect  = "disconnect"  // with a dismissal; the answer says whether the session was there
	askTopics      = "topics"      // the answer is a list of admin.Topic
	askPresence    = "presence"    // the answer is a list of users
	askRefusals    = "refusals"    // the answer is a list of admin.Refusal
)

// NodeHandlers are those of this node.
func (o *Operator) NodeHandlers() map[string]nodes.Handler {
	return map[string]nodes.Handler{
		askConnections: func(request []byte) []byte {
			values, err := url.ParseQuery(string(request))
			if err != nil {
				return nil
			}
			q, err := admin.ParseConnectionQuery(values)
			if err != nil {
				return nil
			}
			return encode(q.Select(o.Sessions()))
		},
		askQueues: func([]byte) []byte { return encode(o.queueUse()) },
		askDisconnect: func(request []byte) []byte {
			var d dismissal
			return encode(json.Unmarshal(request, &d) == nil && o.cfg.Sessions.Kick(d.ID, d.Text))
		},
		askTopics:   func([]byte) []byte { return encode(o.topicUse()) },
		askRefusals: func([]byte) []byte { return encode(o.refusals.List()) },
		askPresence: func([]byte) []byte { return encode(o.cfg.Sessions.Users()) },
	}
}

// encode is v as JSON.
func encode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		return nil // The node is then one that did not answer.
	}
	return text
}

// askAll asks all nodes and returns what they answer, and who did not.
func askAll[T any](ctx context.Context, o *Operator, name string, request []byte) (answers []T, silent []string, err error) {
	if !o.cfg.Node.IsStarted() {
		return nil, nil, ErrNotStarted
	}
	given, silent, err := o.nodes.RequestAll(ctx, name, request)
	if err != nil {
		return nil, nil, err
	}
	for _, a := range given {
		var v T
		if json.Unmarshal(a.Data, &v) != nil {
			silent = append(silent, a.Node) // Of another version.
			continue
		}
		answers = append(answers, v)
	}
	return answers, append([]string{}, silent...), nil
}

// Started implements admin.Server.
func (o *Operator) Started() error {
	if !o.cfg.Node.IsStarted() {
		return ErrNotStarted
	}
	return nil
}

// Ready implements admin.Server.
func (o *Operator) Ready() error { return o.cfg.Node.Ready() }

// Checks implements admin.Server.
func (o *Operator) Checks() []admin.Check { return o.cfg.Node.Checks() }

// node is the name of this node; empty before Start.
func (o *Operator) node() string {
	if !o.cfg.Node.IsStarted() || o.nodes == nil {
		return ""
	}
	return o.nodes.Name()
}

// Connections implements admin.Server.
func (o *Operator) Connections(ctx context.Context, q admin.ConnectionQuery) (admin.ConnectionPage, error) {
	if !q.Cluster {
		return q.Merge([]admin.ConnectionPage{q.Select(o.Sessions())}, nil), nil
	}
	parts, silent, err := askAll[admin.ConnectionPage](ctx, o, askConnections, []byte(q.NodeQuery().Encode()))
	if err != nil {
		return admin.ConnectionPage{}, err
	}
	return q.Merge(parts, silent), nil
}

// Sessions implements admin.Server.
func (o *Operator) Sessions() []admin.Connection {
	list := o.cfg.Sessions.Connections()
	for i := range list {
		list[i].Node = o.node()
	}
	return list
}

// dismissal is the request to another node to close a session.
type dismissal struct{ ID, Text string }

// Kick closes the session with the given id, on this node or another, after an ERROR frame with text. If no node has the
// session, silent lists the nodes that did not respond.
func (o *Operator) Kick(ctx context.Context, id, text string) (found bool, silent []string, err error) {
	if o.cfg.Sessions.Kick(id, text) {
		return true, nil, nil
	}
	results, silent, err := askAll[bool](ctx, o, askDisconnect, encode(dismissal{id, text}))
	return slices.Contains(results, true), silent, err
}

// Disconnect implements admin.Server.
func (o *Operator) Disconnect(ctx context.Context, id string) error {
	found, silent, err := o.Kick(ctx, id, "disconnected by an operator")
	switch {
	case err != nil || found:
		return err
	case len(silent) > 0:
		return &admin.StatusError{Status: http.StatusNotFound, Text: fmt.Sprintf("there is no such connection on the nodes that answer; these do not: %v", silent)}
	}
	return &admin.StatusError{Status: http.StatusNotFound, Text: "there is no such connection"}
}

// Presence returns the names of the connected users, keyed by the name of each node that responds.
func (o *Operator) Presence(ctx context.Context) (map[string][]string, error) {
	answers, _, err := o.nodes.RequestAll(ctx, askPresence, nil)
	if err != nil {
		return nil, err
	}
	users := make(map[string][]string, len(answers))
	for _, a := range answers {
		var names []string
		if json.Unmarshal(a.Data, &names) == nil { // Otherwise the node runs an incompatible version.
			users[a.Node] = names
		}
	}
	return users, nil
}
