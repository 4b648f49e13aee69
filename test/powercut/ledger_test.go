//go:build linux

package powercut

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// durableAckDelay is how long after its RECEIPT a crash may still undo an ack of a durable subscription. That should be
// about a second, but the machine may be busy.
const durableAckDelay = 3 * time.Second

// mailbox is a queue or a durable subscription. It has only one sender, so its messages have ascending numbers.
type mailbox struct {
	destination string
	durableName string // empty for a queue
}

func (m mailbox) String() string { return strings.TrimSpace(m.destination + " " + m.durableName) }

func (m mailbox) subscribe(ackMode string) stompclient.Frame {
	headerPairs := []string{"ack", ackMode, "prefetch-count", "900"}
	if m.durableName != "" {
		headerPairs = append(headerPairs, "durable", "true", "x-queue-name", m.durableName)
	}
	return rig.Subscribe("s", m.destination, headerPairs...)
}

// moment is a number of disk operations. It is 0 for an event that has not happened.
type moment uint64

func (m moment) isBefore(cutPoint uint64) bool { return m > 0 && uint64(m) <= cutPoint }

// ledgerEntry records what the clients know about one message.
type ledgerEntry struct {
	size        int
	receiptedAt moment
	acks        map[mailbox]*ackHistory // has a key for each mailbox that the message was sent to
}

// ackHistory records when a message was first acked in one mailbox, and when an ack was confirmed with a RECEIPT.
type ackHistory struct {
	sentAt, confirmedAt moment
	confirmationTime    time.Time
}

// ledger records what natstomp has promised to its clients, and checks that it keeps those promises. The methods that
// record are safe for concurrent use.
type ledger struct {
	disk *disk

	mu      sync.Mutex
	entries []*ledgerEntry // guarded by mu; indexed by message number
	// undoneAckCount is the number of messages that a consumer received after their confirmed ack.
	undoneAckCount int // guarded by mu
}

// addMessage registers a message that is about to be sent, and returns its number and body.
func (l *ledger) addMessage(size int, mailboxes []mailbox) (number int, body []byte) {
	entry := &ledgerEntry{size: size, acks: map[mailbox]*ackHistory{}}
	for _, m := range mailboxes {
		entry.acks[m] = &ackHistory{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, entry)
	return len(l.entries) - 1, messageBody(len(l.entries)-1, size)
}

func (l *ledger) recordReceipt(number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries[number].receiptedAt = moment(l.disk.opCount.Load())
}

// identify returns the number of a message, or an error if no such message was sent to m.
func (l *ledger) identify(m mailbox, body []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	number := messageNumber(body)
	if number < 0 || number >= len(l.entries) || l.entries[number].acks[m] == nil ||
		!bytes.Equal(body, messageBody(number, l.entries[number].size)) {
		return 0, fmt.Errorf("%v has a damaged or foreign body of %d bytes: %.40q", m, len(body), body)
	}
	return number, nil
}

func (l *ledger) recordDelivery(m mailbox, number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.entries[number].acks[m].confirmedAt > 0 {
		l.undoneAckCount++
	}
}

// recordAck must be called before the ack is sent.
func (l *ledger) recordAck(m mailbox, number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ack := l.entries[number].acks[m]; ack.sentAt == 0 {
		ack.sentAt = moment(l.disk.opCount.Load())
	}
}

func (l *ledger) recordAckReceipt(m mailbox, number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ack := l.entries[number].acks[m]; ack.confirmedAt == 0 {
		ack.confirmedAt = moment(l.disk.opCount.Load())
		ack.confirmationTime = time.Now()
	}
}

// recordKill forgets the confirmations of the acks that a kill at the given time may undo.
func (l *ledger) recordKill(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, entry := range l.entries {
		for m, ack := range entry.acks {
			if !ack.isOldEnough(m, at) {
				ack.confirmedAt = 0
			}
		}
	}
}

// isOldEnough reports whether a confirmed ack must survive a crash at the given time.
func (a *ackHistory) isOldEnough(m mailbox, crashTime time.Time) bool {
	return m.durableName == "" || crashTime.Sub(a.confirmationTime) >= durableAckDelay
}

// verdict counts the promises that apply to a power cut, and the broken ones. A message counts once for each mailbox.
type verdict struct {
	MustSurviveCount, LostCount int // messages with a RECEIPT, but without an ack
	FinalAckCount, UndoneCount  int // acks with a RECEIPT
	// PartialCount is the number of messages that are missing although another of their queues has them.
	PartialCount int
}

// checkDiskImage starts natstomp on the disk image that a power cut leaves after cutPoint disk operations, and compares
// the content of the mailboxes with the ledger.
func (l *ledger) checkDiskImage(t *testing.T, cutPoint uint64, diskImage []byte, mailboxes []mailbox, args []string) verdict {
	t.Helper()
	file := writeImage(t, natstest.StoreDir(t), diskImage)
	defer os.Remove(file)
	dir, unmount := rig.Mount(t, file)
	defer unmount()
	srv, err := launch(t, dir, append(args, "--queues-max-bytes", queueMaxBytes)...)
	if !t.Failed() {
		defer keepIfFailed(t, diskImage, srv)
	}
	if err != nil {
		t.Errorf("cut after %d operations: %v", cutPoint, err)
		return verdict{}
	}
	defer srv.Kill()
	if rig.Metric(t, srv.AdminAddr, `natstomp_warnings{kind="damaged_file"}`) != "0" {
		t.Errorf("cut after %d operations: a torn write counts as damage:\n%s", cutPoint, srv.Log())
	}
	found := map[mailbox][]int{}
	for _, m := range mailboxes {
		found[m] = l.readMailbox(t, srv, cutPoint, m)
	}
	v, examples := l.judge(cutPoint, found)
	if len(examples) > 0 {
		t.Errorf("cut after %d operations: %+v, such as:\n%s", cutPoint, v, strings.Join(examples[:min(len(examples), 5)], "\n"))
	}
	return v
}

// readMailbox returns the numbers of the messages in m, in ascending order.
func (l *ledger) readMailbox(t *testing.T, srv *testserver.Server, cutPoint uint64, m mailbox) (numbers []int) {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr)
	defer c.Close()
	c.SendFrame(m.subscribe("auto"))
	c.Publish(m.destination, "end")
	for f := c.ExpectFrame("MESSAGE"); string(f.Body) != "end"; f = c.ExpectFrame("MESSAGE") {
		if number, err := l.identify(m, f.Body); err != nil {
			t.Errorf("cut after %d operations: %v", cutPoint, err)
		} else {
			numbers = append(numbers, number)
		}
	}
	sorted := slices.Compact(slices.Sorted(slices.Values(numbers)))
	if !slices.Equal(numbers, sorted) {
		t.Errorf("cut after %d operations: %v has messages twice or out of order: %v", cutPoint, m, numbers)
	}
	return sorted
}

// judge compares the messages that were found after a power cut with the ledger. It describes each broken promise.
func (l *ledger) judge(cutPoint uint64, found map[mailbox][]int) (v verdict, broken []string) {
	cutTime := l.disk.timeOfCut(cutPoint)
	for number, entry := range l.entries {
		isInMailbox, isInAnyQueue := map[mailbox]bool{}, false
		for m := range entry.acks {
			_, isInMailbox[m] = slices.BinarySearch(found[m], number)
			isInAnyQueue = isInAnyQueue || isInMailbox[m] && m.durableName == ""
		}
		for m, ack := range entry.acks {
			switch {
			case ack.confirmedAt.isBefore(cutPoint) && ack.isOldEnough(m, cutTime):
				v.FinalAckCount++
				if isInMailbox[m] {
					v.UndoneCount++
					broken = append(broken, fmt.Sprintf("%v has %d, whose ack was confirmed at %d", m, number, ack.confirmedAt))
				}
			case ack.sentAt.isBefore(cutPoint): // The ack may or may not have taken effect.
			case entry.receiptedAt.isBefore(cutPoint):
				v.MustSurviveCount++
				if !isInMailbox[m] {
					v.LostCount++
					broken = append(broken, fmt.Sprintf("%v has lost %d, which was confirmed at %d", m, number, entry.receiptedAt))
				}
			case isInAnyQueue && !isInMailbox[m]:
				v.PartialCount++
				broken = append(broken, fmt.Sprintf("%v lacks %d, which another queue has", m, number))
			}
		}
	}
	return v, broken
}
