package rpc

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/router"
)

// Config holds the dependencies and settings of a Node. All fields are required.
type Config struct {
	// Broker provides the connections to NATS.
	Broker *broker.Broker
	// Router identifies the reserved subjects.
	Router *router.Router
	// Logger receives errors.
	Logger *slog.Logger
	// MaxReplyTimeout is the maximum time that a STOMP responder may take to reply.
	MaxReplyTimeout time.Duration
}

// Node manages the requests, responders and reply addresses of one natstomp process. Its methods are safe for
// concurrent use.
type Node struct {
	cfg  Config
	conn *broker.Conn

	requests       *requestTable
	replyAddresses *replyAddressTable
	// pubAckCandidates queues the replies that look like PubAcks until a worker checks whether a stream sent them.
	pubAckCandidates chan pubAckCandidate
	// pubAckWarningMinute is the Unix minute of the last warning about a failed check. Each minute has at most one.
	pubAckWarningMinute atomic.Int64

	ctx    context.Context // canceled by Stop
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns a Node. Call Start before using it.
func New(cfg Config) *Node {
	n := &Node{cfg: cfg, conn: cfg.Broker.DataConn, pubAckCandidates: make(chan pubAckCandidate, maxQueuedPubAckChecks)}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.requests, n.replyAddresses = newRequestTable(n), newReplyAddressTable(n)
	return n
}

// Start subscribes to replies.
func (n *Node) Start() error {
	if err := n.requests.start(); err != nil {
		return err
	}
	if err := n.replyAddresses.start(); err != nil {
		return err
	}
	for range pubAckCheckWorkerCount {
		n.wg.Go(n.runPubAckChecks)
	}
	return nil
}

// Stop stops the Node. Call it after all sessions have ended.
func (n *Node) Stop() {
	n.cancel()
	n.wg.Wait()
	n.requests.stop()
	n.replyAddresses.stop()
}

// LateReplyCount returns the number of replies that arrived when their request was no longer pending.
func (n *Node) LateReplyCount() uint64 { return n.requests.lateReplyCount.Load() }

// UndeliverableCount returns the number of messages that were dropped because their reply address on this node was
// closed, expired or invalid.
func (n *Node) UndeliverableCount() uint64 { return n.replyAddresses.undeliverableCount.Load() }
