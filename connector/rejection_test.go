package connector_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

func TestTakenStreamNameIsRejected(t *testing.T) {
	t.Parallel()
	const queue, wantError = "/queue/taken", "its NATS stream name is already in use"
	srv := startNode(t, func(c *connector.Config) { c.NATS.Embedded.Listen = "127.0.0.1:0" })
	_, js := natstest.Connect(t, srv.Status().NATS.ClientAddress)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: rig.QueueStream("taken")}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		otherClient := srv.dial()
		otherClient.SendCommand("SUBSCRIBE", "id", "1", "destination", queue, "receipt", "r")
		if got := otherClient.ExpectError(wantError).Get("receipt-id"); got != "r" {
			t.Errorf("the ERROR has receipt-id %q, want r", got)
		}
		otherClient = srv.dial()
		otherClient.send(queue, []byte("stray"), "receipt", "s")
		if got := otherClient.ExpectError(wantError).Get("receipt-id"); got != "s" {
			t.Errorf("the ERROR has receipt-id %q, want s", got)
		}
	}
}

// TestCommitWithUnstorableMessageHasNoEffect checks that no message of a transaction is published if NATS cannot accept
// its last message.
func TestCommitWithUnstorableMessageHasNoEffect(t *testing.T) {
	t.Parallel()
	const topic, queue = "/topic/part", "/queue/part"
	var oversizedHeaders []string // These headers grow to three times their size when they are encoded for NATS.
	for i := range 50 {
		oversizedHeaders = append(oversizedHeaders, fmt.Sprint("k ", i), strings.Repeat("%", 8_000))
	}
	for _, tt := range []struct {
		name         string
		sendMessages func(c *client)
		wantError    string
	}{
		{"too large for a topic", func(c *client) {
			c.send(topic, []byte("small"), "transaction", "t")
			c.send(topic, make([]byte, 30<<20), append(oversizedHeaders, "transaction", "t")...)
		}, "exceed max_payload"},
		{"headers too large for a queue", func(c *client) {
			c.send(topic, []byte("small"), "transaction", "t")
			c.send(queue, make([]byte, 4<<20), append(oversizedHeaders, "transaction", "t")...)
		}, "headers too large"},
		{"a queue that is full", func(c *client) {
			c.send(topic, []byte("small"), "transaction", "t")
			c.send(queue, make([]byte, 4<<20), "transaction", "t")
			c.send(queue, make([]byte, 4<<20), "transaction", "t")
		}, "queue full"},
	} {
		t.Run(tt.name, bubble.Wrap(func(t *testing.T) {
			srv := startNode(t, func(cfg *connector.Config) {
				cfg.Limits.Body, cfg.Limits.PendingBytes, cfg.Limits.TransactionBytes = 30<<20, 32<<20, 32<<20
				cfg.Limits.HeaderBytes = 1 << 20
				cfg.Queues.Settings = []connector.QueueSetting{{Queue: "part", MaxLengthBytes: 6 << 20, Overflow: "reject-publish"}}
			})
			c, subscriber := srv.dial(), srv.dial()
			subscriber.subscribeWithID("t", topic, "auto")
			c.SendCommand("BEGIN", "transaction", "t")
			c.send(queue, []byte("stored"), "transaction", "t")
			tt.sendMessages(c)
			// This write fails if the server has already sent the ERROR and closed the connection.
			_ = c.Send(stompclient.New("COMMIT", "transaction", "t", "receipt", "c"))
			c.ExpectError(tt.wantError)
			producer := srv.dial()
			producer.sendConfirmed(queue, []byte("0"))
			producer.send(topic, []byte("0"), "receipt", "t")
			producer.ExpectReceipt("t")
			subscriber.expectSequence(0, 0) // The transaction published no message to the topic.
			subscriber.subscribeWithID("q", queue, "auto")
			subscriber.expectSequence(0, 0) // The transaction stored no message in the queue.
		}))
	}
}

func TestGroupWithNoLocalIsRejected(t *testing.T) {
	t.Parallel()
	srv := startNode(t, nil)
	c, groupMember := srv.dial(), srv.dial()
	groupMember.subscribe("/topic/g", "auto", "x-group", "w")
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/topic/g", "x-group", "w", "no-local", "true", "receipt", "r")
	if got := c.ExpectError("x-group and no-local").Get("receipt-id"); got != "r" {
		t.Errorf("the ERROR has receipt-id %q, want r", got)
	}
	// Close the rejected connection now, so that the server does not have to wait for the client to close it.
	_ = c.Close()
	c = srv.dial()
	c.subscribe("/topic/g", "auto", "x-group", "w", "no-local", "false") // no-local:false is allowed in a group.
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	poll.True(t, "the member has left", func() bool { return srv.SessionCount() == 1 })
	producer := srv.dial()
	for i := range 20 {
		producer.send("/topic/g", []byte(fmt.Sprint(i)))
	}
	groupMember.expectSequence(0, 19) // The only remaining member receives all messages.
}

// TestUnencodableIDIsRejected checks that the server rejects a receipt, subscription or transaction ID with characters
// that the connection's STOMP version cannot encode. The server could not send such an ID back unchanged, so the client
// would not recognize the response.
func TestUnencodableIDIsRejected(t *testing.T) {
	t.Parallel()
	srv := startNode(t, nil)
	for _, tt := range []struct {
		version, header string
		frame           stompclient.Frame
	}{
		{"1.0", "receipt", stompclient.New("SEND", "destination", "/topic/echo", "receipt", "a\rb")},
		{"1.0", "receipt", stompclient.New("SUBSCRIBE", "destination", "/topic/echo", "receipt", "a\rb")},
		{"1.0", "receipt", stompclient.New("DISCONNECT", "receipt", "a\rb")},
		{"1.0", "id", stompclient.New("SUBSCRIBE", "destination", "/topic/echo", "id", "a\rb")},
		{"1.0", "transaction", stompclient.New("BEGIN", "transaction", "a\rb")},
		{"1.1", "receipt", stompclient.New("SEND", "destination", "/topic/echo", "receipt", "a\rb")},
		{"1.1", "receipt", stompclient.New("DISCONNECT", "receipt", "a\rb")},
		{"1.1", "id", stompclient.New("SUBSCRIBE", "destination", "/topic/echo", "id", "a\rb")},
	} {
		c := rig.ConnectVersion(t, srv.ListenerAddr("tcp"), tt.version)
		c.SendFrame(tt.frame)
		f := c.ExpectError("header " + tt.header + " contains characters that STOMP " + tt.version + " cannot represent")
		if id, ok := f.Lookup("receipt-id"); ok {
			t.Errorf("%s %s: the ERROR has receipt-id %q", tt.version, tt.frame, id)
		}
	}
	c := srv.dial()
	c.send("/topic/echo", nil, "receipt", "a\r\n:\\b")
	c.ExpectReceipt("a\r\n:\\b") // STOMP 1.2 can escape all of these characters.
}
