package cluster_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// publishTimeout lets operations outlast the ack wait, and the repeated elections that a broken link causes.
const publishTimeout = time.Minute

// startPartitionableCluster starts the nodes of newPartitionableCluster.
func startPartitionableCluster(t *testing.T) *cluster {
	t.Helper()
	c := newPartitionableCluster(t, 3)
	c.startNodes(t, 3)
	return c
}

// startNodes starts further nodes until there are size, and waits until all are ready.
func (c *cluster) startNodes(t *testing.T, size int) {
	t.Helper()
	for _, args := range c.args[len(c.nodes):size] {
		args = slices.Concat(args, []string{"--nats-publish-timeout", publishTimeout.String(), "--nats-embedded-listen", "127.0.0.1:0"})
		c.nodes = append(c.nodes, testserver.StartInDirWithoutWaiting(t, natstest.StoreDir(t), args...))
	}
	testserver.WaitUntilReady(t, c.nodes...)
}

// leadAllStreams makes a node the leader of all streams and consumers.
func (c *cluster) leadAllStreams(t *testing.T, node int) {
	t.Helper()
	poll.Until(t, func() error {
		return c.withJetStream(node, func(js jetstream.JetStream) error {
			return moveLeaders(js, func() string { return c.nodeName(node) })
		})
	})
}

// TestFaultsNewDurableDuringPartition gives a topic its first durable subscription while the sender's node cannot hear
// of it. The subscription must get every message that is confirmed afterwards.
func TestFaultsNewDurableDuringPartition(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const subscriberNode, senderNode = 0, 1
	for name, change := range map[string]func(*cluster, func(*faultproxy.Proxy)){
		"broken link": func(c *cluster, f func(*faultproxy.Proxy)) { c.changeLink(subscriberNode, senderNode, f) },
		"cut off":     func(c *cluster, f func(*faultproxy.Proxy)) { c.changeLinks(senderNode, f) },
	} {
		t.Run(name, func(t *testing.T) {
			c := startPartitionableCluster(t)
			subscriber := rig.Connect(t, c.nodes[subscriberNode].TCPAddr, "client-id", "c")
			subscriber.Subscribe("old", "/topic/old", "durable", "true")
			sender := rig.Connect(t, c.nodes[senderNode].TCPAddr)
			sender.PublishWithReceipt("/topic/new", "not stored")
			c.leadAllStreams(t, subscriberNode)
			change(c, (*faultproxy.Proxy).Pause)
			must(t, subscriber.Confirm(rig.Subscribe("new", "/topic/new", "durable", "true"), publishTimeout))

			var confirmed []string
			for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
				body := fmt.Sprint(len(confirmed))
				if sender.Confirm(rig.Send("/topic/new", body), poll.Timeout) != nil {
					break // The node has noticed that it is cut off.
				}
				confirmed = append(confirmed, body)
			}
			change(c, (*faultproxy.Proxy).Disconnect) // Discard the data that waits in the proxies.
			change(c, (*faultproxy.Proxy).Restore)
			rig.Connect(t, c.nodes[subscriberNode].TCPAddr).PublishWithReceipt("/topic/new", "end")
			received := readUntilEnd(subscriber)
			// A delivery is dropped if the consumer's leader changes at that moment. JetStream repeats it after the ack
			// wait, so it can follow the last message.
			for _, body := range confirmed {
				for !slices.Contains(received, body) {
					f, err := subscriber.Expect("MESSAGE", poll.Timeout)
					if err != nil {
						t.Fatalf("the confirmed message %s is lost: %v", body, err)
					}
					t.Logf("message %s arrived late, with redelivered:%s", f.Body, f.Get("redelivered"))
					received = append(received, string(f.Body))
				}
			}
		})
	}
}

// TestFaultsCommitOutlastsAckWait cuts off a node during a COMMIT, until another consumer has committed the same
// message. The first COMMIT must not take effect when the node returns.
func TestFaultsCommitOutlastsAckWait(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := startPartitionableCluster(t)
	first, second := rig.Connect(t, c.nodes[0].TCPAddr), rig.Connect(t, c.nodes[1].TCPAddr)
	first.Subscribe("s", "/queue/in", "ack", "client-individual")
	second.PublishWithReceipt("/queue/in", "setup") // Its COMMIT creates the streams.
	first.SendRaw(commitFrames("setup", first.ExpectMessage("setup").Get("ack")))
	first.ExpectReceipt("commit")
	c.leadAllStreams(t, 1)
	second.PublishWithReceipt("/queue/in", "job")
	job := first.ExpectMessage("job")

	c.changeLinks(0, (*faultproxy.Proxy).Pause)
	first.SendRaw(commitFrames("first", job.Get("ack")))
	second.Subscribe("s", "/queue/in", "ack", "client-individual")
	second.SendRaw(commitFrames("second", second.ExpectMessage("job").Get("ack")))
	second.ExpectReceipt("commit")
	c.changeLinks(0, (*faultproxy.Proxy).Disconnect)
	c.changeLinks(0, (*faultproxy.Proxy).Restore)
	// The node logs the end of the connection when the COMMIT has succeeded or failed.
	c.nodes[0].WaitForLog(t, "client.disconnected")

	second.PublishWithReceipt("/queue/out", "end")
	second.Subscribe("out", "/queue/out")
	if got, want := readUntilEnd(second), []string{"setup", "second"}; !slices.Equal(got, want) {
		t.Errorf("got the outputs %q, want %q", got, want)
	}
}

// TestFaultsCommitAfterElection moves the leaders while a client holds a message that is older than the ack wait. The
// new leader redelivers it before the first progress report. Only one of the two consumers may commit it.
func TestFaultsCommitAfterElection(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := startPartitionableCluster(t)
	first, second := rig.Connect(t, c.nodes[0].TCPAddr), rig.Connect(t, c.nodes[1].TCPAddr)
	second.PublishWithReceipt("/queue/in", "job")
	c.leadAllStreams(t, 0)
	time.Sleep(broker.FastAckWait)
	first.Subscribe("s", "/queue/in", "ack", "client-individual", "prefetch-count", "1")
	job := first.ExpectMessage("job")
	second.Subscribe("s", "/queue/in", "ack", "client-individual")
	c.leadAllStreams(t, 2)
	redelivery, err := second.Expect("MESSAGE", broker.FastAckWait)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Skip("a progress report has prevented the redelivery")
	}
	if err != nil {
		t.Fatal(err)
	}
	second.SendRaw(commitFrames("second", redelivery.Get("ack")))
	second.ExpectReceipt("commit")
	second.Subscribe("out", "/queue/out")
	second.ExpectMessage("second")
	first.SendRaw(commitFrames("first", job.Get("ack")))
	if f := first.ExpectFrame("ERROR"); !conflictErrors.MatchString(f.Get("message")) {
		t.Errorf("got %s, want a conflict", f)
	}
}

// TestFaultsCommitsAcrossSplit cuts off the followers of the redo log in a cluster of five, while a queue keeps
// working. Its messages are redelivered while their first COMMITs wait, or after those have succeeded beyond the
// partition. When the network returns, only one COMMIT of each message may have taken effect.
func TestFaultsCommitsAcrossSplit(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const jobCount = 40
	c := newPartitionableCluster(t, 5)
	c.startNodes(t, 5)
	setup := rig.Connect(t, c.nodes[0].TCPAddr)
	setup.PublishWithReceipt("/queue/setup", "setup") // Its COMMIT creates the streams.
	setup.Subscribe("s", "/queue/setup", "ack", "client-individual")
	setup.SendRaw(commitFrames("setup", setup.ExpectMessage("setup").Get("ack")))
	setup.ExpectReceipt("commit")
	redo := c.listGroups()["natstomp_redo"]
	leader, followers := c.nodeNamed(redo.Leader), []int{c.nodeNamed(redo.Replicas[0].Name), c.nodeNamed(redo.Replicas[1].Name)}
	sender, queue := rig.Connect(t, c.nodes[leader].TCPAddr), ""
	for i := 0; queue == "" || c.areReplicas(followers, c.listGroups()[rig.QueueStream(queue)]); i++ {
		queue = fmt.Sprint("in-", i)
		sender.Subscribe(queue, "/queue/"+queue)
		sender.SendWithReceipt("UNSUBSCRIBE", "id", queue)
	}
	connect := func(node int) *rig.Client {
		client := rig.Connect(t, c.nodes[node].TCPAddr)
		client.Subscribe("s", "/queue/"+queue, "ack", "client-individual", "prefetch-count", "1")
		return client
	}
	commitByClient := map[*rig.Client]string{}
	for job := range jobCount {
		first := connect([]int{leader, followers[0]}[job%2])
		sender.PublishWithReceipt("/queue/"+queue, fmt.Sprint(job))
		commitByClient[first] = commitFrames(fmt.Sprint(job), first.ExpectMessage(fmt.Sprint(job)).Get("ack"))
	}
	var seconds []*rig.Client
	majority := slices.DeleteFunc([]int{0, 1, 2, 3, 4}, func(node int) bool { return slices.Contains(followers, node) })
	for i := range jobCount {
		seconds = append(seconds, connect(majority[i%len(majority)]))
	}

	c.changeLinksOfGroup(followers, (*faultproxy.Proxy).Pause)
	for first, frames := range commitByClient {
		first.SendRaw(frames)
	}
	for _, second := range seconds {
		f, err := second.Expect("MESSAGE", publishTimeout)
		must(t, err)
		second.SendRaw(commitFrames(string(f.Body), f.Get("ack")))
	}
	c.changeLinksOfGroup(followers, (*faultproxy.Proxy).Disconnect)
	c.changeLinksOfGroup(followers, (*faultproxy.Proxy).Restore)
	for _, client := range slices.AppendSeq(seconds, maps.Keys(commitByClient)) {
		for f, err := client.Read(publishTimeout); err == nil && f.Command == "MESSAGE"; { // Each COMMIT succeeds or fails.
			f, err = client.Read(publishTimeout)
		}
	}
	c.expectEachOutputOnce(t, jobCount)
}

// expectEachOutputOnce waits until the redo log has no records, and checks that /queue/out has "setup" and count other
// bodies, each of them once.
func (c *cluster) expectEachOutputOnce(t *testing.T, count int) {
	t.Helper()
	poll.Until(t, func() error {
		return c.withJetStream(0, func(js jetstream.JetStream) error {
			redo, err := js.Stream(t.Context(), "natstomp_redo")
			if err != nil {
				return err
			}
			info, err := redo.Info(t.Context(), jetstream.WithSubjectFilter("_natstomp.redo.>"))
			if err == nil && len(info.State.Subjects) > 0 {
				err = fmt.Errorf("%d records are left", len(info.State.Subjects))
			}
			return err
		})
	})
	testserver.WaitUntilReady(t, c.nodes...)
	reader := rig.Connect(t, c.nodes[0].TCPAddr)
	reader.PublishWithReceipt("/queue/out", "end")
	reader.Subscribe("out", "/queue/out")
	got := slices.Sorted(slices.Values(readUntilEnd(reader)))
	if len(got) != 1+count || len(slices.Compact(slices.Clone(got))) != len(got) {
		t.Errorf("got %d outputs, want %d different ones: %v", len(got), 1+count, got)
	}
}

// commitFrames returns a transaction that acks a message and sends body to /queue/out.
func commitFrames(body, ackID string) string {
	var frames strings.Builder
	frames.Write(rig.Frame("BEGIN", "transaction", "t").Encode("1.2"))
	frames.Write(rig.Send("/queue/out", body, "transaction", "t").Encode("1.2"))
	frames.Write(rig.Frame("ACK", "id", ackID, "transaction", "t").Encode("1.2"))
	frames.Write(rig.Frame("COMMIT", "transaction", "t", "receipt", "commit").Encode("1.2"))
	return frames.String()
}

// readUntilEnd returns the bodies of the messages before the message "end".
func readUntilEnd(c *rig.Client) (bodies []string) {
	for {
		body := string(c.ExpectFrame("MESSAGE").Body)
		if body == "end" {
			return bodies
		}
		bodies = append(bodies, body)
	}
}
