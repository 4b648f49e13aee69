//go:build linux

package powercut

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

const (
	queues   = 6
	senders  = 16
	messages = 1_000 // of each sender
	window   = 8     // receipts that a sender waits for
	size     = 3_500 // octets of a message, about
)

// Consumers settle so many messages at a time, in any order but for one of ten, and rest then, so that it takes some seconds.
const (
	settled = 50
	rest    = 150 * time.Millisecond
)

// maxBytes is the size of the queues. From 32 MiB on, as by default, JetStream makes blocks of 8 MiB, which it may write anew twice.
const maxBytes = "100MiB"

func queueName(i int) string { return "/queue/powercut/" + strconv.Itoa(i) }

// story is what happened to a message: after how many operations of the disk. 0 is never.
type story struct {
	queue                          int
	receipted, delivered, settling uint64
	when                           time.Time // receipted
}

// load is what clients saw. It is safe for concurrent use.
type load struct {
	d    *disk
	srv  *testserver.Server
	late time.Duration // how long what was confirmed may be lost
	// backlog sends all to one queue that nobody consumes meanwhile, which is then drained fast.
	backlog bool

	mu      sync.Mutex
	stories []story // guarded by mu; by the number that begins the message
	drained uint64  // since when nobody sends
}

// begin notes a message that is to be sent.
func (l *load) begin(queue int) (number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stories = append(l.stories, story{queue: queue})
	return len(l.stories) - 1
}

// note notes the moment in which something has happened to a message.
func (l *load) note(number int, what func(*story) *uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at := what(&l.stories[number]); *at == 0 {
		*at = l.d.at.Load()
	}
}

// numberOf is the number that begins a message.
func numberOf(body []byte) int {
	number, _, _ := bytes.Cut(body, []byte("|"))
	n, err := strconv.Atoi(string(number))
	if err != nil {
		return -1
	}
	return n
}

// run sends to more and more queues, of which half are consumed meanwhile, then has them all consumed while nobody sends.
func (l *load) run(t *testing.T) {
	t.Helper()
	var sending, consuming sync.WaitGroup
	end := make(chan struct{})
	consume := func(first int) {
		for queue := first; queue < queues; queue += 2 {
			consuming.Go(func() {
				if err := l.consume(queue, end); err != nil {
					t.Error(err)
				}
			})
		}
	}
	consume(0)
	for range senders {
		sending.Go(func() {
			if err := l.send(); err != nil {
				t.Error(err)
			}
		})
	}
	sending.Wait()
	l.drained = l.d.at.Load()
	consume(1)
	time.Sleep(8 * time.Second) // That long nobody sends.
	close(end)
	consuming.Wait()
}

// send sends messages and waits for their receipts, or until the server refuses one.
func (l *load) send() error {
	c, err := rig.Open(l.srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	padding := bytes.Repeat([]byte("x"), 2*size)
	waiting := make([]int, 0, window+1)
	for n := range messages {
		queue := rand.IntN(1 + n*queues/messages)
		if l.backlog {
			queue = 1
		}
		number := l.begin(queue)
		body := fmt.Appendf(nil, "%d|%s", number, padding[:rand.IntN(len(padding))])
		if err := c.Send(rig.Send(queueName(queue), body, "receipt", strconv.Itoa(number))); err != nil {
			return err
		}
		waiting = append(waiting, number)
		for len(waiting) > window || n == messages-1 && len(waiting) > 0 {
			f, err := c.Read(poll.Timeout)
			if err != nil {
				return err
			}
			if f.Command != "RECEIPT" || f.Get("receipt-id") != strconv.Itoa(waiting[0]) {
				return fmt.Errorf("%w: %s", errRefused, f)
			}
			l.note(waiting[0], func(s *story) *uint64 {
				s.when = time.Now()
				return &s.receipted
			})
			waiting = waiting[1:]
		}
	}
	return nil
}

// errRefused says that the server did not confirm a message.
var errRefused = errors.New("not confirmed")

// consume settles messages of a queue until the end.
func (l *load) consume(queue int, end <-chan struct{}) error {
	c, err := rig.Open(l.srv.TCPAddr)
	if err != nil {
		return err
	}
	var reading sync.WaitGroup
	defer reading.Wait()
	defer c.Close()
	if err := c.Send(rig.Subscribe("s", queueName(queue), "ack", "client-individual", "prefetch-count", "900")); err != nil {
		return err
	}
	got := make(chan stompclient.Frame, 1_000)
	reading.Go(func() {
		defer close(got)
		for {
			f, err := c.Read(time.Minute)
			if err != nil {
				return
			}
			l.note(numberOf(f.Body), func(s *story) *uint64 { return &s.delivered })
			got <- f
		}
	})
	var held []stompclient.Frame
	for {
		select {
		case <-end:
			return nil
		case f, ok := <-got:
			if !ok {
				return errors.New("a consumer has lost its connection")
			}
			held = append(held, f)
		}
		if len(held) < settled {
			continue
		}
		rand.Shuffle(len(held), func(i, j int) { held[i], held[j] = held[j], held[i] })
		for _, f := range held[settled/10:] {
			l.note(numberOf(f.Body), func(s *story) *uint64 { return &s.settling })
			if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
				return err
			}
		}
		held = held[:0]
		if l.backlog {
			time.Sleep(rest / 30)
		} else {
			time.Sleep(rest)
		}
	}
}
