package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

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
	for n := 0; n == 0 || time.Since(began) < s.duration; n++ {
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
	var stats workerStats
	defer s.mergeStats(&stats)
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
			stats.receiptLatency.record(time.Since(s.startTime) - time.Duration(at))
		case f.Command == frame.Message:
			if fault := f.Get("x-error"); fault != "" {
				return errors.New("a request was answered by x-error " + fault)
			}
			s.recordMessage(&stats, &f)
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
