package cluster

import "time"

// State is the state of a node.
type State string

// The states of a node.
const (
	// Up means that the node is running and its replicas are current.
	Up State = "up"
	// CatchingUp means that the node is running, but some of its replicas are behind their leaders.
	CatchingUp State = "catching_up"
	// Draining means that an operator has drained the node or is removing it. It accepts no clients.
	Draining State = "draining"
	// NotMember means that the node is running, but has not joined the cluster yet or was removed from it.
	NotMember State = "not_member"
	// Down means that the node has stopped or cannot be reached.
	Down State = "down"
)

// Node describes one node.
type Node struct {
	Name  string
	State State
	// IsLeader is true for the leader of the cluster's metadata.
	IsLeader bool
	// DownSince is when a node that is Down was last heard from. It is zero if that was before this node started.
	DownSince time.Time
	// Process and Store are zero if the node is Down. Store is also nil for an external NATS server.
	Process Process
	Store   *Store

	peerID string // identifies a member to JetStream
	// The other fields come from the node's report. address is empty if the node is Down.
	address     string
	isLeaving   bool
	hasSlowDisk bool
}

// Process is the state of a node's STOMP server.
type Process struct {
	Version         string    `json:"version"`
	StartedAt       time.Time `json:"started_at"`
	ConnectionCount int       `json:"connections"`
	MemoryBytes     uint64    `json:"memory_bytes"`
	IsDraining      bool      `json:"draining"`
	// InPerSecond and OutPerSecond are the recent rates of SEND and MESSAGE frames.
	InPerSecond  float64 `json:"in_per_second"`
	OutPerSecond float64 `json:"out_per_second"`
	// Problem says why the node is not ready or cannot store messages. It is empty if the node is healthy.
	Problem string `json:"problem"`
}
