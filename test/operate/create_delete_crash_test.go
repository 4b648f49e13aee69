package operate_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// createAndDelete creates queues and durable subscriptions, and deletes them or lets them expire, until the node is
// killed. It returns the number of complete rounds.
func createAndDelete(s *testserver.Server, prefix string) (count int) {
	c, err := rig.Open(s.TCPAddr)
	if err != nil {
		return 0
	}
	defer c.Close()
	for ; ; count++ {
		id := fmt.Sprint(prefix, "n", count)
		for _, f := range []stompclient.Frame{
			rig.Send("/queue/"+id, "deleted"),
			rig.Subscribe(id+"a", "/queue/"+id+"a", "auto-delete", "true"),
			rig.Subscribe(id, "/topic/"+id, "durable", "true"), // This changes the settings of a stream.
			rig.Frame("UNSUBSCRIBE", "id", id, "durable", "true"),
			rig.Subscribe(id, "/topic/busy", "durable", "true", "x-expires", "50"),
			rig.Frame("UNSUBSCRIBE", "id", id),
			rig.Frame("UNSUBSCRIBE", "id", id+"a"),
		} {
			if c.Confirm(f, poll.Timeout) != nil {
				return count
			}
		}
		request, _ := http.NewRequest(http.MethodDelete, "http://"+s.AdminAddr+"/api/v1/queues/"+id, nil)
		if response, err := testnet.HTTPClient().Do(request); err == nil {
			response.Body.Close()
		}
	}
}

// TestCrashWhileCreatingAndDeleting checks that the node and both kinds of backup work after each kill.
func TestCrashWhileCreatingAndDeleting(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s, file := testserver.Start(t), filepath.Join(t.TempDir(), "backup.zip")
	c := rig.Connect(t, s.TCPAddr)
	c.Subscribe("s", "/topic/kept", "durable", "true", "ack", "client")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
	c.PublishWithReceipt("/topic/kept", "kept")
	var roundCounts [8]int
	var removedCount int
	for kill := range 10 {
		var clients sync.WaitGroup
		for i := range roundCounts {
			clients.Go(func() { roundCounts[i] += createAndDelete(s, fmt.Sprint("k", kill, "c", i)) })
		}
		time.Sleep(300*time.Millisecond + rand.N(time.Second))
		s.Kill()
		clients.Wait()
		if out, err := s.Command("backup", file, "--data-dir", s.StoreDir()); err != nil {
			t.Fatal(out, err)
		}
		if err := s.Restart(); err != nil {
			t.Fatal(err)
		}
		removedCount += strings.Count(s.Log(), "deletion was interrupted")
		for _, command := range [][]string{{"status"}, {"backup", file}} {
			if out, err := s.Command(append(command, "--admin-url", "http://"+s.AdminAddr)...); err != nil {
				t.Fatal(out, err)
			}
		}
	}
	t.Logf("rounds by client: %d; removed directories: %d", roundCounts, removedCount)
	c = rig.Connect(t, s.TCPAddr)
	c.SendFrame(rig.Subscribe("s", "/topic/kept", "durable", "true"))
	c.ExpectMessage("kept")
}

// TestCrashWithEncryption kills a node with an encryption key, while queues become empty and settings change. The first
// start after each kill must serve all queues.
func TestCrashWithEncryption(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := testserver.StartBinary(t, "", natstest.DiskDir(t), "--nats-embedded-config-file", rig.WriteFile(t, "nats.conf", "jetstream { key: secret }"))
	c := rig.Connect(t, s.TCPAddr)
	c.Subscribe("s", "/topic/kept", "durable", "true", "ack", "client")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
	c.PublishWithReceipt("/topic/kept", "kept")
	for kill := range 10 {
		var clients sync.WaitGroup
		clients.Go(func() { createAndDelete(s, fmt.Sprint("k", kill)) })
		for i := range 4 {
			queue := fmt.Sprint("/queue/", i)
			sender, consumer := rig.Connect(t, s.TCPAddr), rig.Connect(t, s.TCPAddr)
			sender.PublishWithReceipt(queue, "first")
			consumer.SendFrame(rig.Subscribe("s", queue, "ack", "client", "prefetch-count", "1"))
			clients.Go(func() { emptyRepeatedly(sender, consumer, queue) })
		}
		time.Sleep(300*time.Millisecond + rand.N(time.Second))
		s.Kill()
		clients.Wait()
		if err := s.Restart(); err != nil {
			t.Fatal(err)
		}
		if out, err := s.Command("status", "--admin-url", "http://"+s.AdminAddr); err != nil {
			t.Fatal(out, err)
		}
	}
	c = rig.Connect(t, s.TCPAddr)
	c.SendFrame(rig.Subscribe("s", "/topic/kept", "durable", "true"))
	c.ExpectMessage("kept")
}

// emptyRepeatedly acks the one message of a queue and sends the next, until the node is killed.
func emptyRepeatedly(sender, consumer *rig.Client, queue string) {
	for {
		m, err := consumer.Expect("MESSAGE", poll.Timeout)
		if err != nil || consumer.Send(rig.Frame("ACK", "id", m.Get("ack"), "receipt", "r")) != nil {
			return
		}
		if _, err := consumer.Expect("RECEIPT", poll.Timeout); err != nil || sender.Confirm(rig.Send(queue, "next"), poll.Timeout) != nil {
			return
		}
	}
}
