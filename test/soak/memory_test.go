package soak_test

import (
	"bytes"
	"flag"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var floodDuration = flag.Duration("flood", 8*time.Second, "how long TestMemoryLimit floods the server")

const (
	floodPublisherCount, stalledSubscriberCount = 200, 50
	// floodMemoryLimit is the memory_limit setting, which covers only the memory of the Go runtime. maxFloodRSS bounds
	// the resident memory of the whole process. Both values are in bytes.
	floodMemoryLimit, maxFloodRSS = 256 << 20, 300 << 20
	// backlogMessageCount is the number of messages that a consumer reads from a queue during the flood.
	backlogMessageCount = 20_000
)

// TestMemoryLimit has 200 publishers send at full speed to 50 subscribers that do not read. The process must stay
// within its memory limit and recover afterwards. A queue consumer must make progress even while publishers are paused,
// and a worker that is too busy to read must stay connected.
// Regression test for rabbitmq/rabbitmq-web-stomp#58.
func TestMemoryLimit(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t, "--memory-limit", fmt.Sprintf("%dMiB", floodMemoryLimit>>20))
	consumer := rig.Connect(t, srv.TCPAddr)
	storeBacklog(t, consumer)
	const jobCount = 100
	for range jobCount {
		consumer.SendFrameWithReceipt(rig.Send("/queue/jobs", make([]byte, 100<<10)))
	}
	busyWorker := rig.Connect(t, srv.TCPAddr)
	busyWorker.Subscribe("1", "/queue/jobs")
	stop := make(chan struct{})
	var group errorGroup
	for range stalledSubscriberCount {
		group.start(func() error { return runStalledSubscriber(srv, stop) })
	}
	senders := make([]*stompclient.Conn, floodPublisherCount)
	for i := range senders {
		senders[i] = rig.Connect(t, srv.TCPAddr).Conn
		group.start(func() error { return floodTopic(senders[i], stop) })
	}
	consumedCount, consumerDone := new(atomic.Int64), make(chan struct{})
	group.start(func() error {
		defer close(consumerDone)
		return consumeBacklog(consumer.Conn, consumedCount)
	})
	stats := watchFlood(t, srv, consumedCount)
	close(stop)
	for _, c := range senders {
		_ = c.Close() // Closing the connection interrupts a publisher that is blocked in a write.
	}
	poll.Until(t, func() error {
		if readIntMetric(t, srv, "natstomp_memory_alarm") != 0 {
			return fmt.Errorf("publishers are still paused")
		}
		return nil
	})
	reader, writer := rig.Connect(t, srv.TCPAddr), rig.Connect(t, srv.TCPAddr)
	reader.SendFrameWithReceipt(rig.Subscribe("r", "/topic/after"))
	writer.SendFrameWithReceipt(rig.Send("/topic/after", []byte("hello")))
	if _, err := reader.Expect("MESSAGE", poll.Timeout); err != nil {
		t.Errorf("after the flood: %v", err)
	}
	for range jobCount {
		busyWorker.ExpectFrame("MESSAGE")
	}
	<-consumerDone
	if err := group.wait(); err != nil {
		t.Error(err)
	}
	t.Logf("%d MiB at the peak, paused in %d of %d samples, %d connections closed to free memory",
		stats.peakMemory>>20, stats.memoryAlarmSampleCount, stats.sampleCount, stats.closedConnCount)
	if stats.peakMemory > maxFloodRSS {
		t.Errorf("the process had %d MiB, want at most %d MiB", stats.peakMemory>>20, maxFloodRSS>>20)
	}
	if stats.memoryAlarmSampleCount == 0 || stats.closedConnCount == 0 {
		t.Error("memory never came near the limit, so the test proves nothing")
	}
	if stats.consumedDuringAlarmCount == 0 {
		t.Error("the consumer of the queue got nothing while publishers waited")
	}
}

// TestMemoryLimitWithStalledReplays starts replays that are not read. The process must stay within its memory limit,
// and serve the other clients. It may close stalled clients only if one message for each of them does not fit.
func TestMemoryLimitWithStalledReplays(t *testing.T) {
	tier.Long(t)
	const backlogBytes, replayCount = 30 << 20, 70
	for messageBytes, mustClose := range map[int]bool{100 << 10: false, 3 << 20: true} {
		t.Run(strconv.Itoa(messageBytes), func(t *testing.T) {
			srv := testserver.Start(t, "--memory-limit", fmt.Sprintf("%dMiB", floodMemoryLimit>>20))
			client := rig.Connect(t, srv.TCPAddr)
			for range backlogBytes / messageBytes {
				client.SendFrameWithReceipt(rig.Send("/topic-store/a", make([]byte, messageBytes)))
			}
			for range replayCount {
				rig.Connect(t, srv.TCPAddr).Subscribe("1", "/topic-store/a", "x-start", "first")
			}
			client.Subscribe("1", "/topic-store/a", "x-start", "first")
			for range backlogBytes / messageBytes {
				client.ExpectFrame("MESSAGE")
			}
			poll.Equal(t, "connections were closed", func() (got, want any) {
				return readIntMetric(t, srv, "natstomp_memory_closed_total") > 0, mustClose
			})
			client.SendFrameWithReceipt(rig.Send("/topic/a", "after the pause"))
			if peak := srv.Memory(t, "VmHWM"); peak > maxFloodRSS {
				t.Errorf("the process had %d MiB, want at most %d MiB", peak>>20, maxFloodRSS>>20)
			}
		})
	}
}

// floodStats holds the measurements of watchFlood.
type floodStats struct {
	peakMemory                                           int64
	sampleCount, memoryAlarmSampleCount, closedConnCount int
	consumedDuringAlarmCount                             int64
}

// watchFlood samples the server's metrics for the duration of the flood.
func watchFlood(t *testing.T, srv *testserver.Server, consumedCount *atomic.Int64) (stats floodStats) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	// On a slow machine, the flood goes on until it has had the expected effects.
	hasEffects := func() bool { return stats.closedConnCount > 0 && stats.consumedDuringAlarmCount > 0 }
	for end := time.Now().Add(*floodDuration); time.Now().Before(end) || !hasEffects() && time.Since(end) < poll.Timeout; <-tick.C {
		previousConsumedCount := consumedCount.Load()
		stats.sampleCount++
		firstAlarmReading := readIntMetric(t, srv, "natstomp_memory_alarm")
		secondAlarmReading := readIntMetric(t, srv, "natstomp_memory_alarm")
		if firstAlarmReading != 0 && secondAlarmReading != 0 {
			stats.memoryAlarmSampleCount++
			stats.consumedDuringAlarmCount += consumedCount.Load() - previousConsumedCount
		}
		stats.closedConnCount = readIntMetric(t, srv, "natstomp_memory_closed_total")
	}
	stats.peakMemory = srv.Memory(t, "VmHWM")
	return stats
}

// readIntMetric returns the value of one metric sample as an integer.
func readIntMetric(t *testing.T, srv *testserver.Server, name string) int {
	t.Helper()
	n, err := strconv.ParseFloat(rig.Metric(t, srv.AdminAddr, name), 64)
	if err != nil {
		t.Fatal(err)
	}
	return int(n)
}

// storeBacklog stores backlogMessageCount messages in /queue/steady.
func storeBacklog(t *testing.T, c *rig.Client) {
	t.Helper()
	for i := range backlogMessageCount - 1 {
		c.SendFrame(rig.Send("/queue/steady", fmt.Append(nil, i)))
	}
	c.SendFrameWithReceipt(rig.Send("/queue/steady", fmt.Append(nil, backlogMessageCount-1)))
}

// consumeBacklog consumes the backlog with a small prefetch and checks its order.
func consumeBacklog(c *stompclient.Conn, consumedCount *atomic.Int64) error {
	if err := c.Send(rig.Subscribe("s", "/queue/steady", "ack", "client-individual", "prefetch-count", "10")); err != nil {
		return err
	}
	for i := range backlogMessageCount {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			return fmt.Errorf("message %d of the queue: %w", i, err)
		}
		if got, want := string(f.Body), fmt.Sprint(i); got != want {
			return fmt.Errorf("got message %s of the queue, want %s", got, want)
		}
		if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
			return err
		}
		consumedCount.Add(1)
	}
	return nil
}

// floodTopic publishes until stop is closed. The test then closes the connection to interrupt a blocked write.
func floodTopic(c *stompclient.Conn, stop <-chan struct{}) error {
	frames := bytes.Repeat(rig.Send("/topic/flood", bytes.Repeat([]byte{'x'}, 1<<10)).Encode("1.2"), 16)
	for {
		select {
		case <-stop:
			return nil
		default:
		}
		if err := c.NetConn().SetWriteDeadline(time.Now().Add(time.Minute)); err != nil {
			return nil
		}
		if _, err := c.NetConn().Write(frames); err != nil {
			select {
			case <-stop:
				return nil
			default:
				return fmt.Errorf("a publisher: %w", err)
			}
		}
	}
}

// runStalledSubscriber subscribes and sends heart-beats, but never reads. It reconnects whenever the server closes the
// connection.
func runStalledSubscriber(srv *testserver.Server, stop <-chan struct{}) error {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for {
		c, err := rig.Open(srv.TCPAddr, "heart-beat", "1000,1000")
		if err != nil {
			return err
		}
		for err = c.Send(rig.Subscribe("d", "/topic/flood")); err == nil; err = c.Write([]byte{'\n'}) {
			select {
			case <-stop:
				return c.Close()
			case <-tick.C:
			}
		}
		_ = c.Close() // The server has already closed its side.
	}
}
