package soak_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const burstTopic, burstBodySize = "/topic/burst", 10_000

// publishBurst sends numbered messages at full speed, and waits for the RECEIPT of the last one.
func publishBurst(c *stompclient.Conn, count int) error {
	for n := range count - 1 {
		if err := c.Send(rig.Send(burstTopic, makeNumberedPayload(burstBodySize, n))); err != nil {
			return err
		}
	}
	return c.Confirm(rig.Send(burstTopic, makeNumberedPayload(burstBodySize, count-1)), poll.Timeout)
}

// readBurst reads and acks the messages from first to before end, one per interval at most.
func readBurst(c *stompclient.Conn, first, end int, interval time.Duration) error {
	start := time.Now()
	for want := first; want < end; want++ {
		time.Sleep(time.Until(start.Add(time.Duration(want-first) * interval)))
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if n, parseErr := parsePayload(f.Body); err != nil || parseErr != nil || n != want {
			return unexpectedReadError(f, err, fmt.Sprint("message ", want))
		}
		if id := f.Get("ack"); id != "" {
			if err := c.Send(rig.Frame("ACK", "id", id)); err != nil {
				return err
			}
		}
	}
	return nil
}

// TestSteadySubscribersSurviveBurst sends 150 MB to subscribers that read 5 MB/s, or less data and without that limit
// outside the long tier. They stop at a third of the messages until the publisher and a fast subscriber have finished.
func TestSteadySubscribersSurviveBurst(t *testing.T) {
	count, interval := tier.Pick(5_000, 15_000), tier.Pick(0, 2*time.Millisecond)
	for _, name := range tier.Pick([]string{"default"}, []string{"default", "256 MiB", "cluster"}) {
		t.Run(name, func(t *testing.T) {
			var servers []*testserver.Server
			switch name {
			case "default":
				servers = append(servers, testserver.Start(t))
			case "256 MiB": // This is the default memory_limit in a container of that size.
				servers = append(servers, testserver.Start(t, "--memory-limit", "192MiB", "--profile", "rabbitmq"))
			default:
				servers = testserver.StartCluster(t)
			}
			srv := servers[len(servers)-1]
			publisher, fast := rig.Connect(t, servers[0].TCPAddr), rig.Connect(t, srv.TCPAddr)
			fast.Subscribe("s", burstTopic)
			start, burstEnded := time.Now(), make(chan struct{})
			var burst, readers errorGroup
			for _, c := range subscribeSteadily(t, srv) {
				readers.start(func() error {
					err := readBurst(c.Conn, 0, count/3, interval)
					<-burstEnded
					return errors.Join(err, readBurst(c.Conn, count/3, count, interval))
				})
			}
			burst.start(func() error { return publishBurst(publisher.Conn, count) })
			burst.start(func() error { return readBurst(fast.Conn, 0, count, 0) })
			err, burstTime := burst.wait(), time.Since(start)
			close(burstEnded)
			if err = errors.Join(err, readers.wait()); err != nil {
				t.Fatal(err)
			}
			t.Logf("the publisher and the fast subscriber took %v, and the steady ones %v", burstTime, time.Since(start))
			if name != "256 MiB" {
				return
			}
			if peak := srv.Memory(t, "VmHWM"); peak > 256<<20 {
				t.Errorf("the process used %d MiB", peak>>20)
			}
		})
	}
}

// subscribeSteadily returns subscribers over TCP and WebSocket, with ack:auto and with a prefetch.
func subscribeSteadily(t *testing.T, srv *testserver.Server) (clients []*rig.Client) {
	t.Helper()
	for _, headers := range [][]string{nil, {"ack", "client-individual", "prefetch-count", "10"}} {
		conn, err := stompclient.DialWebSocket(srv.WebSocketURL)
		if err != nil {
			t.Fatal(err)
		}
		browser := rig.NewClient(t, conn)
		browser.Login()
		for _, c := range []*rig.Client{browser, rig.Connect(t, srv.TCPAddr)} {
			c.Subscribe("s", burstTopic, headers...)
			clients = append(clients, c)
		}
	}
	return clients
}

// TestSlowFanoutLeavesNoSilentGap gives a topic so many subscriptions that its publisher is faster than the fanout. A
// STOMP publisher must wait. A native one cannot, so a subscriber that misses messages must be closed, or the drops
// must be counted.
func TestSlowFanoutLeavesNoSilentGap(t *testing.T) {
	const count = 12_000
	for mode, subscriptionCount := range map[string]int{"STOMP": 4_000, "close": 20_000, "drop": 6_000} {
		t.Run(mode, func(t *testing.T) {
			if mode != "STOMP" {
				tier.Long(t)
			}
			srv := testserver.Start(t, "--limits-subscriptions", "20000", "--limits-pending-bytes", "256MiB",
				"--limits-write-stall", "10m", "--limits-slow-consumer", strings.Replace(mode, "STOMP", "close", 1))
			publisher, subscriber := rig.Connect(t, srv.TCPAddr, "login", "publisher"), rig.Connect(t, srv.TCPAddr, "login", "subscriber")
			for i := range subscriptionCount {
				publisher.SendFrame(rig.Subscribe(strconv.Itoa(i), burstTopic, "no-local", "true"))
			}
			publisher.ExpectIdle()
			subscriber.Subscribe("s", burstTopic)
			if mode == "STOMP" {
				if err := errors.Join(publishBurst(publisher.Conn, count), readBurst(subscriber.Conn, 0, count, 0)); err != nil {
					t.Fatal(err)
				}
				return
			}
			publishNativeBurst(t, srv, findConnection(t, srv, "publisher").ID, count)
			if mode == "drop" {
				expectCountedDrops(t, srv, subscriber, count)
			} else {
				t.Log("the subscriber got all messages:", readUntilGap(t, subscriber, count))
			}
		})
	}
}

func findConnection(t *testing.T, srv *testserver.Server, login string) adminapi.Connection {
	t.Helper()
	var page adminapi.ConnectionPage
	body := rig.HTTPGet(t, "http://"+srv.AdminAddr+"/api/v1/connections?search="+login)
	if err := json.Unmarshal([]byte(body), &page); err != nil || len(page.Connections) != 1 {
		t.Fatalf("found %d connections of %s: %v", len(page.Connections), login, err)
	}
	return page.Connections[0]
}

// publishNativeBurst is like publishBurst. The no-local subscriptions of the connection originID skip the messages.
func publishNativeBurst(t *testing.T, srv *testserver.Server, originID string, count int) {
	t.Helper()
	nc, _ := natstest.Connect(t, srv.NATSURL)
	for n := range count {
		m := rig.NATSMessage("burst", "", string(makeNumberedPayload(burstBodySize, n)), message.OriginHeader, originID)
		if err := nc.PublishMsg(m); err != nil {
			t.Fatal(err)
		}
		if n%100 == 99 { // NATS itself must not drop the node as a slow consumer.
			if err := nc.FlushTimeout(poll.Timeout); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// readUntilGap reads the messages of a burst, and returns false if the server closes c instead of leaving a gap.
func readUntilGap(t *testing.T, c *rig.Client, count int) (isComplete bool) {
	t.Helper()
	for want := range count {
		f := c.ReadAny()
		if strings.HasPrefix(f.Get("message"), "slow consumer, the messages of a topic arrived faster") {
			return false
		}
		if n, err := parsePayload(f.Body); err != nil || n != want {
			t.Fatalf("got %s, want message %d", f, want)
		}
	}
	return true
}

// expectCountedDrops checks that c has received each message of a burst that was not counted as dropped.
func expectCountedDrops(t *testing.T, srv *testserver.Server, c *rig.Client, count int) {
	t.Helper()
	receivedCount := 0
	poll.Equal(t, "the messages that were received or dropped", func() (got, want any) {
		c.SendCommand("BEGIN", "transaction", "t")
		c.SendCommand("ABORT", "transaction", "t", "receipt", "r")
		for c.ReadAny().Command == "MESSAGE" {
			receivedCount++
		}
		return receivedCount + int(findConnection(t, srv, "subscriber").Subscriptions[0].DroppedMessages), count
	})
	t.Logf("received %d of %d messages", receivedCount, count)
}
