package soak_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	churnCycles = 1_000
	// warmUpCycles is the number of connection cycles that run before the test measures the baseline resource usage.
	// They create the queue and all other resources that the server allocates on first use.
	warmUpCycles = 50
)

// TestChurn checks that 1,000 connections that subscribe, send and disconnect in many different ways leak no file
// descriptors, NATS subscriptions, NATS connections, consumers or pull requests.
// Regression test for spring-projects/spring-boot#5810.
func TestChurn(t *testing.T) {
	tier.Long(t)
	configPath := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(configPath, []byte("http: \"127.0.0.1:-1\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	srv := testserver.Start(t, "--nats-embedded-config-file", configPath, "--log-level", "debug")
	_, js := natstest.Connect(t, srv.NATSURL)
	longLivedClient := rig.Connect(t, srv.TCPAddr) // This client must stay connected while others come and go.
	longLivedClient.SendFrameWithReceipt(rig.Subscribe("k", "/topic/churn/kept"))
	runChurn(t, srv, warmUpCycles)
	client := &http.Client{Timeout: poll.Timeout, Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	usageBefore := waitForStableValue(t, func() resourceUsage { return measureUsage(t, srv, js, client) })
	runChurn(t, srv, churnCycles)
	poll.Until(t, func() error {
		if usageAfter := measureUsage(t, srv, js, client); usageAfter != usageBefore {
			return fmt.Errorf("got %+v, want %+v as before", usageAfter, usageBefore)
		}
		return nil
	})
	longLivedClient.SendFrameWithReceipt(rig.Subscribe("l", "/topic/churn/late"))
	drainChurnQueue(t, srv, js)
}

// drainChurnQueue consumes every message in the queue. It fails if a message is still assigned to a closed connection.
func drainChurnQueue(t *testing.T, srv *testserver.Server, js jetstream.JetStream) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	s, err := js.Stream(ctx, rig.QueueStream("churn"))
	if err != nil {
		t.Fatal(err)
	}
	storedCount := int(s.CachedInfo().State.Msgs)
	c := rig.Connect(t, srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Subscribe("all", "/queue/churn", "ack", "client"))
	for n := range storedCount {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			t.Fatalf("message %d of %d: %v", n, storedCount, err)
		}
		c.SendFrame(stompclient.New("ACK", "id", f.Get("ack")))
	}
	t.Logf("%d messages were left", storedCount)
}

// TestChurnGoroutines checks that the churn of TestChurn leaks no goroutines in an in-process server.
// Regression test for spring-projects/spring-boot#5810.
func TestChurnGoroutines(t *testing.T) {
	tier.Long(t)
	// Logging is off, because a captured log would keep growing in the memory of the test process.
	server := rig.Start(t, func(c *connector.Config) { c.Logger = nil })
	srv := &testserver.Server{TCPAddr: server.ListenerAddr("tcp")}
	runChurn(t, srv, warmUpCycles)
	goroutinesBefore := waitForStableValue(t, runtime.NumGoroutine)
	runChurn(t, srv, churnCycles)
	poll.Until(t, func() error {
		if n := runtime.NumGoroutine(); n > goroutinesBefore {
			return fmt.Errorf("%d goroutines, want %d as before", n, goroutinesBefore)
		}
		return nil
	})
}

// waitForStableValue returns the result of measure once it has not changed for one second. This gives connections that
// were just closed time to release their resources.
func waitForStableValue[T comparable](t *testing.T, measure func() T) T {
	t.Helper()
	value, lastChangeAt := measure(), time.Now()
	poll.Until(t, func() error {
		if newValue := measure(); newValue != value {
			value, lastChangeAt = newValue, time.Now()
		}
		if time.Since(lastChangeAt) < time.Second {
			return fmt.Errorf("the value is still changing: %+v", value)
		}
		return nil
	})
	return value
}

// runChurn runs count connection cycles, 20 at a time.
func runChurn(t *testing.T, srv *testserver.Server, count int) {
	t.Helper()
	var lastCycleNumber atomic.Int64
	var group errorGroup
	for range 20 {
		group.start(func() error {
			for i := lastCycleNumber.Add(1); i <= int64(count); i = lastCycleNumber.Add(1) {
				scenario := churnScenarios[i%int64(len(churnScenarios))]
				if err := runChurnCycle(srv, scenario.frames, scenario.disconnect, fmt.Sprint(i)); err != nil {
					return fmt.Errorf("cycle %d, %s: %w", i, scenario.name, err)
				}
			}
			return nil
		})
	}
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
}

// churnScenarios lists the ways in which a client connects and disconnects. The frames are raw bytes in which $ stands
// for the cycle number.
//
// No client acks the messages in /queue/churn, so the queue does not run empty and a client can safely wait for a
// message there. Scenarios with ack:auto do not wait for a message, because another client may receive that message and
// then close its socket.
var churnScenarios = []struct {
	name       string
	frames     []string
	disconnect func(*stompclient.Conn) error
}{
	{"no frames", nil, (*stompclient.Conn).Close},
	{"half a command", []string{"CONN"}, (*stompclient.Conn).Reset},
	{"half a CONNECT", []string{"CONNECT\naccept-version:1.2\n"}, (*stompclient.Conn).Close},
	{"CONNECT only", []string{connectFrame}, (*stompclient.Conn).Close},
	{"CONNECT only, reset", []string{connectFrame}, (*stompclient.Conn).Reset},
	{"refused CONNECT", []string{"CONNECT\naccept-version:9\n\n\x00"}, (*stompclient.Conn).Close},
	{"topic", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/topic/churn/a\n\n\x00", "SEND\ndestination:/topic/churn/a\nreceipt:$\n\nx\x00"}, closeAfterFrame("MESSAGE")},
	{"private topic", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/topic/churn/own/$\nreceipt:$\n\n\x00"}, closeAfterFrame("RECEIPT")},
	{"wildcard", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/topic/>\n\n\x00", "SEND\ndestination:/topic/churn/a\n\nx\x00"}, closeAfterFrame("MESSAGE")},
	{"wildcard, immediate reset", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/topic/*/b\n\n\x00"}, (*stompclient.Conn).Reset},
	{"group", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/topic/churn/a\nx-group:g\nreceipt:$\n\n\x00"}, closeAfterFrame("RECEIPT")},
	{"group, immediate close", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/topic/churn/a\nx-group:g$\n\n\x00"}, (*stompclient.Conn).Close},
	{"queue", []string{connectFrame, "SEND\ndestination:/queue/churn\n\nx\x00", "SUBSCRIBE\nid:1\ndestination:/queue/churn\nack:client\n\n\x00"}, closeAfterFrame("MESSAGE")},
	{"queue, auto", []string{connectFrame, "SEND\ndestination:/queue/churn/auto\n\nx\x00", "SUBSCRIBE\nid:1\ndestination:/queue/churn/auto\nreceipt:$\n\n\x00"}, closeAfterFrame("RECEIPT")},
	{"queue, immediate reset", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/queue/churn\nack:client-individual\n\n\x00"}, (*stompclient.Conn).Reset},
	{"half a SUBSCRIBE", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/queue/ch"}, (*stompclient.Conn).Close},
	{"half a body", []string{connectFrame, "SEND\ndestination:/queue/churn\ncontent-length:1000\n\nx"}, (*stompclient.Conn).Close},
	{"open transaction", []string{connectFrame, "BEGIN\ntransaction:t\n\n\x00", "SEND\ndestination:/queue/churn\ntransaction:t\nreceipt:$\n\nx\x00"}, closeAfterFrame("RECEIPT")},
	{"unsubscribed", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/queue/churn/auto\n\n\x00", "UNSUBSCRIBE\nid:1\nreceipt:$\n\n\x00"}, closeAfterFrame("RECEIPT")},
	{"disconnected", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/queue/churn/auto\n\n\x00", "DISCONNECT\nreceipt:$\n\n\x00"}, closeAfterFrame("RECEIPT")},
	{"invalid frame", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/topic/churn/>\n\n\x00", "SEND\n\nx\x00"}, closeAfterFrame("ERROR")},
	{"invalid frame, ERROR not read", []string{connectFrame, "SUBSCRIBE\nid:1\ndestination:/queue/churn/auto\n\n\x00", "NONSENSE\n\n\x00"}, (*stompclient.Conn).Reset},
}

const connectFrame = "CONNECT\naccept-version:1.2\nlogin:churn\n\n\x00"

// closeAfterFrame returns a function that reads until a frame with the given command arrives and then closes the
// connection.
func closeAfterFrame(command string) func(*stompclient.Conn) error {
	return func(c *stompclient.Conn) error {
		for {
			f, err := c.Read(poll.Timeout)
			if err != nil {
				return fmt.Errorf("waiting for %s: %w", command, err)
			}
			if f.Command == command {
				return c.Close()
			}
			if f.Command == "ERROR" {
				return fmt.Errorf("got %s, want %s", f, command)
			}
		}
	}
}

func runChurnCycle(srv *testserver.Server, frames []string, disconnect func(*stompclient.Conn) error, cycleNumber string) error {
	c, err := stompclient.Dial(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, f := range frames {
		if err := c.Write([]byte(cycleNumberPlaceholder.ReplaceAllString(f, cycleNumber))); err != nil {
			return err
		}
	}
	return disconnect(c)
}

var cycleNumberPlaceholder = regexp.MustCompile(`\$`)

// resourceUsage counts the resources that a server process holds.
type resourceUsage struct {
	fileDescriptorCount, subscriptionCount, connectionCount, consumerCount, pullRequestCount int
}

func measureUsage(t *testing.T, srv *testserver.Server, js jetstream.JetStream, client *http.Client) resourceUsage {
	t.Helper()
	info := consumerInfo(t, js, "churn")
	u := resourceUsage{pullRequestCount: info.NumWaiting}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	account, err := js.AccountInfo(ctx)
	if err != nil {
		t.Fatal(err)
	}
	u.consumerCount = account.Consumers
	var subs struct {
		SubscriptionCount int `json:"num_subscriptions"`
	}
	var conns struct {
		ConnectionCount int `json:"num_connections"`
	}
	queryNATSMonitor(t, srv, client, "/subsz", &subs)
	queryNATSMonitor(t, srv, client, "/connz", &conns)
	u.subscriptionCount, u.connectionCount = subs.SubscriptionCount, conns.ConnectionCount
	u.fileDescriptorCount = srv.OpenFileCount(t)
	return u
}

var monitorLogPattern = regexp.MustCompile(`http monitor on (127\.0\.0\.1:[0-9]+)`)

// queryNATSMonitor fetches path from the monitoring endpoint of the embedded NATS server and decodes it into result.
func queryNATSMonitor(t *testing.T, srv *testserver.Server, client *http.Client, path string, result any) {
	t.Helper()
	m := monitorLogPattern.FindStringSubmatch(srv.WaitForLog(t, "http monitor on"))
	if m == nil {
		t.Fatal("no monitor in the log")
	}
	resp, err := client.Get("http://" + m[1] + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(result); err != nil {
		t.Fatal(err)
	}
	// Drain the body so that the connection is reused. A new connection would change the descriptor count.
	_, _ = io.Copy(io.Discard, resp.Body)
}
