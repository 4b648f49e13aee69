package messaging_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// loggingNode is a single node with a journal, on the fake clock.
type loggingNode struct {
	*rig.Server
	t      *testing.T
	dir    string
	client *rig.Client
	js     jetstream.JetStream // a native client, whose requests release no held ack
}

func startLoggingNode(t *testing.T, dir string) *loggingNode {
	t.Helper()
	n := &loggingNode{t: t, dir: dir}
	n.Server = rig.Start(t, func(cfg *connector.Config) {
		cfg.NATS.Embedded.StoreDir = dir
		cfg.NATS.Embedded.Durability = "fsync"
		cfg.NATS.Embedded.Listen = "127.0.0.1:0"
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
	})
	if _, err := os.Stat(filepath.Join(dir, "jetstream", "$G", ".natstomp", "journal")); err != nil {
		t.Skip("natstomp uses no journal on this file system")
	}
	n.client = rig.Connect(t, n.ListenerAddr("tcp"), "client-id", "app")
	_, n.js = natstest.Connect(t, "nats://"+n.Status().NATS.ClientAddress)
	return n
}

// crash stops the node, and starts another one on the files that it had before.
func (n *loggingNode) crash() *loggingNode {
	n.t.Helper()
	return startLoggingNode(n.t, n.stopWithCopy())
}

// stopWithCopy stops the node, and returns a copy of the data directory that it had before.
func (n *loggingNode) stopWithCopy() string {
	n.t.Helper()
	bubble.Settle()
	dir := n.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(n.dir)); err != nil {
		n.t.Fatal(err)
	}
	n.Stop()
	return dir
}

// pass sends a message to a destination to which the client is subscribed, and returns its ack ID.
func (n *loggingNode) pass(destination, body string, headerPairs ...string) (ackID string) {
	n.t.Helper()
	sender := rig.Connect(n.t, n.ListenerAddr("tcp"))
	sender.PublishWithReceipt(destination, body, headerPairs...)
	return n.client.ExpectMessage(body).Get("ack")
}

// expectBodies subscribes, and checks all messages that arrive.
func (n *loggingNode) expectBodies(destination string, headerPairs []string, bodies ...string) {
	n.t.Helper()
	n.client.Subscribe(destination, destination, headerPairs...)
	for _, body := range bodies {
		n.client.ExpectMessage(body)
	}
	time.Sleep(15 * time.Second) // No ack is held for so long.
	n.client.ExpectIdle()
}

// expectHeld checks that the stream of a queue still has an acked message, so that the test is about the log.
func (n *loggingNode) expectHeld(channel string, storedCount uint64) {
	n.t.Helper()
	bubble.Settle()
	if got := rig.QueueLength(n.t, n.js, channel); got != storedCount {
		n.t.Fatalf("the stream has %d messages, want %d", got, storedCount)
	}
}

var (
	individually = []string{"ack", "client-individual"}
	durably      = []string{"ack", "client-individual", "activemq.subscriptionName", "d"}
)

func TestLoggedAckSurvivesCrash(t *testing.T) {
	t.Parallel()
	for name, ack := range map[string]func(c *rig.Client, id string){
		"confirmed": func(c *rig.Client, id string) { c.SendWithReceipt("ACK", "id", id) },
		"in a transaction": func(c *rig.Client, id string) {
			c.SendCommand("BEGIN", "transaction", "t")
			c.SendCommand("ACK", "id", id, "transaction", "t")
			c.SendWithReceipt("COMMIT", "transaction", "t")
		},
		"unconfirmed": func(c *rig.Client, id string) {
			c.SendCommand("ACK", "id", id)
			time.Sleep(101 * time.Millisecond)
		},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			n := startLoggingNode(t, t.TempDir())
			n.client.Subscribe("s", "/queue/q", individually...)
			n.pass("/queue/q", "unacked")
			ack(n.client, n.pass("/queue/q", "first"))
			time.Sleep(5 * time.Second) // The log forgets that ack.
			ack(n.client, n.pass("/queue/q", "held"))
			n.expectHeld("q", 2)
			n.crash().expectBodies("/queue/q", nil, "unacked")
		}))
	}
}

// TestLoggedAckSparesRecreatedQueue has a new message with the sequence of a logged ack.
func TestLoggedAckSparesRecreatedQueue(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startLoggingNode(t, t.TempDir())
		n.client.Subscribe("s", "/queue/q", individually...)
		n.client.SendWithReceipt("ACK", "id", n.pass("/queue/q", "old"))
		n.client.SendWithReceipt("UNSUBSCRIBE", "id", "s")
		if err := n.js.DeleteStream(t.Context(), rig.QueueStream("q")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
		n.client.PublishWithReceipt("/queue/q", "new")
		n.crash().expectBodies("/queue/q", nil, "new")
	})
}

// TestLoggedAckSparesRestoredMessages restores messages that were acked after the backup, with their old sequences and
// timestamps.
func TestLoggedAckSparesRestoredMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startLoggingNode(t, t.TempDir())
		n.client.Subscribe("q", "/queue/q", individually...)
		n.client.Subscribe("t", "/topic/t", durably...)
		time.Sleep(2 * time.Second)
		ids := []string{n.pass("/queue/q", "queued"), n.pass("/topic/t", "published")}
		backup := rig.StartBackup(t, n.AdminAddrWithToken()).Finish()
		for _, id := range ids {
			n.client.SendWithReceipt("ACK", "id", id)
		}
		time.Sleep(200 * time.Millisecond)
		response, err := testnet.HTTPClient().Post("http://"+n.AdminAddrWithToken()+"/api/v1/restore?replace=true", "application/zip", bytes.NewReader(backup))
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
			t.Fatalf("restore: %s %s", response.Status, text)
		}
		n = n.crash()
		n.expectBodies("/queue/q", nil, "queued")
		n.expectBodies("/topic/t", durably, "published")
	})
}

// TestHeldAckTakesNoRoom fills a queue with a length limit while the ack of its last message could be held.
func TestHeldAckTakesNoRoom(t *testing.T) {
	t.Parallel()
	for _, overflow := range []string{"drop-head", "reject-publish"} {
		for _, unacked := range [][]string{nil, {"unacked"}} {
			t.Run(fmt.Sprint(overflow, unacked), bubble.Wrap(func(t *testing.T) {
				n := startLoggingNode(t, t.TempDir())
				n.client.Subscribe("s", "/queue/q", "ack", "client-individual", "x-max-length", "3", "x-overflow", overflow)
				for _, body := range unacked {
					n.pass("/queue/q", body)
				}
				n.client.SendWithReceipt("ACK", "id", n.pass("/queue/q", "acked"))
				n.expectHeld("q", 1)
				want := slices.Concat(unacked, []string{"a", "b", "c"})[:3]
				for _, body := range want[len(unacked):] {
					n.pass("/queue/q", body)
				}
				n.crash().expectBodies("/queue/q", nil, want...)
			}))
		}
	}
}

func TestHeldAckOutlivesMessage(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		headerPairs []string
		prepare     func(*loggingNode, string)
	}{
		"TTL":             {headerPairs: []string{"x-message-ttl", "2000"}},
		"TTL with target": {headerPairs: []string{"x-message-ttl", "2000", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead"}},
		"ack wait":        {prepare: func(n *loggingNode, channel string) { rig.ShortenAckWait(n.t, n.js, rig.QueueStream(channel)) }},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			n := startLoggingNode(t, t.TempDir())
			for i := range 6 { // Most of them wait for seconds until it is their turn to become empty.
				channel := fmt.Sprint("q", i)
				n.client.Subscribe(channel, "/queue/"+channel, slices.Concat(individually, tt.headerPairs)...)
				if tt.prepare != nil {
					tt.prepare(n, channel)
				}
				n.client.SendWithReceipt("ACK", "id", n.pass("/queue/"+channel, "acked"))
			}
			time.Sleep(900 * time.Millisecond)
			n.expectHeld("q5", 1)
			n.expectBodies("/queue/dead", nil)
			for line := range strings.Lines(rig.HTTPGet(t, "http://"+n.AdminAddrWithToken()+"/metrics")) {
				if strings.HasPrefix(line, "natstomp_queue_lost_messages_total") && !strings.HasSuffix(line, " 0\n") {
					t.Errorf("an acked message counts as lost: %s", line)
				}
			}
		}))
	}
}

// startSubscription returns a node whose durable subscription has acked all messages but the first, and is in the log.
// It also returns the file of the subscription's position.
func startSubscription(t *testing.T) (n *loggingNode, positionPath string) {
	t.Helper()
	n = startLoggingNode(t, t.TempDir())
	n.client.Subscribe("s", "/topic/t", durably...)
	time.Sleep(2 * time.Second)
	paths, _ := filepath.Glob(filepath.Join(n.dir, "jetstream", "*", "streams", "*", "obs", "d_*", "o.dat"))
	if len(paths) != 1 {
		t.Fatalf("found the positions %v, want one", paths)
	}
	before, _ := os.ReadFile(paths[0])
	n.pass("/topic/t", "unacked")
	for _, body := range []string{"first", "second"} {
		n.client.SendWithReceipt("ACK", "id", n.pass("/topic/t", body))
		time.Sleep(101 * time.Millisecond)
	}
	if after, _ := os.ReadFile(paths[0]); !slices.Equal(before, after) {
		t.Fatal("the server has written the position")
	}
	return n, paths[0]
}

func TestLoggedPositionSurvives(t *testing.T) {
	t.Parallel()
	t.Run("crash", bubble.Wrap(func(t *testing.T) {
		n, _ := startSubscription(t)
		n.crash().crash().expectBodies("/topic/t", durably, "unacked")
	}))
	t.Run("stop", bubble.Wrap(func(t *testing.T) {
		n, _ := startSubscription(t)
		n.Stop()
		if left, _ := os.ReadDir(filepath.Join(n.dir, "jetstream", "$G", ".natstomp")); len(left) > 0 {
			t.Errorf("the stop has left %v", left)
		}
		startLoggingNode(t, n.dir).expectBodies("/topic/t", durably, "unacked")
	}))
}

// TestStartWaitsForLoggedPosition blocks the file through which a position is written after a crash.
func TestStartWaitsForLoggedPosition(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n, path := startSubscription(t)
		dir := n.stopWithCopy()
		obstacle := filepath.Join(dir, strings.TrimPrefix(path, n.dir)+".new")
		if err := os.Mkdir(obstacle, 0o700); err != nil {
			t.Fatal(err)
		}
		srv, err := connector.New(rig.Config(dir))
		if err != nil {
			t.Fatal(err)
		}
		if err := srv.Start(t.Context()); err == nil {
			rig.Shutdown(t, srv)
			t.Fatal("the node has started without the position")
		} else if !strings.Contains(err.Error(), obstacle) || !strings.Contains(err.Error(), "journal.notes") {
			t.Errorf("got %q, want the cause and the way out", err)
		}
		if err := os.Remove(obstacle); err != nil {
			t.Fatal(err)
		}
		startLoggingNode(t, dir).expectBodies("/topic/t", durably, "unacked")
	})
}

// TestLoggedPositionYieldsToReset moves a subscription back through NATS, which writes the position by itself.
func TestLoggedPositionYieldsToReset(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n, path := startSubscription(t)
		n.client.SendWithReceipt("DISCONNECT")
		time.Sleep(time.Second)
		consumerDir := filepath.Dir(path)
		stream := filepath.Base(filepath.Dir(filepath.Dir(consumerDir)))
		if _, err := n.js.ResetConsumer(t.Context(), stream, filepath.Base(consumerDir)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(101 * time.Millisecond)
		n.crash().expectBodies("/topic/t", durably, "unacked", "first", "second")
	})
}
