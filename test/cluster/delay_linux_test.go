package cluster_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// linkDelay is the latency of a delayed link in each direction.
const linkDelay = 20 * time.Millisecond

// delayLinks sets the latency of all links between the nodes, or between the nodes and NATS.
func (c *cluster) delayLinks(delay time.Duration) {
	for node := range c.proxies {
		c.changeLinks(node, func(p *faultproxy.Proxy) { p.Delay(delay) })
	}
}

// delayedLinks slows down all links, for longer than the ack wait of the embedded cluster.
func (s *scenario) delayedLinks(int) {
	s.delayLinks(linkDelay)
	defer s.delayLinks(0)
	s.createDuringFault()
	s.sleep(13*time.Second, 20*time.Second)
	s.waitForReceipts()
	s.waitForDeliveries("priorities")
}

// TestFaultsRejectOverDelayedLinks rejects a backlog on a node that is far from the leaders. Each message must be
// delivered once, and become one dead letter.
func TestFaultsRejectOverDelayedLinks(t *testing.T) {
	tier.Long(t)
	const count, leader, follower = 1_000, 0, 1
	for name, source := range map[string]string{"queue": "/queue/jobs", "durable subscription": "/topic/jobs"} {
		t.Run(name, func(t *testing.T) {
			c := startPartitionableCluster(t)
			producer, consumer := rig.Connect(t, c.nodes[leader].TCPAddr), rig.Connect(t, c.nodes[follower].TCPAddr)
			subscribe := rig.Subscribe("jobs", source, "ack", "client-individual", "durable", "true")
			consumer.Subscribe("dead", "/queue/dlq/jobs")
			consumer.SendFrameWithReceipt(subscribe)
			consumer.SendWithReceipt("UNSUBSCRIBE", "id", "jobs")
			for i := range count - 1 {
				producer.Publish(source, strconv.Itoa(i))
			}
			producer.PublishWithReceipt(source, "last")
			c.leadAllStreams(t, leader)
			c.delayLinks(linkDelay)
			defer c.delayLinks(0)

			start, deliveryCount, deadLetters := time.Now(), 0, map[string]bool{}
			consumer.SendFrame(subscribe)
			for len(deadLetters) < count && deliveryCount < 5*count {
				switch f := consumer.ExpectFrame("MESSAGE"); {
				case f.Get("subscription") == "jobs":
					deliveryCount++
					consumer.SendCommand("NACK", "id", f.Get("ack"), "requeue", "false")
				case deadLetters[string(f.Body)]:
					t.Fatalf("got a second dead letter: %s", f)
				default:
					deadLetters[string(f.Body)] = true
				}
			}
			t.Logf("%d dead letters after %v", len(deadLetters), time.Since(start))
			if deliveryCount != count {
				t.Errorf("got %d deliveries, want %d", deliveryCount, count)
			}
		})
	}
}
