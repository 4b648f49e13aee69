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
	// writeBufferSize is the size of each client's write buffer in bytes.
	writeBufferSize = 64 << 10
	// maxBacklogBytes and maxBacklogMessages limit how far the publishers may get ahead of a subscriber. Without a
	// limit the subscribers could fall far behind, and some brokers disconnect such slow consumers.
	maxBacklogBytes, maxBacklogMessages = 4 << 20, 10_000
	// maxTotalBacklog limits the messages in flight to all subscribers together, so that a slow broker can deliver them
	// within --timeout.
	maxTotalBacklog = 100_000
	// pollInterval is the delay between checks while the benchmark waits for a condition.
	pollInterval = 50 * time.Microsecond
)

// benchmark holds the options and the results of one run.
type benchmark struct {
	options
	target                   client.Target
	headers                  []frame.Header
	drainTimeout             time.Duration
	startTime                time.Time // the timestamps in messages are relative to this time
	maxInFlightPerSubscriber uint64    // the maximum number of messages in flight per subscriber

	sentCount, receivedCount atomic.Uint64
	// isFinished is set when the run ends. Later errors are ignored, because they only result from closing the
	// subscribers' connections.
	isFinished atomic.Bool

	mu                      sync.Mutex
	serverName              string           // guarded by mu
	subscriberConns         []*client.Conn   // guarded by mu
	errorMessages           []string         // guarded by mu
	latency, receiptLatency latencyHistogram // guarded by mu; merged from all workers that have finished
}

func newBenchmark(opts options, t client.Target, headers []frame.Header, drainTimeout time.Duration) *benchmark {
	maxBacklog := min(maxBacklogBytes/opts.bodySize, maxBacklogMessages, maxTotalBacklog/max(opts.subscriberCount, 1))
	return &benchmark{
		options: opts, target: t, headers: headers, drainTimeout: drainTimeout, startTime: time.Now(),
		maxInFlightPerSubscriber: uint64(max(maxBacklog, 16)),
	}
}

// run publishes for --duration and then waits up to --timeout for messages in flight. It returns an error only if a
// subscriber cannot start. Later errors are listed in the report.
func (b *benchmark) run(ctx context.Context, p cli.Process) (*Report, error) {
	var subscribers, publishers, progressPrinterGroup sync.WaitGroup
	defer subscribers.Wait()
	defer b.closeSubscribers()
	subscribeResults := make(chan error, b.subscriberCount)
	for range b.subscriberCount {
		subscribers.Go(func() { b.recordError(b.runSubscriber(ctx, subscribeResults)) })
	}
	for range b.subscriberCount {
		if err := <-subscribeResults; err != nil {
			return nil, err
		}
	}
	progressCtx, stopProgress := context.WithCancel(ctx)
	defer progressPrinterGroup.Wait()
	defer stopProgress()
	if cli.IsTerminal(p.Stderr) {
		progressPrinterGroup.Go(func() { b.showProgress(progressCtx, p) })
	}
	start := time.Now()
	for range b.publisherCount {
		publishers.Go(func() { b.recordError(b.runPublisher(ctx)) })
	}
	publishers.Wait()
	sendDuration := time.Since(start)
	deadline := time.Now().Add(b.drainTimeout)
	for b.inFlightCount() > 0 && time.Now().Before(deadline) && ctx.Err() == nil && !b.hasFailed() {
		time.Sleep(pollInterval)
	}
	totalDuration := time.Since(start)
	b.closeSubscribers()
	// Each subscriber adds its latencies to the totals when it returns. Wait for all subscribers, so that the report is
	// complete.
	subscribers.Wait()
	return b.buildReport(sendDuration, totalDuration), nil
}

// closeSubscribers closes the subscribers' connections, which makes their goroutines return.
func (b *benchmark) closeSubscribers() {
	b.isFinished.Store(true)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.subscriberConns {
		_ = c.Socket.Close() // The subscriber may have closed it already.
	}
	b.subscriberConns = nil
}

func (b *benchmark) recordError(err error) {
	if err == nil || b.isFinished.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.errorMessages = append(b.errorMessages, err.Error())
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
	return len(b.errorMessages) > 0
}

// inFlightCount returns the number of deliveries or replies that are expected but have not arrived yet.
func (b *benchmark) inFlightCount() uint64 {
	// Read the received count first. If the sent count were read first, a message could be sent and received between
	// the two reads. More messages would then seem to be received than sent.
	received, expected := b.receivedCount.Load(), b.sentCount.Load()
	switch {
	case b.pattern == "rpc":
	case b.subscriberCount == 0:
		return 0
	case b.pattern != "queue":
		expected *= uint64(b.subscriberCount)
	}
	return expected - min(received, expected)
}

func (b *benchmark) buildReport(sendDuration, totalDuration time.Duration) *Report {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &Report{
		URL: b.target.URL.String(), Server: b.serverName, Pattern: b.pattern, Destination: b.destination,
		PublisherCount: b.publisherCount, SubscriberCount: b.subscriberCount, BodySize: b.bodySize, MaxPendingReceipts: b.maxPendingReceipts,
		SendSeconds: roundToTenth(sendDuration.Seconds()),
		SentCount:   b.sentCount.Load(), ReceivedCount: b.receivedCount.Load(), MissingCount: b.inFlightCount(),
		SentPerSecond:     roundToTenth(float64(b.sentCount.Load()) / sendDuration.Seconds()),
		ReceivedPerSecond: roundToTenth(float64(b.receivedCount.Load()) / totalDuration.Seconds()),
		Latency:           b.latency.percentiles(), ReceiptLatency: b.receiptLatency.percentiles(),
		Errors: append([]string{}, b.errorMessages...),
	}
}

// roundToTenth rounds x to one decimal, because further digits are noise.
func roundToTenth(x float64) float64 { return math.Round(10*x) / 10 }

// connect opens a connection and returns it with a buffered writer, which the caller must flush.
func (b *benchmark) connect(ctx context.Context) (*client.Conn, *bufio.Writer, error) {
	c, err := client.DialWithoutGoroutines(ctx, b.target)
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
		return client.TranslateReadError(err)
	}
	if f.Command != frame.Receipt {
		return fmt.Errorf("subscribing to %s: %w", destination, client.UnexpectedFrameError(&f))
	}
	return nil
}

// recordMessage counts a delivery or a reply and records its latency.
func (b *benchmark) recordMessage(stats *workerStats, f *frame.Frame) {
	if len(f.Body) >= minBodySize {
		stats.latency.record(time.Since(b.startTime) - time.Duration(binary.BigEndian.Uint64(f.Body)))
	}
	b.receivedCount.Add(1)
}
