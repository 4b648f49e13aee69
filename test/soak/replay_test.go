package soak_test

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	replayDestination = "/topic-store/replay/all"
	replaySubject     = "stomp.store.replay.all"
	replayBodySize    = 256
	// slowReaderFactor is the factor by which the slow reader is slower than the fast reader.
	slowReaderFactor = 10
	// maxReplayGrowthBytes is how many more bytes of memory the server may use for the slow reader than for the fast
	// reader. The margin allows for garbage that has not been collected yet, and for the connection's output buffer. A
	// replay fills that buffer up to half of limits.pending_bytes.
	maxReplayGrowthBytes = 48 << 20
)

var replayMessageCount = flag.Int("replayed", 60_000, "number of messages in TestReplay")

// TestReplay replays a stored topic to a reader at full speed, and then to a reader that is ten times slower. It checks
// that both receive all messages in order, and that the server's memory does not depend on how far a reader is behind.
// Regression test for nats-io/nats-server#2488.
func TestReplay(t *testing.T) {
	tier.Long(t)
	messageCount := *replayMessageCount
	srv := testserver.Start(t)
	rig.Connect(t, srv.TCPAddr).Subscribe("first", replayDestination) // Subscribing creates the stream.
	storeReplayMessages(t, srv, messageCount)

	startTime := time.Now()
	fastPeakMemory := replayStoredMessages(t, srv, messageCount, 0)
	fastDuration := time.Since(startTime)
	t.Logf("%d messages replayed in %v, %.0f/s; resident memory up to %d MiB", messageCount, fastDuration, float64(messageCount)/fastDuration.Seconds(), fastPeakMemory>>20)

	startTime = time.Now()
	slowPeakMemory := replayStoredMessages(t, srv, messageCount, slowReaderFactor*fastDuration/time.Duration(messageCount))
	slowDuration := time.Since(startTime)
	t.Logf("%d messages replayed in %v to a slow reader; resident memory up to %d MiB", messageCount, slowDuration, slowPeakMemory>>20)
	if slowDuration < (slowReaderFactor-1)*fastDuration {
		t.Errorf("the slow reader took %v, want about %d times %v", slowDuration, slowReaderFactor, fastDuration)
	}
	if slowPeakMemory > fastPeakMemory+maxReplayGrowthBytes {
		t.Errorf("resident memory: %d MiB with the slow reader, %d MiB with the fast one, want at most %d MiB more",
			slowPeakMemory>>20, fastPeakMemory>>20, maxReplayGrowthBytes>>20)
	}
}

// storeReplayMessages stores the given number of messages with a native client.
func storeReplayMessages(t *testing.T, srv *testserver.Server, messageCount int) {
	t.Helper()
	nc, _ := natstest.Connect(t, srv.NATSURL)
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(4_000))
	if err != nil {
		t.Fatal(err)
	}
	for i := range messageCount {
		if _, err := js.PublishAsync(replaySubject, makeNumberedPayload(replayBodySize, i), jetstream.WithStallWait(poll.Timeout)); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-time.After(5 * time.Minute):
		t.Fatal("timed out storing the messages")
	}
	ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
	defer cancel()
	s, err := js.Stream(ctx, "STORE")
	if err != nil {
		t.Fatal(err)
	}
	if got := s.CachedInfo().State.Msgs; got != uint64(messageCount) {
		t.Fatalf("stored: got %d messages, want %d", got, messageCount)
	}
}

// replayStoredMessages reads all stored messages, at most one per interval, and returns the server's peak resident
// memory.
func replayStoredMessages(t *testing.T, srv *testserver.Server, messageCount int, interval time.Duration) (peakMemory int64) {
	t.Helper()
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Send(rig.Subscribe("s", replayDestination, "x-start", "first")); err != nil {
		t.Fatal(err)
	}
	startTime := time.Now()
	for i := range messageCount {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			t.Fatalf("message %d: %v", i, err)
		}
		if err := checkReplayedMessage(f, i); err != nil {
			t.Fatal(err)
		}
		if i%1_000 == 0 {
			peakMemory = max(peakMemory, srv.Memory(t, "VmRSS"))
		}
		if timeUntilNextRead := time.Until(startTime.Add(time.Duration(i) * interval)); timeUntilNextRead > 5*time.Millisecond {
			time.Sleep(timeUntilNextRead) // Throttle the reader.
		}
	}
	return peakMemory
}

func checkReplayedMessage(f stompclient.Frame, i int) error {
	number, err := parsePayload(f.Body)
	switch {
	case err != nil:
		return err
	case number != i || f.Get("x-seq") != strconv.Itoa(i+1) || len(f.Body) != replayBodySize:
		return fmt.Errorf("got message %d with x-seq %s, want message %d", number, f.Get("x-seq"), i)
	case strings.Contains(f.Get("redelivered"), "t"):
		return fmt.Errorf("message %d is redelivered", i)
	}
	return nil
}
