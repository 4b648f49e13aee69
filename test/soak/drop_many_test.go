package soak_test

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
	"github.com/natstomp/natstomp/test/tier"
)

const (
	massDropConsumers = 30
	massDropMessages  = 6_000
)

// TestDropManyAtOnce disconnects 30 consumers of one queue at the same time, while a producer is still sending. Each
// consumer has a prefetch of 1,000 messages. The test checks that the remaining consumer receives all their unacked
// messages, flagged as redelivered, before the JetStream ack wait expires.
//
// The order is not checked, because a requeued message may go to another consumer that is about to disconnect.
func TestDropManyAtOnce(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	const queue = "/queue/drop/many"
	producer := rig.Connect(t, srv.TCPAddr)
	fillQueue(t, producer, queue, massDropMessages/2, 100)
	deliveries := &massDropLog{victimsByMessage: map[int][]int{}}
	victims := make([]*droppedConsumer, massDropConsumers)
	for i := range victims {
		victims[i] = &droppedConsumer{conn: rig.Connect(t, srv.TCPAddr), ackMode: []string{"client", "client-individual"}[i%2], received: map[int]bool{}, acked: map[int]bool{}}
		victims[i].conn.SendFrameWithReceipt(rig.Subscribe("v", queue, "ack", victims[i].ackMode, "prefetch-count", fmt.Sprint(pullSize)))
	}
	survivor := rig.Connect(t, srv.TCPAddr)
	var group errorGroup
	group.start(func() error {
		for n := massDropMessages/2 + 1; n <= massDropMessages; n++ {
			if err := producer.Send(rig.Send(queue, payload(100, 0, n))); err != nil {
				return err
			}
		}
		return nil
	})
	for i, v := range victims {
		group.start(func() error { return deliveries.readThenReset(i, v) })
	}
	survivor.SendFrameWithReceipt(rig.Subscribe("r", queue, "ack", "client-individual", "prefetch-count", "1000"))
	if err := deliveries.consumeAll(survivor.Conn); err != nil {
		t.Error(err)
	}
	if err := group.wait(); err != nil {
		t.Error(err)
	}
	if err := deliveries.checkRedeliveredFlags(); err != nil {
		t.Error(err)
	}
}

// massDropLog records the messages that the dropped consumers and the surviving consumer received.
type massDropLog struct {
	mu                 sync.Mutex
	victimsByMessage   map[int][]int      // Guarded by mu. Maps a message number to the indexes of the victims that received it.
	survivorDeliveries []survivorDelivery // owned by consumeAll until it returns
}

type survivorDelivery struct {
	number      int
	redelivered bool
}

// readThenReset reads up to 3*i messages as v, the consumer with index i, and then resets its connection.
func (l *massDropLog) readThenReset(i int, v *droppedConsumer) error {
	for range i * 3 {
		f, err := v.conn.Expect("MESSAGE", 500*time.Millisecond)
		var timeout net.Error
		if errors.As(err, &timeout) && timeout.Timeout() {
			break // The other consumers received all messages.
		}
		if err != nil {
			return fmt.Errorf("victim %d: %w", i, err)
		}
		number := v.recordMessage(f)
		l.mu.Lock()
		l.victimsByMessage[number] = append(l.victimsByMessage[number], i)
		l.mu.Unlock()
	}
	return v.conn.Reset()
}

// consumeAll reads and acks messages as the surviving consumer until it has received all of them.
func (l *massDropLog) consumeAll(c *stompclient.Conn) error {
	seen := map[int]bool{}
	for len(seen) < massDropMessages {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			return fmt.Errorf("after %d of %d messages: %w", len(seen), massDropMessages, err)
		}
		_, number, err := parsePayload(f.Body)
		if err != nil {
			return err
		}
		if seen[number] {
			return fmt.Errorf("message %d came twice although it was acknowledged", number)
		}
		seen[number] = true
		l.survivorDeliveries = append(l.survivorDeliveries, survivorDelivery{number, f.Get("redelivered") == "true"})
		if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
			return err
		}
	}
	return nil
}

// checkRedeliveredFlags checks that every message that a victim had received was flagged when it was redelivered.
func (l *massDropLog) checkRedeliveredFlags() error {
	requeued := 0
	for _, r := range l.survivorDeliveries {
		receivers := l.victimsByMessage[r.number]
		if len(receivers) > 0 && !r.redelivered {
			return fmt.Errorf("message %d had been delivered to victims %v and came without redelivered:true", r.number, receivers)
		}
		requeued += len(receivers)
	}
	if requeued == 0 {
		return errors.New("the victims received no messages, so the test proves nothing")
	}
	return nil
}
