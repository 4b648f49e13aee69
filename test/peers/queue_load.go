package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/test/fixture/slowdisk"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// maxConnectingPairs limits the pairs of a queueLoad that connect and subscribe at the same time.
const maxConnectingPairs = 16

// queueLoad is the load of many small services. Each sender waits for each RECEIPT, and each receiver acks each
// message. All runs use the same queues, so that only the warm-up run has to create them.
type queueLoad struct {
	queueCount int
	pairCount  int // A pair is a sender and a receiver on the same queue, each with its own connection.
	bodySize   int
	// interval is the mean time between two messages of a sender. With 0, it sends as fast as possible.
	interval     time.Duration
	isPeriodic   bool // Every interval has the same length. Otherwise messages are due at random times.
	confirmsAcks bool // A receiver waits for the RECEIPT of an ACK before it sends the next one.
	// latencyWindow is the time at the end of a run in which latencies count. With 0, it is three quarters of the run,
	// because the broker may at first still be busy with the new subscriptions.
	latencyWindow time.Duration
	stalledDisk   *slowdisk.Disk // If not nil, this disk begins to stall when the senders start.
}

// queueResult holds the results of one run by the last part of their rows' names, such as "p50".
type queueResult map[string]float64

// run is a [runFunc]. It fails if a message is missing.
func (l queueLoad) run(ctx context.Context, b runningBroker, duration time.Duration) (queueResult, error) {
	if l.isPeriodic {
		duration += l.interval // Every queue gets a message, however short the run is.
	}
	l.latencyWindow = cmp.Or(l.latencyWindow, duration*3/4)
	r := &queueRun{queueLoad: l, duration: duration, body: make([]byte, l.bodySize), pending: map[string]bool{}}
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.body) // No broker can compress this body. Read never fails.
	// The end of the context closes all connections, so the first error stops all clients.
	clients, ctx := errgroup.WithContext(ctx)
	var result queueResult
	clients.Go(func() error {
		senders, receivers, err := l.connectClients(ctx, b)
		if err != nil {
			return err
		}
		for _, conn := range receivers {
			clients.Go(func() error { return r.receive(conn) })
		}
		if result, err = r.measure(ctx, b, senders); err != nil {
			return err
		}
		for _, conn := range receivers {
			err = errors.Join(err, conn.Send(stompclient.New("DISCONNECT", "receipt", "disconnected")))
		}
		return err
	})
	err := clients.Wait()
	return result, err
}

func (l queueLoad) destination(pair int) string {
	return "/queue/service-" + strconv.Itoa(pair%l.queueCount)
}

// connectClients connects all pairs and subscribes the receivers. In a cluster, it spreads the pairs over the nodes.
// The connections are closed when ctx ends.
func (l queueLoad) connectClients(ctx context.Context, b runningBroker) (senders, receivers []*stompclient.Conn, _ error) {
	senders, receivers = make([]*stompclient.Conn, l.pairCount), make([]*stompclient.Conn, l.pairCount)
	var logins errgroup.Group
	logins.SetLimit(maxConnectingPairs)
	for pair := range l.pairCount {
		node := b
		if b.cluster != nil {
			node.tcpAddress = b.cluster.address(pair % clusterSize)
		}
		logins.Go(func() (err error) {
			for _, conns := range [][]*stompclient.Conn{senders, receivers} {
				if conns[pair], _, err = connect(node); err != nil {
					return err
				}
				context.AfterFunc(ctx, func() { _ = conns[pair].Close() })
			}
			return receivers[pair].Confirm(stompclient.New("SUBSCRIBE", "id", "0", "destination", l.destination(pair),
				"ack", "client-individual", "prefetch-count", "100", "activemq.prefetchSize", "100"), responseTimeout)
		})
	}
	return senders, receivers, logins.Wait()
}

// queueRun is the state of one run of a queueLoad.
type queueRun struct {
	queueLoad
	duration time.Duration
	body     []byte

	mu        sync.Mutex
	sentCount int
	pending   map[string]bool // the "number" headers of the messages that are sent, but not yet acked
	latencies []time.Duration
}

// measure runs the senders, and waits until the receivers have acked every message.
func (r *queueRun) measure(ctx context.Context, b runningBroker, senders []*stompclient.Conn) (queueResult, error) {
	writesBefore, err := b.countDiskWrites()
	if err != nil {
		return nil, err
	}
	if r.stalledDisk != nil {
		if err := r.stalledDisk.StartStalls(); err != nil {
			return nil, err
		}
	}
	var group errgroup.Group
	start := time.Now()
	for pair, conn := range senders {
		group.Go(func() error { return r.send(conn, r.destination(pair), start) })
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	if err := waitForMessages(ctx, r.countPending); err != nil {
		return nil, err
	}
	elapsed := time.Since(start)
	writesAfter, err := b.countDiskWrites()
	result := queueResult{
		"rate":   float64(r.sentCount) / elapsed.Seconds(),
		"writes": float64(writesAfter-writesBefore) / float64(r.sentCount),
	}
	if n := len(r.latencies); n > 0 {
		slices.Sort(r.latencies)
		result["p50"], result["p99"] = 1000*r.latencies[n/2].Seconds(), 1000*r.latencies[n*99/100].Seconds()
	}
	return result, err
}

// send sends every message that is due during the run, however late. If a message has to wait for the previous RECEIPT,
// that time is part of its latency. A broker that falls behind therefore cannot hide it by slowing down the sender.
//
//nolint:gosec // A load needs no secure randomness.
func (r *queueRun) send(conn *stompclient.Conn, destination string, start time.Time) error {
	due := start
	if r.isPeriodic { // The senders must not all send at the same time.
		due = due.Add(-rand.N(r.interval))
	}
	for {
		switch {
		case r.interval == 0:
			due = time.Now()
		case r.isPeriodic:
			due = due.Add(r.interval)
		default:
			due = due.Add(time.Duration(rand.ExpFloat64() * float64(r.interval)))
		}
		if due.Sub(start) >= r.duration {
			return nil
		}
		readyAt := due
		if delay := time.Until(due); delay > 0 {
			time.Sleep(delay)
			readyAt = time.Now() // A late timer is not the broker's latency.
		}
		send := stompclient.New("SEND", "destination", destination, "persistent", "true", "number", r.addPending())
		if err := conn.Confirm(send.WithBody(r.body), responseTimeout); err != nil {
			return err
		}
		if due.Sub(start) >= r.duration-r.latencyWindow {
			r.mu.Lock()
			r.latencies = append(r.latencies, time.Since(readyAt))
			r.mu.Unlock()
		}
	}
}

// receive acks messages until the broker confirms the DISCONNECT.
func (r *queueRun) receive(conn *stompclient.Conn) error {
	var messages []stompclient.Frame // With confirmsAcks, the first one waits for the RECEIPT of its ACK.
	for {
		frame, err := conn.Read(r.duration + 2*responseTimeout)
		switch {
		case err != nil || frame.Command == "RECEIPT" && frame.Get("receipt-id") == "disconnected":
			return err
		case frame.Command == "RECEIPT" && len(messages) > 0:
			r.removePending(messages[0])
			if messages = messages[1:]; len(messages) > 0 {
				err = conn.Send(stompclient.New("ACK", "id", messages[0].Get("ack"), "receipt", "acked"))
			}
		case frame.Command != "MESSAGE" || len(frame.Body) != r.bodySize:
			return fmt.Errorf("got %s, want a MESSAGE of %d bytes", frame, r.bodySize)
		case r.confirmsAcks:
			if messages = append(messages, frame); len(messages) == 1 {
				err = conn.Send(stompclient.New("ACK", "id", frame.Get("ack"), "receipt", "acked"))
			}
		default:
			err = conn.Send(stompclient.New("ACK", "id", frame.Get("ack")))
			r.removePending(frame)
		}
		if err != nil {
			return err
		}
	}
}

// addPending counts a new message and returns its number.
func (r *queueRun) addPending() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sentCount++
	number := strconv.Itoa(r.sentCount)
	r.pending[number] = true
	return number
}

func (r *queueRun) removePending(message stompclient.Frame) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pending, message.Get("number"))
}

func (r *queueRun) countPending() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.pending)
}
