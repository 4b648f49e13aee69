package soak_test

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	droppedConsumerCount = 30
	massDropMessageCount = 6_000
)

// TestDropManyAtOnce disconnects 30 consumers of one queue at the same time, while a producer is still sending. Each
// consumer has a prefetch of 1,000 messages. One consumer stays connected and must receive all their unacked messages,
// flagged as redelivered. The messages must arrive before JetStream's ack timeout expires.
//
// The order is not checked, because a requeued message may go to another consumer that is about to disconnect.
func TestDropManyAtOnce(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	const queue = "/queue/drop/many"
	producer := rig.Connect(t, srv.TCPAddr)
	fillQueue(t, producer, queue, massDropMessageCount/2, 100)
	deliveries := &massDropDeliveryLog{droppedConsumersByMessage: map[int][]int{}}
	droppedConsumers := make([]*droppedConsumer, droppedConsumerCount)
	for i := range droppedConsumers {
		droppedConsumers[i] = &droppedConsumer{conn: rig.Connect(t, srv.TCPAddr), ackMode: []string{"client", "client-individual"}[i%2], receivedNumbers: map[int]bool{}, ackedNumbers: map[int]bool{}}
		droppedConsumers[i].conn.SendFrameWithReceipt(rig.Subscribe("v", queue, "ack", droppedConsumers[i].ackMode, "prefetch-count", fmt.Sprint(dropTestMessageCount)))
	}
	survivingConsumer := rig.Connect(t, srv.TCPAddr)
	var group errorGroup
	group.start(func() error {
		for n := massDropMessageCount/2 + 1; n <= massDropMessageCount; n++ {
			if err := producer.Send(rig.Send(queue, makeNumberedPayload(100, n))); err != nil {
				return err
			}
		}
		return nil
	})
	for i, v := range droppedConsumers {
		group.start(func() error { return deliveries.readThenReset(i, v) })
	}
	survivingConsumer.SendFrameWithReceipt(rig.Subscribe("r", queue, "ack", "client-individual", "prefetch-count", "1000"))
	if err := deliveries.consumeAll(survivingConsumer.Conn); err != nil {
		t.Error(err)
	}
	if err := group.wait(); err != nil {
		t.Error(err)
	}
	if err := deliveries.checkRedeliveredFlags(); err != nil {
		t.Error(err)
	}
}

// massDropDeliveryLog records the messages that the dropped consumers and the surviving consumer received.
type massDropDeliveryLog struct {
	mu sync.Mutex
	// droppedConsumersByMessage maps each message number to the indexes of the dropped consumers that received the
	// message. It is guarded by mu.
	droppedConsumersByMessage map[int][]int
	survivorDeliveries        []survivingConsumerDelivery // owned by consumeAll until it returns
}

type survivingConsumerDelivery struct {
	number      int
	redelivered bool
}

// readThenReset lets the consumer v read up to 3*i messages, and then closes its connection with a TCP reset. i is the
// index of the consumer.
func (l *massDropDeliveryLog) readThenReset(i int, v *droppedConsumer) error {
	for range i * 3 {
		f, err := v.conn.Expect("MESSAGE", 500*time.Millisecond)
		var netErr net.Error
		if errors.As(err, &netErr) && netErr.Timeout() {
			break // No message is left for this consumer, because the other consumers hold them all.
		}
		if err != nil {
			return fmt.Errorf("victim %d: %w", i, err)
		}
		number := v.recordMessage(f)
		l.mu.Lock()
		l.droppedConsumersByMessage[number] = append(l.droppedConsumersByMessage[number], i)
		l.mu.Unlock()
	}
	return v.conn.Reset()
}

// consumeAll reads and acks messages as the surviving consumer until it has received all of them.
func (l *massDropDeliveryLog) consumeAll(c *stompclient.Conn) error {
	receivedNumbers := map[int]bool{}
	for len(receivedNumbers) < massDropMessageCount {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			return fmt.Errorf("after %d of %d messages: %w", len(receivedNumbers), massDropMessageCount, err)
		}
		number, err := parsePayload(f.Body)
		if err != nil {
			return err
		}
		if receivedNumbers[number] {
			return fmt.Errorf("message %d came twice although it was acknowledged", number)
		}
		receivedNumbers[number] = true
		l.survivorDeliveries = append(l.survivorDeliveries, survivingConsumerDelivery{number, f.Get("redelivered") == "true"})
		if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
			return err
		}
	}
	return nil
}

// checkRedeliveredFlags checks the messages that a dropped consumer had received. Each must have had redelivered:true
// when it was delivered again.
func (l *massDropDeliveryLog) checkRedeliveredFlags() error {
	requeuedCount := 0
	for _, r := range l.survivorDeliveries {
		receivers := l.droppedConsumersByMessage[r.number]
		if len(receivers) > 0 && !r.redelivered {
			return fmt.Errorf("message %d had been delivered to victims %v and came without redelivered:true", r.number, receivers)
		}
		requeuedCount += len(receivers)
	}
	if requeuedCount == 0 {
		return errors.New("the victims received no messages, so the test proves nothing")
	}
	return nil
}
