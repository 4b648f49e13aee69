package natsserver

import (
	"encoding/json"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/logger"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// TestSweepDeletesRestoredConsumer restores a stream with a durable consumer in a cluster that has just started. The
// transfer lasts until the servers have looked for orphans, 30 seconds after their start.
//
// Expected: the stream has its consumer. Actual: checkForOrphans has deleted it, because it gets its assignment only
// after the last message.
func TestSweepDeletesRestoredConsumer(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	t.Run("bare", func(t *testing.T) {
		t.Parallel()
		expectDefect(t, !keepsRestoredConsumer(t, func() {}), notFixed, "bridge/broker/orphan_sweep.go can be removed")
	})
	t.Run("stopped at the warning", func(t *testing.T) {
		t.Parallel()
		if !keepsRestoredConsumer(t, runtime.Goexit) {
			t.Error("the workaround in bridge/broker/orphan_sweep.go no longer works")
		}
	})
}

// keepsRestoredConsumer calls onOrphan in the goroutine that is about to delete the consumer.
func keepsRestoredConsumer(t *testing.T, onOrphan func()) bool {
	nodes := startCluster(t, server.Options{}, jetstream.StreamConfig{Name: "S"})
	js := nodes[0].js
	_, err := js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "C"})
	check(t, err)
	request, snapshot := takeSnapshot(t, js.Conn())
	check(t, js.DeleteStream(t.Context(), "S"))

	var sweepCount atomic.Int64
	for _, n := range nodes {
		n.SetLogger(logHook{logger.NewFileLogger(os.DevNull, false, false, false, false), func(line string) {
			if line == "JetStream cluster checking for orphans" {
				sweepCount.Add(1)
			} else if strings.HasPrefix(line, "Detected orphaned durable consumer") {
				onOrphan()
			}
		}}, true, false)
	}
	send := func(subject string, data []byte) (response server.JSApiStreamRestoreResponse) {
		m, err := js.Conn().Request(subject, data, time.Minute)
		check(t, err)
		if len(m.Data) > 0 {
			check(t, json.Unmarshal(m.Data, &response))
			check(t, response.ToError())
		}
		return response
	}
	subject := send("$JS.API.STREAM.RESTORE.S", request).DeliverSubject
	const heldBytes = 100 // Each of them keeps the transfer alive for a second.
	send(subject, snapshot[:len(snapshot)-heldBytes])
	rest := snapshot[len(snapshot)-heldBytes:]
	for isSwept := false; !isSwept; rest = rest[1:] {
		isSwept = sweepCount.Load() == int64(len(nodes))
		time.Sleep(time.Second)
		send(subject, rest[:1])
	}
	send(subject, rest)
	send(subject, nil)

	leader := find(t, nodes, (*node).leadsStream)
	if leader.state().Consumers == 0 {
		return false
	}
	find(t, nodes, (*node).leadsConsumer)
	return true
}

// takeSnapshot adds messages to the stream S, and returns its snapshot with the request that restores it. The messages
// fill several compressed blocks, so the consumers can be read without the end.
func takeSnapshot(t *testing.T, nc *nats.Conn) (restoreRequest, snapshot []byte) {
	for range 100 {
		_, err := nc.Request("S", make([]byte, 64<<10), time.Minute)
		check(t, err)
	}
	chunks, err := nc.SubscribeSync("chunks")
	check(t, err)
	m, err := nc.Request("$JS.API.STREAM.SNAPSHOT.S", []byte(`{"deliver_subject":"chunks"}`), time.Minute)
	check(t, err)
	var response server.JSApiStreamSnapshotResponse
	check(t, json.Unmarshal(m.Data, &response))
	check(t, response.ToError())
	restoreRequest, err = json.Marshal(server.JSApiStreamRestoreRequest{Config: *response.Config, State: *response.State})
	check(t, err)
	for {
		m, err := chunks.NextMsg(time.Minute)
		check(t, err)
		if len(m.Data) == 0 {
			return restoreRequest, snapshot
		}
		snapshot = append(snapshot, m.Data...)
		if m.Reply != "" {
			check(t, m.Respond(nil))
		}
	}
}
