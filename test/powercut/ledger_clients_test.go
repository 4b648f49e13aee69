//go:build linux

package powercut

import (
	"math/rand/v2"
	"net"
	"net/http"
	"path"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// session is a connection that records its SENDs and acks in a ledger.
type session struct {
	*stompclient.Conn
	srv      *testserver.Server
	ledger   *ledger
	isKilled *atomic.Bool        // set just before the server is killed
	unread   []stompclient.Frame // MESSAGEs that arrived during the wait for a RECEIPT
}

// client uses a session until it fails, which it does when the server is killed.
type client func(*session) error

// write sends frames in one write.
func (s *session) write(frames ...stompclient.Frame) error {
	var data []byte
	for _, f := range frames {
		data = append(data, f.Encode(s.Version())...)
	}
	return s.Write(data)
}

// awaitReceipt returns the ID of the next RECEIPT.
func (s *session) awaitReceipt() (string, error) {
	for {
		f, err := s.Expect("RECEIPT", poll.Timeout)
		if f.Command != "MESSAGE" {
			return f.Get("receipt-id"), err
		}
		s.unread = append(s.unread, f)
	}
}

// confirm sends frames, and waits for a RECEIPT for the last one.
func (s *session) confirm(frames ...stompclient.Frame) error {
	last := &frames[len(frames)-1]
	last.Headers = append(last.Headers, stompclient.Header{Name: "receipt", Value: "confirmed"})
	if err := s.write(frames...); err != nil {
		return err
	}
	_, err := s.awaitReceipt()
	return err
}

// target is the destination of a SEND, and the mailboxes that it leads to.
type target struct {
	destination string
	mailboxes   []mailbox
}

func queueTarget(queue mailbox) target { return target{queue.destination, []mailbox{queue}} }

// sender sends bursts of messages, each with a receipt, and waits for those receipts.
type sender struct {
	targets      []target // Each message goes to a random one.
	chooseSize   func() int
	maxBurstSize int
	maxPause     time.Duration // after each burst
}

func (p sender) run(s *session) error {
	for {
		if _, err := p.sendBurst(s); err != nil {
			return err
		}
		time.Sleep(rand.N(p.maxPause))
	}
}

// sendBurst returns the number of the last message.
func (p sender) sendBurst(s *session) (lastNumber int, _ error) {
	frames := make([]stompclient.Frame, 1+rand.IntN(p.maxBurstSize))
	for i := range frames {
		to := p.targets[rand.IntN(len(p.targets))]
		number, body := s.ledger.addMessage(p.chooseSize(), to.mailboxes)
		frames[i] = rig.Send(to.destination, body, "receipt", strconv.Itoa(number))
		lastNumber = number
	}
	if err := s.write(frames...); err != nil {
		return 0, err
	}
	for range frames {
		id, err := s.awaitReceipt()
		if err != nil {
			return 0, err
		}
		s.ledger.recordReceipt(messageNumber([]byte(id)))
	}
	return lastNumber, nil
}

// ackKind is a way to ack messages. All but plainAck end with a RECEIPT.
type ackKind int

const (
	plainAck ackKind = iota
	confirmedAck
	cumulativeAck // one ACK for several messages
	transactedAck // several ACKs in a transaction
	forwardingAck // several ACKs and a SEND in a transaction
	ackKindCount
)

// consumer receives and acks the messages of a mailbox.
type consumer struct {
	mailbox mailbox
	kind    ackKind
	// keepsSome makes it leave some messages unacked forever, so that later acks leave gaps. It must not be combined
	// with cumulativeAck.
	keepsSome bool
	maxDelay  time.Duration // before each ack
}

func (c consumer) run(s *session) error {
	err := c.subscribe(s)
	for err == nil {
		_, err = c.consumeBatch(s)
	}
	return err
}

func (c consumer) subscribe(s *session) error {
	if c.kind == cumulativeAck {
		return s.confirm(c.mailbox.subscribe("client"))
	}
	return s.confirm(c.mailbox.subscribe("client-individual"))
}

// consumeBatch waits for at least one message, and acks as many as its kind of ack covers. It returns the highest
// number that it has acked, or -1.
func (c consumer) consumeBatch(s *session) (lastNumber int, _ error) {
	if len(s.unread) == 0 {
		f, err := s.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			return -1, err
		}
		s.unread = append(s.unread, f)
	}
	batch := s.unread[:1]
	if c.kind != plainAck && c.kind != confirmedAck {
		batch = s.unread[:min(len(s.unread), 10)]
	}
	s.unread = s.unread[len(batch):]
	time.Sleep(rand.N(c.maxDelay))
	if s.isKilled.Load() { // An ack that cannot arrive must not excuse the loss of its message.
		return -1, net.ErrClosed
	}
	var numbers []int
	var ackIDs []string
	for _, f := range batch {
		number, err := s.ledger.identify(c.mailbox, f.Body)
		if err != nil {
			return -1, err
		}
		s.ledger.recordDelivery(c.mailbox, number)
		if !c.keepsSome || number%20 != 0 {
			s.ledger.recordAck(c.mailbox, number)
			numbers = append(numbers, number)
			ackIDs = append(ackIDs, f.Get("ack"))
		}
	}
	if len(numbers) == 0 {
		return -1, nil
	}
	lastNumber = numbers[len(numbers)-1]
	if c.kind == plainAck {
		return lastNumber, s.write(c.ackFrames(ackIDs)...)
	}
	if err := s.confirm(c.ackFrames(ackIDs)...); err != nil {
		return -1, err
	}
	for _, number := range numbers {
		s.ledger.recordAckReceipt(c.mailbox, number)
	}
	return lastNumber, nil
}

func (c consumer) ackFrames(ackIDs []string) []stompclient.Frame {
	if c.kind != transactedAck && c.kind != forwardingAck {
		return []stompclient.Frame{rig.Frame("ACK", "id", ackIDs[len(ackIDs)-1])}
	}
	frames := []stompclient.Frame{rig.Frame("BEGIN", "transaction", "t")}
	for _, id := range ackIDs {
		frames = append(frames, rig.Frame("ACK", "id", id, "transaction", "t"))
	}
	if c.kind == forwardingAck {
		frames = append(frames, rig.Send("/queue/results", "result", "transaction", "t"))
	}
	return append(frames, rig.Frame("COMMIT", "transaction", "t"))
}

// takeTurns returns a client that acks a queue's messages only after their RECEIPTs, and sends more only when the queue
// is empty. With recreatesQueue, it also deletes the empty queue, so that sequences and file names are used again.
func takeTurns(p sender, c consumer, recreatesQueue bool) client {
	return func(s *session) error {
		err := c.subscribe(s)
		for err == nil {
			var lastSent int
			lastSent, err = p.sendBurst(s)
			for lastAcked := -1; lastAcked != lastSent && err == nil; {
				lastAcked, err = c.consumeBatch(s)
			}
			if recreatesQueue && err == nil {
				err = c.recreateQueue(s)
			}
		}
		return err
	}
}

func (c consumer) recreateQueue(s *session) error {
	if err := s.confirm(rig.Frame("UNSUBSCRIBE", "id", "s")); err != nil {
		return err
	}
	if err := callAdminAPI(s.srv, http.MethodDelete, "queues/"+path.Base(c.mailbox.destination), ""); err != nil {
		return err
	}
	return c.subscribe(s)
}
