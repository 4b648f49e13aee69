package soak_test

import (
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const cleanStopMessageCount = 300

// TestCleanStop sends SIGTERM to the server while a consumer has unacked messages. After one or more restarts, these
// messages must be flagged as redelivered. Messages that were never delivered must not be flagged. Acked messages must
// not be delivered again, even though the consumer did not wait for receipts for its ACKs.
func TestCleanStop(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	const queue = "/queue/stop"
	producer := rig.Connect(t, srv.TCPAddr)
	fillQueue(t, producer, queue, cleanStopMessageCount, 100)
	c := rig.Connect(t, srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Subscribe("c", queue, "ack", "client-individual", "prefetch-count", "50"))
	var ackIDs []string
	readMessages := func(count int) {
		t.Helper()
		for range count {
			f := c.ExpectFrame("MESSAGE")
			number, err := parsePayload(f.Body)
			if want := len(ackIDs) + 1; err != nil || number != want || f.Get("redelivered") != "" {
				t.Fatalf("got %s (%v), want message %d, for the first time", f, err, want)
			}
			ackIDs = append(ackIDs, f.Get("ack"))
		}
	}
	readMessages(50)
	for _, id := range ackIDs[:10] {
		c.SendFrame(stompclient.New("ACK", "id", id))
	}
	readMessages(10)
	for _, id := range ackIDs[10:19] {
		c.SendFrame(stompclient.New("ACK", "id", id))
	}
	readMessages(9)
	// This BEGIN is sent only for its RECEIPT, which shows that the server has read the ACKs above.
	c.SendFrameWithReceipt(stompclient.New("BEGIN", "transaction", "unused"))
	restartCleanly(t, srv, c)
	for range 2 {
		if err := srv.Stop(); err != nil {
			t.Fatal(err)
		}
		if err := srv.Restart(); err != nil {
			t.Fatal(err)
		}
	}
	nextConsumer := rig.Connect(t, srv.TCPAddr)
	nextConsumer.SendFrameWithReceipt(rig.Subscribe("n", queue, "ack", "auto"))
	for number := 20; number <= cleanStopMessageCount; number++ {
		f, err := nextConsumer.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			t.Fatalf("message %d: %v", number, err)
		}
		if got, err := parsePayload(f.Body); err != nil || got != number {
			t.Fatalf("got %s (%v), want message %d", f, err, number)
		}
		if got, want := f.Get("redelivered") == "true", number <= 69; got != want {
			t.Errorf("message %d has redelivered:true: %t, want %t", number, got, want)
		}
	}
}

// restartCleanly restarts the server, and checks that c is closed without receiving another frame.
func restartCleanly(t *testing.T, srv *testserver.Server, c *rig.Client) {
	t.Helper()
	if err := srv.Terminate(); err != nil {
		t.Fatal(err)
	}
	if err := c.ExpectClose(poll.Timeout); err != nil {
		t.Error(err)
	}
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := srv.Restart(); err != nil {
		t.Fatal(err)
	}
}
