package soak_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// dropTestMessageCount is the number of messages in each test queue. It is also the prefetch of the consumers that the
// test disconnects.
const dropTestMessageCount = 1_000

// disconnectMethods lists the ways in which a consumer leaves. readsAllMessages is set if the consumer reads everything
// that reached its socket. confirmedByServer is set if the server confirms that the consumer has left.
var disconnectMethods = []struct {
	name                                string
	readsAllMessages, confirmedByServer bool
	disconnect                          func(v *droppedConsumer) error
}{
	{"close", false, false, func(v *droppedConsumer) error { return v.conn.Close() }},
	{"reset", false, false, func(v *droppedConsumer) error { return v.conn.Reset() }},
	{"half-close", true, false, (*droppedConsumer).halfClose},
	{"unsubscribe", true, true, func(v *droppedConsumer) error {
		return v.sendClosingFrame(stompclient.New("UNSUBSCRIBE", "id", "v", "receipt", "bye"))
	}},
	{"disconnect", true, true, func(v *droppedConsumer) error {
		return v.sendClosingFrame(stompclient.New("DISCONNECT", "receipt", "bye"))
	}},
}

// TestDropDuringPull disconnects 39 consumers one after the other, each while natstomp is pulling 1,000 messages for it
// from JetStream. Another consumer must receive the messages in stream order, before the ack wait ends. Messages that
// may have been delivered before must have redelivered:true.
//
// The test runs again with a subscription to /topic/>, and then does not check the order. With that subscription NATS
// sees a subscriber for every subject, so natstomp cannot cancel the pull request of a disconnected consumer. JetStream
// may still send messages to that request, and these reach the next consumer out of order.
func TestDropDuringPull(t *testing.T) {
	tier.Long(t)
	t.Run("alone", func(t *testing.T) { dropConsumers(t, testserver.Start(t), 3, true) })
	t.Run("with a wildcard subscription", func(t *testing.T) {
		srv := testserver.Start(t)
		rig.Connect(t, srv.TCPAddr).Subscribe("w", "/topic/>")
		dropConsumers(t, srv, 1, false)
	})
}

// dropConsumers disconnects a consumer for each combination of ack mode and drop method, repetitions times each. It
// checks that the next consumer receives the messages and, if checkOrder is set, their order.
func dropConsumers(t *testing.T, srv *testserver.Server, repetitions int, checkOrder bool) {
	t.Helper()
	producer := rig.Connect(t, srv.TCPAddr)
	round := 0
	for _, mode := range []string{"auto", "client", "client-individual"} {
		for _, method := range disconnectMethods {
			if mode == "auto" && !method.readsAllMessages {
				// Skip this combination. With ack:auto, messages that the consumer leaves unread in its socket are
				// lost, so the test cannot know which messages to expect.
				continue
			}
			for range repetitions {
				round++
				name := fmt.Sprintf("%d-%s-%s", round, mode, method.name)
				queue := "/queue/drop/" + name
				fillQueue(t, producer, queue, dropTestMessageCount, bodySizeByAckMode[mode])
				v := &droppedConsumer{conn: rig.Connect(t, srv.TCPAddr), ackMode: mode, receivedNumbers: map[int]bool{}, ackedNumbers: map[int]bool{}, allowAnyOrder: !checkOrder}
				// Vary how many messages the consumer reads before it disconnects, from 0 to 699.
				if err := v.consume(queue, (round*137)%700); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				nextConsumer := rig.Connect(t, srv.TCPAddr)
				if err := method.disconnect(v); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				if err := v.consumeRequeued(nextConsumer.Conn, queue, method.confirmedByServer); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				_ = nextConsumer.Close()
			}
		}
	}
}

// bodySizeByAckMode is the message size in bytes for each ack mode. With ack:auto a message counts as acked once it is
// written to the socket. That mode uses large messages, so that some do not fit into the socket and are still unacked
// when the consumer disconnects.
var bodySizeByAckMode = map[string]int{"auto": 8 << 10, "client": 100, "client-individual": 100}

// fillQueue stores count messages, numbered from 1.
func fillQueue(tb testing.TB, producer *rig.Client, queue string, count, size int) {
	tb.Helper()
	for n := 1; n < count; n++ {
		producer.SendFrame(rig.Send(queue, makeNumberedPayload(size, n)))
	}
	producer.SendFrameWithReceipt(rig.Send(queue, makeNumberedPayload(size, count)))
}

// droppedConsumer is a consumer that the test disconnects while it has unacked messages.
type droppedConsumer struct {
	conn            *rig.Client
	ackMode         string
	receivedNumbers map[int]bool // numbers of the messages read from the socket
	ackedNumbers    map[int]bool // numbers of the messages whose ACK was confirmed
	// allowAnyOrder allows the requeued messages to arrive in any order.
	allowAnyOrder bool
}

// consume subscribes to queue and reads count messages, leaving the others in flight. Unless the ack mode is auto, it
// also sends one ACK, after reading a third of the messages, and waits for the ACK's receipt.
func (v *droppedConsumer) consume(queue string, count int) error {
	if err := v.conn.Confirm(rig.Subscribe("v", queue, "ack", v.ackMode, "prefetch-count", fmt.Sprint(dropTestMessageCount)), poll.Timeout); err != nil {
		return err
	}
	for n := 1; len(v.receivedNumbers) < count; n++ {
		f, err := v.conn.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			return err
		}
		number := v.recordMessage(f)
		if id, found := f.Lookup("ack"); found && n == count/3 {
			if err := v.conn.Send(stompclient.New("ACK", "id", id, "receipt", "acked")); err != nil {
				return err
			}
			if err := v.readUntilReceipt("acked"); err != nil {
				return err
			}
			for m := range v.receivedNumbers {
				if m == number || m < number && v.ackMode == "client" {
					v.ackedNumbers[m] = true
				}
			}
		}
	}
	return nil
}

func (v *droppedConsumer) recordMessage(f stompclient.Frame) int {
	number, _ := parsePayload(f.Body) // A malformed body yields 0, which is not a valid message number.
	v.receivedNumbers[number] = true
	return number
}

// readUntilReceipt records messages until the RECEIPT with the given ID arrives.
func (v *droppedConsumer) readUntilReceipt(id string) error {
	for {
		f, err := v.conn.Read(poll.Timeout)
		switch {
		case err != nil:
			return fmt.Errorf("waiting for the receipt %s: %w", id, err)
		case f.Command == "RECEIPT" && f.Get("receipt-id") == id:
			return nil
		case f.Command != "MESSAGE":
			return fmt.Errorf("got %s, want the receipt %s", f, id)
		}
		v.recordMessage(f)
	}
}

// sendClosingFrame sends f, an UNSUBSCRIBE or DISCONNECT with receipt:bye, and waits for the RECEIPT.
func (v *droppedConsumer) sendClosingFrame(f stompclient.Frame) error {
	if err := v.conn.Send(f); err != nil {
		return err
	}
	return v.readUntilReceipt("bye")
}

// halfClose closes the sending side of the socket, and then reads messages until the server closes the connection. With
// ack:auto, these messages count as acked.
func (v *droppedConsumer) halfClose() error {
	if err := v.conn.NetConn().(*net.TCPConn).CloseWrite(); err != nil {
		return err
	}
	for {
		f, err := v.conn.Read(poll.Timeout)
		var netErr net.Error
		switch {
		case errors.As(err, &netErr) && netErr.Timeout():
			return fmt.Errorf("the server did not close: %w", err)
		case err == nil && f.Command == "MESSAGE":
			v.recordMessage(f)
		case err == nil:
			return fmt.Errorf("got %s, want only messages", f)
		// The server has closed the connection, possibly in the middle of a frame.
		case errors.Is(err, io.EOF), errors.Is(err, stompclient.ErrInvalidFrame):
			return nil
		default:
			return err
		}
	}
}

// consumeRequeued uses the connection c to read the messages that the disconnected consumer v left in the queue.
//
// isDisconnectConfirmed means that the server has confirmed the disconnect. In that case all messages must arrive in
// stream order. Otherwise new messages may overtake redelivered messages, but each of these two groups must be in
// order.
func (v *droppedConsumer) consumeRequeued(c *stompclient.Conn, queue string, isDisconnectConfirmed bool) error {
	expectedNumbers := v.expectedMessages()
	if err := c.Send(rig.Subscribe("r", queue, "ack", "client-individual", "prefetch-count", fmt.Sprint(2*dropTestMessageCount))); err != nil {
		return err
	}
	lastNumberByRedelivered := map[bool]int{}
	for n := 0; n < len(expectedNumbers); {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			return fmt.Errorf("%d of %d messages: %w", n, len(expectedNumbers), err)
		}
		number, err := parsePayload(f.Body)
		if err != nil || number < 1 || number > dropTestMessageCount || v.ackedNumbers[number] {
			return fmt.Errorf("got %s, which should not be delivered", f)
		}
		isFlaggedRedelivered := f.Get("redelivered") == "true"
		if v.receivedNumbers[number] && !isFlaggedRedelivered {
			return fmt.Errorf("%d was delivered to the dropped consumer, and now without redelivered:true", number)
		}
		if isRedelivery := isFlaggedRedelivered && !isDisconnectConfirmed; number <= lastNumberByRedelivered[isRedelivery] && !v.allowAnyOrder {
			return fmt.Errorf("message %d came after %d (flagged: %t)", number, lastNumberByRedelivered[isRedelivery], isFlaggedRedelivered)
		} else {
			lastNumberByRedelivered[isRedelivery] = number
		}
		if expectedNumbers[number] {
			n++
		}
		if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
			return err
		}
	}
	return nil
}

// expectedMessages returns the numbers of the messages that the next consumer must receive after v has disconnected.
// With ack:auto, the messages that v received are not required, although the server may redeliver some of them.
func (v *droppedConsumer) expectedMessages() map[int]bool {
	expected := map[int]bool{}
	for n := 1; n <= dropTestMessageCount; n++ {
		if !v.ackedNumbers[n] && (v.ackMode != "auto" || !v.receivedNumbers[n]) {
			expected[n] = true
		}
	}
	return expected
}
