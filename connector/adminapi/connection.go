package adminapi

import (
	"strings"
	"time"
)

// Connection describes a client session in the admin API. For compatibility with KubeMQ's tools, these fields have the
// same JSON names as in KubeMQ: ClientID, Version, RemoteAddr, ConnectedAt, Username and Subscriptions.
type Connection struct {
	ID              string         `json:"id"`
	Node            string         `json:"node"`              // The node that the client is connected to.
	ClientID        string         `json:"client_id"`         // The value of the "session" header in the CONNECTED frame.
	Username        string         `json:"username"`          // The value of the "login" header in the CONNECT frame.
	ConnectClientID string         `json:"connect_client_id"` // The unverified "client-id" header of the CONNECT frame.
	Host            string         `json:"host"`              // The name of the virtual host, or "" for the default host.
	RemoteAddr      string         `json:"remote_addr"`
	Version         string         `json:"version"`
	Transport       string         `json:"transport"`
	ConnectedAt     time.Time      `json:"connected_at"`
	Subscriptions   []Subscription `json:"subscriptions"`
	PendingBytes    int            `json:"pending_bytes"`
	OverflowBytes   int            `json:"overflow_bytes"` // The sum of the subscriptions' OverflowBytes.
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
	// OverflowBytes is the size of the topic messages that wait on disk.
	OverflowBytes int `json:"overflow_bytes"`
	// IsSessionQueue is true if the destination is a session queue. It is not sent to other nodes.
	IsSessionQueue bool `json:"-"`
	// Subject is the NATS subject of the destination, and DeliveredCount is the number of MESSAGE frames so far. They
	// are not sent to other nodes.
	Subject        string `json:"-"`
	DeliveredCount uint64 `json:"-"`
	// IsStalled is true if the client has had unacked messages for MaxAckSilence, and has acked nothing in that time.
	// An ack:auto message is acked when it is written to the socket. IsStalled is not sent to other nodes.
	IsStalled bool `json:"-"`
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

// Refusal describes an ERROR frame that was sent to a client one or more times.
type Refusal struct {
	At         time.Time `json:"at"` // When this ERROR frame was last sent.
	Count      int       `json:"count"`
	Node       string    `json:"node"`
	Username   string    `json:"username"` // Empty if the client had not logged in yet.
	Roles      []string  `json:"roles,omitempty"`
	RemoteHost string    `json:"remote_host"`
	Host       string    `json:"host"` // The virtual host. Empty for the default host.
	// Reason is the category of the error, as used for the "reason" label of the metric natstomp_errors_total.
	Reason string `json:"reason"`
	Text   string `json:"text"`
	// Action and Destination describe the request that the authorization policy denied. They are empty for other
	// errors.
	Action      string `json:"action,omitempty"`
	Destination string `json:"destination,omitempty"`
}

// RefusalList lists the ERROR frames that any node recently sent to clients, newest first.
type RefusalList struct {
	Refusals          []Refusal `json:"refusals"`
	UnresponsiveNodes []string  `json:"silent_nodes"`
}

// CompatibilityWarning describes a part of a client's frames that natstomp accepted, but did not treat as another
// broker would.
type CompatibilityWarning struct {
	At         time.Time `json:"at"` // When the client last sent such a frame.
	Count      uint64    `json:"count"`
	Node       string    `json:"node"`
	Username   string    `json:"username"`
	RemoteHost string    `json:"remote_host"`
	// Kind is the name of the row in the compatibility table, as used for the "kind" label of the metric
	// natstomp_compatibility_warnings_total.
	Kind string `json:"kind"`
	// If a connection has many different warnings, the excess is counted in a summary entry with an empty Header and
	// Destination. Header is also empty if the warning is about the destination. Destination is also empty if the frame
	// has no destination.
	Header      string `json:"header"`
	Destination string `json:"destination"`
	Advice      string `json:"advice"`
}

// CompatibilityWarningList lists the compatibility warnings of all nodes, newest first.
type CompatibilityWarningList struct {
	Warnings          []CompatibilityWarning `json:"compatibility_warnings"`
	UnresponsiveNodes []string               `json:"silent_nodes"`
}
