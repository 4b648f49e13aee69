package soak_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// maxBodySize is the default of limits.body in bytes, which the CONNECTED frame announces.
const maxBodySize = 4 << 20

// makeTestBodies returns 1,000 numbered bodies mixed with four special cases: all byte values, an empty body, 1 MiB,
// and the maximum size.
func makeTestBodies() [][]byte {
	allBytes := make([]byte, 256)
	for i := range allBytes {
		allBytes[i] = byte(i)
	}
	var bodies [][]byte
	for n := range 1_000 {
		bodies = append(bodies, fmt.Append(nil, "number ", n))
	}
	bodies = slices.Insert(bodies, 900, bytes.Repeat(allBytes, maxBodySize/256))
	bodies = slices.Insert(bodies, 700, bytes.Repeat([]byte("\x00MiB"), 1<<20/4))
	bodies = slices.Insert(bodies, 500, []byte{})
	return slices.Insert(bodies, 300, allBytes)
}

// TestThousandInOrder sends makeTestBodies between STOMP and native NATS clients, in both directions, over a topic and
// a queue. It checks that all of them arrive unchanged and in order.
func TestThousandInOrder(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	nc, js := natstest.Connect(t, srv.NATSURL)
	want := makeTestBodies()
	t.Run("topic to core NATS", func(t *testing.T) {
		sub, err := nc.SubscribeSync("thousand.out")
		if err != nil {
			t.Fatal(err)
		}
		if err := sub.SetPendingLimits(-1, -1); err != nil {
			t.Fatal(err)
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		sendBodies(t, srv, "/topic/thousand/out", want)
		for i := range want {
			m, err := sub.NextMsg(poll.Timeout)
			if err != nil {
				t.Fatalf("message %d: %v", i, err)
			}
			checkBody(t, i, m.Data, want[i])
		}
	})
	t.Run("core NATS to topic", func(t *testing.T) {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("s", "/topic/thousand/in"))
		for _, body := range want {
			if err := nc.Publish("thousand.in", body); err != nil {
				t.Fatal(err)
			}
		}
		expectBodies(t, c.Conn, want)
	})
	t.Run("queue to a pull consumer", func(t *testing.T) {
		sendBodies(t, srv, "/queue/thousand/out", want)
		ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
		defer cancel()
		consumer, err := js.Consumer(ctx, rig.QueueStream("thousand.out"), "stomp")
		if err != nil {
			t.Fatal(err)
		}
		messages, err := consumer.Messages(jetstream.PullMaxMessages(1_000))
		if err != nil {
			t.Fatal(err)
		}
		defer messages.Stop()
		for i := range want {
			m, err := messages.Next(jetstream.NextContext(ctx))
			if err != nil {
				t.Fatalf("message %d: %v", i, err)
			}
			checkBody(t, i, m.Data(), want[i])
			if err := m.Ack(); err != nil {
				t.Fatal(err)
			}
		}
	})
	t.Run("js.Publish to queue", func(t *testing.T) {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("s", "/queue/thousand/in", "ack", "client"))
		for _, body := range want {
			if _, err := js.PublishAsync("stomp.queue.thousand.in", body); err != nil {
				t.Fatal(err)
			}
		}
		expectBodies(t, c.Conn, want)
	})
}

func sendBodies(t *testing.T, srv *testserver.Server, destination string, bodies [][]byte) {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr)
	for _, body := range bodies[:len(bodies)-1] {
		c.SendFrame(rig.Send(destination, body))
	}
	c.SendFrameWithReceipt(rig.Send(destination, bodies[len(bodies)-1]))
}

func expectBodies(t *testing.T, c *stompclient.Conn, bodies [][]byte) {
	t.Helper()
	for i, want := range bodies {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			t.Fatalf("message %d: %v", i, err)
		}
		checkBody(t, i, f.Body, want)
		if id, found := f.Lookup("ack"); found {
			if err := c.Send(stompclient.New("ACK", "id", id)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func checkBody(t *testing.T, i int, got, want []byte) {
	t.Helper()
	if !bytes.Equal(got, want) {
		t.Fatalf("message %d has %d bytes %.40q, want %d %.40q", i, len(got), got, len(want), want)
	}
}

// TestLargestBody checks the exact value of limits.body on a topic and on a queue. CONNECTED must announce the limit. A
// body of exactly that size must be delivered, with or without content-length and with large headers. One more byte
// must cause an ERROR that names the limit. A larger message from a native client is still delivered, because its
// publisher cannot be notified.
func TestLargestBody(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	nc, _ := natstest.Connect(t, srv.NATSURL)
	body := bytes.Repeat([]byte("b"), maxBodySize)
	sendWithoutLength := func(destination string, body []byte) stompclient.Frame {
		f := stompclient.New("SEND", "destination", destination, "filler", strings.Repeat("f", 7_000))
		f.Body = body
		return f
	}
	for _, destination := range []string{"/topic/largest", "/queue/largest"} {
		for name, buildFrame := range map[string]func(string, []byte) stompclient.Frame{
			"content-length": func(destination string, body []byte) stompclient.Frame { return rig.Send(destination, body) },
			"up to NUL":      sendWithoutLength,
		} {
			conn, err := stompclient.Dial(srv.TCPAddr)
			if err != nil {
				t.Fatal(err)
			}
			c := rig.NewClient(t, conn)
			if got, want := c.Login().Get("x-max-body"), fmt.Sprint(maxBodySize); got != want {
				t.Errorf("x-max-body is %q, want %s", got, want)
			}
			c.SendFrameWithReceipt(rig.Subscribe("s", destination))
			c.SendFrame(buildFrame(destination, body))
			f, err := c.Expect("MESSAGE", poll.Timeout)
			if err != nil {
				t.Fatalf("%s, %s: %v", destination, name, err)
			}
			checkBody(t, 0, f.Body, body)
			expectTooLarge(t, c.Conn, buildFrame(destination, append(body[:maxBodySize:maxBodySize], 'b')))
		}
	}
	c := rig.Connect(t, srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Subscribe("s", "/topic/larger"))
	oversizedBody := append(body, body[:1000]...)
	if err := nc.PublishMsg(&nats.Msg{Subject: "larger", Data: oversizedBody}); err != nil {
		t.Fatal(err)
	}
	expectBodies(t, c.Conn, [][]byte{oversizedBody})
}

// expectTooLarge sends f and expects the limits.body ERROR, which may arrive while f is still being written.
func expectTooLarge(t *testing.T, c *stompclient.Conn, f stompclient.Frame) {
	t.Helper()
	var group errorGroup
	group.start(func() error {
		_ = c.Send(f) // The server may close the connection before it has read everything.
		return nil
	})
	got, err := c.Read(poll.Timeout)
	if err != nil || got.Command != "ERROR" || !strings.Contains(got.Get("message"), fmt.Sprintf("limits.body is %d", maxBodySize)) {
		t.Errorf("one byte too many: got %s (%v), want the ERROR limits.body", got, err)
	}
	if err := c.ExpectClose(poll.Timeout); err != nil {
		t.Error(err)
	}
	_ = c.Close()
	if err := group.wait(); err != nil {
		t.Error(err)
	}
}
