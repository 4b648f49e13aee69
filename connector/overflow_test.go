package connector_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// overflowNode is a node with small outgoing buffers.
type overflowNode struct {
	*node
	dir string // the directory of the overflow files
}

// startOverflowNode starts a node whose limits.pending_bytes is 128 KiB. configure may be nil.
func startOverflowNode(t *testing.T, configure func(*connector.Config)) *overflowNode {
	t.Helper()
	srv := &overflowNode{}
	srv.node = startNode(t, func(c *connector.Config) {
		c.Limits.Body, c.Limits.PendingBytes, c.Listeners.Admin.Address = 64<<10, 128<<10, "127.0.0.1:0"
		if configure != nil {
			configure(c)
		}
		srv.dir = filepath.Join(c.NATS.Embedded.StoreDir, "topic-overflow")
	})
	return srv
}

func (srv *overflowNode) metric(name string) int {
	srv.t.Helper()
	value, err := strconv.ParseFloat(rig.Metric(srv.t, srv.ListenerAddr("admin"), "natstomp_"+name), 64)
	if err != nil {
		srv.t.Fatal(err)
	}
	return int(value)
}

func (srv *overflowNode) closedCount() int { return srv.metric(`slow_consumers_total{action="close"}`) }

// files returns the paths and the total size of the overflow files.
func (srv *overflowNode) files() (paths []string, totalBytes int) {
	paths, _ = filepath.Glob(filepath.Join(srv.dir, "*"))
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			totalBytes += int(info.Size())
		}
	}
	return paths, totalBytes
}

// expectEmpty checks that no message waits in memory or on disk.
func (srv *overflowNode) expectEmpty() {
	srv.t.Helper()
	bubble.Settle()
	for _, name := range []string{"overflow_bytes", "overflow_subscriptions", "pending_bytes"} {
		if got := srv.metric(name); got != 0 {
			srv.t.Errorf("the metric %s is %d, want 0", name, got)
		}
	}
	if paths, _ := srv.files(); len(paths) > 0 {
		srv.t.Errorf("these files are left: %v", paths)
	}
}

// TestBurstReachesPausedSubscriber sends many times limits.pending_bytes to each kind of subscription.
func TestBurstReachesPausedSubscriber(t *testing.T) {
	t.Parallel()
	runs := []struct {
		subscribeTo, sendTo string
		count, size         int
		headers             []string
	}{
		{"/topic/small", "/topic/small", 12_000, 100, nil},
		{"/topic/large", "/topic/large", 50, 60_000, nil},
		{"/topic/a.>", "/topic/a.b", 300, 10_000, nil},
		{"/topic/one,/topic/two", "/topic/two", 300, 10_000, nil},
		{"/topic/selected", "/topic/selected", 300, 10_000, []string{"selector", "missing IS NULL"}},
		{"/topic/group", "/topic/group", 300, 10_000, []string{"x-group", "g"}},
		{"/exchange/amq.topic/a.*", "/exchange/amq.topic/a.b", 300, 10_000, nil},
		{"/topic/prefetch", "/topic/prefetch", 300, 10_000, []string{"ack", "client", "prefetch-count", "3"}},
	}
	bubble.Run(t, func(t *testing.T) {
		srv := startOverflowNode(t, nil)
		for _, run := range runs {
			subscriber := srv.dialUnbuffered()
			subscriber.Subscribe("1", run.subscribeTo, run.headers...)
			srv.dial().sendConfirmed(run.sendTo, numberedBodies(run.count, run.size)...)
			time.Sleep(30 * time.Second)
			if _, size := srv.files(); size == 0 {
				t.Fatalf("%s: no file was written", run.subscribeTo)
			}
			for want := range run.count {
				f := subscriber.ExpectFrame("MESSAGE")
				if got := messageNumber(t, f); got != want || len(f.Body) != run.size {
					t.Fatalf("%s: got message %d with %d bytes, want %d", run.subscribeTo, got, len(f.Body), want)
				}
				if id := f.Get("ack"); id != "" {
					subscriber.SendCommand("ACK", "id", id)
				}
			}
			subscriber.SendWithReceipt("UNSUBSCRIBE", "id", "1")
			srv.expectEmpty()
		}
	})
}

// TestOtherFramesOvertakeOverflow checks that receipts, replies and queue messages wait only for the outgoing buffer,
// and that UNSUBSCRIBE discards the overflow.
func TestOtherFramesOvertakeOverflow(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startOverflowNode(t, nil)
		c, other := srv.dialUnbuffered(), srv.dial()
		c.subscribe("/topic/news", "auto")
		c.subscribeWithID("queue", "/queue/jobs", "auto")
		c.subscribeWithID("reply", "/temp-queue/r", "auto")
		other.subscribe("/queue/requests", "auto")
		c.send("/queue/requests", nil, "reply-to", "/temp-queue/r")
		replyTo := other.ExpectFrame("MESSAGE").Get("reply-to")
		other.sendConfirmed("/topic/news", numberedBodies(1_000, 10_000)...)
		other.sendConfirmed(replyTo, make([]byte, 40_000))
		other.sendConfirmed("/queue/jobs", nil)
		c.SendCommand("BEGIN", "transaction", "t", "receipt", "r")
		topicCount := 0
		for otherCount := 0; otherCount < 3; bubble.Settle() {
			if f := c.ReadAny(); f.Command == "ERROR" || topicCount > 100 {
				t.Fatalf("got %s after %d topic messages and %d other frames", f, topicCount, otherCount)
			} else if f.Get("subscription") == "1" {
				topicCount++
			} else {
				otherCount++
			}
		}
		c.SendCommand("UNSUBSCRIBE", "id", "1", "receipt", "u")
		if f := c.readFrameOtherThan("MESSAGE"); f.Get("receipt-id") != "u" {
			t.Fatalf("got %s", f)
		}
		c.ExpectIdle()
		srv.expectEmpty()
	})
}

// TestStalledSubscribersShareOverflow also checks what operators see, and that the subscribers are closed in the end.
func TestStalledSubscribersShareOverflow(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const subscriberCount, bodyBytes = 300, 10_000
		messageCount, pendingBytes := tier.Pick(300, 15_000), tier.Pick[connector.Size](128<<10, 1<<20)
		srv := startOverflowNode(t, func(c *connector.Config) { c.Limits.PendingBytes = pendingBytes })
		publisher, steady := srv.dial(), srv.dialUnbuffered()
		steady.subscribe("/topic/news", "auto")
		for range subscriberCount {
			srv.dialUnbuffered().subscribe("/topic/news", "auto")
		}
		bodies := numberedBodies(messageCount, bodyBytes)
		copy(bodies[messageCount/2][100:], "confidential")
		publisher.sendConfirmed("/topic/news", bodies...)
		bubble.Settle()
		oneCopyBytes := messageCount * (bodyBytes + 200)
		paths, fileBytes := srv.files()
		if usedBytes := srv.metric("overflow_bytes"); fileBytes < oneCopyBytes/2 || fileBytes > usedBytes || usedBytes > oneCopyBytes {
			t.Errorf("%d bytes are in use, and %d in files; want about %d", usedBytes, fileBytes, oneCopyBytes)
		}
		for _, path := range paths {
			if data, err := os.ReadFile(path); err != nil || strings.Contains(string(data), "confidential") {
				t.Errorf("%s is not encrypted: %v", path, err)
			}
		}
		var page adminapi.ConnectionPage
		if err := json.Unmarshal([]byte(adminGet(t, srv.Server.Server, "/api/v1/connections?sort=pending_bytes&limit=1", 200)), &page); err != nil {
			t.Fatal(err)
		}
		minBytes := messageCount*bodyBytes - int(pendingBytes)
		if c := page.Connections[0]; c.OverflowBytes < minBytes || c.Subscriptions[0].OverflowBytes != c.OverflowBytes {
			t.Errorf("got %+v, want an overflow of at least %d bytes", c, minBytes)
		}
		time.Sleep(30 * time.Second)
		steady.expectSequence(0, 99)
		time.Sleep(30 * time.Second)
		if got := srv.metric("overflow_subscriptions"); got != subscriberCount+1 {
			t.Errorf("%d subscriptions have an overflow after 60 s, want all", got)
		}
		time.Sleep(time.Second)
		if got := srv.closedCount(); got != subscriberCount {
			t.Errorf("%d connections were closed after 61 s, want %d", got, subscriberCount)
		}
		steady.expectSequence(100, messageCount-1)
		time.Sleep(time.Minute)
		srv.expectEmpty()
	})
}

// TestOverflowOfManySubscriptions spreads a burst over more topics than the budget has blocks of the full size.
func TestOverflowOfManySubscriptions(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const topicCount, messageCount = 200, 5
		srv := startOverflowNode(t, func(c *connector.Config) { c.Limits.OverflowBytes, c.NATS.Embedded.Durability = 16<<20, "memory" })
		publisher, subscriber := srv.dial(), srv.dialUnbuffered()
		for i := range topicCount {
			subscriber.Subscribe(fmt.Sprint(i), fmt.Sprint("/topic/t", i))
		}
		for _, body := range numberedBodies(messageCount, 10_000) {
			for i := range topicCount {
				publisher.send(fmt.Sprint("/topic/t", i), body)
			}
		}
		bubble.Settle()
		nextNumbers := map[string]int{}
		for range topicCount * messageCount {
			f := subscriber.ExpectFrame("MESSAGE")
			if id := f.Get("subscription"); messageNumber(t, f) != nextNumbers[id] {
				t.Fatalf("got %s, want message %d", f, nextNumbers[id])
			}
			nextNumbers[f.Get("subscription")]++
		}
		srv.expectEmpty()
	})
}

// TestSubscriberMayPauseNearEndOfBurst checks that only a backlog beyond limits.pending_bytes has a time limit.
func TestSubscriberMayPauseNearEndOfBurst(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startOverflowNode(t, nil)
		c := srv.dial()
		c.subscribe("/topic/news", "client", "prefetch-count", "1")
		srv.dial().sendConfirmed("/topic/news", numberedBodies(30, 10_000)...)
		for n := range 30 {
			if n == 26 {
				time.Sleep(time.Hour)
			}
			c.SendCommand("ACK", "id", c.ExpectFrame("MESSAGE").Get("ack"))
		}
	})
}

// TestRepliesDoNotOverflow sends too many replies before the SUBSCRIBE that takes them over.
func TestRepliesDoNotOverflow(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startOverflowNode(t, func(c *connector.Config) { c.RPC.HoldEarlyReplies = true })
		c, responder := srv.dial(), srv.dial()
		responder.subscribe("/queue/requests", "auto")
		c.send("/queue/requests", nil, "reply-to", "/temp-queue/r")
		responder.sendConfirmed(responder.ExpectFrame("MESSAGE").Get("reply-to"), numberedBodies(20, 10_000)...)
		c.ExpectError("slow consumer")
	})
}

// TestMemoryLimitLowersOverflowThreshold checks that a backlog leaves memory early, but that the client may still pause
// for any time within limits.pending_bytes.
func TestMemoryLimitLowersOverflowThreshold(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startOverflowNode(t, func(c *connector.Config) { c.MemoryLimit, c.Limits.PendingBytes = 256<<20, 16<<20 })
		subscriber := srv.dialUnbuffered()
		subscriber.subscribe("/topic/news", "auto")
		srv.dial().sendConfirmed("/topic/news", numberedBodies(120, 60_000)...)
		time.Sleep(70 * time.Second)
		if got := srv.metric("pending_bytes"); got > 4<<20 {
			t.Errorf("%d bytes wait in memory, want at most 1/64 of the limit", got)
		}
		subscriber.expectSequence(0, 119)
	})
}

func TestOverflowFilesDoNotOutliveServer(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startOverflowNode(t, func(c *connector.Config) {
			dir := filepath.Join(c.NATS.Embedded.StoreDir, "topic-overflow")
			if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "77"), []byte("left by a crash"), 0o600)); err != nil {
				t.Fatal(err)
			}
		})
		srv.expectEmpty()
		srv.dialUnbuffered().subscribe("/topic/news", "auto")
		srv.dial().sendConfirmed("/topic/news", numberedBodies(50, 60_000)...)
		bubble.Settle()
		if _, size := srv.files(); size == 0 {
			t.Fatal("no file was written")
		}
		srv.Stop()
		if _, err := os.Stat(srv.dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the directory is left after the shutdown: %v", err)
		}
	})
}
