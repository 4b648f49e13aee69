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
			rig.Subscribe(id, "/topic/busy", "durable", "true"),
			rig.Frame("UNSUBSCRIBE", "id", id, "durable", "true"),
			rig.Subscribe(id, "/topic/busy", "durable", "true", "x-expires", "50"),
			rig.Frame("UNSUBSCRIBE", "id", id),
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
