package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// ConnectionQuery filters, sorts and pages the session list. Empty filters match all sessions.
type ConnectionQuery struct {
	AllNodes bool   // If true, list the sessions of all nodes instead of only this node.
	ID       string // Selects the session with this ID.
	Search   string // Case-insensitive substring of the ID, session, login, client-id, address or a destination.
	Queue    string // Selects the consumers of this queue, named without its prefix.
	Topic    string // Selects the subscribers of this topic, named without its prefix.
	Host     HostFilter
	// DurableID selects the clients that are attached to this durable subscription.
	DurableID string
	// SortKey is the sort key, one of the keys of connectionComparators. Sessions are sorted in ascending order for
	// "connected_at", "username" and "node", and in descending order for all other keys.
	SortKey string
	Offset  int
	Limit   int
}

// maxOffsetPlusLimit is the largest allowed sum of offset and limit in a connection query.
const maxOffsetPlusLimit = 10_000

// connectionComparators maps each sort key to its comparison function.
var connectionComparators = map[string]func(a, b *adminapi.Connection) int{
	"connected_at": func(a, b *adminapi.Connection) int { return a.ConnectedAt.Compare(b.ConnectedAt) },
	"username":     func(a, b *adminapi.Connection) int { return cmp.Compare(a.Username, b.Username) },
	"node":         func(a, b *adminapi.Connection) int { return cmp.Compare(a.Node, b.Node) },
	"unacked":      func(a, b *adminapi.Connection) int { return cmp.Compare(b.Unacked, a.Unacked) },
	"pending_bytes": func(a, b *adminapi.Connection) int {
		return cmp.Compare(b.PendingBytes+b.OverflowBytes, a.PendingBytes+a.OverflowBytes)
	},
	"bytes_in":  func(a, b *adminapi.Connection) int { return cmp.Compare(b.BytesIn, a.BytesIn) },
	"bytes_out": func(a, b *adminapi.Connection) int { return cmp.Compare(b.BytesOut, a.BytesOut) },
}

// ParseConnectionQuery parses URL query parameters. It returns a *StatusError if one is invalid.
func ParseConnectionQuery(values url.Values) (ConnectionQuery, error) {
	q := ConnectionQuery{
		AllNodes: values.Get("scope") == "cluster", ID: values.Get("id"), Search: values.Get("search"), Queue: values.Get("queue"), Topic: values.Get("topic"),
		Host: parseHostFilter(values), DurableID: values.Get("durable_id"), SortKey: cmp.Or(values.Get("sort"), "connected_at"),
	}
	if connectionComparators[q.SortKey] == nil {
		return q, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid sort %q: must be connected_at, username, node, unacked, pending_bytes, bytes_in or bytes_out", q.SortKey)}
	}
	var err error
	if q.Limit, err = intParam(values, "limit", 100, maxOffsetPlusLimit); err == nil {
		q.Offset, err = intParam(values, "offset", 0, maxOffsetPlusLimit-q.Limit)
	}
	return q, err
}

// PerNodeParams returns the URL query parameters with which to ask each node for its sessions. The offset can only be
// applied after Merge has combined the lists of all nodes. Each node is therefore asked for its first q.Offset+q.Limit
// matches.
func (q ConnectionQuery) PerNodeParams() url.Values {
	return url.Values{
		"id": {q.ID}, "search": {q.Search}, "queue": {q.Queue}, "topic": {q.Topic}, "durable_id": {q.DurableID},
		"host": {string(q.Host)}, "sort": {q.SortKey}, "limit": {strconv.Itoa(q.Offset + q.Limit)},
	}
}

// FilterAndSort filters and sorts one node's sessions in place, and returns the first q.Offset+q.Limit matches. It does
// not skip the first q.Offset matches; Merge does that once it has the results of all nodes.
func (q ConnectionQuery) FilterAndSort(list []adminapi.Connection) adminapi.ConnectionPage {
	search := strings.ToLower(q.Search)
	list = slices.DeleteFunc(list, func(c adminapi.Connection) bool { return !q.matches(&c, search) })
	total := len(list)
	q.sort(list)
	return adminapi.ConnectionPage{Connections: list[:min(q.Offset+q.Limit, total)], Total: total, UnresponsiveNodes: []string{}}
}

// Merge combines the results of FilterAndSort from all nodes into the requested page.
func (q ConnectionQuery) Merge(nodePages []adminapi.ConnectionPage, unresponsiveNodes []string) adminapi.ConnectionPage {
	page := adminapi.ConnectionPage{UnresponsiveNodes: append([]string{}, unresponsiveNodes...)}
	for _, nodePage := range nodePages {
		page.Connections = append(page.Connections, nodePage.Connections...)
		page.Total += nodePage.Total
	}
	q.sort(page.Connections)
	n := len(page.Connections)
	page.Connections = append([]adminapi.Connection{}, page.Connections[min(q.Offset, n):min(q.Offset+q.Limit, n)]...)
	return page
}

func (q ConnectionQuery) sort(list []adminapi.Connection) {
	slices.SortFunc(list, func(a, b adminapi.Connection) int {
		return cmp.Or(connectionComparators[q.SortKey](&a, &b), cmp.Compare(a.ID, b.ID))
	})
}

func (q ConnectionQuery) matches(c *adminapi.Connection, search string) bool {
	if q.ID != "" && q.ID != c.ID || !q.Host.Matches(c.Host) {
		return false
	}
	if q.Queue != "" && !slices.ContainsFunc(c.Subscriptions, func(s adminapi.Subscription) bool { return consumesQueue(s, q.Queue) }) {
		return false
	}
	if q.Topic != "" && !slices.ContainsFunc(c.Subscriptions, func(s adminapi.Subscription) bool { return subscribesToTopic(s, q.Topic) }) {
		return false
	}
	if q.DurableID != "" && !slices.ContainsFunc(c.Subscriptions, func(s adminapi.Subscription) bool { return s.DurableID == q.DurableID }) {
		return false
	}
	for _, text := range []string{c.ID, c.ClientID, c.Username, c.ConnectClientID, c.RemoteAddr} {
		if strings.Contains(strings.ToLower(text), search) {
			return true
		}
	}
	return slices.ContainsFunc(c.Subscriptions, func(s adminapi.Subscription) bool { return strings.Contains(strings.ToLower(s.Destination), search) })
}

// Subscribers returns the subscriptions of the connections that consume from q.Queue or are attached to q.DurableID.
// Those with the most unacked messages come first.
func (q ConnectionQuery) Subscribers(connections []adminapi.Connection) []adminapi.QueueSubscriber {
	list := []adminapi.QueueSubscriber{}
	for _, c := range connections {
		for _, s := range c.Subscriptions {
			if q.Queue != "" && consumesQueue(s, q.Queue) || q.DurableID != "" && s.DurableID == q.DurableID {
				list = append(list, adminapi.QueueSubscriber{
					ConnectionID: c.ID, Node: c.Node, ClientID: c.ClientID, Username: c.Username, RemoteAddr: c.RemoteAddr,
					ConnectClientID: c.ConnectClientID, SubscriptionID: s.ID, Ack: s.Ack, Unacked: s.Unacked, ConsumerOptions: s.ConsumerOptions,
				})
			}
		}
	}
	slices.SortStableFunc(list, func(a, b adminapi.QueueSubscriber) int { return cmp.Compare(b.Unacked, a.Unacked) })
	return list
}

// consumesQueue reports whether the subscription consumes from the queue with the given channel.
func consumesQueue(s adminapi.Subscription, queue string) bool {
	return s.Pattern == "queues" && !s.IsQueueBrowser && s.Channel == queue
}

// subscribesToTopic reports whether the subscription is on the topic or stored topic with the given channel.
func subscribesToTopic(s adminapi.Subscription, topic string) bool {
	return (s.Pattern == "events" || s.Pattern == "events_store") && s.Channel == topic
}

func handleDisconnect(s Server) http.Handler {
	type result struct {
		DisconnectedID string `json:"disconnected"`
	}
	return jsonHandler(func(ctx context.Context, r *http.Request) (result, error) {
		id := r.PathValue("id")
		return result{id}, s.Disconnect(ctx, id)
	})
}

// writeKubeMQConnections writes the connections as JSON in the response format of the KubeMQ broker. KubeMQ's tools
// read the fields error, data.connections and data.total.
func writeKubeMQConnections(w http.ResponseWriter, connections []adminapi.Connection) {
	var response struct {
		Error       bool   `json:"error"`
		ErrorString string `json:"error_string"`
		Data        struct {
			Connections []adminapi.Connection `json:"connections"`
			Total       int                   `json:"total"`
		} `json:"data"`
	}
	response.Data.Connections, response.Data.Total = connections, len(connections)
	writeJSON(w, http.StatusOK, response)
}
