package cluster_test

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const (
	ledgerQueueCount = 24
	// maxJournaledBody is the size up to which the Raft entry of a body still fits in the journal's limit of 64 KiB.
	maxJournaledBody = 60 << 10
	// Each body starts with idPrefix and a random text, which together are the idBytes bytes of its ID.
	idPrefix = "ledger:"
	idBytes  = len(idPrefix) + 26
)

func ledgerQueue(number int) string { return fmt.Sprint("/queue/ledger-", number%ledgerQueueCount) }

// ledger runs the clients of TestPowerCutsOfAllNodes, and records what the cluster has promised them. A client does not
// reconnect.
type ledger struct {
	clients sync.WaitGroup

	mu           sync.Mutex
	messages     map[string]*ledgerMessage // by ID
	transactions [][2]*ledgerMessage
	cutCount     int
	// receiptedCount and journaledBytes describe the receipted messages. The latter omits those above maxJournaledBody.
	receiptedCount, journaledBytes int
	wrongDeliveries                []error
}

type ledgerMessage struct {
	id          string
	size        int
	checksum    uint32
	isReceipted bool
	isDelivered bool // A receiver has got the message, and has sent or will send an ACK.
	isAcked     bool // An ACK has its receipt.
	// cutsBeforeAck is the number of power cuts before the first such receipt.
	cutsBeforeAck int
}

// smallBodySize returns a size of up to 1 KiB, and sometimes one that is too large for the journal.
func smallBodySize() int {
	if rand.IntN(40) == 0 {
		return 64<<10 + rand.IntN(32<<10)
	}
	return rand.IntN(1 << 10)
}

// largeBodySize returns a size that fills the journal quickly.
func largeBodySize() int { return rand.IntN(maxJournaledBody) }

// startClients starts a sender for each queue, and spreads them over the addresses. Every sixth one uses transactions.
// Every fourth queue builds up a backlog, and the others get a receiver. The clients end with ctx, or with their node.
func (l *ledger) startClients(ctx context.Context, addresses []string, bodySize func() int) {
	for queue := range ledgerQueueCount {
		l.startClient(ctx, addresses[rand.IntN(len(addresses))], func(conn *stompclient.Conn) error {
			if queue%6 == 0 {
				return l.commit(conn, queue, bodySize())
			}
			return l.send(conn, queue, bodySize())
		})
		if queue%4 != 3 {
			l.startReceiver(ctx, addresses[rand.IntN(len(addresses))], queue)
		}
	}
}

// startClient calls use again and again with one connection, until it fails.
func (l *ledger) startClient(ctx context.Context, address string, use func(*stompclient.Conn) error) {
	l.clients.Go(func() {
		conn, err := rig.Open(address)
		if err != nil {
			return
		}
		defer conn.Close()
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		defer stop()
		for err == nil {
			err = use(conn)
		}
	})
}

// sendToEachQueue returns nil if each queue has confirmed a new message.
func (l *ledger) sendToEachQueue(address string) error {
	var senders errgroup.Group
	for queue := range ledgerQueueCount {
		senders.Go(func() error {
			conn, err := rig.Open(address)
			if err != nil {
				return err
			}
			defer conn.Close()
			return l.send(conn, queue, 0)
		})
	}
	return senders.Wait()
}

func (l *ledger) send(conn *stompclient.Conn, queue, size int) error {
	message, body := l.newMessage(size)
	return l.confirm(conn, rig.Send(ledgerQueue(queue), body), message)
}

// commit sends one message to queue, and one to a queue of another sender, in one transaction.
func (l *ledger) commit(conn *stompclient.Conn, queue, size int) error {
	first, firstBody := l.newMessage(size)
	second, secondBody := l.newMessage(size)
	l.mu.Lock()
	l.transactions = append(l.transactions, [2]*ledgerMessage{first, second})
	l.mu.Unlock()
	return errors.Join(
		conn.Send(stompclient.New("BEGIN", "transaction", "t")),
		conn.Send(rig.Send(ledgerQueue(queue), firstBody, "transaction", "t")),
		conn.Send(rig.Send(ledgerQueue(queue+1), secondBody, "transaction", "t")),
		l.confirm(conn, stompclient.New("COMMIT", "transaction", "t"), first, second),
	)
}

// newMessage returns a message with size random bytes after its ID. Raft cannot compress them.
func (l *ledger) newMessage(size int) (_ *ledgerMessage, body []byte) {
	id := idPrefix + cryptorand.Text()
	body = append([]byte(id), make([]byte, size)...)
	_, _ = cryptorand.Read(body[len(id):]) // It never fails.
	message := &ledgerMessage{id: id, size: len(body), checksum: crc32.ChecksumIEEE(body)}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messages[id] = message
	return message, body
}

// confirm sends a frame, whose receipt covers the given messages.
func (l *ledger) confirm(conn *stompclient.Conn, frame stompclient.Frame, messages ...*ledgerMessage) error {
	if err := conn.Confirm(frame, maxStall); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, message := range messages {
		message.isReceipted = true
		l.receiptedCount++
		if message.size <= maxJournaledBody {
			l.journaledBytes += message.size
		}
	}
	return nil
}

// startReceiver starts a client that acks each message of a queue, and asks for a receipt.
func (l *ledger) startReceiver(ctx context.Context, address string, queue int) {
	l.startClient(ctx, address, func(conn *stompclient.Conn) error {
		err := conn.Send(rig.Subscribe("s", ledgerQueue(queue), "ack", "client-individual", "prefetch-count", "100"))
		for err == nil {
			var frame stompclient.Frame
			frame, err = conn.Read(time.Hour)
			switch frame.Command {
			case "MESSAGE":
				id := l.recordDelivery(frame.Body)
				err = conn.Send(stompclient.New("ACK", "id", frame.Get("ack"), "receipt", id))
			case "RECEIPT":
				l.recordAck(frame.Get("receipt-id"))
			}
		}
		return err
	})
}

func (l *ledger) recordDelivery(body []byte) (id string) {
	id = string(body[:min(len(body), idBytes)])
	l.mu.Lock()
	defer l.mu.Unlock()
	switch message := l.messages[id]; {
	case message == nil || message.checksum != crc32.ChecksumIEEE(body):
		l.wrongDeliveries = append(l.wrongDeliveries, fmt.Errorf("no client has sent the body that starts with %q", id))
	// Without a cut in between, the second copy may have been in flight before the ACK.
	case message.isAcked && message.cutsBeforeAck < l.cutCount:
		l.wrongDeliveries = append(l.wrongDeliveries,
			fmt.Errorf("%s is back after cut %d, but was acked before cut %d", id, l.cutCount, message.cutsBeforeAck+1))
	default:
		message.isDelivered = true
	}
	return id
}

func (l *ledger) recordAck(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if message := l.messages[id]; message != nil && !message.isAcked {
		message.isAcked = true
		message.cutsBeforeAck = l.cutCount
	}
}

// progress returns receiptedCount and journaledBytes.
func (l *ledger) progress() (count, size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.receiptedCount, l.journaledBytes
}

// owedIDs returns the IDs of the receipted messages that no receiver has got yet.
func (l *ledger) owedIDs() (ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, message := range l.messages {
		if message.isReceipted && !message.isDelivered {
			ids = append(ids, id)
		}
	}
	return ids
}

// checkPromises returns an error if the cluster has broken a promise. The queues must be empty, and the clients gone.
func (l *ledger) checkPromises() (err error) {
	if lost := l.owedIDs(); len(lost) > 0 {
		err = fmt.Errorf("%d receipted messages are lost, such as %s", len(lost), lost[0])
	}
	if count := len(l.wrongDeliveries); count > 0 {
		err = errors.Join(err, fmt.Errorf("%d deliveries are wrong, such as: %w", count, l.wrongDeliveries[0]))
	}
	var halves []string
	for _, pair := range l.transactions {
		if pair[0].isDelivered != pair[1].isDelivered {
			halves = append(halves, pair[0].id+" and "+pair[1].id)
		}
	}
	if len(halves) > 0 {
		err = errors.Join(err, fmt.Errorf("%d transactions are half applied, such as %s", len(halves), halves[0]))
	}
	return err
}

// summary describes how much the ledger has checked. The clients must be gone.
func (l *ledger) summary() string {
	ackCount := 0
	for _, message := range l.messages {
		if message.isAcked && message.cutsBeforeAck < l.cutCount {
			ackCount++
		}
	}
	return fmt.Sprintf("%d cuts, %d receipted messages (%d MiB for the journal), %d confirmed acks before a cut, %d COMMITs",
		l.cutCount, l.receiptedCount, l.journaledBytes>>20, ackCount, len(l.transactions))
}
