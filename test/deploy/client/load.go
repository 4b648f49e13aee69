package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const (
	sendInterval = 50 * time.Millisecond
	// silenceTimeout is how long a client waits for a frame before it reconnects.
	silenceTimeout = 10 * time.Second
)

// runLoad sends to four queues until standard input ends, and fails if a receipted message does not arrive. The first
// queue gets its consumer only at the end, so its messages must survive everything that happens to the nodes.
//
// For each line of input, it waits until all clients make progress, and prints the longest pauses since the last line.
func runLoad(addresses []string) {
	var flows []*flow
	var sends, deliveries []*progress
	var producers sync.WaitGroup
	var isStopping atomic.Bool
	for i := range 4 {
		f := &flow{addresses: addresses, queue: fmt.Sprint("/queue/orders.load", i)}
		flows, sends = append(flows, f), append(sends, &f.sends)
		producers.Go(func() { f.produce(&isStopping) })
		if i > 0 {
			deliveries = append(deliveries, &f.deliveries)
			go f.consume()
		}
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		fmt.Printf("longest pause of sends %v, of deliveries %v\n", takeLongestPause(sends), takeLongestPause(deliveries))
	}
	isStopping.Store(true)
	producers.Wait()
	go flows[0].consume()
	var receipted, delivered int64
	for _, f := range flows {
		check(poll.Wait(f.findLoss))
		receipted += f.sends.count.Load()
		delivered += f.deliveries.count.Load()
	}
	fmt.Printf("%d messages receipted, none lost, %d duplicates\n", receipted, delivered-receipted)
}

// progress counts the events of one client, and measures the longest time between two of them.
type progress struct {
	count atomic.Int64

	mu           sync.Mutex
	last         time.Time
	longestPause time.Duration
}

func (p *progress) record() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count.Add(1) > 1 {
		p.longestPause = max(p.longestPause, time.Since(p.last))
	}
	p.last = time.Now()
}

// takeLongestPause waits for ten more events of each client. It then returns the longest pause, and resets it.
func takeLongestPause(clients []*progress) (longest time.Duration) {
	for _, p := range clients {
		want := p.count.Load() + 10
		check(poll.Wait(func() error {
			if got := p.count.Load(); got < want {
				return fmt.Errorf("a client is stuck after %d messages", got)
			}
			return nil
		}))
		p.mu.Lock()
		longest, p.longestPause = max(longest, p.longestPause), 0
		p.mu.Unlock()
	}
	return longest.Round(10 * time.Millisecond)
}

// A flow is the producer and the consumer of one queue. The bodies are the numbers from 0.
type flow struct {
	addresses         []string
	queue             string
	sends, deliveries progress
	received          sync.Map // The keys are the bodies.
}

// reconnect calls work with a new connection until it succeeds.
func (f *flow) reconnect(role string, work func(*stompclient.Conn) error) {
	for {
		conn := connect(f.addresses...)
		err := work(conn)
		_ = conn.Close()
		if err == nil {
			return
		}
		log.Printf("%s of %s: %v", role, f.queue, err)
		time.Sleep(sendInterval)
	}
}

func (f *flow) produce(isStopping *atomic.Bool) {
	f.reconnect("producer", func(conn *stompclient.Conn) error {
		for ; !isStopping.Load(); time.Sleep(sendInterval) {
			id := strconv.FormatInt(f.sends.count.Load(), 10)
			frame := stompclient.New("SEND", "destination", f.queue, "x-dedup-id", id).WithBody([]byte(id))
			if err := conn.Confirm(frame, silenceTimeout); err != nil {
				return err
			}
			f.sends.record()
		}
		return nil
	})
}

// consume runs until the program exits.
func (f *flow) consume() {
	f.reconnect("consumer", func(conn *stompclient.Conn) error {
		return consume(conn, f.queue, silenceTimeout, func(body string) bool {
			f.deliveries.record()
			f.received.Store(body, true)
			return true
		})
	})
}

func (f *flow) findLoss() error {
	var lost []int64
	for id := range f.sends.count.Load() {
		if _, ok := f.received.Load(strconv.FormatInt(id, 10)); !ok {
			lost = append(lost, id)
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("%s lost %d receipted messages: %v", f.queue, len(lost), lost)
	}
	return nil
}

// overload stores 1 GiB in two queues. Before and after that, ten subscribers stop reading. It then drains the queues.
func overload(address string) {
	const bodySize, messagesPerQueue = 64 << 10, 8 << 10
	queues := []string{"/queue/backlog1", "/queue/backlog2"}
	producer, padding := connect(address), strings.Repeat("x", bodySize)
	stalled := stallSubscribers(address, producer, "/topic/before")
	for i := range messagesPerQueue {
		for _, queue := range queues {
			check(send(producer, queue, strconv.Itoa(i)+padding))
		}
	}
	stalled = append(stalled, stallSubscribers(address, producer, "/topic/after")...)
	for _, queue := range queues {
		received := map[string]bool{}
		drain(connect(address), queue, func(body string) {
			received[strings.Clone(strings.TrimSuffix(body, padding))] = true
		})
		if len(received) != messagesPerQueue {
			log.Fatalf("%s delivered %d of %d receipted messages", queue, len(received), messagesPerQueue)
		}
	}
	for _, conn := range stalled {
		_ = conn.Close() // The garbage collector would otherwise have closed it early.
	}
}

// stallSubscribers connects ten subscribers that never read, and sends 14 MiB to each. That is too little for
// limits.pending_bytes to close them.
func stallSubscribers(address string, producer *stompclient.Conn, topicPrefix string) (conns []*stompclient.Conn) {
	for i := range 10 {
		conn, topic := connect(address), topicPrefix+strconv.Itoa(i)
		conns = append(conns, conn)
		check(conn.Confirm(stompclient.New("SUBSCRIBE", "id", "1", "destination", topic), poll.Timeout))
		for range 28 {
			check(send(producer, topic, strings.Repeat("x", 512<<10)))
		}
	}
	return conns
}
