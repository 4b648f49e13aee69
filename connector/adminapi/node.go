package adminapi

import "time"

// The values of NodeList.Mode.
const (
	ModeSingle   = "single"   // One node with an embedded NATS server.
	ModeCluster  = "cluster"  // The embedded NATS servers of the nodes form a cluster.
	ModeExternal = "external" // The nodes use an external NATS server.
)

// NodeList describes all nodes, as the responding node sees them.
type NodeList struct {
	Mode   string  `json:"mode"`
	Quorum *Quorum `json:"quorum"` // null unless Mode is ModeCluster.
	Nodes  []Node  `json:"nodes"`  // Sorted by name.
	// Problems says what is wrong and what to do. It is empty if all nodes are healthy, and never null.
	Problems []string `json:"problems"`
	// Warnings lists the nodes of an embedded cluster whose settings, users, policy or clocks differ. It is never null.
	Warnings []string `json:"warnings"`
	// IsUneven is true if the embedded cluster is healthy, and a rebalance would spread its load much better.
	IsUneven bool `json:"uneven"`
}

// Step is the result of one step of a rebalance, or of the removal of a node. Repeat the request until IsDone is true.
type Step struct {
	IsDone   bool   `json:"done"`
	Progress string `json:"progress"` // What is left to do; empty if IsDone is true.
}

// Quorum says whether the embedded cluster has enough nodes to store messages.
type Quorum struct {
	State       string `json:"state"` // "ok", "electing" or "lost"
	NodeCount   int    `json:"nodes"`
	UpCount     int    `json:"nodes_up"`
	NeededCount int    `json:"needed"`
	// SpareCount is the number of further nodes that can fail, whichever they are, while every queue keeps working.
	SpareCount int `json:"failures_survived"`
	// Stopped names the features and the queues that have no leader, unless State is "lost". It is never null.
	Stopped []string `json:"stopped"`
}

// Node is the JSON form of one node. The fields from Version on are empty if the node is down.
type Node struct {
	Name      string     `json:"name"`
	State     string     `json:"state"`      // "up", "catching_up", "draining", "not_member" or "down"
	IsSelf    bool       `json:"self"`       // True for the node that responded.
	IsLeader  bool       `json:"leader"`     // True for the leader of the cluster's metadata.
	DownSince *time.Time `json:"down_since"` // null if the node is not down, or if the time is unknown.

	Version         string     `json:"version"`
	StartedAt       *time.Time `json:"started_at"`
	ConnectionCount int        `json:"connections"`
	MemoryBytes     uint64     `json:"memory_bytes"`   // Memory obtained from the operating system.
	InPerSecond     float64    `json:"in_per_second"`  // SEND frames, averaged over 10 s.
	OutPerSecond    float64    `json:"out_per_second"` // MESSAGE frames, averaged over 10 s.
	Problem         string     `json:"problem"`        // Why the node is not ready or cannot store messages.
	NATSServer      string     `json:"nats_server"`    // The NATS server that the node is connected to.
	Disk            *Disk      `json:"disk"`           // null with an external NATS server.
	Replicas        *Replicas  `json:"replicas"`       // null with an external NATS server.
}

// Disk describes the disk that holds a node's store directory.
type Disk struct {
	UsedBytes  int64 `json:"used_bytes"` // The size of the node's streams.
	FreeBytes  int64 `json:"free_bytes"`
	TotalBytes int64 `json:"total_bytes"`
}

// Replicas counts the streams of which a node holds a copy.
type Replicas struct {
	StreamCount     int `json:"streams"`
	LeadingCount    int `json:"leading"`
	NotCurrentCount int `json:"not_current"`
}
