package security_test

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// maxConnections is the value of limits.connections in TestLimits. After each test case, that many clients must be able
// to connect again.
const maxConnections = 3

// limitCase is the test case for one setting in the "limits" section of the configuration.
type limitCase struct {
	limitConfigKey string
	// If setLimits is not nil, the case runs on its own server. setLimits then adjusts the values set by
	// setSmallLimits.
	setLimits func(*connector.Limits)
	run       func(srv *server, c *rig.Client) // run tests the limit. The client c is already logged in.
}

// setSmallLimits sets limits that are low enough for a test to reach.
func setSmallLimits(l *connector.Limits) {
	l.Connections, l.Subscriptions, l.RPCPending = maxConnections, 2, 2
	l.Transactions, l.TransactionFrames, l.TransactionBytes = 2, 3, 2<<10
	l.Unacked = 3
	l.Destination, l.ID, l.Headers, l.HeaderLine, l.Passcode, l.FrameBeforeConnect, l.Body = 64, 32, 8, 256, 512, 2<<10, 1<<10
}

// comparisons returns a selector with the given number of comparisons.
func comparisons(count int) string { return strings.Repeat("a=1 OR ", count-1) + "a=1" }

// TestLimits checks every setting in the "limits" section of the configuration. A client must be able to reach the
// limit. Exceeding the limit must have the documented effect, which is usually an ERROR that names the setting.
// Afterwards the client's connection must no longer count toward limits.connections.
func TestLimits(t *testing.T) {
	t.Parallel()
	sharedServer := startServer(t, func(c *connector.Config) {
		setSmallLimits(&c.Limits)
		c.RPC.StompResponders = true
	})
	cases := slices.Concat(frameLimitCases(), sessionLimitCases(), slowConsumerCases())
	for _, tc := range cases {
		t.Run(tc.limitConfigKey, func(t *testing.T) { tc.check(t, sharedServer.forSubtest(t)) })
	}
	cases = append(cases, timeLimitCases()...)
	for f := range reflect.TypeFor[connector.Limits]().Fields() {
		if key := f.Tag.Get("yaml"); !slices.ContainsFunc(cases, func(tc limitCase) bool { return tc.limitConfigKey == key }) {
			t.Errorf("limits.%s has no test case", key)
		}
	}
}

// TestTimeLimits is the part of TestLimits that needs the fake clock.
func TestTimeLimits(t *testing.T) {
	t.Parallel()
	for _, tc := range timeLimitCases() {
		t.Run(tc.limitConfigKey, bubble.Wrap(func(t *testing.T) { tc.check(t, nil) }))
	}
}

// check runs the case on srv, or on its own server if it has setLimits.
func (tc limitCase) check(t *testing.T, srv *server) {
	if tc.setLimits != nil {
		srv = startServer(t, func(c *connector.Config) { setSmallLimits(&c.Limits); tc.setLimits(&c.Limits) })
	}
	tc.run(srv, srv.login("client-id", tc.limitConfigKey))
	srv.closeAll()
	srv.waitForFreeConnectionSlots()
}

// waitForFreeConnectionSlots waits until maxConnections clients can log in at the same time, and disconnects them
// again.
func (srv *server) waitForFreeConnectionSlots() {
	srv.t.Helper()
	poll.True(srv.t, "free slots", func() bool {
		var openClients []*rig.Client
		defer func() {
			for _, c := range openClients {
				_ = c.Close()
			}
		}()
		for range maxConnections {
			c := srv.dial(rig.DialOptions{})
			openClients = append(openClients, c)
			if _, err := c.Connect("1.2"); err != nil {
				return false
			}
		}
		return true
	})
	poll.True(srv.t, "all clients are disconnected", func() bool { return len(srv.Connections()) == 0 })
}

// dialAndSend opens a connection and writes raw data in place of the usual CONNECT frame.
func (srv *server) dialAndSend(data string) *rig.Client {
	srv.t.Helper()
	c := srv.dial(rig.DialOptions{})
	c.SendRaw(data)
	return c
}

// frameLimitCases returns the test cases for limits on the size of a frame.
func frameLimitCases() []limitCase {
	makePadding := func(n int) string { return strings.Repeat("x", n) }
	return []limitCase{
		{"headers", nil, func(srv *server, c *rig.Client) {
			c.SendRaw("SEND\ndestination:/topic/a\nreceipt:r\n" + strings.Repeat("a:b\n", 6) + "\n\x00")
			c.ExpectReceipt("r")
			c.SendRaw("SEND\ndestination:/topic/a\nreceipt:r\n" + strings.Repeat("a:b\n", 7) + "\n\x00")
			c.ExpectError("limits.headers is 8")
		}},
		{"header_line", nil, func(srv *server, c *rig.Client) {
			c.SendRaw("SEND\ndestination:/topic/a\nreceipt:r\na:" + makePadding(254) + "\n\n\x00")
			c.ExpectReceipt("r")
			c.SendRaw("SEND\ndestination:/topic/a\nreceipt:r\na:" + makePadding(255) + "\n\n\x00")
			c.ExpectError("limits.header_line is 256")
		}},
		{"header_bytes", func(l *connector.Limits) { l.HeaderBytes = 600 }, func(srv *server, c *rig.Client) {
			lines := "SEND\ndestination:/topic/a\nreceipt:r\na:" + makePadding(248) + "\nb:" + makePadding(248) + "\n"
			c.SendRaw(lines + "c:" + makePadding(600-len(strings.ReplaceAll(lines, "\n", ""))+len("SEND")-len("c:")) + "\n\n\x00")
			c.ExpectReceipt("r")
			c.SendRaw(lines + "c:" + makePadding(600-len(strings.ReplaceAll(lines, "\n", ""))+len("SEND")-len("c:")+1) + "\n\n\x00")
			if got := c.ExpectError("limits.header_bytes is 600").Get("receipt-id"); got != "r" {
				srv.t.Errorf("the ERROR has receipt-id %q, want r", got)
			}
		}},
		{"passcode", nil, func(srv *server, c *rig.Client) {
			srv.dialAndSend("CONNECT\naccept-version:1.2\npasscode:" + makePadding(503) + "\n\n\x00").ExpectFrame("CONNECTED")
			srv.dialAndSend("CONNECT\naccept-version:1.2\npasscode:" + makePadding(504) + "\n\n\x00").ExpectError("limits.passcode is 512")
		}},
		{"frame_before_connect", nil, func(srv *server, c *rig.Client) {
			prefix := "CONNECT\naccept-version:1.2\n" + strings.Repeat("a:"+makePadding(249)+"\n", 6) + "passcode:"
			remainingBytes := 2<<10 - len(prefix) - len("\n\n\x00")
			srv.dialAndSend(prefix + makePadding(remainingBytes) + "\n\n\x00").ExpectFrame("CONNECTED")
			srv.dialAndSend(prefix + makePadding(remainingBytes+1) + "\n\n\x00").ExpectError("limits.frame_before_connect is 2048")
		}},
		{"body", nil, func(srv *server, c *rig.Client) {
			c.Publish("/topic/a", makePadding(1024), "receipt", "r")
			c.ExpectReceipt("r")
			c.SendRaw("SEND\ndestination:/topic/a\ncontent-length:1024\nreceipt:s\n\n" + makePadding(1024) + "\x00")
			c.ExpectReceipt("s")
			c.Publish("/topic/a", makePadding(1025))
			c.ExpectError("limits.body is 1024")
		}},
		{"destination", nil, func(srv *server, c *rig.Client) {
			c.Publish("/topic/"+makePadding(57), "", "receipt", "r")
			c.ExpectReceipt("r")
			c.Publish("/topic/"+makePadding(58), "")
			c.ExpectError("limits.destination is 64 (got 65)")
		}},
		{"id", nil, func(srv *server, c *rig.Client) {
			c.Subscribe(makePadding(32), "/topic/a")
			c.SendCommand("UNSUBSCRIBE", "id", makePadding(33))
			c.ExpectError("limits.id is 32 (got 33)")
		}},
	}
}

// sessionLimitCases returns the test cases for limits on the resources of a session or of the whole server.
func sessionLimitCases() []limitCase {
	return []limitCase{
		{"replay_bytes", func(l *connector.Limits) { l.ReplayBytes = 1 << 10 }, func(_ *server, c *rig.Client) {
			body := strings.Repeat("x", 600)
			c.PublishWithReceipt("/topic-store/a", body)
			c.PublishWithReceipt("/topic-store/a", body)
			c.Subscribe("s", "/topic-store/a", "x-start", "first")
			c.ExpectMessage(body)
			c.ExpectError("limits.replay_bytes")
		}},
		{"connections", nil, func(srv *server, c *rig.Client) {
			secondClient, thirdClient := srv.login(), srv.login()
			excessClient := srv.dial(rig.DialOptions{Listener: "ws"})
			excessClient.SendCommand("CONNECT", "accept-version", "1.2")
			excessClient.ExpectError("connection limit reached") // Clients may depend on this exact error text.
			for _, session := range []*rig.Client{secondClient, c, thirdClient} {
				session.ExpectIdle()
			}
		}},
		{"connections_per_user", func(l *connector.Limits) { l.ConnectionsPerUser = 1 }, func(srv *server, c *rig.Client) {
			a := srv.login("client-id", "a")
			for range 3 {
				b := srv.dial(rig.DialOptions{Listener: "wss"})
				b.SendCommand("CONNECT", "accept-version", "1.2", "client-id", "a")
				b.ExpectError("connection limit reached for this user, limits.connections_per_user is 1")
			}
			_ = a.Close()
			poll.True(srv.t, "the user's slot", func() bool { return len(srv.Connections()) == 1 })
			srv.login("client-id", "a")
			srv.login() // limits.connections_per_user does not apply to anonymous clients.
			c.ExpectIdle()
		}},
		{"subscriptions", nil, func(srv *server, c *rig.Client) {
			c.Subscribe("1", "/topic/a")
			c.Subscribe("2", "/queue/a")
			c.SendCommand("UNSUBSCRIBE", "id", "1", "receipt", "u")
			c.ExpectReceipt("u")
			c.Subscribe("3", "/topic/a")
			c.SendCommand("SUBSCRIBE", "id", "4", "destination", "/topic/a")
			c.ExpectError("limits.subscriptions is 2")
		}},
		{"selector_bytes", func(l *connector.Limits) { l.SelectorBytes = 8 << 10 }, func(srv *server, c *rig.Client) {
			selector := comparisons(18) // One such selector fits, but two do not.
			c.Subscribe("1", "/topic/a", "selector", selector)
			c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
			c.Subscribe("2", "/topic/a", "selector", selector)
			c.SendCommand("SUBSCRIBE", "id", "3", "destination", "/topic/a", "selector", selector)
			c.ExpectError("limits.selector_bytes is 8192")
		}},
		{"subscribers", func(l *connector.Limits) { l.Subscribers = 1 }, func(srv *server, c *rig.Client) {
			c.Subscribe("1", "/topic/a")
			c.SendCommand("SUBSCRIBE", "id", "2", "destination", "/topic/a")
			c.ExpectError("limits.subscribers is 1")
		}},
		{"wildcard_queues", func(l *connector.Limits) { l.Subscriptions, l.WildcardQueues = 0, 1 }, func(srv *server, c *rig.Client) {
			c.PublishWithReceipt("/queue/a.1", "one")
			c.PublishWithReceipt("/queue/b.1", "two")
			c.Subscribe("1", "/queue/a.*")
			c.ExpectMessage("one")
			c.SendCommand("SUBSCRIBE", "id", "2", "destination", "/queue/b.*")
			c.ExpectError("limits.wildcard_queues is 1")
		}},
		{"transactions", nil, func(srv *server, c *rig.Client) {
			for _, name := range []string{"a", "b"} {
				c.SendCommand("BEGIN", "transaction", name, "receipt", name)
				c.ExpectReceipt(name)
			}
			c.SendCommand("BEGIN", "transaction", "c")
			c.ExpectError("limits.transactions is 2")
		}},
		{"transaction_frames", nil, func(srv *server, c *rig.Client) {
			c.SendCommand("BEGIN", "transaction", "t")
			for range 3 {
				c.Publish("/topic/a", "x", "transaction", "t", "receipt", "r")
				c.ExpectReceipt("r")
			}
			c.Publish("/topic/a", "x", "transaction", "t")
			c.ExpectError("limits.transaction_frames is 3")
		}},
		{"transaction_bytes", nil, func(srv *server, c *rig.Client) {
			body := strings.Repeat("x", 800)
			for _, name := range []string{"a", "b"} {
				c.SendCommand("BEGIN", "transaction", name)
				c.Publish("/topic/a", body, "transaction", name, "receipt", name)
				c.ExpectReceipt(name)
			}
			c.Publish("/topic/a", body, "transaction", "a")
			c.ExpectError("limits.transaction_bytes is 2048")
		}},
		{"unacked", nil, func(srv *server, c *rig.Client) { expectDeliveryPause(srv, c, "/queue/unacked", "x", 3, 3) }},
		{"unacked_bytes", func(l *connector.Limits) { l.Body, l.Unacked, l.UnackedBytes = 64<<10, 0, 256<<10 }, func(srv *server, c *rig.Client) {
			expectDeliveryPause(srv, c, "/queue/a", strings.Repeat("x", 60_000), 4, 4)
		}},
		{"rpc_pending", nil, func(srv *server, c *rig.Client) {
			responder := srv.login() // This responder never replies.
			responder.Subscribe("1", "/query/q", "ack", "client")
			c.Subscribe("1", "/reply/a")
			for range 2 {
				c.Publish("/query/q", "x", "reply-to", "/reply/a")
			}
			c.Publish("/query/q", "x", "reply-to", "/reply/a")
			if f := c.ExpectFrame("MESSAGE"); f.Get("x-error") != "overload" {
				srv.t.Errorf("got %s", f)
			}
			c.ExpectIdle() // The rejected third request does not close the connection.
		}},
		{"queues", func(l *connector.Limits) { l.Queues = 2 }, func(srv *server, c *rig.Client) {
			for _, name := range []string{"a", "b", "a"} {
				c.Publish("/queue/"+name, "x", "receipt", name)
				c.ExpectReceipt(name)
			}
			c.Publish("/queue/c", "x")
			c.ExpectError("limits.queues")
		}},
		{"durables", func(l *connector.Limits) { l.Durables = 1 }, func(srv *server, c *rig.Client) {
			c.Subscribe("1", "/topic-store/a", "durable-subscription-name", "one")
			c.SendCommand("SUBSCRIBE", "id", "2", "destination", "/topic-store/a", "durable-subscription-name", "two")
			c.ExpectError("limits.durables")
		}},
		{"user_share", nil, func(srv *server, _ *rig.Client) { // The limit needs a server with logins.
			c := startServer(srv.t, func(cfg *connector.Config) {
				cfg.Limits.Queues, cfg.Limits.UserShare = 4, 0.25
				cfg.Hooks.Login = func(context.Context, *connector.Login) (*connector.User, error) {
					return &connector.User{Name: "ann"}, nil
				}
			}).login()
			c.SendFrameWithReceipt(rig.Send("/queue/a", "x"))
			c.Publish("/queue/b", "x")
			c.ExpectError("limits.user_share")
		}},
		{"publish_window", func(l *connector.Limits) { l.PublishWindow = 2 }, func(srv *server, c *rig.Client) {
			for i := range 100 {
				c.Publish("/queue/a", "x", "receipt", fmt.Sprint(i))
			}
			maxPendingReceipts := 0
			for i := range 100 {
				for _, info := range srv.Connections() {
					maxPendingReceipts = max(maxPendingReceipts, info.PendingReceipts)
				}
				c.ExpectReceipt(fmt.Sprint(i))
			}
			if maxPendingReceipts > 2 {
				srv.t.Errorf("%d frames waited for NATS", maxPendingReceipts)
			}
		}},
	}
}

// expectDeliveryPause checks that the server pauses delivery to c when c has too many unacked messages. It fills the
// queue and expects c to receive between minMessages and maxMessages messages. The next message must go to another
// consumer. After c acks a message, delivery to c must resume.
func expectDeliveryPause(srv *server, c *rig.Client, queue, body string, minMessages, maxMessages int) {
	srv.t.Helper()
	for range maxMessages + 2 {
		c.Publish(queue, body)
	}
	c.Publish(queue, body, "receipt", "stored")
	c.ExpectReceipt("stored")
	c.Subscribe("1", queue, "ack", "client-individual")
	var firstAckID string
	for i := range minMessages {
		if m := c.ExpectFrame("MESSAGE"); i == 0 {
			firstAckID = m.Get("ack")
		}
	}
	otherConsumer := srv.login()
	otherConsumer.Subscribe("1", queue, "ack", "client-individual", "prefetch-count", "1")
	otherConsumer.ExpectFrame("MESSAGE") // Delivery to c is paused, so the other consumer must get the queue's next message.
	c.SendCommand("BEGIN", "transaction", "t", "receipt", "t")
	got := minMessages
	for {
		m, err := c.Read(poll.Timeout)
		if err != nil || m.Command == "RECEIPT" {
			break
		}
		got++
	}
	if got > maxMessages {
		srv.t.Errorf("got %d messages, want at most %d", got, maxMessages)
	}
	c.SendCommand("ACK", "id", firstAckID)
	c.ExpectFrame("MESSAGE")
}

// timeLimitCases returns the test cases for timeouts and rates.
func timeLimitCases() []limitCase {
	return []limitCase{
		{"connect_timeout", func(l *connector.Limits) { l.ConnectTimeout = 3 * time.Second }, func(srv *server, c *rig.Client) {
			start := time.Now()
			slowClient := srv.dialAndSend("CONNECT\naccept-version:1.2\n")
			slowClient.ExpectError("limits.connect_timeout (3s)")
			expectElapsed(srv.t, start, 3*time.Second+deadlineGrace)
			c.ExpectIdle() // limits.connect_timeout does not apply to a client that has logged in.
		}},
		{"heartbeat", func(l *connector.Limits) { l.Heartbeat = 150 * time.Millisecond }, func(srv *server, c *rig.Client) {
			silentClient := srv.dial(rig.DialOptions{})
			if got := silentClient.Login("heart-beat", "1,1").Get("heart-beat"); got != "150,150" {
				srv.t.Errorf("got heart-beat %q", got)
			}
			if err := silentClient.ReadHeartbeat(poll.Timeout); err != nil {
				srv.t.Error(err)
			}
			poll.True(srv.t, "the silent client times out", func() bool { return len(srv.auditRecords("client.timeout")) == 1 })
			c.ExpectIdle() // The client c negotiated no heart-beats, so it stays connected although it is silent.
		}},
		{"frames_per_second", func(l *connector.Limits) { l.FramesPerSecond = 10 }, func(srv *server, c *rig.Client) {
			for range 8 { // ExpectIdle below sends 2 more frames, so the client sends exactly the 10 frames allowed per second.
				c.Publish("/topic/a", "x")
			}
			c.ExpectIdle()
			time.Sleep(time.Second)
			// Send 100 frames in one write, although the server allows only 10 frames per second.
			_ = c.Write(bytes.Repeat([]byte("SEND\ndestination:/topic/a\n\n\x00"), 100))
			c.ExpectError("limits.frames_per_second is 10")
		}},
		{"write_stall", func(l *connector.Limits) { l.Body, l.WriteStall = 64<<10, 3*time.Second }, func(srv *server, c *rig.Client) {
			floodSubscriber(srv, c, 100).ExpectIdle()
			bubble.Settle() // The publisher's receipt does not show that the messages have reached the subscriber's outbox.
			c.SendCommand("DISCONNECT")
			poll.True(srv.t, "the stalled client is disconnected", func() bool { return len(srv.Connections()) == 1 })
			bubble.Settle()
			if records := srv.auditRecords("client.slow"); len(records) != 1 || records[0]["reason"] != "limits.write_stall" {
				srv.t.Errorf("got the audit lines %v", records)
			}
		}},
	}
}

// floodSubscriber subscribes c to a topic, sends count large messages and a small one, and returns the publisher.
func floodSubscriber(srv *server, c *rig.Client, count int) *rig.Client {
	c.Subscribe("1", "/topic/flood")
	publisher, f := srv.login(), rig.Send("/topic/flood", strings.Repeat("x", 60_000))
	for range count {
		publisher.SendFrame(f)
	}
	publisher.PublishWithReceipt("/topic/flood", "last")
	return publisher
}

// slowConsumerCases returns the test cases for clients that do not read.
func slowConsumerCases() []limitCase {
	setSmallOutboundLimits := func(l *connector.Limits) { l.Body, l.PendingBytes, l.WriteStall = 64<<10, 256<<10, time.Minute }
	expectCloseAt := func(setting string) func(*server, *rig.Client) {
		return func(srv *server, c *rig.Client) {
			floodSubscriber(srv, c, 400).ExpectIdle()
			poll.True(srv.t, "the limit is reached", func() bool { return len(srv.auditRecords("client.slow")) > 0 })
			for {
				if f, err := c.Read(poll.Timeout); err != nil || f.Command == "ERROR" {
					if f.Get("message") != "slow consumer" { // Clients may depend on this exact error text.
						srv.t.Errorf("got %s, %v", f, err)
					}
					break
				}
			}
			if records := srv.auditRecords("client.slow"); len(records) != 1 || records[0]["reason"] != setting {
				srv.t.Errorf("got the audit lines %v", records)
			}
		}
	}
	return []limitCase{
		{"pending_bytes", func(l *connector.Limits) { setSmallOutboundLimits(l); l.OverflowBytes = 0 }, expectCloseAt("limits.pending_bytes")},
		{"overflow_bytes", func(l *connector.Limits) { setSmallOutboundLimits(l); l.OverflowBytes = 4 << 20 }, expectCloseAt("limits.overflow_bytes")},
		{"slow_consumer", func(l *connector.Limits) { setSmallOutboundLimits(l); l.SlowConsumer = "drop" }, func(srv *server, c *rig.Client) {
			publisher := floodSubscriber(srv, c, 400)
			got := 0
			c.SendCommand("UNSUBSCRIBE", "id", "1", "receipt", "u")
			for {
				f, err := c.Read(poll.Timeout)
				if err != nil || f.Command != "MESSAGE" {
					if f.Get("receipt-id") != "u" {
						srv.t.Errorf("got %s, %v", f, err)
					}
					break
				}
				got++
			}
			if got == 0 || got > 400 {
				srv.t.Errorf("got %d of 401 messages", got)
			}
			c.ExpectIdle()
			publisher.ExpectIdle()
		}},
	}
}
