package adminapi

import "time"

// Overview is the JSON description of a node.
type Overview struct {
	Node           string        `json:"node"`
	Version        string        `json:"version"`
	StartedAt      time.Time     `json:"started_at"`
	NotReadyReason string        `json:"not_ready"` // Why the node cannot serve clients; empty if it can.
	Checks         []CheckResult `json:"checks"`
	Warnings       []Warning     `json:"warnings"`
	Listeners      []Listener    `json:"listeners"`
	NATS           NATSInfo      `json:"nats"`
	AuthMode       string        `json:"auth_mode"`
	// Hosts lists the virtual hosts, without the default host.
	Hosts []string `json:"hosts,omitempty"`
	// ConnectionsByTransport is the number of open connections per transport.
	ConnectionsByTransport map[string]int `json:"transports"`
	// MaxConnections and MemoryLimitBytes are the configured limits. Zero means no limit.
	MaxConnections   int    `json:"max_connections"`
	MemoryLimitBytes uint64 `json:"memory_limit"`
	// Samples are ordered oldest first. The last one is the current state.
	Samples []MetricsSample `json:"samples"`
	// Backlog holds the totals over all queues of all nodes, oldest first. It is never null.
	Backlog []TotalBacklogSample `json:"backlog"`
	// ClusterSamples are ordered like Samples. The list is empty unless the node is part of an embedded cluster.
	ClusterSamples []ClusterSample `json:"cluster_samples"`
	// Quorum is null unless the node is part of an embedded cluster.
	Quorum *Quorum `json:"quorum"`
	// Caller is the sender of the request.
	Caller Caller `json:"caller"`
}

// CheckResult is the result of one readiness check.
type CheckResult struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Reason string `json:"reason,omitempty"`
}

// Caller identifies the sender of a request.
type Caller struct {
	// Name is the name in the caller's token, login or certificate. For any other caller, it is the remote address.
	Name     string `json:"name"`
	ReadOnly bool   `json:"reads_only"` // The caller may not make changes.
	// IsTeamMember is true if the caller sees and does only what the policy allows.
	IsTeamMember bool `json:"team"`
}

// Warning is a problem of a node that needs an operator's attention. It does not affect the node's readiness.
type Warning struct {
	Kind  string    `json:"kind"`
	Key   string    `json:"key"`  // The affected object, such as a stream or a queue.
	Text  string    `json:"text"` // What is wrong and what to do.
	Since time.Time `json:"since"`
}

// Listener is the name and the address of a listening socket.
type Listener struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// NATSInfo describes the NATS server that a node uses.
type NATSInfo struct {
	Mode        string `json:"mode"`    // embedded or external
	Version     string `json:"version"` // Empty while disconnected.
	ServerName  string `json:"server"`
	ClusterName string `json:"cluster"`
	Address     string `json:"address"`
	StoreDir    string `json:"store"` // The store directory of an embedded server.
	Replicas    int    `json:"replicas"`
	Durability  string `json:"durability"` // The durability level announced in CONNECTED frames.
}

// MetricsSample holds a node's gauges and counters at one point in time.
type MetricsSample struct {
	At                time.Time `json:"at"`
	ConnectionCount   int       `json:"connections"`
	SubscriptionCount int       `json:"subscriptions"`
	Unacked           int       `json:"unacked"`
	PendingBytes      int       `json:"pending_bytes"`
	MemoryBytes       uint64    `json:"memory_bytes"` // Memory obtained from the operating system.

	// The following counters are totals since startup.
	MessagesIn      uint64 `json:"messages_in"`  // SEND frames received.
	MessagesOut     uint64 `json:"messages_out"` // MESSAGE frames sent.
	BytesIn         uint64 `json:"bytes_in"`
	BytesOut        uint64 `json:"bytes_out"`
	ErrorFramesSent uint64 `json:"errors"` // ERROR frames sent.

	// NATSRoundTripSeconds is the round-trip time to NATS, or null if NATS did not respond.
	NATSRoundTripSeconds *float64 `json:"nats_seconds"`
}

// BacklogSample is the number of queued messages at one point in time, including unacked messages.
type BacklogSample struct {
	At           time.Time `json:"at"`
	MessageCount uint64    `json:"messages"`
}

// QueueSample is the length of one queue, and its rates since the previous sample.
type QueueSample struct {
	BacklogSample
	InPerSecond  float32 `json:"in_per_second"`
	OutPerSecond float32 `json:"out_per_second"`
}

// ClusterSample sums up the nodes of an embedded cluster that were up at one point in time. See Node for the fields.
type ClusterSample struct {
	At              time.Time `json:"at"`
	ConnectionCount int       `json:"connections"`
	InPerSecond     float64   `json:"in_per_second"`
	OutPerSecond    float64   `json:"out_per_second"`
}

// TotalBacklogSample sums up all queues except session queues. MessageCount excludes the dead-letter queues.
type TotalBacklogSample struct {
	BacklogSample
	DeadLetterCount uint64 `json:"dead_letters"`
}

// Setting is a configuration key and its effective value.
type Setting struct {
	Key   string `json:"key"`
	Value string `json:"value"` // The value in YAML syntax, with secrets replaced by asterisks.
	// Source says where the value was set: a file and line, an environment variable, a command-line flag, or "default".
	Source string `json:"source"`
}

// PolicyStatus is the JSON form of the state of a node's authorization policy.
type PolicyStatus struct {
	Enforced     bool       `json:"enforced"` // If false, all actions are allowed.
	PolicyEpoch  uint64     `json:"epoch"`    // Number of policies applied since startup.
	PolicyOrigin string     `json:"origin"`
	LoadedAt     *time.Time `json:"loaded_at"` // null until a policy has been loaded.
	RuleCount    int        `json:"rules"`
	LoadError    string     `json:"fault"` // Why the most recent policy failed to load; empty if it loaded.
}
