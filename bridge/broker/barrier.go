package broker

import (
	"crypto/rand"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// This file extends the flush of a NATS connection to all servers of a cluster.
//
// A flush proves only that the local server has processed a subscription or a message. Without a barrier, a client
// could get the RECEIPT for a SUBSCRIBE and still miss a message that is then sent to another node. A barrier is a
// request to which every node responds. It travels on the same routes as the earlier data, so it cannot overtake that
// data.

const (
	// barrierSubject receives the requests, and is the prefix of the subjects for the responses.
	barrierSubject = "_natstomp.barrier"
	// barrierTimeout limits the wait for a node that has frozen or is cut off. Such a node counts as reachable for
	// several seconds, and the other nodes must keep working meanwhile.
	barrierTimeout = 250 * time.Millisecond
)

// respondToBarriers makes nc respond to the barriers of all nodes. nc should have no other work, which would delay the
// responses.
func respondToBarriers(nc *nats.Conn) error {
	_, err := nc.Subscribe(barrierSubject, func(m *nats.Msg) {
		_ = m.Respond(nil) // This fails only during shutdown.
	})
	return err
}

// barrier waits until the other nodes have processed the data of one connection. It is not safe for concurrent use.
type barrier struct {
	conn        *nats.Conn
	nodeCount   func() int
	responses   *nats.Subscription
	replyPrefix string
	round       uint64
}

// newBarrier returns a barrier for conn. nodeCount returns the number of reachable nodes, including this node.
func newBarrier(conn *nats.Conn, nodeCount func() int) (*barrier, error) {
	b := &barrier{conn: conn, nodeCount: nodeCount, replyPrefix: barrierSubject + "." + rand.Text() + "."}
	var err error
	b.responses, err = conn.SubscribeSync(b.replyPrefix + "*")
	return b, err
}

// wait returns when all reachable nodes have processed the data that was sent on the connection before the call. It
// gives up after 250 ms, or if the connection is closed.
func (b *barrier) wait() {
	b.round++
	replySubject, missingCount := b.replyPrefix+strconv.FormatUint(b.round, 10), b.nodeCount()
	if b.conn.PublishRequest(barrierSubject, replySubject, nil) != nil {
		return
	}
	for deadline := time.Now().Add(barrierTimeout); missingCount > 0; {
		m, err := b.responses.NextMsg(time.Until(deadline))
		if err != nil {
			return
		}
		if m.Subject == replySubject { // Other responses are late ones for an earlier round.
			missingCount--
		}
	}
}
