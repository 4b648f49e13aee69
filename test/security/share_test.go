package security_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	natsserver "github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const shareError = "limits.user_share"

func TestShareAppliesToEveryWayOfCreatingAQueue(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{
			{Name: "all", Type: "fanout", Bindings: []connector.ExchangeBinding{{To: []string{"/queue/new"}}}},
		}
	})
	n.fillShare("eve")
	n.refuse("eve", shareError, rig.Send("/queue/new", "x"))
	n.refuse("eve", shareError, rig.Subscribe("s", "/queue/new"))
	n.refuse("eve", shareError, rig.Send("/queue/full/0,/queue/new", "x"))
	n.refuse("eve", shareError, rig.Send("/exchange/all/key", "x"))
	begin, commit := rig.Frame("BEGIN", "transaction", "t"), rig.Frame("COMMIT", "transaction", "t")
	sendToNew := rig.Send("/queue/new", "x", "transaction", "t")
	n.refuse("eve", shareError, begin, sendToNew, commit)
	n.refuse("eve", shareError, begin, rig.Send("/queue/full/0", "x", "transaction", "t"), sendToNew, commit)
	checkOwner(t, n.jetStream(), "new", "missing")

	n.accept("alice", rig.Send("/queue/new", "x"))
	n.accept("eve", rig.Send("/queue/new", "x")) // The share does not limit the use of existing queues.
	checkOwner(t, n.jetStream(), "new", "alice")
	n.refuse("alice", "because limits.queues has been reached", rig.Send("/queue/fifth", "x"))
}

func TestUserEvictsOnlyOwnQueues(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) { cfg.Limits.Queues = 3 })
	js := n.jetStream()
	if err := n.Publish(t.Context(), "/queue/host", nil, []byte("x")); err != nil {
		t.Fatal(err)
	}
	c := n.login("eve")
	c.Subscribe("s", "/queue/host")
	c.ExpectMessage("x")
	c.SendWithReceipt("DISCONNECT")
	n.createIdleQueue("alice", "/queue/alice")
	n.createIdleQueue("eve", "/queue/idle")

	n.accept("eve", rig.Send("/queue/first", "x"))
	n.refuse("eve", "limits.queues", rig.Send("/queue/second", "x"))
	checkOwner(t, js, "idle", "missing")
	checkOwner(t, js, "host", "")
	checkOwner(t, js, "alice", "alice")

	// The other user's failed search for an idle queue must not delay alice's search.
	n.accept("alice", rig.Send("/queue/next", "x"))
	checkOwner(t, js, "alice", "missing")
}

func TestUserAtShareEvictsOwnIdleQueue(t *testing.T) {
	t.Parallel()
	nodes, js := startNodes(t)
	for i := range perUser {
		nodes[1].createIdleQueue("eve", fmt.Sprint("/queue/idle/", i))
	}
	nodes[1].accept("eve", rig.Send("/queue/new", "x"))
	checkOwner(t, js, "idle.0", "missing")
	checkOwner(t, js, "idle.1", "eve")
	checkOwner(t, js, "new", "eve")

	// The second node has not seen this queue yet. Using it must not cost the user an idle queue.
	nodes[0].accept("alice", rig.Send("/queue/alice", "x"))
	nodes[1].accept("eve", rig.Send("/queue/alice", "x"))
	checkOwner(t, js, "idle.1", "eve")
}

// TestShareCountsOtherNodes checks the queues that a node has discovered, and existing durable subscriptions.
func TestShareCountsOtherNodes(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t, &natsserver.Options{Host: "127.0.0.1", Port: -1, Authorization: natsToken, JetStream: true})
	first, _ := startNodesOn(t, "1", server)
	first[0].fillShare("eve")
	for i := range perUser {
		first[0].accept("eve", durable("/topic-store/", i))
	}
	first[1].refuse("eve", shareError, durable("/topic-store/", perUser))
	later, _ := startNodesOn(t, "1", server) // A node discovers the queues when it starts.
	later[0].refuse("eve", shareError, rig.Send("/queue/new", "x"))
}

func TestShareOfDurableSubscriptions(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	n.accept("eve", virtualTopicQueue(0))
	for i := 1; i < perUser; i++ {
		n.accept("eve", durable("/topic/", i))
	}
	n.refuse("eve", shareError, durable("/topic/", perUser))
	n.refuse("eve", shareError, virtualTopicQueue(1))
	n.accept("eve", durable("/topic/", 1))
	n.accept("alice", virtualTopicQueue(0)) // It exists, and remains the other user's.
	n.refuse("eve", shareError, virtualTopicQueue(1))
	n.accept("alice", durable("/topic/", 0))

	c := n.login("eve")
	c.SendFrameWithReceipt(durable("/topic/", 1))
	c.SendWithReceipt("UNSUBSCRIBE", "id", "s", "durable-subscription-name", "d1")
	n.accept("eve", virtualTopicQueue(1))
}

// TestSharesSurviveRestart also changes the configuration of the streams: auto_delete changes it while the server runs,
// and a new max_bytes changes it at each start.
func TestSharesSurviveRestart(t *testing.T) {
	t.Parallel()
	storeDir, maxBytes := natstest.StoreDir(t), connector.Size(8<<20)
	start := func() node {
		maxBytes += 1 << 20
		return startNode(t, func(cfg *connector.Config) {
			cfg.NATS.Embedded.StoreDir, cfg.Queues.MaxBytes, cfg.Queues.AutoDelete = storeDir, maxBytes, []string{"full.0"}
		})
	}
	n := start()
	n.fillShare("eve")
	n.accept("eve", rig.Subscribe("s", "/queue/full/0", "ack", "client"))
	for i := range perUser {
		n.accept("eve", virtualTopicQueue(i))
	}
	n.Stop()
	start().Stop()
	n = start()
	n.refuse("eve", shareError, rig.Send("/queue/new", "x"))
	n.refuse("eve", shareError, durable("/topic/", 0))
	n.accept("alice", rig.Send("/queue/new", "x"))
	n.accept("alice", durable("/topic/", 0))
}

// reject has the user nack the next message of a destination with requeue:false, and returns the user's connection.
func (n node) reject(user, destination string) *rig.Client {
	n.t.Helper()
	c := n.login(user)
	c.Subscribe("s", destination, "ack", "client-individual")
	c.SendFrame(withReceipt(rig.Frame("NACK", "id", c.ExpectFrame("MESSAGE").Get("ack"), "requeue", "false")))
	for c.ReadAny().Command != "RECEIPT" { // A message that cannot be moved is redelivered.
	}
	return c
}

func TestShareOfDeadLetterQueues(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	js := n.jetStream()
	eve, publisher := n.login("eve"), n.login("alice")
	eve.Subscribe("s", "/topic/news/*", "durable-subscription-name", "d", "ack", "client-individual")
	for i := range limit {
		publisher.SendFrameWithReceipt(rig.Send(fmt.Sprint("/topic/news/", i), "x"))
		eve.SendWithReceipt("NACK", "id", eve.ExpectFrame("MESSAGE").Get("ack"), "requeue", "false")
	}
	checkOwner(t, js, "dlq.news.0", "eve")
	checkOwner(t, js, fmt.Sprint("dlq.news.", perUser), "missing")
	n.refuse("eve", shareError, rig.Send("/queue/dlq/direct", "x"))

	// A dead-letter queue belongs to the owner of its source, whoever rejects the message.
	n.accept("eve", rig.Send("/queue/eve", "x"))
	n.reject("alice", "/queue/eve")
	checkOwner(t, js, "dlq.eve", "missing")
	n.accept("alice", rig.Send("/queue/alice", "x"))
	n.reject("eve", "/queue/alice")
	checkOwner(t, js, "dlq.alice", "alice")
}

func TestDeadLetterQueueOfUnownedQueueBelongsToConsumer(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) { cfg.Queues.Declare = []string{"/queue/declared"} })
	n.fillShare("eve")
	n.accept("eve", rig.Send("/queue/declared", "x"))
	n.reject("eve", "/queue/declared")
	checkOwner(t, n.jetStream(), "declared", "")
	checkOwner(t, n.jetStream(), "dlq.declared", "eve")
}

func TestRedriveRecreatesQueueForOwnerOfDeadLetterQueue(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) { cfg.Listeners.Admin.Address, cfg.AdminToken = "127.0.0.1:0", "token" })
	js := n.jetStream()
	n.accept("eve", rig.Send("/queue/source", "x"))
	n.reject("eve", "/queue/source").SendWithReceipt("DISCONNECT")
	n.createIdleQueue("eve", "/queue/idle")
	for i := range perUser - 1 {
		n.accept("eve", rig.Send(fmt.Sprint("/queue/full/", i), "x"))
	}
	checkOwner(t, js, "source", "missing")

	url := "http://" + n.ListenerAddr("admin") + "/api/v1/queues/dlq.source/redrive"
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Close = true
	request.Header.Set("Authorization", "Bearer token")
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	if err := response.Body.Close(); err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("redrive: got %s, %v", response.Status, err)
	}
	checkOwner(t, js, "source", "eve")
	checkOwner(t, js, "idle", "missing")
}

func TestAnonymousClientsHaveOneShareTogether(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	n.fillShare("")
	n.refuse("", shareError, rig.Send("/queue/new", "x"))
	n.accept("alice", rig.Send("/queue/new", "x"))
}

func TestShareTurnedOff(t *testing.T) {
	t.Parallel()
	for name, configure := range map[string]func(*connector.Config){
		"user_share is 1": func(cfg *connector.Config) { cfg.Limits.UserShare = 1 },
		"logins are off":  func(cfg *connector.Config) { cfg.Hooks.Login = nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startNode(t, configure)
			n.createIdleQueue("alice", "/queue/alice")
			for i := range limit {
				n.accept("eve", rig.Send(fmt.Sprint("/queue/", i), "x"))
				n.accept("eve", durable("/topic/", i))
			}
			checkOwner(t, n.jetStream(), "alice", "missing")
		})
	}
}

// TestConcurrentCreationStaysWithinShare has one user create queues and durable subscriptions over many connections to
// one node at once. The user must get exactly the share.
func TestConcurrentCreationStaysWithinShare(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) []node{
		"embedded": func(t *testing.T) []node { return []node{startNode(t, nil)} },
		"external": func(t *testing.T) []node { nodes, _ := startNodes(t); return nodes },
		"cluster":  startCluster,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := start(t)
			for _, newFrame := range []func(int) stompclient.Frame{
				func(i int) stompclient.Frame { return rig.Send(fmt.Sprint("/queue/", i), "x") },
				func(i int) stompclient.Frame { return rig.Subscribe("s", fmt.Sprint("/queue/dlq/", i)) },
				func(i int) stompclient.Frame { return durable("/topic-store/", i) },
			} {
				clients := make([]*rig.Client, 16)
				for i := range clients {
					clients[i] = nodes[0].login("eve")
				}
				for i, c := range clients {
					c.SendFrame(withReceipt(newFrame(i)))
				}
				if got := countReceipts(t, clients); got != perUser {
					t.Fatalf("%s: got %d RECEIPTs, want %d", newFrame(0), got, perUser)
				}
				nodes[0].accept("alice", newFrame(len(clients)))
			}
		})
	}
}

// countReceipts reads one frame from each client. Each frame must be a RECEIPT or an ERROR that names a limit.
func countReceipts(t *testing.T, clients []*rig.Client) (count int) {
	t.Helper()
	for _, c := range clients {
		if f := c.ReadAny(); f.Command == "RECEIPT" {
			count++
		} else if !strings.Contains(f.Get("message"), "limits.") {
			t.Errorf("got %s", f)
		}
	}
	return count
}
