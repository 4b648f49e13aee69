package operate_test

import (
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// expectLosses waits until a queue has the given length and estimates.
func (n *apiNode) expectLosses(name string, length, expired, dropped uint64) {
	n.t.Helper()
	poll.Equal(n.t, "the length and the losses of "+name, func() (got, want any) {
		q := n.queue(name)
		return fmt.Sprint(q.MessageCount, q.Losses.Expired, q.Losses.Dropped), fmt.Sprint(length, expired, dropped)
	})
}

// TestLossesAreCountedByReason sends and removes messages through one node, and reads the estimates of another.
func TestLossesAreCountedByReason(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		first, second := startAPINodes(t, nil)
		bubble.Settle() // The queues must be younger than the nodes.
		second.fill("length", 12, "x-max-length", "5")
		second.fill("bytes", 7, "x-max-length-bytes", "3")
		second.fill("ttl", 1)
		second.fill("ttl", 3, "expiration", "1000")
		second.fill("ttl", 1, "expires", "1")
		first.expectLosses("length", 5, 0, 7)
		first.expectLosses("bytes", 3, 0, 4)
		time.Sleep(time.Second)
		first.expectLosses("ttl", 1, 4, 0)
		first.expectMetric(`natstomp_queue_lost_messages_total{host="",queue="length",reason="dropped"} 7`)
		first.expectMetric(`natstomp_queue_lost_messages_total{host="",queue="ttl",reason="expired"} 4`)

		second.call("POST", "queues/length/move", `{"to":"other","limit":1}`, 200, `"messages":1,`)
		first.expectLosses("length", 4, 0, 7)
		second.call("POST", "queues/length/purge", "", 200, "")
		first.expectLosses("length", 0, 0, 7)
		second.fill("length", 6)
		first.expectLosses("length", 5, 0, 8)

		// The warning outlasts a burst, but not a change of the limit.
		second.call("POST", "queues/length/purge", "", 200, "")
		afterBurst := first.queue("length").Warning
		second.call("PATCH", "queues/length", `{"max_length":100}`, 200, "")
		if afterChange := first.queue("length").Warning; afterBurst != adminapi.WarningDropsOldest || afterChange != "" {
			t.Errorf("got the warnings %q and %q", afterBurst, afterChange)
		}
	})
}

// TestRemovedMessagesAreNotLost lists the queues all the time while messages are acked, dead-lettered, moved and
// purged. The queues could drop and expire messages, but never do.
func TestRemovedMessagesAreNotLost(t *testing.T) {
	t.Parallel()
	first, second := startAPINodes(t, nil)
	var listing sync.WaitGroup
	done := make(chan struct{})
	listing.Go(func() {
		for first.call("GET", "queues", "", 200, ""); ; first.call("GET", "queues", "", 200, "") {
			select {
			case <-done:
				return
			default:
			}
		}
	})
	for name, headers := range map[string][]string{"plain": nil, "dispatched": {"activemq.exclusive", "true"}} {
		second.call("PUT", "queues/"+name, `{"max_length":10000,"max_age":"1h"}`, 200, "")
		producer, c := first.connect(), second.connect()
		c.Subscribe("s", "/queue/"+name, append([]string{"ack", "client-individual"}, headers...)...)
		for i := range 300 {
			producer.Publish("/queue/"+name, strconv.Itoa(i))
			c.SendCommand([]string{"ACK", "ACK", "NACK"}[i%3], "id", c.ExpectMessage(strconv.Itoa(i)).Get("ack"), "requeue", "false")
		}
		c.SendWithReceipt("DISCONNECT")
		for range 3 {
			first.fill(name, 20)
			second.call("POST", "queues/"+name+"/move", `{"to":"other","limit":10}`, 200, "")
			second.call("POST", "queues/"+name+"/purge", "", 200, "")
		}
	}
	close(done)
	listing.Wait()
	first.expectLosses("plain", 0, 0, 0)
	first.expectLosses("dispatched", 0, 0, 0)
}

func TestNativeAcksAreNotLosses(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	n.run("queues", "create", "q", "--max-length", "5")
	n.sendNumbers("q", 7)
	const losses = "lost 0 expired, 2 dropped at a length limit (estimated"
	n.expectOutput("queues show q", losses)
	nc, err := natstest.Open(n.NATSURL)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, _ := jetstream.New(nc) // This fails only for invalid options.
	consumer, err := js.Consumer(t.Context(), queue.StreamName("q"), stream.DurableName)
	for i := 0; i < 3 && err == nil; i++ {
		var m jetstream.Msg
		if m, err = consumer.Next(); err == nil {
			err = m.DoubleAck(t.Context())
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	n.waitForOutput("queues show q", `messages +2 `)
	n.expectOutput("queues show q", losses)
}
