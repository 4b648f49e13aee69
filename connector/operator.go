package connector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/natstomp/natstomp/bridge/nodes"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

// operator is the server as the admin listener shows it. What needs other nodes goes through NATS.
type operator struct{ *Server }

var _ admin.Server = operator{}

// Questions that nodes answer each other.
const (
	askConnections = "connections" // with an admin.ConnectionQuery; the answer is an admin.ConnectionPage
	askQueues      = "queues"      // the answer is a map of queueUse by channel
	askDisconnect  = "disconnect"  // with a dismissal; the answer says whether the session was there
	askTopics      = "topics"      // the answer is a list of admin.Topic
	askPresence    = "presence"    // the answer is a list of users
	askRefusals    = "refusals"    // the answer is a list of admin.Refusal
)

// answers are those of this node.
func (s *Server) answers() map[string]nodes.Handler {
	o := operator{s}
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
			return encode(json.Unmarshal(request, &d) == nil && s.dismiss(d))
		},
		askTopics:   func([]byte) []byte { return encode(o.topicUse()) },
		askRefusals: func([]byte) []byte { return encode(s.refusals.List()) },
		askPresence: func([]byte) []byte { return encode(s.present()) },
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
func askAll[T any](ctx context.Context, s *Server, name string, request []byte) (answers []T, silent []string, err error) {
	if !s.live.Load() {
		return nil, nil, errNotStarted
	}
	given, silent, err := s.nodes.Ask(ctx, name, request)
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
func (o operator) Started() error {
	if !o.live.Load() {
		return errNotStarted
	}
	return nil
}

// Checks implements admin.Server.
func (o operator) Checks() []admin.Check { return o.checks() }

// Sessions implements admin.Server.
func (o operator) Sessions() []admin.Connection {
	list := o.Server.Connections()
	shown := make([]admin.Connection, len(list))
	for i, c := range list {
		subs := make([]admin.Subscription, len(c.Subscriptions))
		for i, s := range c.Subscriptions {
			subs[i] = admin.Subscription{
				ID: s.ID, Filter: s.Destination, Pattern: s.Pattern, Channel: s.Channel, Ack: s.Ack, Browser: s.Browser, Unacked: s.Unacked, Dropped: s.Dropped,
			}
		}
		shown[i] = admin.Connection{
			ID: c.ID, Node: o.node(), ClientID: c.Session, Username: c.Login, RemoteAddr: c.Remote, Version: c.Version, Transport: c.Transport,
			ConnectedAt: c.ConnectedAt, Subscriptions: subs,
			PendingBytes: c.Pending, PendingReceipts: c.PendingReceipts, Unacked: c.Unacked,
			FramesIn: c.FramesIn, FramesOut: c.FramesOut, BytesIn: c.BytesIn, BytesOut: c.BytesOut,
		}
	}
	return shown
}

// node is the name of this node; empty before Start.
func (s *Server) node() string {
	if !s.live.Load() || s.nodes == nil {
		return ""
	}
	return s.nodes.Name()
}

// Connections implements admin.Server.
func (o operator) Connections(ctx context.Context, q admin.ConnectionQuery) (admin.ConnectionPage, error) {
	if !q.Cluster {
		return q.Merge([]admin.ConnectionPage{q.Select(o.Sessions())}, nil), nil
	}
	parts, silent, err := askAll[admin.ConnectionPage](ctx, o.Server, askConnections, []byte(q.Question().Encode()))
	if err != nil {
		return admin.ConnectionPage{}, err
	}
	return q.Merge(parts, silent), nil
}

// Disconnect implements admin.Server: on this node, else on another.
func (o operator) Disconnect(ctx context.Context, id string) error {
	found, err := o.Server.Disconnect(ctx, id, "disconnected by an operator")
	var silent *NoResponseError
	switch {
	case errors.As(err, &silent):
		return &admin.Fault{Status: http.StatusNotFound, Text: fmt.Sprintf("there is no such connection on the nodes that answer; these do not: %v", silent.Nodes)}
	case err != nil || found:
		return err
	}
	return &admin.Fault{Status: http.StatusNotFound, Text: "there is no such connection"}
}
