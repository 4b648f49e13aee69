// Package commitload measures how many transactions per second a STOMP broker commits. The benchmarks in test/bench and
// test/peers use it, so it works with natstomp, RabbitMQ and ActiveMQ.
package commitload

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/test/stompclient"
)

const (
	clientCount     = 8
	bodySize        = 256 // in bytes
	responseTimeout = time.Minute
	// prefetch is the number of unacked messages that a client accepts from each queue.
	prefetch = 4
	// initialMessagesPerClient is more than a client can hold, so that no client runs out of messages to ack.
	initialMessagesPerClient = 4 * prefetch
)

// Transaction is the kind of transaction that the clients commit. All messages are persistent.
type Transaction int

const (
	// OneSend sends one message to a queue.
	OneSend Transaction = iota
	// TwoQueues sends one message to each of two queues.
	TwoQueues
	// AckAndSend acks a message from one of two queues, and sends a message to the other. The number of messages thus
	// stays the same, and the load needs no separate sender.
	AckAndSend
	// FiveSends sends five messages to one queue.
	FiveSends
)

// Load is a group of eight clients that share their queues. It is not safe for concurrent use.
type Load struct{ clients []*client }

// Connect connects the clients to the TCP address as the user guest, and commits one transaction with each, so that the
// queues exist. Each call uses new queues. The caller must call [Load.Close].
func Connect(ctx context.Context, address string, kind Transaction) (*Load, error) {
	l, queuePrefix := &Load{}, "/queue/bench-"+rand.Text()
	for range clientCount {
		conn, err := stompclient.Dial(address)
		if err != nil {
			return nil, errors.Join(err, l.Close())
		}
		c := &client{conn: conn, kind: kind, queues: [2]string{queuePrefix + "-0", queuePrefix + "-1"}}
		l.clients = append(l.clients, c)
		if err := c.prepare(); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	if _, err := l.Run(ctx, 0); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// Run commits transactions for the given time, and returns the number of commits per second. Every client commits at
// least once, and waits for the receipt of each COMMIT before it begins the next transaction.
func (l *Load) Run(ctx context.Context, duration time.Duration) (float64, error) {
	var commitCount atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	start := time.Now()
	for _, c := range l.clients {
		group.Go(func() error {
			for n := 0; n == 0 || time.Since(start) < duration; n++ {
				if err := errors.Join(ctx.Err(), c.commit()); err != nil {
					return err
				}
				commitCount.Add(1)
			}
			return nil
		})
	}
	err := group.Wait()
	return float64(commitCount.Load()) / time.Since(start).Seconds(), err
}

// Close closes the connections.
func (l *Load) Close() error {
	var errs []error
	for _, c := range l.clients {
		errs = append(errs, c.conn.Close())
	}
	return errors.Join(errs...)
}

type client struct {
	conn             *stompclient.Conn
	kind             Transaction
	queues           [2]string
	transactionCount int
	unacked          []stompclient.Frame // oldest first
}

// prepare logs in. For AckAndSend it also sends the initial messages and subscribes to both queues.
func (c *client) prepare() error {
	if _, err := c.conn.Connect("1.2", "host", "/", "login", "guest", "passcode", "guest"); err != nil || c.kind != AckAndSend {
		return err
	}
	for i := range initialMessagesPerClient {
		if err := c.conn.Confirm(newSend(c.queues[i%2]), responseTimeout); err != nil {
			return err
		}
	}
	for i, queue := range c.queues {
		if err := c.conn.Send(stompclient.New("SUBSCRIBE", "id", strconv.Itoa(i), "destination", queue, "ack", "client-individual",
			"prefetch-count", strconv.Itoa(prefetch), "activemq.prefetchSize", strconv.Itoa(prefetch))); err != nil {
			return err
		}
	}
	return nil
}

// commit sends a whole transaction in one write, and waits for the receipt of its COMMIT.
func (c *client) commit() error {
	if c.kind == AckAndSend && len(c.unacked) == 0 {
		message, err := c.conn.Expect("MESSAGE", responseTimeout)
		if err != nil {
			return err
		}
		c.unacked = append(c.unacked, message)
	}
	c.transactionCount++
	id := strconv.Itoa(c.transactionCount)
	frames := stompclient.New("BEGIN", "transaction", id).Encode(c.conn.Version())
	for _, f := range c.nextOperations() {
		f.Headers = append(f.Headers, stompclient.Header{Name: "transaction", Value: id})
		frames = append(frames, f.Encode(c.conn.Version())...)
	}
	frames = append(frames, stompclient.New("COMMIT", "transaction", id, "receipt", id).Encode(c.conn.Version())...)
	if err := c.conn.Write(frames); err != nil {
		return err
	}
	for {
		f, err := c.conn.Read(responseTimeout)
		switch {
		case err != nil || f.Command == "RECEIPT":
			return err
		case f.Command != "MESSAGE":
			return fmt.Errorf("got %s, want the receipt of a COMMIT", f)
		}
		c.unacked = append(c.unacked, f)
	}
}

// nextOperations returns the frames between BEGIN and COMMIT, without their transaction header.
func (c *client) nextOperations() []stompclient.Frame {
	first, second := c.queues[0], c.queues[1]
	switch c.kind {
	case TwoQueues:
		return []stompclient.Frame{newSend(first), newSend(second)}
	case AckAndSend:
		message := c.unacked[0]
		c.unacked = c.unacked[1:]
		target := first
		if message.Get("subscription") == "0" {
			target = second
		}
		return []stompclient.Frame{stompclient.New("ACK", "id", message.Get("ack")), newSend(target)}
	case FiveSends:
		return []stompclient.Frame{newSend(first), newSend(first), newSend(first), newSend(first), newSend(first)}
	default:
		return []stompclient.Frame{newSend(first)}
	}
}

func newSend(queue string) stompclient.Frame {
	return stompclient.New("SEND", "destination", queue, "persistent", "true").WithBody(make([]byte, bodySize))
}
