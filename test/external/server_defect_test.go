package external_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestServerLosesUnackedMessages shows a defect of nats-server, without natstomp. When it fails, queues no longer need
// consumers in memory, and nodestore.DiscardConsumerStates and the workaround in the guide can go.
//
// A starting server catches up on a stream before the consumer has joined its Raft group. If the stream deletes a
// message that the consumer's file lists as unacked, decStreamPending acks it in that file. The ack floor is then above
// that of the leader's snapshot, which is dropped with ErrStoreOldUpdate. The server never learns of the deliveries in
// the snapshot, and deletes their messages when it becomes the leader.
func TestServerLosesUnackedMessages(t *testing.T) {
	tier.Long(t)
	const busyCount, idleCount, heldCount = 16, 300, 10 // The idle streams make the start take longer.
	servers := testserver.StartNATSCluster(t)
	_, js := connectNative(t, servers[0].URL())
	var queues []*bareQueue
	for i := range busyCount + idleCount {
		if q := newBareQueue(t, js, fmt.Sprint("Q", i), i < busyCount/4); i < busyCount {
			queues = append(queues, q)
		}
	}
	lead(t, queues, servers[0].Name)
	for _, q := range queues {
		q.held = q.take(heldCount)
	}
	time.Sleep(time.Second) // The servers write the consumers' files with a delay.
	servers[2].Kill()
	time.Sleep(10 * time.Second) // That is the least time between two snapshots.
	for _, q := range queues {
		for late, i := q.take(heldCount), 0; i < 4000; i++ {
			_ = late[0].InProgress() // A long log makes the leader take a snapshot.
		}
	}
	time.Sleep(3 * time.Second)
	for _, q := range queues {
		for _, m := range append(q.held, q.take(1)...) {
			retry(t, func(ctx context.Context) error {
				_, err := js.Conn().RequestWithContext(ctx, m.Reply(), nil)
				return err
			})
		}
	}
	servers[2].Restart(t)
	poll.True(t, "the server is healthy", func() bool {
		return strings.Contains(rig.HTTPGet(t, "http://"+servers[2].MonitorAddr+"/healthz"), `"ok"`)
	})
	for _, server := range []int{2, 1, 2} {
		time.Sleep(2 * time.Second) // The followers apply what the leader has sent.
		lead(t, queues, servers[server].Name)
	}
	lostCounts := map[bool]int{}
	for _, q := range queues {
		retry(t, func(ctx context.Context) error { _, err := q.consumer.Info(ctx); return err })
		info := q.consumer.CachedInfo()
		lostCounts[info.Config.MemoryStorage] += heldCount - info.NumAckPending
	}
	t.Logf("consumers in files have lost %d unacked messages", lostCounts[false])
	if lostCounts[false] == 0 || lostCounts[true] != 0 {
		t.Errorf("consumers in memory have lost %d messages; want a loss only in files", lostCounts[true])
	}
}

// bareQueue is a replicated work-queue stream and its consumer, which have the same name.
type bareQueue struct {
	t        *testing.T
	js       jetstream.JetStream
	name     string
	consumer jetstream.Consumer
	held     []jetstream.Msg
}

func newBareQueue(t *testing.T, js jetstream.JetStream, name string, isInMemory bool) *bareQueue {
	q := &bareQueue{t: t, js: js, name: name}
	retry(t, func(ctx context.Context) error {
		s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: 3, Retention: jetstream.WorkQueuePolicy})
		if err == nil {
			q.consumer, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: name, AckWait: time.Hour, MemoryStorage: isInMemory})
		}
		return err
	})
	return q
}

// take publishes count messages, and receives them without acking them.
func (q *bareQueue) take(count int) (msgs []jetstream.Msg) {
	for range count {
		_, publishErr := q.js.Publish(q.t.Context(), q.name, nil)
		m, err := q.consumer.Next()
		if err = errors.Join(publishErr, err); err != nil {
			q.t.Fatal(err)
		}
		msgs = append(msgs, m)
	}
	return msgs
}

// lead makes the named server the leader of the streams and their consumers.
func lead(t *testing.T, queues []*bareQueue, server string) {
	request := fmt.Appendf(nil, `{"placement": {"preferred": %q}}`, server)
	isLedBy := func(ctx context.Context, q *bareQueue, kind, name string) bool {
		m, err := q.js.Conn().RequestWithContext(ctx, "$JS.API."+kind+".INFO."+name, nil)
		if err == nil && strings.Contains(string(m.Data), fmt.Sprintf(`"leader":%q`, server)) {
			return true
		}
		_, _ = q.js.Conn().RequestWithContext(ctx, "$JS.API."+kind+".LEADER.STEPDOWN."+name, request) // The next round checks.
		return false
	}
	queues = slices.Clone(queues)
	retry(t, func(ctx context.Context) error {
		queues = slices.DeleteFunc(queues, func(q *bareQueue) bool {
			return isLedBy(ctx, q, "CONSUMER", q.name+"."+q.name) && isLedBy(ctx, q, "STREAM", q.name)
		})
		if len(queues) == 0 {
			return nil
		}
		time.Sleep(500 * time.Millisecond)
		return nats.ErrTimeout
	})
}

// retry repeats a request until it succeeds. JetStream does not respond while it elects a leader.
func retry(t *testing.T, request func(context.Context) error) {
	t.Helper()
	poll.Until(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		return request(ctx)
	})
}
