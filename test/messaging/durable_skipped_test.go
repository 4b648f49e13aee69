package messaging_test

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/logger"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// replicatedConsumer is the only consumer of a stream on three external NATS servers.
type replicatedConsumer struct {
	*deployment
	stream, name string
}

func (d *deployment) onlyConsumer(streamName string) *replicatedConsumer {
	d.Helper()
	s, err := d.nodes[0].js.Stream(d.Context(), streamName)
	if err != nil {
		d.Fatal(err)
	}
	return &replicatedConsumer{d, streamName, <-s.ConsumerNames(d.Context()).Name()}
}

func (c *replicatedConsumer) leads(srv *server.Server) bool {
	return srv.JetStreamIsConsumerLeader("$G", c.stream, c.name)
}

// replica returns the state of a server's replicas of the stream and the consumer. They are zero while it starts.
func (c *replicatedConsumer) replica(srv *server.Server) (state server.StreamState, log server.RaftzGroup) {
	info, err := srv.Jsz(&server.JSzOptions{Accounts: true, Streams: true, Consumer: true, RaftGroups: true})
	if err != nil {
		return state, log
	}
	for _, account := range info.AccountDetails {
		for _, s := range account.Streams {
			if s.Name == c.stream && len(s.ConsumerRaftGroups) > 0 {
				return s.State, (*srv.Raftz(&server.RaftzOptions{AccountFilter: "$G"}))["$G"][s.ConsumerRaftGroups[0].RaftGroup]
			}
		}
	}
	return state, log
}

func (c *replicatedConsumer) info() (info *jetstream.ConsumerInfo) {
	poll.Until(c.T, func() error {
		consumer, err := c.nodes[0].js.Consumer(c.Context(), c.stream, c.name)
		if err == nil {
			info = consumer.CachedInfo()
		}
		return err
	})
	return info
}

// ack acks a message that has been delivered once.
func (c *replicatedConsumer) ack(seq int) {
	poll.Until(c.T, func() error {
		_, err := c.nodes[0].js.Conn().Request(fmt.Sprintf("$JS.ACK.%s.%s.1.%d.%[3]d.0.0", c.stream, c.name, seq), nil, time.Second)
		return err
	})
}

// elect makes a server the consumer's leader.
func (c *replicatedConsumer) elect(srv *server.Server) {
	request := fmt.Appendf(nil, `{"placement": {"preferred": %q}}`, srv.Name())
	poll.True(c.T, "the leader has changed", func() bool {
		// There is no response during an election.
		_, _ = c.nodes[0].js.Conn().Request("$JS.API.CONSUMER.LEADER.STEPDOWN."+c.stream+"."+c.name, request, time.Second)
		return c.leads(srv)
	})
}

// follower returns the index of a server that leads neither the stream nor the consumer.
func (c *replicatedConsumer) follower() int {
	return slices.IndexFunc(c.servers, func(srv *server.Server) bool {
		return !c.leads(srv) && !srv.JetStreamIsStreamLeader("$G", c.stream)
	})
}

type debugHook struct {
	server.Logger
	onDebug func(line string)
}

func (h debugHook) Debugf(format string, v ...any) { h.onDebug(fmt.Sprintf(format, v...)) }

// skipDeliveries provokes the defect of TestServerLosesUnackedMessages in test/natsserver. Message 1 must be unacked.
// The consumer's new leader then does not know about the messages that deliver has delivered. deliverLast must deliver
// one more.
func (c *replicatedConsumer) skipDeliveries(deliver, deliverLast func()) {
	i := c.follower()
	leader := c.servers[slices.IndexFunc(c.servers, c.leads)]
	hasCaughtUp := func() bool {
		_, want := c.replica(leader)
		state, got := c.replica(c.servers[i])
		return got.Applied == want.PIndex && state.LastSeq > 0
	}
	poll.True(c.T, "the follower knows the first delivery", hasCaughtUp)
	group := c.info().Cluster.RaftGroup
	c.servers[i].Shutdown()
	c.servers[i].WaitForShutdown()
	deliver()
	_, log := c.replica(leader)
	nc := c.nodes[0].js.Conn()
	poll.True(c.T, "the leader has taken a snapshot", func() bool {
		for range 200 {
			_ = nc.Publish("$JS.ACK."+c.stream+"."+c.name+".1.1.1.0.0", []byte("+WPI")) // Each report extends the log.
		}
		_, now := c.replica(leader)
		return now.WAL.FirstSeq > log.PIndex
	})
	poll.Until(c.T, func() error { // This stands for the expiry of the message.
		s, err := c.nodes[0].js.Stream(c.Context(), c.stream)
		if err != nil {
			return err
		}
		return s.DeleteMsg(c.Context(), 1)
	})
	deliverLast()

	opts := c.serverOptions[i].Clone()
	opts.NoSigs = true
	srv, err := server.NewServer(opts)
	if err != nil {
		c.Fatal(err)
	}
	var wasPaused atomic.Bool
	resumed := make(chan struct{})
	resume := sync.OnceFunc(func() { close(resumed) })
	srv.SetLogger(debugHook{logger.NewFileLogger(os.DevNull, false, false, false, false), func(line string) {
		if strings.HasPrefix(line, "RAFT [") && strings.Contains(line, group) {
			wasPaused.Store(true)
			<-resumed
		}
	}}, true, false)
	c.servers[i] = srv
	c.Cleanup(func() {
		for _, n := range c.nodes {
			n.Stop()
		}
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	defer resume()
	srv.Start()
	poll.True(c.T, "the stream has caught up before the consumer", func() bool {
		if !wasPaused.Load() {
			return false
		}
		info, err := srv.Jsz(&server.JSzOptions{Accounts: true, Streams: true})
		return err == nil && slices.ContainsFunc(info.AccountDetails, func(a *server.AccountDetail) bool {
			return slices.ContainsFunc(a.Streams, func(s server.StreamDetail) bool { return s.Name == c.stream && s.State.FirstSeq == 2 })
		})
	})
	resume()
	poll.True(c.T, "the consumer has caught up", hasCaughtUp)
	c.elect(srv)
}

func allowDurableTopics(c *connector.Config) { c.Destinations.DurableTopics = []string{"/topic/>"} }

// TestRestartedServerSkipsMessages holds ten messages while a NATS server is down, and lets that server lead.
func TestRestartedServerSkipsMessages(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, topic, destination, stream string
		deadLetterQueue                  string
	}{
		{"virtual topic", virtualTopic, consumerQueue, durableStreamName, ""},
		{"durable", "/topic/a", "/topic/a", durableStreamName, ""},
		{"stored topic", "/topic-store/a", "/topic-store/a", "STORE", ""},
		{"no natstomp during the election", "/topic/a", "/topic/a", durableStreamName, ""},
		{"max_messages", "/topic-store/a", "/topic-store/a", "STORE", "/queue/dlq/a"},
		{"max_messages and dead_letter_queue", "/topic-store/a", "/topic-store/a", "STORE", "/queue/failed"},
		{"backup", "/topic/a", "/topic/a", durableStreamName, ""},
	}
	for _, tt := range tier.Pick(tests[:1], tests) {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			d := deploy(t, externalCluster, allowDurableTopics, func(c *connector.Config) {
				if strings.HasPrefix(tt.name, "max_messages") {
					c.Store.MaxMessages = 100
				}
				if strings.HasSuffix(tt.name, "dead_letter_queue") {
					c.Queues.DeadLetterQueue = "failed"
				}
			})
			worker, publisher := d.connect(0), d.connect(1)
			subscribeDurably(worker, "s", tt.destination, "ack", "client-individual", "receipt", "r")
			worker.ExpectReceipt("r")
			var want []string
			deliver := func(count int) func() {
				return func() {
					for range count {
						body := strconv.Itoa(len(want))
						want = append(want, body)
						publisher.PublishWithReceipt(tt.topic, body)
						worker.ExpectMessage(body)
					}
				}
			}
			deliver(1)()
			consumer := d.onlyConsumer(tt.stream)
			consumer.skipDeliveries(deliver(10), func() {
				deliver(1)()
				worker.SendWithReceipt("DISCONNECT")
				if strings.HasPrefix(tt.name, "no natstomp") {
					d.nodes[0].Stop()
					d.nodes[1].Stop()
				}
			})
			if count := consumer.info().NumAckPending; count > 1 {
				t.Logf("nats-server has skipped nothing, and waits for %d messages", count)
			}
			if strings.HasPrefix(tt.name, "no natstomp") {
				d.nodes[1].restart()
			}

			worker = d.connect(1)
			if tt.name == "backup" {
				consumer.ack(len(want)) // That moves the floor that NATS reports past the skipped messages.
				want = want[:len(want)-1]
				worker = d.restoreOnSingleNode().connect(0)
			}
			subscribeDurably(worker, "s", tt.destination)
			if tt.deadLetterQueue != "" {
				worker.SendFrame(rig.Subscribe("dlq", tt.deadLetterQueue))
			}
			for want = want[1:]; len(want) > 0; {
				f := worker.ExpectFrame("MESSAGE")
				if f.Get("redelivered") != "true" {
					t.Errorf("the repeat is not flagged: %s", f)
				}
				if n, _ := strconv.Atoi(string(f.Body)); tt.deadLetterQueue == "" && f.Get("x-seq") != strconv.Itoa(n+1) {
					t.Errorf("the repeat has another sequence: %s", f)
				}
				want = slices.DeleteFunc(want, func(body string) bool { return body == string(f.Body) })
			}
		})
	}
}

// TestDurablesAreLimitedByMaxPayload expects an ERROR for a subscription whose checkpoint could not be saved.
func TestDurablesAreLimitedByMaxPayload(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const count = 50
	d := deploy(t, externalCluster, allowDurableTopics, func(c *connector.Config) { c.Limits.Durables = 0 })
	for i, srv := range d.servers {
		opts := d.serverOptions[i].Clone()
		opts.MaxPayload = count * 48
		if err := srv.ReloadOptions(opts); err != nil {
			t.Fatal(err)
		}
	}
	d.nodes[0].restart()
	c := d.connect(0)
	for i := range count {
		subscribeDurably(c, strconv.Itoa(i), "/topic/a", "receipt", "r")
		c.ExpectReceipt("r")
	}
	subscribeDurably(c, "last", "/topic/a")
	c.ExpectError("max_payload is raised")
}

// restoreOnSingleNode makes a backup of d, and restores it on a new node.
func (d *deployment) restoreOnSingleNode() *deployment {
	file := rig.StartBackup(d.T, d.nodes[0].ListenerAddr("admin")).Finish()
	target := deploy(d.T, single)
	status, response := requestAdminAPI(d.T, target.nodes[0].ListenerAddr("admin"), "POST", "restore", string(file))
	if status != http.StatusOK {
		d.Fatalf("restore: got %d %s", status, response)
	}
	return target
}

// TestRestartedServerSkipsInitialMessages is like TestRestartedServerSkipsMessages, for the messages with which a
// subscription has started.
func TestRestartedServerSkipsInitialMessages(t *testing.T) {
	t.Parallel()
	d := deploy(t, externalCluster)
	publisher := d.connect(1)
	publisher.PublishWithReceipt("/topic-store/a/0", "expires")
	publisher.PublishWithReceipt("/topic-store/a/1", "replaced")
	missing := map[string]bool{}
	for i := range 11 {
		body := strconv.Itoa(i + 1)
		missing[body] = true
		publisher.PublishWithReceipt("/topic-store/a/"+body, body)
	}
	workers := []*rig.Client{d.connect(0), d.connect(0), d.connect(0)}
	deliver := func(worker *rig.Client, count int) {
		subscribeDurably(worker, "s", "/topic-store/a/*",
			"x-start", "last-per-channel", "ack", "client-individual", "prefetch-count", strconv.Itoa(count))
		for range count {
			worker.ExpectFrame("MESSAGE")
		}
	}
	deliver(workers[0], 1)
	d.onlyConsumer("STORE").skipDeliveries(func() { deliver(workers[1], 10) }, func() {
		deliver(workers[2], 1)
		for _, worker := range workers {
			worker.SendWithReceipt("DISCONNECT")
		}
	})

	worker := d.connect(1)
	subscribeDurably(worker, "s", "/topic-store/a/*")
	for len(missing) > 0 {
		f := worker.ExpectFrame("MESSAGE")
		if string(f.Body) == "replaced" {
			t.Errorf("the subscription did not start with %s", f)
		}
		delete(missing, string(f.Body))
	}
}

// TestElectionRepeatsNoAckedMessage lets the workers of two nodes ack all messages but the first, and restarts one of
// them. After an election, the trimmer deletes the messages as soon as the first is acked too.
func TestElectionRepeatsNoAckedMessage(t *testing.T) {
	t.Parallel()
	d := deploy(t, externalCluster, allowDurableTopics)
	holder := d.connect(0)
	holder.Subscribe("s", consumerQueue, "ack", "client-individual", "prefetch-count", "1")
	holder.Publish(virtualTopic, "held")
	held := holder.ExpectMessage("held").Get("ack")
	for node := range 2 {
		worker := d.connect(node)
		worker.Subscribe("s", consumerQueue, "ack", "client-individual")
		for i := range 20 {
			worker.Publish(virtualTopic, strconv.Itoa(i))
			worker.SendWithReceipt("ACK", "id", worker.ExpectMessage(strconv.Itoa(i)).Get("ack"))
		}
		worker.SendWithReceipt("DISCONNECT")
	}
	d.nodes[1].restart()
	consumer := d.onlyConsumer(durableStreamName)
	consumer.elect(d.servers[consumer.follower()])
	holder.SendWithReceipt("ACK", "id", held)
	poll.Equal(t, "messages, and the last sequence", func() (got, want any) {
		state, _ := consumer.replica(d.servers[0])
		return fmt.Sprint(state.Msgs, state.LastSeq), "0 41"
	})
}

// TestBoundConsumerThatCanSkipMessages follows the advice of the refusal.
func TestBoundConsumerThatCanSkipMessages(t *testing.T) {
	t.Parallel()
	const refusal = "the destination is bound to a replicated NATS consumer that can lose messages when a server restarts; " +
		"recreate it with memory storage, or set drain in its binding to consume what is left (see destinations.bindings)"
	d := deploy(t, externalCluster, func(c *connector.Config) {
		c.Destinations.Bindings = []connector.Binding{
			{Destination: "/queue/orders", Stream: "ORDERS", Consumer: "workers"},
			{Destination: "/queue/rest", Stream: "ORDERS", Consumer: "workers", Drain: true},
		}
	})
	js, ctx := d.nodes[0].js, t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3, Retention: jetstream.WorkQueuePolicy}))
	must(js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "workers"}))
	must(js.Publish(ctx, "ORDERS", []byte("first")))
	must(js.Publish(ctx, "ORDERS", []byte("second")))
	d.connect(0).ExpectRefusal(rig.Subscribe("s", "/queue/orders"), refusal)
	d.connect(0).ExpectRefusal(rig.Send("/queue/orders", "x"), refusal)
	d.connect(0).ExpectRefusal(rig.Send("/queue/rest", "x"), refusal)
	c := d.connect(0)
	c.Subscribe("s", "/queue/rest", "ack", "client-individual")
	c.SendFrame(rig.Frame("ACK", "id", c.ExpectMessage("first").Get("ack")))
	c.ExpectMessage("second")
	c.SendWithReceipt("DISCONNECT")
	poll.Equal(t, "stored messages", func() (got, want any) {
		s, err := js.Stream(ctx, "ORDERS")
		must(s, err)
		return s.CachedInfo().State.Msgs, uint64(1)
	})

	must(nil, js.DeleteConsumer(ctx, "ORDERS", "workers"))
	must(js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "workers", MemoryStorage: true}))
	c = d.connect(0)
	c.PublishWithReceipt("/queue/orders", "third")
	c.Subscribe("s", "/queue/orders")
	expectMessages(c, "second third")
}
