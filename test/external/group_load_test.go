package external_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	sendInterval = 50 * time.Millisecond
	// maxHoldTime is how long a consumer may delay an ACK. It is longer than a dispatcher's lease, so some messages are
	// still unacked when another node takes over.
	maxHoldTime = 8 * time.Second
	// maxConsumerLifetime limits how long a consumer stays subscribed, not counting the time that it holds a message.
	maxConsumerLifetime = 10 * time.Second
	// catchUpTimeout is how long a receipted message may remain unacked after the last failure. It allows for the ack
	// wait of 30 s, a leader election, and consumers that hold messages.
	catchUpTimeout = 90 * time.Second
)

// groupLoad runs producers and consumers on three dispatched queues on every node. The consumers come and go, and
// sometimes hold a message. One queue has groups and selectors, one also has priorities, and one is exclusive.
type groupLoad struct {
	queues  []*checkedQueue
	nodes   map[*testserver.Server]*loadNode
	started time.Time

	producing, consuming         context.Context
	stopProducers, stopConsumers context.CancelFunc
	producers, consumers         sync.WaitGroup
}

// loadNode tells the clients of a groupLoad where a node listens and whether it is running.
type loadNode struct {
	mu      sync.Mutex
	addr    string             // guarded by mu
	running context.Context    // guarded by mu; canceled before the test kills the process
	cancel  context.CancelFunc // guarded by mu
}

// markUp lets clients connect to addr.
func (n *loadNode) markUp(ctx context.Context, addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addr = addr
	n.running, n.cancel = context.WithCancel(ctx)
}

// markDown makes the clients of the node leave. Its consumers no longer count as live.
func (n *loadNode) markDown() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cancel()
}

// runClients connects to the node and calls client, again and again until ctx is done. The context that client receives
// is canceled when the node is marked down. An error of client is reported unless the node is down.
func (n *loadNode) runClients(ctx context.Context, report func(error), client func(context.Context, *stompclient.Conn) error) {
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		n.mu.Lock()
		addr, running := n.addr, n.running
		n.mu.Unlock()
		if running.Err() != nil {
			continue
		}
		c, err := rig.Open(addr)
		if err != nil {
			continue // A node refuses CONNECT while it has no connection to NATS.
		}
		if err := client(running, c); err != nil && running.Err() == nil {
			report(err)
		}
		_ = c.Close()
	}
}

// startGroupLoad starts the load. It ends with the test, unless finish ends it earlier.
func startGroupLoad(t *testing.T, servers []*testserver.Server) *groupLoad {
	t.Helper()
	l := &groupLoad{nodes: map[*testserver.Server]*loadNode{}, started: time.Now()}
	l.producing, l.stopProducers = context.WithCancel(t.Context())
	l.consuming, l.stopConsumers = context.WithCancel(t.Context())
	l.queues = []*checkedQueue{
		newCheckedQueue("groups", false),
		newCheckedQueue("priorities", false, "x-max-priority", "9"),
		newCheckedQueue("exclusive", true, "activemq.exclusive", "true"),
	}
	for _, srv := range servers {
		n := &loadNode{}
		n.markUp(t.Context(), srv.TCPAddr)
		l.nodes[srv] = n
		for _, q := range l.queues {
			l.producers.Go(func() {
				n.runClients(l.producing, q.recordError, func(_ context.Context, c *stompclient.Conn) error { return l.produce(c, q) })
			})
			for range 2 {
				l.consumers.Go(func() {
					n.runClients(l.consuming, q.recordError, func(running context.Context, c *stompclient.Conn) error { return consume(running, c, q) })
				})
			}
		}
	}
	t.Cleanup(func() {
		l.producers.Wait()
		l.consumers.Wait()
	})
	return l
}

// produce sends messages with receipts until the producers are stopped.
func (l *groupLoad) produce(c *stompclient.Conn, q *checkedQueue) error {
	for ; l.producing.Err() == nil; time.Sleep(sendInterval) {
		id := q.nextID()
		var headers []string
		if !q.isExclusive {
			headers = l.randomHeaders()
		}
		if err := c.Confirm(rig.Send("/queue/"+q.name, strconv.Itoa(id), headers...), poll.Timeout); err != nil {
			return fmt.Errorf("producer: %w", err)
		}
		q.recordReceipt(id)
	}
	return nil
}

var colors = []string{"red", "blue"}

// randomHeaders returns the headers of a message. A few groups last for the whole test. The others last for 20 s each,
// so there are always groups that do not wait for the messages of a killed node. All messages of a group have the same
// color, because a selector that matches only a part of a group would change the order.
func (l *groupLoad) randomHeaders() []string {
	const permanentGroups, temporaryGroups = 5, 20
	headers := []string{"priority", strconv.Itoa(rand.IntN(10))}
	group := rand.IntN(permanentGroups + temporaryGroups)
	if group >= permanentGroups {
		group += int(time.Since(l.started).Seconds())
	}
	if rand.IntN(10) > 0 {
		headers = append(headers, "JMSXGroupID", strconv.Itoa(group))
	}
	return append(headers, "color", colors[group%len(colors)])
}

// consume subscribes and acks messages for a random time. It then leaves, usually with unacked messages. Every third
// consumer holds one message for a while.
func consume(running context.Context, c *stompclient.Conn, q *checkedQueue) error {
	live, leave := context.WithCancel(running)
	defer leave()
	self := &consumer{id: rand.Uint32(), live: live}
	headers := append([]string{"ack", "client-individual", "prefetch-count", strconv.Itoa(1 + rand.IntN(20))}, q.subscribeHeaders...)
	if i := rand.IntN(len(colors) + 1); i < len(colors) && !q.isExclusive {
		self.color = colors[i]
		headers = append(headers, "selector", "color = '"+self.color+"'")
	}
	if err := c.Confirm(rig.Subscribe("s", "/queue/"+q.name, headers...), poll.Timeout); err != nil {
		return fmt.Errorf("consumer: %w", err)
	}
	leaveAt, holdAt := time.Now().Add(rand.N(maxConsumerLifetime)), time.Now().Add(rand.N(3*maxConsumerLifetime/2))
	for live.Err() == nil && time.Now().Before(leaveAt) {
		f, err := c.Read(max(time.Until(leaveAt), time.Millisecond))
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if err != nil || f.Command != "MESSAGE" {
			return fmt.Errorf("consumer: got %s (%w), want a MESSAGE", f, err)
		}
		m := q.recordDelivery(self, f)
		if time.Now().After(holdAt) {
			holdAt = holdAt.Add(time.Hour)
			select {
			case <-time.After(rand.N(maxHoldTime)):
			case <-live.Done():
			}
		}
		if live.Err() != nil || time.Now().After(leaveAt) {
			break
		}
		q.recordAck(m)
		if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
			return fmt.Errorf("consumer: %w", err)
		}
	}
	leave()
	if rand.IntN(2) == 0 {
		return c.Send(stompclient.New("DISCONNECT"))
	}
	return nil
}

// wait calls condition for each queue until it returns nil. It fails the test at the timeout, and as soon as a client
// has seen an error.
func (l *groupLoad) wait(t *testing.T, timeout time.Duration, condition func(*checkedQueue) error) {
	t.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(50 * time.Millisecond) {
		var violations, unmet error
		for _, q := range l.queues {
			violations, unmet = errors.Join(violations, q.err()), errors.Join(unmet, condition(q))
		}
		switch {
		case violations != nil:
			t.Fatal(violations)
		case unmet == nil:
			return
		case time.Now().After(deadline):
			t.Fatalf("timed out after %v: %v", timeout, unmet)
		}
	}
}

// lastIDs returns the id of the latest message that was sent to each queue.
func (l *groupLoad) lastIDs() map[*checkedQueue]int {
	ids := map[*checkedQueue]int{}
	for _, q := range l.queues {
		ids[q] = q.lastID()
	}
	return ids
}

// waitForDeliveries waits until both queues with groups have delivered grouped messages that were sent after the call.
// It leaves out the exclusive queue, which delivers nothing while it waits for the messages of a killed node.
func (l *groupLoad) waitForDeliveries(t *testing.T) {
	t.Helper()
	const want = 30
	lastIDs := l.lastIDs()
	l.wait(t, poll.Timeout, func(q *checkedQueue) error {
		if got := q.countGroupedDeliveriesAfter(lastIDs[q]); got < want && !q.isExclusive {
			return fmt.Errorf("%s: %d new messages of groups were delivered, want %d", q.name, got, want)
		}
		return nil
	})
}

// waitForCatchUp waits until consumers have acked every receipted message that was sent before the call.
func (l *groupLoad) waitForCatchUp(t *testing.T) {
	t.Helper()
	lastIDs := l.lastIDs()
	l.wait(t, catchUpTimeout, func(q *checkedQueue) error { return q.checkAckedUpTo(lastIDs[q]) })
}

// finish stops the load. Every receipted message must be acked, and the queues must become empty.
func (l *groupLoad) finish(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	l.stopProducers()
	l.producers.Wait()
	l.waitForCatchUp(t)
	l.wait(t, catchUpTimeout, func(q *checkedQueue) error { return checkMessageCount(t, js, q.name, 0) })
	l.stopConsumers()
	for _, n := range l.nodes {
		n.markDown()
	}
	l.consumers.Wait()
	for _, q := range l.queues {
		if err := q.err(); err != nil {
			t.Error(err)
		}
		t.Log(q.summary())
	}
}
