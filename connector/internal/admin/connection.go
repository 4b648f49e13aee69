package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Connection describes a client session in the admin API. For compatibility with KubeMQ's tools, these fields have the
// same JSON names as in KubeMQ: ClientID, Version, RemoteAddr, ConnectedAt, Username and Subscriptions.
type Connection struct {
	ID              string         `json:"id"`
	Node            string         `json:"node"`      // The node that the client is connected to.
	ClientID        string         `json:"client_id"` // The value of the "session" header in the CONNECTED frame.
	Username        string         `json:"username"`  // The value of the "login" header in the CONNECT frame.
	RemoteAddr      string         `json:"remote_addr"`
	Version         string         `json:"version"`
	Transport       string         `json:"transport"`
	ConnectedAt     time.Time      `json:"connected_at"`
	Subscriptions   []Subscription `json:"subscriptions"`
	PendingBytes    int            `json:"pending_bytes"`
	PendingReceipts int            `json:"pending_receipts"`
	Unacked         int            `json:"unacked"`
	FramesIn        uint64         `json:"frames_in"`
	FramesOut       uint64         `json:"frames_out"`
	BytesIn         uint64         `json:"bytes_in"`
	BytesOut        uint64         `json:"bytes_out"`
}

// Subscription is the JSON form of a subscription of a Connection.
type Subscription struct {
	ID              string `json:"id"`
	Destination     string `json:"filter"` // The destination header of the SUBSCRIBE frame.
	Pattern         string `json:"pattern"`
	Channel         string `json:"channel"`
	Ack             string `json:"ack"`
	IsQueueBrowser  bool   `json:"browser"` // True if the subscription browses a queue without consuming messages.
	Unacked         int    `json:"unacked"`
	DroppedMessages uint64 `json:"dropped"` // Messages dropped because the client was too slow.
	ConsumerOptions
	// DurableID is the DurableSubscription.ID of the durable subscription or virtual-topic queue, or empty.
	DurableID string `json:"durable_id"`
	// IsSessionQueue is true if the destination is a session queue. It is not sent to other nodes.
	IsSessionQueue bool `json:"-"`
	// Subject is the NATS subject of the destination, and DeliveredCount is the number of MESSAGE frames so far. They
	// are not sent to other nodes.
	Subject        string `json:"-"`
	DeliveredCount uint64 `json:"-"`
	// OldestUnackedAt is when the oldest unacked message was delivered. It is set only for a subscription with a
	// selector, and is not sent to other nodes.
	OldestUnackedAt time.Time `json:"-"`
}

// ConsumerOptions are the options of a SUBSCRIBE that decide which messages the subscription receives.
type ConsumerOptions struct {
	Selector    string `json:"selector"`  // The result of ShortenSelector. Empty if there is no selector.
	Priority    int    `json:"priority"`  // The consumer priority on a queue.
	IsExclusive bool   `json:"exclusive"` // True if the client asked to be the exclusive consumer of a queue.
}

// maxSelectorBytes is how much of a selector the admin API reports.
const maxSelectorBytes = 256

// ShortenSelector returns the text of a selector, which must be valid UTF-8, for display. It cuts a text of more than
// 256 bytes between two characters and appends "...".
func ShortenSelector(text string) string {
	if len(text) <= maxSelectorBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxSelectorBytes], "") + "..."
}

// ConnectionPage is one page of the session list.
type ConnectionPage struct {
	Connections []Connection `json:"connections"`
	Total       int          `json:"total"` // Number of matching sessions on all pages.
	// UnresponsiveNodes lists the nodes that did not respond. Their sessions are missing from the list.
	UnresponsiveNodes []string `json:"silent_nodes"`
}

// ConnectionQuery filters, sorts and pages the session list. Empty filters match all sessions.
type ConnectionQuery struct {
	AllNodes bool   // If true, list the sessions of all nodes instead of only this node.
	ID       string // Selects the session with this ID.
	Search   string // Case-insensitive substring of the ID, session, login, address or a subscribed destination.
	Queue    string // Selects the consumers of this queue, named without its prefix.
	Topic    string // Selects the subscribers of this topic, named without its prefix.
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
var connectionComparators = map[string]func(a, b *Connection) int{
	"connected_at":  func(a, b *Connection) int { return a.ConnectedAt.Compare(b.ConnectedAt) },
	"username":      func(a, b *Connection) int { return cmp.Compare(a.Username, b.Username) },
	"node":          func(a, b *Connection) int { return cmp.Compare(a.Node, b.Node) },
	"unacked":       func(a, b *Connection) int { return cmp.Compare(b.Unacked, a.Unacked) },
	"pending_bytes": func(a, b *Connection) int { return cmp.Compare(b.PendingBytes, a.PendingBytes) },
	"bytes_in":      func(a, b *Connection) int { return cmp.Compare(b.BytesIn, a.BytesIn) },
	"bytes_out":     func(a, b *Connection) int { return cmp.Compare(b.BytesOut, a.BytesOut) },
}

// ParseConnectionQuery parses URL query parameters. It returns a *StatusError if one is invalid.
func ParseConnectionQuery(values url.Values) (ConnectionQuery, error) {
	q := ConnectionQuery{
		AllNodes: values.Get("scope") == "cluster", ID: values.Get("id"), Search: values.Get("search"), Queue: values.Get("queue"), Topic: values.Get("topic"),
		DurableID: values.Get("durable_id"), SortKey: cmp.Or(values.Get("sort"), "connected_at"),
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

// intParam parses a query parameter in the range 0 to maxValue. It returns defaultValue if the parameter is absent.
func intParam(values url.Values, name string, defaultValue, maxValue int) (int, error) {
	text := values.Get(name)
	if text == "" {
		return defaultValue, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > maxValue {
		return 0, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid %s %q: must be a number from 0 to %d", name, text, maxValue)}
	}
	return n, nil
}

// PerNodeParams returns the URL query parameters with which to ask each node for its sessions. The offset can only be
// applied after Merge has combined the lists of all nodes. Each node is therefore asked for its first q.Offset+q.Limit
// matches.
func (q ConnectionQuery) PerNodeParams() url.Values {
	return url.Values{
		"id": {q.ID}, "search": {q.Search}, "queue": {q.Queue}, "topic": {q.Topic}, "durable_id": {q.DurableID},
		"sort": {q.SortKey}, "limit": {strconv.Itoa(q.Offset + q.Limit)},
	}
}

// FilterAndSort filters and sorts one node's sessions in place, and returns the first q.Offset+q.Limit matches. It does
// not skip the first q.Offset matches; Merge does that once it has the results of all nodes.
func (q ConnectionQuery) FilterAndSort(list []Connection) ConnectionPage {
	search := strings.ToLower(q.Search)
	list = slices.DeleteFunc(list, func(c Connection) bool { return !q.matches(&c, search) })
	total := len(list)
	q.sort(list)
	return ConnectionPage{Connections: list[:min(q.Offset+q.Limit, total)], Total: total, UnresponsiveNodes: []string{}}
}

// Merge combines the results of FilterAndSort from all nodes into the requested page.
func (q ConnectionQuery) Merge(nodePages []ConnectionPage, unresponsiveNodes []string) ConnectionPage {
	page := ConnectionPage{UnresponsiveNodes: append([]string{}, unresponsiveNodes...)}
	for _, nodePage := range nodePages {
		page.Connections = append(page.Connections, nodePage.Connections...)
		page.Total += nodePage.Total
	}
	q.sort(page.Connections)
	n := len(page.Connections)
	page.Connections = append([]Connection{}, page.Connections[min(q.Offset, n):min(q.Offset+q.Limit, n)]...)
	return page
}

func (q ConnectionQuery) sort(list []Connection) {
	slices.SortFunc(list, func(a, b Connection) int {
		return cmp.Or(connectionComparators[q.SortKey](&a, &b), cmp.Compare(a.ID, b.ID))
	})
}

func (q ConnectionQuery) matches(c *Connection, search string) bool {
	if q.ID != "" && q.ID != c.ID {
		return false
	}
	if q.Queue != "" && !slices.ContainsFunc(c.Subscriptions, func(s Subscription) bool { return s.consumesQueue(q.Queue) }) {
		return false
	}
	if q.Topic != "" && !slices.ContainsFunc(c.Subscriptions, func(s Subscription) bool { return s.subscribesToTopic(q.Topic) }) {
		return false
	}
	if q.DurableID != "" && !slices.ContainsFunc(c.Subscriptions, func(s Subscription) bool { return s.DurableID == q.DurableID }) {
		return false
	}
	for _, text := range []string{c.ID, c.ClientID, c.Username, c.RemoteAddr} {
		if strings.Contains(strings.ToLower(text), search) {
			return true
		}
	}
	return slices.ContainsFunc(c.Subscriptions, func(s Subscription) bool { return strings.Contains(strings.ToLower(s.Destination), search) })
}

// consumesQueue reports whether the subscription consumes from the queue with the given channel.
func (s *Subscription) consumesQueue(queue string) bool {
	return s.Pattern == "queues" && !s.IsQueueBrowser && s.Channel == queue
}

// subscribesToTopic reports whether the subscription is on the topic or stored topic with the given channel.
func (s *Subscription) subscribesToTopic(topic string) bool {
	return (s.Pattern == "events" || s.Pattern == "events_store") && s.Channel == topic
}

func handleConnections(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (ConnectionPage, error) {
		q, err := ParseConnectionQuery(r.URL.Query())
		if err != nil {
			return ConnectionPage{}, err
		}
		return s.Connections(ctx, q)
	})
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
func writeKubeMQConnections(w http.ResponseWriter, connections []Connection) {
	setResponseHeaders(w, "application/json")
	// A write error means that the client has disconnected, so the error is ignored.
	_ = json.NewEncoder(w).Encode(struct {
		Error       bool   `json:"error"`
		ErrorString string `json:"error_string"`
		Data        struct {
			Connections []Connection `json:"connections"`
			Total       int          `json:"total"`
		} `json:"data"`
	}{Data: struct {
		Connections []Connection `json:"connections"`
		Total       int          `json:"total"`
	}{connections, len(connections)}})
}
