package bench_test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const (
	// fillWindow and sendWindow are the numbers of unconfirmed messages of a bulk producer and of an ordinary one.
	fillWindow, sendWindow = 1000, 100
	// numberWidth is the number of digits at the start of a body, which number the messages of a destination.
	numberWidth = 9
	// stallTimeout is how long consumers wait for the next message before they consider the missing ones lost.
	stallTimeout = time.Minute
	// sessionPrefix starts the names of session queues.
	sessionPrefix = "session"
)

// backlog records the messages of one queue or durable subscription.
type backlog struct {
	destination                   string
	sendHeaders, subscribeHeaders []string
	bodySize                      int
	sent                          *atomic.Int64 // The subscriptions of one topic share this counter.

	mu       sync.Mutex
	received map[int]bool
}

// newBacklogs returns count backlogs, whose destinations are prefix and a number.
func newBacklogs(prefix string, count int, sendHeaders ...string) (backlogs []*backlog) {
	for i := range count {
		backlogs = append(backlogs, &backlog{
			destination: prefix + strconv.Itoa(i), sendHeaders: sendHeaders, bodySize: bodySize,
			sent: new(atomic.Int64), received: map[int]bool{},
		})
	}
	return backlogs
}

func (q *backlog) nextSend() stompclient.Frame {
	body := fmt.Appendf(nil, "%0*d%*s", numberWidth, q.sent.Add(1), q.bodySize-numberWidth, "")
	return rig.Send(q.destination, body, append([]string{"receipt", "r", "persistent", "true"}, q.sendHeaders...)...)
}

func (q *backlog) subscribeFrame() stompclient.Frame {
	return rig.Subscribe("1", q.destination, append([]string{"ack", "client-individual"}, q.subscribeHeaders...)...)
}

// record returns an error unless f is the first delivery of a message that was sent.
func (q *backlog) record(f stompclient.Frame) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, err := strconv.Atoi(string(f.Body[:min(numberWidth, len(f.Body))]))
	if err != nil || f.Get("destination") != q.destination || int64(n) > q.sent.Load() || q.received[n] {
		return fmt.Errorf("%s: unexpected or repeated frame %s", q.destination, f)
	}
	q.received[n] = true
	return nil
}

func countMissing(backlogs []*backlog) (count int) {
	for _, q := range backlogs {
		q.mu.Lock()
		count += int(q.sent.Load()) - len(q.received)
		q.mu.Unlock()
	}
	return count
}

// send sends a message to each backlog that next returns, until it returns nil, and waits for all receipts.
func (s *scaleBroker) send(window int, next func(sent int) *backlog) phase {
	c := rig.Connect(s.b, s.address(0))
	defer c.Close()
	return s.measure(func() (sent int) {
		var frames []byte
		for confirmed := 0; ; confirmed++ {
			if c.Buffered() == 0 {
				for frames = frames[:0]; sent-confirmed < window; sent++ {
					q := next(sent)
					if q == nil {
						break
					}
					frames = append(frames, q.nextSend().Encode("1.2")...)
				}
				s.must(c.Write(frames))
			}
			if confirmed == sent {
				return sent
			}
			if _, err := c.Expect("RECEIPT", poll.Timeout); err != nil {
				s.b.Fatalf("after %d receipts: %v", confirmed, err)
			}
		}
	})
}

// fill sends count messages to each backlog, one backlog after the other.
func (s *scaleBroker) fill(backlogs []*backlog, count int) phase {
	return s.send(fillWindow, func(sent int) *backlog {
		if sent == count*len(backlogs) {
			return nil
		}
		return backlogs[sent/count]
	})
}

// fillInTurn is like fill, but interleaves the messages of the backlogs.
func (s *scaleBroker) fillInTurn(backlogs []*backlog, count int) {
	s.fill(slices.Repeat(backlogs, count), 1)
}

// sendInTurn sends one message to each backlog in turn, for the given time.
func (s *scaleBroker) sendInTurn(backlogs []*backlog, d time.Duration) phase {
	end := time.Now().Add(measurementDuration(d))
	return s.send(sendWindow, func(sent int) *backlog {
		if sent > 0 && time.Now().After(end) {
			return nil
		}
		return backlogs[sent%len(backlogs)]
	})
}

// subscribe connects a client to each of the empty backlogs, which creates them. The clients do not read. leave closes
// their sockets.
func (s *scaleBroker) subscribe(backlogs []*backlog) (leave func()) {
	var clients []*rig.Client
	for i, q := range backlogs {
		clients = append(clients, rig.Connect(s.b, s.address(i)))
		clients[i].SendFrameWithReceipt(q.subscribeFrame())
	}
	return func() { s.must(inParallel(clients, (*rig.Client).Close)) }
}

// create creates the queues or durable subscriptions, and leaves them without a subscriber.
func (s *scaleBroker) create(backlogs []*backlog) []*backlog {
	c := rig.Connect(s.b, s.address(0))
	for _, q := range backlogs {
		c.SendFrameWithReceipt(q.subscribeFrame())
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	}
	c.SendWithReceipt("DISCONNECT")
	return backlogs
}

// consume connects clientsEach consumers to each backlog, all at once. The context ends with the first error of a
// consumer. disconnect returns when the broker has confirmed all acks.
func (s *scaleBroker) consume(backlogs []*backlog, clientsEach int) (ctx context.Context, disconnect func()) {
	ctx, cancel := context.WithCancelCause(s.b.Context())
	errs := make([]error, clientsEach*len(backlogs))
	var wg sync.WaitGroup
	for i := range errs {
		address := s.address(i)
		wg.Go(func() {
			errs[i] = backlogs[i/clientsEach].consume(ctx, address, i)
			cancel(errs[i])
		})
	}
	s.b.Cleanup(wg.Wait)
	return ctx, func() {
		cancel(nil)
		wg.Wait()
		s.must(cmp.Or(errs...))
	}
}

// consume records and acks messages. When ctx ends, it sends DISCONNECT and waits for the receipt.
func (q *backlog) consume(ctx context.Context, address string, client int) error {
	// The broker would take thousands of simultaneous logins from one IP address for a flood.
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, byte(client), 2)}}
	nc, err := dialer.Dial("tcp", address)
	if err != nil {
		return err
	}
	c := stompclient.NewConn(nc)
	defer c.Close()
	if _, err := c.Connect("1.2"); err != nil {
		return err
	}
	if err := c.Send(q.subscribeFrame()); err != nil {
		return err
	}
	var mu sync.Mutex // Keeps the ACK of each recorded message ahead of the DISCONNECT.
	var acks []byte
	flush := func() {
		_ = c.Write(acks) // The next read reports a broken connection, and the ERROR frame that explains it.
		acks = acks[:0]
	}
	defer context.AfterFunc(ctx, func() {
		mu.Lock()
		defer mu.Unlock()
		acks = append(acks, stompclient.New("DISCONNECT", "receipt", "r").Encode("1.2")...)
		flush()
	})()
	for {
		f, err := c.Read(poll.Timeout)
		if err != nil || f.Command == "RECEIPT" {
			return err
		}
		mu.Lock()
		acks = append(acks, stompclient.New("ACK", "id", f.Get("ack")).Encode("1.2")...)
		if c.Buffered() == 0 && ctx.Err() == nil {
			flush()
		}
		mu.Unlock()
		if err := q.record(f); err != nil {
			return err
		}
	}
}

// waitForConsumers waits until all messages have arrived, or until one arrives after -drain-limit. A lost message thus
// never looks like a slow drain. It returns the number of messages that are left.
func (s *scaleBroker) waitForConsumers(ctx context.Context, backlogs []*backlog) int {
	start, lastArrival := time.Now(), time.Now()
	for missing := countMissing(backlogs); missing > 0; {
		time.Sleep(5 * time.Millisecond)
		s.must(context.Cause(ctx))
		if left := countMissing(backlogs); left < missing {
			missing, lastArrival = left, time.Now()
		}
		if time.Since(lastArrival) > stallTimeout {
			s.b.Fatalf("%d messages did not arrive", missing)
		}
		if missing > 0 && lastArrival.Sub(start) > *drainLimit {
			s.b.Logf("incomplete drain from %s: %d messages left after %v", backlogs[0].destination, missing, *drainLimit)
			return missing
		}
	}
	return 0
}

// drain measures how new consumers connect, empty the backlogs, and disconnect.
func (s *scaleBroker) drain(backlogs []*backlog, clientsEach int) phase {
	count := countMissing(backlogs)
	p := s.measure(func() int {
		ctx, disconnect := s.consume(backlogs, clientsEach)
		left := s.waitForConsumers(ctx, backlogs)
		disconnect()
		return count - left
	})
	if p.messages == count {
		s.expectEmpty(backlogs)
	}
	return p
}

// expectEmpty checks that the ordinary queues among backlogs keep no acked message, which would be repeated later.
func (s *scaleBroker) expectEmpty(backlogs []*backlog) {
	nc, js := natstest.Connect(s.b, s.nodes[0].NATSURL)
	defer nc.Close()
	for _, q := range backlogs {
		if name, ok := strings.CutPrefix(q.destination, "/queue/"); ok && !strings.HasPrefix(name, sessionPrefix) {
			poll.True(s.b, q.destination+" is empty", func() bool { return rig.QueueLength(s.b, js, name) == 0 })
		}
	}
}

// measureShortQueue fills and drains a queue a few times. On an empty broker, this is the baseline for most ratios.
func (s *scaleBroker) measureShortQueue(bodySize int) (fill, drain phase) {
	queue := s.create(newBacklogs("/queue/short", 1))
	queue[0].bodySize = bodySize
	for range 3 {
		fill = fill.plus(s.fill(queue, unlessSmoke(5000, 10)))
		drain = drain.plus(s.drain(queue, 1))
	}
	return fill, drain
}
