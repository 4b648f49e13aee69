package external_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// maxInFlight is the maximum number of SENDs for which a producer may be awaiting a RECEIPT.
const maxInFlight = 40

// queueLoad runs producers and consumers on one queue and records what they observe.
type queueLoad struct {
	queue string
	stop  atomic.Bool // tells the producers to stop
	wg    sync.WaitGroup

	receiptCount atomic.Int64

	mu                 sync.Mutex
	receiptedBodies    map[string]bool     // guarded by mu; bodies whose RECEIPT has arrived
	seqByBody          map[string]uint64   // guarded by mu; stream sequence of each delivered body
	isClosingConsumers bool                // guarded by mu; the test is closing the consumers' connections
	errs               []error             // guarded by mu
	lastReceiptAt      time.Time           // guarded by mu
	longestReceiptGap  time.Duration       // guarded by mu; the longest time between two RECEIPTs
	consumerConns      []*stompclient.Conn // guarded by mu
	sentByProducer     map[string]int      // guarded by mu; number of messages sent by each finished producer
	redeliveryCount    int                 // guarded by mu
}

func newQueueLoad(queue string) *queueLoad {
	return &queueLoad{queue: queue, receiptedBodies: map[string]bool{}, seqByBody: map[string]uint64{}, sentByProducer: map[string]int{}, lastReceiptAt: time.Now()}
}

func (l *queueLoad) recordError(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.errs) < 10 {
		l.errs = append(l.errs, fmt.Errorf(format, args...))
	}
}

// startProducer starts a producer that sends with receipts until l.stop is set, and then waits for the remaining
// receipts.
func (l *queueLoad) startProducer(t *testing.T, srv *testserver.Server, name string) {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr)
	l.wg.Go(func() {
		n, pendingReceiptCount := 0, 0
		for {
			for ; pendingReceiptCount < maxInFlight && !l.stop.Load(); pendingReceiptCount++ {
				n++
				body := name + ":" + strconv.Itoa(n)
				if err := c.Send(rig.Send(l.queue, body, "receipt", body)); err != nil {
					l.recordError("producer %s: %w", name, err)
					return
				}
			}
			if pendingReceiptCount == 0 {
				break
			}
			f, err := c.Read(poll.Timeout)
			if err != nil || f.Command != "RECEIPT" {
				l.recordError("producer %s: got %s (%w), want a RECEIPT", name, f, err)
				return
			}
			pendingReceiptCount--
			l.recordReceipt(f.Get("receipt-id"))
		}
		l.mu.Lock()
		l.sentByProducer[name] = n
		l.mu.Unlock()
	})
}

func (l *queueLoad) recordReceipt(body string) {
	l.receiptCount.Add(1)
	now := time.Now()
	l.mu.Lock()
	l.receiptedBodies[body] = true
	l.longestReceiptGap = max(l.longestReceiptGap, now.Sub(l.lastReceiptAt))
	l.lastReceiptAt = now
	l.mu.Unlock()
}

// startConsumer starts a consumer that acks every message.
func (l *queueLoad) startConsumer(t *testing.T, srv *testserver.Server) {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Subscribe("s", l.queue, "ack", "client-individual"))
	l.mu.Lock()
	l.consumerConns = append(l.consumerConns, c.Conn)
	l.mu.Unlock()
	l.wg.Go(func() {
		for {
			f, err := c.Read(2 * poll.Timeout)
			if err != nil && l.isFinished() {
				return
			}
			if err != nil || f.Command != "MESSAGE" {
				l.recordError("consumer: got %s (%w), want a MESSAGE", f, err)
				return
			}
			l.recordDelivery(f)
			if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
				if !l.isFinished() {
					l.recordError("consumer: %w", err)
				}
				return
			}
		}
	})
}

// isFinished reports whether the load has ended and the test is closing the consumers' connections.
func (l *queueLoad) isFinished() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isClosingConsumers
}

func (l *queueLoad) recordDelivery(f stompclient.Frame) {
	seq, err := strconv.ParseUint(f.Get("x-seq"), 10, 64)
	if err != nil {
		l.recordError("x-seq of %s: %w", f, err)
		return
	}
	body := string(f.Body)
	l.mu.Lock()
	previousSeq, seen := l.seqByBody[body]
	l.seqByBody[body] = seq
	if seen {
		l.redeliveryCount++
	}
	l.mu.Unlock()
	switch {
	case seen && previousSeq != seq:
		l.recordError("%s is stored twice: as %d and %d", body, previousSeq, seq)
	case seen && f.Get("redelivered") != "true":
		l.recordError("%s was delivered again without redelivered:true", body)
	}
}

// waitForReceipts waits until the producers have received n more receipts.
func (l *queueLoad) waitForReceipts(t *testing.T, n int64) {
	t.Helper()
	want := l.receiptCount.Load() + n
	poll.Until(t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err := errors.Join(l.errs...); err != nil {
			t.Fatal(err)
		}
		if got := l.receiptCount.Load(); got < want {
			return fmt.Errorf("%d receipts, want %d", got, want)
		}
		return nil
	})
}

// finish stops the load. It fails the test if a message was lost, stored twice, or redelivered without
// redelivered:true.
func (l *queueLoad) finish(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	l.stop.Store(true)
	poll.Until(t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err := errors.Join(l.errs...); err != nil {
			t.Fatal(err)
		}
		// Compare the counts first: if fewer messages were delivered than confirmed, some are certainly missing.
		// Checking each body on every poll would hold l.mu for so long that the consumers would slow down.
		if len(l.seqByBody) < len(l.receiptedBodies) {
			return fmt.Errorf("%d of %d receipted messages were delivered", len(l.seqByBody), len(l.receiptedBodies))
		}
		missingCount := 0
		for body := range l.receiptedBodies {
			if _, ok := l.seqByBody[body]; !ok {
				missingCount++
			}
		}
		totalSent := 0
		for _, n := range l.sentByProducer {
			totalSent += n
		}
		if missingCount > 0 || len(l.sentByProducer) == 0 || totalSent != len(l.receiptedBodies) {
			return fmt.Errorf("%d of %d receipted messages were not delivered; %d were sent", missingCount, len(l.receiptedBodies), totalSent)
		}
		return nil
	})
	l.mu.Lock()
	l.isClosingConsumers = true
	for _, c := range l.consumerConns {
		_ = c.Close()
	}
	l.mu.Unlock()
	l.wg.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := errors.Join(l.errs...); err != nil {
		t.Error(err)
	}
	l.checkStoredOnce(t, js)
	t.Logf("%d receipted, %d delivered again, longest time without a receipt %v", len(l.receiptedBodies), l.redeliveryCount, l.longestReceiptGap.Round(time.Millisecond))
}

// checkStoredOnce checks that the stream stored exactly as many messages as were delivered. The caller holds l.mu.
func (l *queueLoad) checkStoredOnce(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	s, err := js.Stream(t.Context(), rig.QueueStream(strings.TrimPrefix(l.queue, "/queue/")))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := s.CachedInfo().State.LastSeq, uint64(len(l.seqByBody)); got != want {
		t.Errorf("%d messages were stored, want the %d that were sent", got, want)
	}
}

// checkOrder checks that each producer's messages were stored in the order in which they were sent.
func (l *queueLoad) checkOrder(t *testing.T) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	type storedMessage struct {
		seq    uint64
		number int
	}
	messagesByProducer := map[string][]storedMessage{}
	for body, seq := range l.seqByBody {
		name, text, _ := strings.Cut(body, ":")
		n, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		messagesByProducer[name] = append(messagesByProducer[name], storedMessage{seq, n})
	}
	for name, list := range messagesByProducer {
		slices.SortFunc(list, func(a, b storedMessage) int { return int(a.seq) - int(b.seq) })
		for i := 1; i < len(list); i++ {
			if list[i].number < list[i-1].number {
				t.Fatalf("producer %s: %d is stored before %d", name, list[i-1].number, list[i].number)
			}
		}
	}
}
