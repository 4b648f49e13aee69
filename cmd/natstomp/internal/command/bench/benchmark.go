package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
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

	sent, received          atomic.Uint64
	latency, receiptLatency latencies
	finished                atomic.Bool // connections end because they are not needed any more

	mu              sync.Mutex
	serverName      string         // guarded by mu
	subscriberConns []*client.Conn // guarded by mu; of receivers
	errs            []string       // guarded by mu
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
	if f, ok := p.Stderr.(*os.File); ok && cli.IsTerminal(f) {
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
	return b.report(sending, time.Since(began)), nil
}

// closeSubscribers closes the connections of those who receive.
func (b *benchmark) closeSubscribers() {
	b.finished.Store(true)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.subscriberConns {
		_ = c.Socket.Close() // It may be closed already.
	}
}

func (b *benchmark) recordError(err error) {
	if err == nil || b.finished.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.errs = append(b.errs, err.Error())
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
		Latency: b.latency.report(), ReceiptLatency: b.receiptLatency.report(), Errors: append([]string{}, b.errs...),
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

// runSubscriber takes messages until the run ends, and answers requests.
func (b *benchmark) runSubscriber(ctx context.Context, ready chan<- error) error {
	c, w, err := b.connect(ctx)
	if err != nil {
		ready <- err
		return nil
	}
	defer c.Socket.Close() // It may be closed already.
	b.mu.Lock()
	b.subscriberConns = append(b.subscriberConns, c)
	b.mu.Unlock()
	headers := append([]frame.Header{client.Header("ack", b.ackMode)}, b.headers...)
	if strings.HasPrefix(c.ServerName, "natstomp/") && strings.HasPrefix(b.destination, "/queue/bench-") {
		headers = append(headers, client.Header("auto-delete", "true")) // Other servers want to hear that from senders too.
	}
	err = b.subscribe(c, b.destination, headers...)
	ready <- err
	if err != nil {
		return nil
	}
	c.BeforeRead(w.Flush)
	var f frame.Frame
	var buf []byte
	for {
		if err := c.Decoder.Decode(&f); err != nil {
			return client.ReadError(err)
		}
		if f.Command != frame.Message {
			return client.UnexpectedFrameError(&f)
		}
		if b.pattern == "rpc" {
			buf = frame.Append(buf[:0], c.Version, &frame.Frame{Command: frame.Send, Headers: []frame.Header{client.Header("destination", f.Get("reply-to"))}, Body: f.Body})
		} else {
			b.recordMessage(&f)
			buf = buf[:0]
		}
		if b.ackMode != "auto" {
			buf = frame.Append(buf, c.Version, acknowledge(&f))
		}
		if _, err := w.Write(buf); err != nil {
			return err
		}
	}
}

// acknowledge is the ACK of a MESSAGE, in the words of every version.
func acknowledge(f *frame.Frame) *frame.Frame {
	ack := &frame.Frame{Command: frame.Ack, Headers: []frame.Header{client.Header("message-id", f.Get("message-id")), client.Header("subscription", "1")}}
	if id, ok := f.Lookup("ack"); ok {
		ack.Headers = append(ack.Headers, frame.Header{Name: []byte("id"), Value: id})
	}
	return ack
}

// recordMessage counts a message, or an answer.
func (b *benchmark) recordMessage(f *frame.Frame) {
	if len(f.Body) >= minBodySize {
		b.latency.add(time.Since(b.startTime) - time.Duration(binary.BigEndian.Uint64(f.Body)))
	}
	b.received.Add(1)
}

// publisher is one client that sends.
type publisher struct {
	*benchmark
	conn     *client.Conn
	writer   *bufio.Writer
	replyTo  string
	window   chan struct{} // one token for each RECEIPT or answer that is waited for; nil: none is
	readDone chan error    // why nothing more is read; nil after the RECEIPT of DISCONNECT
}

// runPublisher sends for --duration.
func (b *benchmark) runPublisher(ctx context.Context) error {
	c, w, err := b.connect(ctx)
	if err != nil {
		return err
	}
	s := &publisher{benchmark: b, conn: c, writer: w, readDone: make(chan error, 1)}
	var reading sync.WaitGroup
	defer reading.Wait()
	defer c.Socket.Close()
	window := b.receipts
	if b.pattern == "rpc" {
		window = max(window, 1)
		if err := s.subscribeToReplies(); err != nil {
			return err
		}
	}
	if window > 0 {
		s.window = make(chan struct{}, window)
	}
	reading.Go(func() { s.readDone <- s.readLoop() })
	if err := s.sendAll(ctx); err != nil {
		return err
	}
	return s.disconnect(ctx)
}

// subscribeToReplies chooses where answers go. RabbitMQ makes such an address by itself, and takes no SUBSCRIBE to it.
func (s *publisher) subscribeToReplies() error {
	s.replyTo = "/temp-queue/answers"
	if strings.HasPrefix(s.destination, "/query/") || strings.HasPrefix(s.destination, "/command/") {
		s.replyTo = "/reply/answers"
	}
	if strings.HasPrefix(s.conn.ServerName, "RabbitMQ/") {
		return nil
	}
	return s.subscribe(s.conn, s.replyTo)
}

func (s *publisher) sendAll(ctx context.Context) error {
	send := frame.Frame{Command: frame.Send, Body: make([]byte, s.bodySize)}
	began, buf := time.Now(), []byte(nil)
	for n := 0; time.Since(began) < s.duration; n++ {
		if err := s.waitToSend(ctx, began, n); err != nil {
			return err
		}
		now := time.Since(s.startTime)
		binary.BigEndian.PutUint64(send.Body, uint64(now))
		send.Headers = append(append(send.Headers[:0], client.Header("destination", s.destination)), s.headers...)
		if s.replyTo != "" {
			send.Headers = append(send.Headers, client.Header("reply-to", s.replyTo))
		} else if s.window != nil {
			send.Headers = append(send.Headers, client.Header("receipt", strconv.FormatInt(int64(now), 10)))
		}
		buf = frame.Append(buf[:0], s.conn.Version, &send)
		s.sent.Add(1)
		if _, err := s.writer.Write(buf); err != nil {
			return s.explainWriteError(err)
		}
	}
	return s.writer.Flush()
}

// waitToSend waits until the next message may go.
func (s *publisher) waitToSend(ctx context.Context, began time.Time, n int) error {
	if s.window != nil {
		select {
		case s.window <- struct{}{}:
		default:
			if err := s.writer.Flush(); err != nil {
				return s.explainWriteError(err)
			}
			select {
			case s.window <- struct{}{}:
			case err := <-s.readDone:
				return errors.Join(err, client.ErrClosed)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	early := func() bool {
		return s.rate > 0 && time.Since(began) < time.Duration(n)*time.Second/time.Duration(s.rate)
	}
	full := func() bool { return s.pattern != "rpc" && s.inFlight() > s.maxBacklog*uint64(max(s.subscribers, 1)) }
	if !early() && !full() {
		return ctx.Err()
	}
	if err := s.writer.Flush(); err != nil {
		return s.explainWriteError(err)
	}
	for early() || full() {
		if ctx.Err() != nil || s.hasFailed() {
			return ctx.Err()
		}
		time.Sleep(pollInterval)
	}
	return nil
}

// explainWriteError is what the server said before a write failed.
func (s *publisher) explainWriteError(err error) error {
	select {
	case told := <-s.readDone:
		if told != nil {
			return told
		}
	case <-time.After(time.Second):
	}
	return err
}

// readLoop takes RECEIPTs and answers.
func (s *publisher) readLoop() error {
	var f frame.Frame
	for {
		if err := s.conn.Decoder.Decode(&f); err != nil {
			return client.ReadError(err)
		}
		switch {
		case f.Command == frame.Receipt && f.Get("receipt-id") == "bye":
			return nil
		case f.Command == frame.Receipt:
			at, err := strconv.ParseInt(f.Get("receipt-id"), 10, 64)
			if err != nil {
				return fmt.Errorf("RECEIPT of %q: %w", f.Get("receipt-id"), err)
			}
			s.receiptLatency.add(time.Since(s.startTime) - time.Duration(at))
		case f.Command == frame.Message:
			if fault := f.Get("x-error"); fault != "" {
				return errors.New("a request was answered by x-error " + fault)
			}
			s.recordMessage(&f)
		default:
			return client.UnexpectedFrameError(&f)
		}
		<-s.window
	}
}

// disconnect waits for what is still to come, and disconnects.
func (s *publisher) disconnect(ctx context.Context) error {
	late := time.NewTimer(s.drainTimeout)
	defer late.Stop()
	for s.replyTo != "" && len(s.window) > 0 {
		select {
		case <-time.After(pollInterval):
		case <-late.C:
			return nil // What is missing is in the report.
		case err := <-s.readDone:
			return err
		}
	}
	if err := s.conn.Send(frame.Frame{Command: frame.Disconnect, Headers: []frame.Header{client.Header("receipt", "bye")}}); err != nil {
		return s.explainWriteError(err)
	}
	select {
	case err := <-s.readDone:
		return err
	case <-late.C:
		return fmt.Errorf("no RECEIPT of DISCONNECT within --timeout (%v)", s.drainTimeout)
	case <-ctx.Done():
		return ctx.Err()
	}
}
