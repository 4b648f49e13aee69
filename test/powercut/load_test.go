//go:build linux

package powercut

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	queueCount        = 6
	senderCount       = 16
	messagesPerSender = 1_000
	maxInFlight       = 4     // outstanding receipts per sender
	averageBodySize   = 3_500 // in bytes
)

// A consumer collects ackBatchSize messages, acks nine tenths of them in random order, and then sleeps for
// ackBatchInterval. This spreads the consumption over several seconds.
const (
	ackBatchSize     = 50
	ackBatchInterval = 150 * time.Millisecond
)

// queueMaxBytes is the size limit of each queue. For a limit above 32 MiB, JetStream stores messages in files of 8 MiB,
// as it does in the default configuration. Files of that size are large enough to be compacted twice as their messages
// are acked.
const queueMaxBytes = "100MiB"

func queueName(i int) string { return "/queue/powercut/" + strconv.Itoa(i) }

// messageHistory records when a message was confirmed with a RECEIPT, first delivered and first acked. The fields that
// end in "At" measure time as the number of disk operations so far. They are 0 if the event has not happened.
type messageHistory struct {
	queueIndex, paddingSize                               int
	receiptedAtDiskOp, deliveredAtDiskOp, ackSentAtDiskOp uint64
	receiptTime                                           time.Time
}

// workload runs senders and consumers and records what they observe. It is safe for concurrent use.
type workload struct {
	disk              *disk
	srv               *testserver.Server
	allowedLossPeriod time.Duration // how long after its RECEIPT a power cut may still lose a message
	// If shouldBuildBacklog is set, all messages go to one queue. That queue has no consumer until sending ends, and is
	// then drained quickly.
	shouldBuildBacklog bool
	// shouldFailWrites makes all disk writes fail once half of the messages are sent.
	shouldFailWrites bool
	settingsRounds   []settingsRound // written only by changeSettings

	mu                   sync.Mutex
	messageHistories     []messageHistory // guarded by mu; indexed by message number
	sendingEndedAtDiskOp uint64           // number of disk operations when the senders finished
}

// addMessage registers a message that is about to be sent and returns its number and body.
func (l *workload) addMessage(queueIndex, paddingSize int) (number int, body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messageHistories = append(l.messageHistories, messageHistory{queueIndex: queueIndex, paddingSize: paddingSize})
	number = len(l.messageHistories) - 1
	if l.shouldFailWrites && number == senderCount*messagesPerSender/2 {
		l.disk.failWrites.Store(true)
	}
	return number, messageBody(number, paddingSize)
}

// messageBody repeats the number of a message, so that no part of the body fits another message.
func messageBody(number, paddingSize int) []byte {
	prefix := fmt.Appendf(nil, "%d|", number)
	return bytes.Repeat(prefix, 1+paddingSize/len(prefix))
}

// recordEvent stores the disk's operation count in the field that selectField returns, unless that field is already
// set.
func (l *workload) recordEvent(number int, selectField func(*messageHistory) *uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if field := selectField(&l.messageHistories[number]); *field == 0 {
		*field = l.disk.opCount.Load()
	}
}

// messageNumber returns the number at the start of body, or -1 if there is none.
func messageNumber(body []byte) int {
	number, _, _ := bytes.Cut(body, []byte("|"))
	n, err := strconv.Atoi(string(number))
	if err != nil {
		return -1
	}
	return n
}

// run generates the load. The senders start with one queue and gradually spread over all queues. Only half of the
// queues have a consumer at first. The other half get a consumer when the senders have finished. Settings change
// meanwhile.
func (l *workload) run(t *testing.T) {
	t.Helper()
	var senders, consumers sync.WaitGroup
	stop := make(chan struct{})
	startConsumers := func(firstQueueIndex int) {
		for queue := firstQueueIndex; queue < queueCount; queue += 2 {
			consumers.Go(func() {
				if err := l.consume(queue, stop); err != nil {
					t.Error(err)
				}
			})
		}
	}
	startConsumers(0)
	if !l.shouldBuildBacklog {
		consumers.Go(func() {
			if err := l.changeSettings(); err != nil {
				t.Error(err)
			}
		})
	}
	for range senderCount {
		senders.Go(func() {
			if err := l.send(); err != nil {
				t.Error(err)
			}
		})
	}
	senders.Wait()
	l.sendingEndedAtDiskOp = l.disk.opCount.Load()
	startConsumers(1)
	if l.shouldBuildBacklog {
		l.commitJournal(t, 2*time.Second)
	}
	time.Sleep(8 * time.Second) // Let the consumers work while no client sends.
	close(stop)
	consumers.Wait()
}

// commitJournal syncs an unrelated file over and over, as other queues or programs would. The rename of a compacted
// block then reaches the disk as early as it can.
func (l *workload) commitJournal(t *testing.T, duration time.Duration) {
	t.Helper()
	for start := time.Now(); time.Since(start) < duration; time.Sleep(5 * time.Millisecond) {
		f, err := os.CreateTemp(l.srv.StoreDir(), "unrelated")
		if err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
		if err != nil {
			t.Error(err)
			return
		}
	}
}

// send sends messagesPerSender messages and waits for their receipts. It stops at the first error. Half of the messages
// ask for no receipt, and count as confirmed by the next one.
func (l *workload) send() error {
	c, err := rig.Open(l.srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	var unconfirmedMessageNumbers []int
	pendingReceiptCount := 0
	for n := range messagesPerSender {
		queue := rand.IntN(1 + n*queueCount/messagesPerSender)
		if l.shouldBuildBacklog {
			queue = 1
		}
		number, body := l.addMessage(queue, rand.IntN(2*averageBodySize))
		isLast := n == messagesPerSender-1
		var headers []string
		if isLast || rand.IntN(2) == 0 {
			headers = []string{"receipt", strconv.Itoa(number)}
			pendingReceiptCount++
		}
		if err := c.Send(rig.Send(queueName(queue), body, headers...)); err != nil {
			return err
		}
		unconfirmedMessageNumbers = append(unconfirmedMessageNumbers, number)
		for ; pendingReceiptCount > maxInFlight || isLast && pendingReceiptCount > 0; pendingReceiptCount-- {
			f, err := c.Read(poll.Timeout)
			if err != nil {
				return err
			}
			confirmedCount := slices.Index(unconfirmedMessageNumbers, messageNumber([]byte(f.Get("receipt-id")))) + 1
			if f.Command != "RECEIPT" || confirmedCount == 0 {
				return fmt.Errorf("%w: %s", errNotConfirmed, f)
			}
			for _, number := range unconfirmedMessageNumbers[:confirmedCount] {
				l.recordEvent(number, func(h *messageHistory) *uint64 {
					h.receiptTime = time.Now()
					return &h.receiptedAtDiskOp
				})
			}
			unconfirmedMessageNumbers = unconfirmedMessageNumbers[confirmedCount:]
		}
	}
	return nil
}

// errNotConfirmed means that the server sent another frame instead of the expected RECEIPT.
var errNotConfirmed = errors.New("not confirmed")

// consume receives and acks the messages of a queue until stop is closed.
func (l *workload) consume(queueIndex int, stop <-chan struct{}) error {
	c, err := rig.Open(l.srv.TCPAddr)
	if err != nil {
		return err
	}
	var readerGroup sync.WaitGroup
	defer readerGroup.Wait()
	defer c.Close()
	if err := c.Send(rig.Subscribe("s", queueName(queueIndex), "ack", "client-individual", "prefetch-count", "900")); err != nil {
		return err
	}
	frames := make(chan stompclient.Frame, 1_000)
	readerGroup.Go(func() {
		defer close(frames)
		for {
			f, err := c.Read(time.Minute)
			if err != nil {
				return
			}
			l.recordEvent(messageNumber(f.Body), func(h *messageHistory) *uint64 { return &h.deliveredAtDiskOp })
			frames <- f
		}
	})
	var batch []stompclient.Frame
	for {
		select {
		case <-stop:
			return nil
		case f, ok := <-frames:
			if !ok {
				return errors.New("a consumer has lost its connection")
			}
			batch = append(batch, f)
		}
		if len(batch) < ackBatchSize {
			continue
		}
		rand.Shuffle(len(batch), func(i, j int) { batch[i], batch[j] = batch[j], batch[i] })
		for _, f := range batch[ackBatchSize/10:] {
			l.recordEvent(messageNumber(f.Body), func(h *messageHistory) *uint64 { return &h.ackSentAtDiskOp })
			if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
				return err
			}
		}
		batch = batch[:0]
		if l.shouldBuildBacklog {
			time.Sleep(ackBatchInterval / 30)
		} else {
			time.Sleep(ackBatchInterval)
		}
	}
}
