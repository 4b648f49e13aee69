package bench_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// bodySize is the size of every message body, in bytes.
const bodySize = 256

// waitTimeout limits each wait for the server, such as for the messages still in flight after the last send.
const waitTimeout = 10 * time.Second

// A messageCounter counts the messages that one receiver has received, and lets one sender wait for a given count.
type messageCounter struct {
	receivedCount atomic.Int64
	wakeAtCount   atomic.Int64 // the count that the sender is waiting for, or 0 if it is not waiting
	countReached  chan struct{}
	// onReceive, if set, is called when messages arrive. Messages are numbered from 0, and [firstNumber, endNumber) is
	// the range of the new messages.
	onReceive func(firstNumber, endNumber int64)
}

func newMessageCounter() *messageCounter {
	return &messageCounter{countReached: make(chan struct{}, 1)}
}

// add counts n more messages. If onReceive is set, add must not be called concurrently.
func (c *messageCounter) add(n int) {
	if n == 0 {
		return
	}
	if c.onReceive != nil {
		got := c.receivedCount.Load()
		c.onReceive(got, got+int64(n))
	}
	got := c.receivedCount.Add(int64(n))
	if want := c.wakeAtCount.Load(); want > 0 && got >= want && c.wakeAtCount.CompareAndSwap(want, 0) {
		c.countReached <- struct{}{}
	}
}

// A pipeline is a set of senders and receivers that run a benchmark's workload through one kind of client, such as
// STOMP or nats.go.
type pipeline struct {
	name      string
	send      func(n int) error // sends n messages, where n is at most batchSize
	batchSize int
	counters  []*messageCounter

	sentCount int64
	isClosing atomic.Bool
	failed    chan struct{} // closed on the first error
	failOnce  sync.Once
	err       error
	readers   sync.WaitGroup
	closers   []func()
}

func newPipeline(name string) *pipeline { return &pipeline{name: name, failed: make(chan struct{})} }

// addCounter registers a receiver and returns its counter.
func (p *pipeline) addCounter() *messageCounter {
	counter := newMessageCounter()
	p.counters = append(p.counters, counter)
	return counter
}

// fail records the pipeline's first error and wakes the waiting sender. It ignores errors once close has been called.
func (p *pipeline) fail(err error) {
	if p.isClosing.Load() {
		return
	}
	p.failOnce.Do(func() {
		p.err = fmt.Errorf("%s: %w", p.name, err)
		close(p.failed)
	})
}

// startReader runs f in a goroutine and fails the pipeline with its error. f must return when its connection closes.
func (p *pipeline) startReader(f func() error) { p.readers.Go(func() { p.fail(f()) }) }

// startCallers sets p.send for a client whose calls block. That many goroutines make one call for each message, with
// the message's number. A new counter counts the calls that have returned.
func (p *pipeline) startCallers(count int, call func(n int) error) {
	counter, numbers := p.addCounter(), make(chan int, count)
	for range count {
		p.readers.Go(func() {
			for n := range numbers {
				if err := call(n); err != nil {
					p.fail(err)
				}
				counter.add(1)
			}
		})
	}
	p.onClose(func() { close(numbers) })
	p.send = func(n int) error {
		for i := range n {
			numbers <- int(p.sentCount) + i
		}
		return nil
	}
}

// onClose registers a function that closes one of the pipeline's connections.
func (p *pipeline) onClose(f func()) { p.closers = append(p.closers, f) }

func (p *pipeline) close() {
	p.isClosing.Store(true)
	for _, f := range p.closers {
		f()
	}
	p.readers.Wait()
}

// waitForCount waits until counter has reached count.
func (p *pipeline) waitForCount(ctx context.Context, counter *messageCounter, count int64) error {
	if counter.receivedCount.Load() >= count {
		return nil
	}
	counter.wakeAtCount.Store(count)
	if counter.receivedCount.Load() >= count && counter.wakeAtCount.CompareAndSwap(count, 0) {
		return nil
	}
	select {
	case <-counter.countReached:
		return nil
	case <-p.failed:
		return p.err
	case <-ctx.Done():
		return fmt.Errorf("%s: %d of %d messages are missing", p.name, count-counter.receivedCount.Load(), p.sentCount)
	}
}

// waitForAll waits until every receiver has received count messages.
func (p *pipeline) waitForAll(ctx context.Context, count int64) error {
	for _, counter := range p.counters {
		if err := p.waitForCount(ctx, counter, count); err != nil {
			return err
		}
	}
	return nil
}

// sendFor sends messages for the duration d and waits until all of them have arrived. At most maxInFlight messages are
// in flight to the slowest receiver, so the server has no reason to drop any. It returns the number of messages sent
// and the elapsed time.
func (p *pipeline) sendFor(maxInFlight int, d time.Duration) (int64, time.Duration, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d+waitTimeout)
	defer cancel()
	initialSentCount, start := p.sentCount, time.Now()
	for time.Since(start) < d {
		if err := p.waitForAll(ctx, p.sentCount+int64(p.batchSize-maxInFlight)); err != nil {
			return 0, 0, err
		}
		if err := p.send(p.batchSize); err != nil {
			return 0, 0, err
		}
		p.sentCount += int64(p.batchSize)
	}
	if err := p.waitForAll(ctx, p.sentCount); err != nil {
		return 0, 0, err
	}
	elapsed := time.Since(start)
	return p.sentCount - initialSentCount, elapsed, p.checkCounts()
}

// checkCounts returns an error unless every receiver has received exactly as many messages as were sent.
func (p *pipeline) checkCounts() error {
	for _, counter := range p.counters {
		if lostCount := p.sentCount - counter.receivedCount.Load(); lostCount != 0 {
			return fmt.Errorf("%s: lost=%d of %d messages, want 0", p.name, lostCount, p.sentCount)
		}
	}
	return nil
}
