package messaging_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	queues "github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestQueuesSharePrefetch drains backlogs through one wildcard. The client acks only when its prefetch is full, so the
// last queue must be able to use all of it. Each queue stays in order, and no message is flagged.
//
// A queue lines up for its turn only when its first message has arrived from NATS. The turns are therefore checked in a
// bubble, where the client can wait for that.
func TestQueuesSharePrefetch(t *testing.T) {
	t.Parallel()
	t.Run("sockets", checkSharedPrefetch)
	t.Run("bubble", bubble.Wrap(checkSharedPrefetch))
}

func checkSharedPrefetch(t *testing.T) {
	s := rig.Start(t, nil)
	const total = 120
	for _, prefetch := range []int{1, 2, 30} {
		for name, headers := range map[string][]string{"plain": nil, "dispatched": {"selector", "1 = 1"}} {
			prefix := fmt.Sprintf("/queue/%s.%d.", name, prefetch)
			c := rig.Connect(t, s.ListenerAddr("tcp"))
			for queueNumber, count := range []int{10, 20, 90} {
				for i := range count {
					c.Publish(prefix+strconv.Itoa(queueNumber), strconv.Itoa(i))
				}
			}
			c.Subscribe("s", prefix+"*", append(headers, "ack", "client", "prefetch-count", strconv.Itoa(prefetch))...)
			counts := map[string]int{}
			for received := 1; received <= total; received++ {
				m := c.ExpectFrame("MESSAGE")
				destination := m.Get("destination")
				if string(m.Body) != strconv.Itoa(counts[destination]) || m.Get("redelivered") != "" {
					t.Fatalf("got %v, want the first delivery of message %d", m, counts[destination])
				}
				if counts[destination]++; received%prefetch == 0 {
					if bubble.IsActive() {
						bubble.Settle()
					}
					c.ExpectIdle()
					c.SendCommand("ACK", "id", m.Get("ack"))
				}
				if bubble.IsActive() && received == total/2 && len(counts) < 3 {
					t.Fatalf("%s: a queue has not had a turn: %v", prefix, counts)
				}
			}
		}
	}
}

// TestWildcardSurvivesDeletedQueue checks that the admin API shows a wildcard subscriber as a consumer of a matching
// queue, and that it goes on consuming after the queue's stream has been deleted.
func TestWildcardSurvivesDeletedQueue(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, func(cfg *connector.Config) {
		cfg.NATS.Embedded.Listen, cfg.Listeners.Admin.Address = "127.0.0.1:0", "127.0.0.1:0"
	})
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.Subscribe("s", "/queue/jobs.*", "ack", "client-individual")
	for _, name := range []string{"jobs.a", "jobs.b"} {
		c.Publish("/queue/"+name, "before")
		c.ExpectMessage("before")
	}
	var list adminapi.QueueList
	if err := json.Unmarshal([]byte(rig.HTTPGet(t, "http://"+s.ListenerAddr("admin")+"/api/v1/queues")), &list); err != nil {
		t.Fatal(err)
	}
	if len(list.Queues) != 2 || list.Queues[0].SubscriberCount != 1 || list.Queues[1].SubscriberCount != 1 {
		t.Errorf("got %+v, want two queues with one consumer each", list.Queues)
	}
	_, js := natstest.Connect(t, "nats://"+s.Status().NATS.ClientAddress)
	if err := js.DeleteStream(t.Context(), queues.StreamName("jobs.a")); err != nil {
		t.Fatal(err)
	}
	c.Publish("/queue/jobs.a", "after")
	c.ExpectMessage("after")
}

// TestQueuesResumeAfterFullOutbox checks that the queues of a list go on when the client has read its buffer empty.
// With ack:auto, no frame of the client wakes them.
func TestQueuesResumeAfterFullOutbox(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, func(cfg *connector.Config) { cfg.Limits.Body, cfg.Limits.PendingBytes = 64<<10, 64<<10 })
	c, body := rig.Connect(t, s.ListenerAddr("tcp")), strings.Repeat("x", 40<<10)
	const count = 150
	for i := range count {
		c.Publish("/queue/big."+strconv.Itoa(i%3), body)
	}
	c.Subscribe("s", "/queue/big.*")
	for range count {
		c.ExpectMessage(body)
	}
}
