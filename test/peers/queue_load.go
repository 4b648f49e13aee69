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

// ackMode says how a receiver acks each message.
type ackMode int

// With confirmedAcks and transactedAcks, a receiver waits for a RECEIPT before it acks the next message.
const (
	plainAcks      ackMode = iota
	confirmedAcks          // Each ACK requests a receipt.
	transactedAcks         // Each ACK has its own transaction, whose COMMIT requests a receipt.
)

// queueLoad is the load of many small services. Each sender requests a RECEIPT for each message, and each receiver acks
// each message. All runs use the same destinations, so that only the warm-up run has to create them.
type queueLoad struct {
	namePrefix string // keeps the destinations apart from those of other loads
	routing    routing
	queueCount int // or the number of topics or routing keys
	// A pair is a sender and the receivers of its destination, one for each copy. Each has its own connection.
	pairCount   int
	bodySize    int
	maxInFlight int // the number of RECEIPTs that a sender may wait for; the default is 1
	acks        ackMode
	// interval is the mean time between two messages of a sender. With 0, it sends as fast as possible.
	interval   time.Duration
	isPeriodic bool // Every interval has the same length. Otherwise messages are due at random times.
	// latencyWindow is the time at the end of a run in which latencies count. With 0, it is three quarters of the run,
	// because the broker may at first still be busy with the new subscriptions.
	latencyWindow time.Duration
	stalledDisk   *slowdisk.Disk // If not nil, this disk begins to stall when the senders start.
	heavyLoad     *queueLoad     // If not nil, this load runs at the same time.
}

// queueResult holds the results of one run by the last part of their rows' names, such as "p50".
type queueResult map[string]float64

// run is a [runFunc]. It fails if a message is missing.
func (l queueLoad) run(ctx context.Context, b runningBroker, duration time.Duration) (queueResult, error) {
	if l.heavyLoad == nil {
		return l.runClients(ctx, b, duration, func() {})
	}
	var connecting sync.WaitGroup
	connecting.Add(2)
	waitForBoth := func() {
		connecting.Done()
		connecting.Wait()
	}
	var light, heavy queueResult
	loads, ctx := errgroup.WithContext(ctx)
	loads.Go(func() (err error) {
		light, err = l.runClients(ctx, b, duration, waitForBoth)
		return err
	})
	loads.Go(func() (err error) {
		heavy, err = l.heavyLoad.runClients(ctx, b, duration, waitForBoth)
		return err
	})
	if err := loads.Wait(); err != nil {
		return nil, err
	}
	light["heavy rate"] = heavy["rate"]
	// The heavy load ends last, so it has counted the writes of both.
	light["writes"] = heavy["writes"] * heavy["messages"] / (heavy["messages"] + light["messages"])
	return light, nil
}

// runClients runs l without its heavyLoad. It calls afterConnect before the senders start, also if a client has failed.
func (l queueLoad) runClients(ctx context.Context, b runningBroker, duration time.Duration, afterConnect func()) (queueResult, error) {
	if l.isPeriodic {
		duration += l.interval // Every queue gets a message, however short the run is.
	}
	l.latencyWindow = cmp.Or(l.latencyWindow, duration*3/4)
	r := &queueRun{queueLoad: l, duration: duration, body: make([]byte, l.bodySize), pending: map[messageCopy]bool{}}
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.body) // No broker can compress this body. Read never fails.
	// The end of the context closes all connections, so the first error stops all clients.
	clients, ctx := errgroup.WithContext(ctx)
	var result queueResult
	clients.Go(func() error {
		senders, receivers, err := l.connectClients(ctx, b)
		afterConnect()
		if err != nil {
			return err
		}
		for i, conn := range receivers {
			clients.Go(func() error { return r.receive(conn, i%l.routing.copyCount()) })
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

// name returns the name of a pair's queue, topic or routing key.
func (l queueLoad) name(pair int) string {
	return l.namePrefix + "service-" + strconv.Itoa(pair%l.queueCount)
}

// connectClients connects all pairs and subscribes the receivers. In a cluster, it spreads the pairs over the nodes.
// The connections are closed when ctx ends.
func (l queueLoad) connectClients(ctx context.Context, b runningBroker) (senders, receivers []*stompclient.Conn, _ error) {
	copyCount := l.routing.copyCount()
	senders, receivers = make([]*stompclient.Conn, l.pairCount), make([]*stompclient.Conn, l.pairCount*copyCount)
	var logins errgroup.Group
	logins.SetLimit(maxConnectingPairs)
	for pair := range l.pairCount {
		node := b
		if b.cluster != nil {
			node.tcpAddress = b.cluster.address(pair % clusterSize)
		}
		open := func(headerPairs ...string) (*stompclient.Conn, error) {
			conn, _, err := connect(node, headerPairs...)
			if err == nil {
				context.AfterFunc(ctx, func() { _ = conn.Close() })
			}
			return conn, err
		}
		logins.Go(func() (err error) {
			if senders[pair], err = open(); err != nil {
				return err
			}
			for i := range copyCount {
				connectHeaders, subscribeHeaders := l.routing.receiverHeaders(b.name, l.name(pair), i)
				conn, err := open(connectHeaders...)
				if err != nil {
					return err
				}
				receivers[pair*copyCount+i] = conn
				subscribe := stompclient.New("SUBSCRIBE", append(subscribeHeaders,
					"id", "0", "ack", "client-individual", "prefetch-count", "100", "activemq.prefetchSize", "100")...)
				if err := conn.Confirm(subscribe, responseTimeout); err != nil {
					return err
				}
			}
			return nil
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
	pending   map[messageCopy]bool // the copies that are sent, but not yet acked
	latencies []time.Duration
}

// messageCopy identifies a message in one of the queues or subscriptions that it must reach.
type messageCopy struct {
	number    string // the value of the header "number"
	copyIndex int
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
		group.Go(func() error { return r.send(conn, r.routing.sendDestination(b.name, r.name(pair)), start) })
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
		"messages": float64(r.sentCount),
		"rate":     float64(r.sentCount) / elapsed.Seconds(),
		"writes":   float64(writesAfter-writesBefore) / float64(r.sentCount),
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
	var inFlight []unconfirmedSend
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
			return r.awaitReceipts(conn, inFlight)
		}
		readyAt := due
		if delay := time.Until(due); delay > 0 {
			time.Sleep(delay)
			readyAt = time.Now() // A late timer is not the broker's latency.
		}
		send := stompclient.New("SEND", "destination", destination, "persistent", "true", "number", r.addPending(), "receipt", "confirmed")
		if err := conn.Send(send.WithBody(r.body)); err != nil {
			return err
		}
		inFlight = append(inFlight, unconfirmedSend{readyAt: readyAt, isTimed: due.Sub(start) >= r.duration-r.latencyWindow})
		if len(inFlight) >= r.maxInFlight {
			if err := r.awaitReceipts(conn, inFlight[:1]); err != nil {
				return err
			}
			inFlight = inFlight[1:]
		}
	}
}

// unconfirmedSend is a SEND whose RECEIPT has yet to arrive.
type unconfirmedSend struct {
	readyAt time.Time
	isTimed bool // whether it is in the latencyWindow
}

// awaitReceipts reads a RECEIPT for each of sends, and records the latencies.
func (r *queueRun) awaitReceipts(conn *stompclient.Conn, sends []unconfirmedSend) error {
	for _, send := range sends {
		if _, err := conn.Expect("RECEIPT", responseTimeout); err != nil {
			return fmt.Errorf("after a SEND: %w", err)
		}
		if send.isTimed {
			r.mu.Lock()
			r.latencies = append(r.latencies, time.Since(send.readyAt))
			r.mu.Unlock()
		}
	}
	return nil
}

// receive acks messages until the broker confirms the DISCONNECT.
func (r *queueRun) receive(conn *stompclient.Conn, copyIndex int) error {
	var messages []stompclient.Frame // Unless acks are plain, the first one waits for the RECEIPT of its ack.
	for {
		frame, err := conn.Read(r.duration + 2*responseTimeout)
		switch {
		case err != nil || frame.Command == "RECEIPT" && frame.Get("receipt-id") == "disconnected":
			return err
		case frame.Command == "RECEIPT" && len(messages) > 0:
			r.removePending(messages[0], copyIndex)
			if messages = messages[1:]; len(messages) > 0 {
				err = r.ack(conn, messages[0])
			}
		case frame.Command != "MESSAGE" || len(frame.Body) != r.bodySize:
			return fmt.Errorf("got %s, want a MESSAGE of %d bytes", frame, r.bodySize)
		case r.acks != plainAcks:
			if messages = append(messages, frame); len(messages) == 1 {
				err = r.ack(conn, frame)
			}
		default:
			err = r.ack(conn, frame)
			r.removePending(frame, copyIndex)
		}
		if err != nil {
			return err
		}
	}
}

// ack sends the frames that ack a message, in one write.
func (r *queueRun) ack(conn *stompclient.Conn, message stompclient.Frame) error {
	id := message.Get("ack")
	switch r.acks {
	case confirmedAcks:
		return conn.Send(stompclient.New("ACK", "id", id, "receipt", "acked"))
	case transactedAcks:
		tx := message.Get("number")
		return conn.Write(slices.Concat(
			stompclient.New("BEGIN", "transaction", tx).Encode(conn.Version()),
			stompclient.New("ACK", "id", id, "transaction", tx).Encode(conn.Version()),
			stompclient.New("COMMIT", "transaction", tx, "receipt", "acked").Encode(conn.Version())))
	default:
		return conn.Send(stompclient.New("ACK", "id", id))
	}
}

// addPending counts a new message and returns its number.
func (r *queueRun) addPending() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sentCount++
	number := strconv.Itoa(r.sentCount)
	for i := range r.routing.copyCount() {
		r.pending[messageCopy{number, i}] = true
	}
	return number
}

func (r *queueRun) removePending(message stompclient.Frame, copyIndex int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pending, messageCopy{message.Get("number"), copyIndex})
}

func (r *queueRun) countPending() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.pending)
}
