package external_test

import (
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestRetryDelaysInCluster nacks a message of each kind of queue, and restarts the nodes one by one and then all
// together. No message may return before the end of its delay.
func TestRetryDelaysInCluster(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const delay = time.Minute
	subscriptions := [][]string{
		{"/queue/plain"},
		{"/queue/dispatched", "activemq.exclusive", "true"},
		{"/queue/a-user1"},
		{"/topic/news", "durable", "true", "auto-delete", "false"},
	}
	subscribeAll := func(srv *testserver.Server) (clients []*rig.Client) {
		for _, s := range subscriptions {
			c := rig.Connect(t, srv.TCPAddr)
			c.Subscribe("1", s[0], append([]string{"ack", "client-individual"}, s[1:]...)...)
			clients = append(clients, c)
		}
		return clients
	}
	nodes := testserver.StartCluster(t, "--queues-sessions", "*-user*")
	var dueAt []time.Time
	for i, c := range subscribeAll(nodes[0]) {
		rig.Connect(t, nodes[1].TCPAddr).PublishWithReceipt(subscriptions[i][0], "retry")
		id := c.ExpectMessage("retry").Get("ack")
		dueAt = append(dueAt, time.Now().Add(delay))
		c.SendWithReceipt("NACK", "id", id, "x-delay", strconv.Itoa(int(delay.Milliseconds())))
	}
	for _, n := range nodes {
		saveSnapshot(t, n)
	}
	for _, n := range nodes {
		stopNode(t, n)
	}
	restartNodes(t, nodes...)
	waitForCommand(t, nodes[2], "cluster status", true)
	var readers sync.WaitGroup
	defer readers.Wait()
	for i, c := range subscribeAll(nodes[2]) {
		readers.Go(func() {
			m, err := c.Read(2 * delay)
			if early := time.Until(dueAt[i]); err != nil || string(m.Body) != "retry" || early > 0 {
				t.Errorf("%s: got %v and the error %v, %v before the end of the delay", subscriptions[i][0], m, err, early)
			}
		})
	}
}
