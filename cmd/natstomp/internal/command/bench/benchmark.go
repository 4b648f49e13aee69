package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

const (
	// writeBufferSize is how many octets a client gathers before it writes.
	writeBufferSize = 64 << 10
	// maxBacklogBytes and maxBacklogMessages bound what may be on the way to one receiver, for servers that end slow ones.
	maxBacklogBytes, maxBacklogMessages = 4 << 20, 10_000
	// pollInterval is between two looks at something that is to come.
	pollInterval = 50 * time.Microsecond
)

// benchmark is one measurement.
type benchmark struct {
	options
	target       client.Target
	headers      []frame.Header
	drainTimeout time.Duration
	startTime    time.Time // messages carry the time since then
	maxBacklog   uint64    // how many messages may be on the way to one receiver

	sent, received atomic.Uint64
	finished       atomic.Bool // connections end because they are not needed any more

	mu                      sync.Mutex
	serverName              string           // guarded by mu
	subscriberConns         []*client.Conn   // guarded by mu; of receivers
	errs                    []string         // guarded by mu
	latency, receiptLatency latencyHistogram // totals of the finished workers
}

func newBenchmark(o options, t client.Target, headers []frame.Header, grace time.Duration) *benchmark {
	return &benchmark{
		options: o, target: t, headers: headers, drainTimeout: grace, startTime: time.Now(),
		maxBacklog: uint64(min(max(maxBacklogBytes/o.bodySize, 16), maxBacklogMessages)),
	}
}

// run sends for --duration and waits for what is on the way then. The error says that it could not begin.
func (b *benchmark) run(ctx context.Context, p cli.Process) (*Report, error) {
	var receivers, senders, watching sync.WaitGroup
	defer receivers.Wait()
	defer b.closeSubscribers()
	ready := make(chan error, b.subscribers)
	for range b.subscribers {
		receivers.Go(func() { b.recordError(b.runSubscriber(ctx, ready)) })
	}
	for range b.subscribers {
		if err := <-ready; err != nil {
			return nil, err
		}
	}
	shown, hide := context.WithCancel(ctx)
	defer watching.Wait()
	defer hide()
	if cli.IsTerminal(p.Stderr) {
		watching.Go(func() { b.showProgress(shown, p) })
	}
	began := time.Now()
	for range b.publishers {
		senders.Go(func() { b.recordError(b.runPublisher(ctx)) })
	}
	senders.Wait()
	sending := time.Since(began)
	for late := time.Now().Add(b.drainTimeout); b.inFlight() > 0 && time.Now().Before(late) && ctx.Err() == nil && !b.hasFailed(); {
		time.Sleep(pollInterval)
	}
	total := time.Since(began)
	b.closeSubscribers()
	receivers.Wait() // Subscribers merge their latencies when they return.
	return b.report(sending, total), nil
}

// closeSubscribers closes the connections of those who receive.
func (b *benchmark) closeSubscribers() {
	b.finished.Store(true)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.subscriberConns {
		_ = c.Socket.Close() // It may be closed already.
	}
	b.subscriberConns = nil
}

func (b *benchmark) recordError(err error) {
	if err == nil || b.finished.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.errs = append(b.errs, err.Error())
}

// workerStats holds the latencies measured by a single publisher or subscriber.
type workerStats struct {
	latency, receiptLatency latencyHistogram
}

func (b *benchmark) mergeStats(stats *workerStats) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.latency.merge(&stats.latency)
	b.receiptLatency.merge(&stats.receiptLatency)
}

func (b *benchmark) hasFailed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.errs) > 0
}

// inFlight is how many messages, or answers, are on their way.
func (b *benchmark) inFlight() uint64 {
	received, wanted := b.received.Load(), b.sent.Load() // In this order: it is never less than none.
	switch {
	case b.pattern == "rpc":
	case b.subscribers == 0:
		return 0
	case b.pattern != "queue":
		wanted *= uint64(b.subscribers)
	}
	return wanted - min(received, wanted)
}

func (b *benchmark) report(sending, all time.Duration) *Report {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &Report{
		URL: b.target.URL.String(), Server: b.serverName, Pattern: b.pattern, Destination: b.destination,
		Pubs: b.publishers, Subs: b.subscribers, Size: b.bodySize, Receipts: b.receipts, Seconds: roundToTenth(sending.Seconds()),
		Sent: b.sent.Load(), Received: b.received.Load(), Missing: b.inFlight(),
		SentPerSecond: roundToTenth(float64(b.sent.Load()) / sending.Seconds()), ReceivedPerSecond: roundToTenth(float64(b.received.Load()) / all.Seconds()),
		Latency: b.latency.percentiles(), ReceiptLatency: b.receiptLatency.percentiles(), Errors: append([]string{}, b.errs...),
	}
}

// roundToTenth leaves out what was not measured.
func roundToTenth(x float64) float64 { return math.Round(10*x) / 10 }

// connect connects, and gathers what is written until the client waits for something to read.
func (b *benchmark) connect(ctx context.Context) (*client.Conn, *bufio.Writer, error) {
	c, err := client.DialUnmanaged(ctx, b.target)
	if err != nil {
		return nil, nil, err
	}
	b.mu.Lock()
	b.serverName = c.ServerName
	b.mu.Unlock()
	return c, bufio.NewWriterSize(c.Socket, writeBufferSize), nil
}

// subscribe sends a SUBSCRIBE and waits for its RECEIPT.
func (b *benchmark) subscribe(c *client.Conn, destination string, headers ...frame.Header) error {
	headers = append([]frame.Header{client.Header("destination", destination), client.Header("id", "1"), client.Header("receipt", "1")}, headers...)
	if err := c.Send(frame.Frame{Command: frame.Subscribe, Headers: headers}); err != nil {
		return err
	}
	var f frame.Frame
	if err := c.Decoder.Decode(&f); err != nil {
		return client.ReadError(err)
	}
	if f.Command != frame.Receipt {
		return fmt.Errorf("subscribing to %s: %w", destination, client.UnexpectedFrameError(&f))
	}
	return nil
}

// recordMessage counts a message, or an answer.
func (b *benchmark) recordMessage(stats *workerStats, f *frame.Frame) {
	if len(f.Body) >= minBodySize {
		stats.latency.record(time.Since(b.startTime) - time.Duration(binary.BigEndian.Uint64(f.Body)))
	}
	b.received.Add(1)
}
