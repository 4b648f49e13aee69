package soak_test

import (
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// slowConsumerFlags limit a connection's pending output to 1 MiB beyond the socket buffers.
var slowConsumerFlags = []string{
	"--rpc-stomp-responders", "--limits-body", "100KiB", "--limits-pending-bytes", "1MiB", "--limits-slow-consumer", "drop",
}

// TestSlowResponderIsRefusedAtOnce checks that requests to a responder that does not read fail immediately once its
// buffer is full, and that the responder can still reply to the requests it has received.
func TestSlowResponderIsRefusedAtOnce(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t, append(slowConsumerFlags, "--limits-rpc-pending", "100000")...)
	nc, _ := natstest.Connect(t, srv.NATSURL)
	responder := rig.Connect(t, srv.TCPAddr)
	responder.SendFrameWithReceipt(rig.Subscribe("1", "/query/slow"))
	const inbox = "_INBOX.slow"
	replies, err := nc.SubscribeSync(inbox)
	if err != nil {
		t.Fatal(err)
	}
	body := make([]byte, 64<<10)
	sentCount, refusedCount := 0, 0
	for refusedCount < 10 && sentCount < 2000 {
		if err := nc.PublishMsg(&nats.Msg{Subject: "stomp.query.slow", Reply: inbox, Data: body}); err != nil {
			t.Fatal(err)
		}
		sentCount++
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		for {
			n, _, err := replies.Pending()
			if err != nil {
				t.Fatal(err)
			}
			if n == 0 {
				break
			}
			m, err := replies.NextMsg(poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if got, want := m.Header.Get("Nats-Service-Error"), "responder overloaded"; got != want {
				t.Fatalf("got the reply %v %.20q, want the error %q", m.Header, m.Data, want)
			}
			refusedCount++
		}
	}
	if refusedCount < 10 {
		t.Fatalf("%d requests of %d bytes: got %d refusals, want 10", sentCount, len(body), refusedCount)
	}
	// The responder now starts to read and replies to every request.
	go func() {
		for {
			f, err := responder.Expect("MESSAGE", poll.Timeout)
			if err != nil {
				return // The error can be ignored, because the test fails below if a reply is missing.
			}
			if err := responder.Send(rig.Send(f.Get("reply-to"), "")); err != nil {
				return // The error can be ignored, because the test fails below if a reply is missing.
			}
		}
	}()
	replyCount := 0
	for refusedCount+replyCount < sentCount {
		m, err := replies.NextMsg(poll.Timeout)
		if err != nil {
			t.Fatalf("%d requests, %d refused, %d answered: %v", sentCount, refusedCount, replyCount, err)
		}
		if m.Header.Get("Nats-Service-Error") != "" {
			// The server refused this request, and its error reply arrived only after the test had stopped sending.
			refusedCount++
		} else {
			replyCount++
		}
	}
	t.Logf("%d requests, %d refused, %d answered", sentCount, refusedCount, replyCount)
}

// TestSlowRequesterIsDisconnected checks that a requester that does not read is disconnected even with
// limits.slow_consumer set to drop. If a reply were dropped instead, the requester would wait for it forever.
func TestSlowRequesterIsDisconnected(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t, slowConsumerFlags...)
	nc, _ := natstest.Connect(t, srv.NATSURL)
	body := make([]byte, 64<<10)
	if _, err := nc.Subscribe("stomp.query.large", func(m *nats.Msg) { _ = m.Respond(body) }); err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	c := rig.Connect(t, srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Subscribe("1", "/reply/a"))
	request := func(number int) stompclient.Frame {
		return rig.Send("/query/large", "", "reply-to", "/reply/a", "correlation-id", strconv.Itoa(number))
	}
	c.SendFrame(request(0))
	if f := c.ExpectFrame("MESSAGE"); len(f.Body) != len(body) {
		t.Fatalf("got %s, want the reply", f)
	}
	sentCount := 1
	for ; sentCount < 1000; sentCount++ {
		if err := c.Send(request(sentCount)); err != nil {
			break // The server has already closed the connection.
		}
	}
	srv.WaitForLog(t, "client.slow")

	// The server has discarded the replies that it had not begun to write, which may be all of them.
	for number := 1; ; number++ {
		f, err := c.Read(poll.Timeout)
		if err != nil {
			t.Fatalf("after %d replies: %v, want an ERROR", number, err)
		}
		if f.Command == "ERROR" {
			if got, want := f.Get("message"), "slow consumer"; got != want {
				t.Errorf("ERROR: got %q, want %q", got, want)
			}
			if number >= sentCount {
				t.Errorf("got %d replies before the ERROR, want fewer than the %d requests", number, sentCount)
			}
			return
		}
		if f.Get("correlation-id") != strconv.Itoa(number) || f.Get("x-error") != "" {
			t.Fatalf("got %s, want the reply to request %d", f, number)
		}
	}
}
