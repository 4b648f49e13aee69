package failover_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
)

const (
	// sendInterval is the time between two messages of a producer. maxUnconfirmed limits the producer's messages that
	// have no receipt yet.
	sendInterval   = 20 * time.Millisecond
	maxUnconfirmed = 20
	// reconnectDelay is how long a client waits before it tries the next node.
	reconnectDelay = 50 * time.Millisecond
	// A consumer leaves one of withholdOneIn first deliveries unacknowledged, and reconnects after consumerLifetime.
	// Every failure therefore finds messages that have been delivered and must not be lost.
	withholdOneIn    = 50
	consumerLifetime = 15 * time.Second
	// maxStall is how long the consumers may make no progress at the end. The unacknowledged messages of a killed node
	// are redelivered after JetStream's ack wait of 30 s, which can happen to a message twice in a row.
	maxStall = 70 * time.Second
)

// loadArgs are the arguments that the nodes of a load need.
var loadArgs = []string{"--queues-sessions", "session-*", "--queues-max-returns", "1000"}

// flow is a producer, and the subscriptions that must receive all its receipted messages.
type flow struct {
	name string
	// frames returns the frames that send one message. The last frame gets the receipt header.
	frames  func(body string) []stompclient.Frame
	outputs []string
}

func sendTo(destination string, headerPairs ...string) func(string) []stompclient.Frame {
	return func(body string) []stompclient.Frame {
		return []stompclient.Frame{rig.Send(destination, body, headerPairs...)}
	}
}

var flows = []flow{
	{"queue", sendTo("/queue/plain"), []string{"/queue/plain"}},
	{"groups", func(body string) []stompclient.Frame {
		return []stompclient.Frame{rig.Send("/queue/groups", body, "JMSXGroupID", body[len(body)-1:])}
	}, []string{"/queue/groups"}},
	{"session", sendTo("/queue/session-1"), []string{"/queue/session-1"}},
	{"durable", sendTo("/topic/prices"), []string{"/topic/prices"}},
	{"store", sendTo("/topic-store/audit"), []string{"/topic-store/audit"}},
	{"transaction", func(body string) []stompclient.Frame {
		return []stompclient.Frame{
			stompclient.New("BEGIN", "transaction", body),
			rig.Send("/queue/left", body, "transaction", body), rig.Send("/queue/right", body, "transaction", body),
			stompclient.New("COMMIT", "transaction", body),
		}
	}, []string{"/queue/left", "/queue/right"}},
	// The consumer of /queue/inbox forwards each message to /queue/outbox in the transaction that acknowledges it.
	{"forward", sendTo("/queue/inbox"), []string{"/queue/outbox"}},
	// This queue gets its consumer only at the end, so its messages live through all failures.
	{"backlog", sendTo("/queue/backlog"), []string{"/queue/backlog"}},
}

// load runs producers and consumers that fail over between the nodes, and records what they observe.
type load struct {
	addresses     []string
	stopProducers context.CancelFunc
	consumerCtx   context.Context //nolint:containedctx // The consumer of the backlog starts later.
	producers     sync.WaitGroup
	consumers     sync.WaitGroup

	mu            sync.Mutex
	receipted     map[string][]string        // by flow, the bodies whose RECEIPT has arrived
	lastReceiptAt map[string]time.Time       // by flow
	longestPauses map[string]time.Duration   // by flow, the longest time between two RECEIPTs since takeLongestPause
	acked         map[string]map[string]bool // by destination, the bodies for which an ACK was sent
	unflagged     map[string]int             // by stored message, the deliveries without redelivered:true
	redeliveries  int
}

// startLoad starts all flows and waits until each has received receipts.
func startLoad(t *testing.T, c *cluster) *load {
	t.Helper()
	l := &load{
		addresses: c.addresses(), receipted: map[string][]string{}, lastReceiptAt: map[string]time.Time{},
		longestPauses: map[string]time.Duration{}, acked: map[string]map[string]bool{}, unflagged: map[string]int{},
	}
	producerCtx, stopProducers := context.WithCancel(t.Context())
	l.stopProducers, l.consumerCtx = stopProducers, t.Context()
	t.Cleanup(func() {
		l.producers.Wait()
		l.consumers.Wait()
	})
	destinations := []string{
		"/queue/plain", "/queue/plain", "/queue/groups", "/queue/groups", "/queue/session-1", "/topic/prices",
		"/topic-store/audit", "/queue/left", "/queue/right", "/queue/inbox", "/queue/outbox",
	}
	for i, destination := range destinations {
		// A durable subscription must exist before the first message is sent.
		first := rig.Connect(t, l.addresses[0])
		first.SendFrameWithReceipt(subscribeFrame(destination))
		first.SendWithReceipt("DISCONNECT")
		l.startConsumer(i, destination)
	}
	for i, f := range flows {
		l.producers.Go(func() {
			next, unconfirmed := 0, []string{}
			l.failOver(producerCtx, i, func(conn *stompclient.Conn) { l.produce(producerCtx, conn, f, &next, &unconfirmed) })
		})
	}
	l.waitForReceipts(t)
	l.takeLongestPause()
	return l
}

// failOver calls use with a connection to one node after the other, until ctx is done.
func (l *load) failOver(ctx context.Context, node int, use func(*stompclient.Conn)) {
	for ; ctx.Err() == nil; node++ {
		if conn, err := rig.Open(l.addresses[node%len(l.addresses)]); err == nil {
			stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
			use(conn)
			stop()
			_ = conn.Close()
		}
		time.Sleep(reconnectDelay)
	}
}

// produce sends the unconfirmed messages of the previous connection again, and then new ones, until conn fails.
func (l *load) produce(ctx context.Context, conn *stompclient.Conn, f flow, next *int, unconfirmed *[]string) {
	send := func(body string) error {
		frames := f.frames(body)
		last := &frames[len(frames)-1]
		last.Headers = append(last.Headers, stompclient.Header{Name: "receipt", Value: body})
		return sendAll(conn, frames...)
	}
	for _, body := range *unconfirmed {
		if send(body) != nil {
			return
		}
	}
	for nextSendAt := time.Now(); ctx.Err() == nil; {
		if time.Now().After(nextSendAt) && len(*unconfirmed) < maxUnconfirmed {
			*next++
			nextSendAt, *unconfirmed = time.Now().Add(sendInterval), append(*unconfirmed, f.name+"-"+strconv.Itoa(*next))
			if send((*unconfirmed)[len(*unconfirmed)-1]) != nil {
				return
			}
		}
		response, err := conn.Read(sendInterval)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			continue
		}
		if err != nil || response.Command != "RECEIPT" {
			return
		}
		body := response.Get("receipt-id")
		*unconfirmed = slices.DeleteFunc(*unconfirmed, func(other string) bool { return other == body })
		l.recordReceipt(f.name, body)
	}
}

func (l *load) recordReceipt(flowName, body string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if previous, ok := l.lastReceiptAt[flowName]; ok {
		l.longestPauses[flowName] = max(l.longestPauses[flowName], time.Since(previous))
	}
	l.receipted[flowName], l.lastReceiptAt[flowName] = append(l.receipted[flowName], body), time.Now()
}

func subscribeFrame(destination string) stompclient.Frame {
	headers := []string{"ack", "client-individual", "prefetch-count", "200"}
	if strings.HasPrefix(destination, "/topic") {
		headers = append(headers, "durable", "true")
	}
	return rig.Subscribe("s", destination, headers...)
}

func (l *load) startConsumer(firstNode int, destination string) {
	l.consumers.Go(func() {
		l.failOver(l.consumerCtx, firstNode, func(conn *stompclient.Conn) { l.consume(conn, destination) })
	})
}

// consume receives and acknowledges messages until conn fails or consumerLifetime has passed.
func (l *load) consume(conn *stompclient.Conn, destination string) {
	if conn.Send(subscribeFrame(destination)) != nil {
		return
	}
	for deadline := time.Now().Add(consumerLifetime); time.Now().Before(deadline); {
		f, err := conn.Read(time.Until(deadline))
		if err != nil || f.Command != "MESSAGE" {
			return
		}
		isRedelivered := f.Get("redelivered") == "true"
		isWithheld := !isRedelivered && rand.IntN(withholdOneIn) == 0
		l.recordDelivery(destination, f, isRedelivered, !isWithheld)
		switch id := f.Get("ack"); {
		case isWithheld:
		case destination == "/queue/inbox":
			err = sendAll(conn, stompclient.New("BEGIN", "transaction", id), rig.Send("/queue/outbox", f.Body, "transaction", id),
				stompclient.New("ACK", "id", id, "transaction", id), stompclient.New("COMMIT", "transaction", id))
		default:
			err = conn.Send(stompclient.New("ACK", "id", id))
		}
		if err != nil {
			return
		}
	}
}

func (l *load) recordDelivery(destination string, f stompclient.Frame, isRedelivered, isAcked bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isRedelivered {
		l.redeliveries++
	} else {
		// A producer that sends a message again stores a second message, which has another sequence.
		l.unflagged[fmt.Sprintf("%s in %s with sequence %s", f.Body, destination, f.Get("x-seq"))]++
	}
	if l.acked[destination] == nil {
		l.acked[destination] = map[string]bool{}
	}
	if isAcked {
		l.acked[destination][string(f.Body)] = true
	}
}

// waitForReceipts waits until every flow has received receipts for messages that it had not sent yet.
func (l *load) waitForReceipts(t *testing.T) {
	t.Helper()
	for _, f := range flows {
		want := l.receiptCount(f) + 2*maxUnconfirmed
		poll.True(t, "the flow "+f.name+" gets no receipts", func() bool { return l.receiptCount(f) >= want })
	}
}

func (l *load) receiptCount(f flow) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.receipted[f.name])
}

// takeLongestPause returns the longest time that a flow has waited for a receipt since the previous call.
func (l *load) takeLongestPause() (pause time.Duration, flowName string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, flowPause := range l.longestPauses {
		if flowPause > pause {
			pause, flowName = flowPause, name
		}
	}
	clear(l.longestPauses)
	return pause.Round(time.Millisecond), flowName
}

// expectResumed waits for new receipts, and fails the test if a flow was interrupted for longer than limit.
func (l *load) expectResumed(t *testing.T, event string, limit time.Duration) {
	t.Helper()
	l.waitForReceipts(t)
	pause, flowName := l.takeLongestPause()
	t.Logf("%s %s: longest pause %v (%s)", time.Now().UTC().Format("15:04:05.000"), event, pause, flowName)
	if pause > limit {
		t.Errorf("%s: the flow %s got no receipt for %v, want at most %v", event, flowName, pause, limit)
	}
}

// finish stops the producers. It fails the test if a receipted message is lost, a transaction is incomplete, or a
// message was delivered again without redelivered:true.
func (l *load) finish(t *testing.T) {
	t.Helper()
	l.stopProducers()
	l.producers.Wait()
	l.startConsumer(0, "/queue/backlog")
	err := l.checkComplete()
	for lastProgressAt := time.Now(); err != nil && time.Since(lastProgressAt) < maxStall; {
		time.Sleep(time.Second) // The check blocks the consumers, so it must not run as often as poll would run it.
		previousText := err.Error()
		if err = l.checkComplete(); err != nil && err.Error() != previousText {
			lastProgressAt = time.Now()
		}
	}
	if err != nil {
		t.Error(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for message, count := range l.unflagged {
		if count > 1 {
			t.Errorf("%s was delivered %d times without redelivered:true", message, count)
		}
	}
	receiptCount := 0
	for _, bodies := range l.receipted {
		receiptCount += len(bodies)
	}
	t.Logf("%d receipts, %d redeliveries", receiptCount, l.redeliveries)
}

// checkComplete returns an error unless every output of a flow has acknowledged the flow's receipted messages. A
// message that one output has acknowledged must also be acknowledged by all the others.
func (l *load) checkComplete() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range flows {
		want := slices.Clone(l.receipted[f.name])
		for _, output := range f.outputs {
			want = slices.AppendSeq(want, maps.Keys(l.acked[output]))
		}
		for _, output := range f.outputs {
			missing := slices.DeleteFunc(slices.Clone(want), func(body string) bool { return l.acked[output][body] })
			if len(missing) > 0 {
				err = errors.Join(err, fmt.Errorf("%s lacks %d messages, such as %q", output, len(missing), missing[:min(len(missing), 20)]))
			}
		}
	}
	return err
}

func sendAll(conn *stompclient.Conn, frames ...stompclient.Frame) error {
	for _, f := range frames {
		if err := conn.Send(f); err != nil {
			return err
		}
	}
	return nil
}
