package backup_test

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

func withAllDestinations(c *connector.Config) {
	c.Queues.Declare, c.Queues.Sessions = []string{"orders"}, []string{"inbox.*"}
	c.Destinations.StoredTopics = []string{"/topic/prices"}
}

// TestRestoreAllDestinations moves every kind of stored data from one kind of server to another. The node that serves
// the restored data has used the empty streams before. On external NATS, a different node performs the restore.
func TestRestoreAllDestinations(t *testing.T) {
	t.Parallel()
	t.Run("memory to disk", func(t *testing.T) {
		t.Parallel()
		target := startNode(t, withAllDestinations)
		testRestoreAllDestinations(t, startNode(t, withAllDestinations, inMemory), target, target)
	})
	t.Run("disk to external", func(t *testing.T) {
		t.Parallel()
		shared := externalNATS(t)
		testRestoreAllDestinations(t, startNode(t, withAllDestinations),
			startNode(t, withAllDestinations, shared), startNode(t, withAllDestinations, shared))
	})
	t.Run("external to memory", func(t *testing.T) {
		t.Parallel()
		target := startNode(t, withAllDestinations, inMemory)
		testRestoreAllDestinations(t, startNode(t, withAllDestinations, externalNATS(t)), target, target)
	})
}

func testRestoreAllDestinations(t *testing.T, source, restorer, target *node) {
	all, unacked := []string{"1", "2", "3", "4"}, []string{"2", "4"}
	plain := []string{"/queue/undeclared", "/queue/inbox.ann"}
	durable := []string{"/topic/news/eu", "/topic/prices", "/topic-store/log"}
	for _, destination := range plain {
		source.send(destination, all...)
	}
	for _, destination := range append(durable, "/queue/orders") {
		c := source.connect()
		c.Subscribe("s", destination, append(durableHeaders(destination), "ack", "client-individual")...)
		source.send(destination, all...)
		var received []stompclient.Frame
		for _, body := range all {
			received = append(received, c.ExpectMessage(body))
		}
		c.SendWithReceipt("ACK", "id", received[0].Get("ack"))
		c.SendWithReceipt("ACK", "id", received[2].Get("ack"))
	}
	for _, name := range []string{"DURABLE_TOPICS", "TOPICS", "STORE", rig.QueueStream("orders")} {
		poll.Equal(t, "unacked messages in "+name, func() (got, want any) { return source.countUnacked(name), 2 })
	}
	poll.Equal(t, "stored messages", func() (got, want any) {
		return source.streamInfo("DURABLE_TOPICS").State.Msgs + source.streamInfo(rig.QueueStream("orders")).State.Msgs, uint64(6)
	})
	file := source.backup()

	for _, queue := range []string{"/queue/orders", "/queue/inbox.ann"} {
		c := target.connect()
		c.Subscribe("s", queue)
		target.send(queue, "before")
		c.ExpectMessage("before")
	}
	poll.Equal(t, "stored messages", func() (got, want any) {
		return target.streamInfo("SESSIONS").State.Msgs + target.streamInfo(rig.QueueStream("orders")).State.Msgs, uint64(0)
	})
	idleClient := target.connect()
	poll.Until(t, restorer.Ready)
	restorer.expectResponse("restore", file, http.StatusOK, `"queues":2,"messages":22,"subscriptions":3,"transactions":0}`)
	if err := errors.Join(idleClient.ExpectClose(poll.Timeout), target.Ready()); err != nil {
		t.Fatal(err)
	}
	target.expectNoWarnings()
	target.expectRestored("/queue/orders", unacked)
	for _, destination := range plain {
		target.expectRestored(destination, all)
	}
	for _, destination := range durable {
		target.expectRestored(destination, unacked, durableHeaders(destination)...)
	}
}

func durableHeaders(destination string) []string {
	if strings.HasPrefix(destination, "/queue/") {
		return nil
	}
	return []string{"durable-subscription-name", strings.ReplaceAll(destination, "/", "-")}
}

func (n *node) countUnacked(streamName string) (count int) {
	s, err := n.js.Stream(n.t.Context(), streamName)
	if err != nil {
		n.t.Fatal(err)
	}
	for info := range s.ListConsumers(n.t.Context()).Info() {
		count += info.NumAckPending
	}
	return count
}

// TestPositionBeforeFirstMessage restores a subscription whose last in-order ack is older than the stream's messages.
func TestPositionBeforeFirstMessage(t *testing.T) {
	t.Parallel()
	target := startNode(t)
	store := jetstream.StreamConfig{Name: "STORE", Subjects: []string{"stomp.store.>"}, Metadata: map[string]string{"natstomp_store": "1"}}
	target.restore(pack(store, forgeSnapshot(`{"first_seq":5,"last_seq":7,"consumer_count":1}`,
		entry{"consumers/d", 0, `{"config":{"durable_name":"d","ack_policy":"explicit"},"state":{"ack_floor":{"consumer_seq":1,"stream_seq":1},` +
			`"delivered":{"consumer_seq":3,"stream_seq":6},"pending":{"5":{"Sequence":2,"Timestamp":1}}}}`},
		entry{"stomp.store.a", 5, "unacked"}, entry{"stomp.store.a", 6, "acked"}, entry{"stomp.store.a", 7, "undelivered"})))
	c, err := target.js.Consumer(t.Context(), "STORE", "d")
	if err != nil {
		t.Fatal(err)
	}
	if info := c.CachedInfo(); info.NumAckPending != 1 || info.NumPending != 1 {
		t.Errorf("got %d unacked and %d undelivered messages, want one of each", info.NumAckPending, info.NumPending)
	}
}

func TestQueueIsRestoredWithNewSubjectPrefix(t *testing.T) {
	t.Parallel()
	source, target := startNode(t), startNode(t, func(c *connector.Config) { c.Destinations.Subjects.Queue = "work.queue." })
	source.send("/queue/orders", "1")
	target.restore(source.backup())
	target.expectRestored("/queue/orders", []string{"1"})
}

// TestMergedSubjectsAreRestored restores overlapping subscriptions, whose stream stores a wider pattern than any entry
// of destinations.durable_topics.
func TestMergedSubjectsAreRestored(t *testing.T) {
	t.Parallel()
	n := startNode(t, externalNATS(t), func(c *connector.Config) {
		c.Destinations.DurableTopics = []string{"/topic/news/*/sport", "/topic/news/eu/*", "/topic/*/audit", "/topic/app/>"}
	})
	n.subscribeDurably("/topic/news/*/sport")
	n.subscribeDurably("/topic/news/eu/*")
	n.send("/topic/news/eu/art", "1")
	n.expectResponse("restore?replace=true", n.backup(), http.StatusOK, `"messages":1,"subscriptions":2`)

	// No subscriptions can make the stream store these subjects.
	forged := n.streamInfo("DURABLE_TOPICS").Config
	for _, subject := range []string{"news.>", "billing.>", "billing.*", "*.audit"} {
		forged.Subjects = []string{subject}
		n.expectResponse("restore?replace=true", pack(forged, forgeSnapshot("{}")), http.StatusConflict, "which this server does not allow")
	}
}

// TestFlagsSurviveRestart checks that restored messages are still flagged after a clean restart with other limits.
func TestFlagsSurviveRestart(t *testing.T) {
	t.Parallel()
	source, dir := startNode(t), natstest.StoreDir(t)
	source.subscribeDurably("/topic-store/log")
	source.send("/topic-store/log", "1")
	source.send("/queue/orders", "1")
	withStore := func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir }
	target := startNode(t, withStore)
	target.restore(source.backup())
	target.Stop()
	target = startNode(t, withStore, func(c *connector.Config) { c.Store.MaxBytes, c.Queues.MaxBytes = 8<<20, 8<<20 })
	target.expectNoWarnings()
	target.expectRestored("/queue/orders", []string{"1"})
	target.expectRestored("/topic-store/log", []string{"1"}, "durable", "true")
}

func TestRestoreOverwritesOnlyWithReplace(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.subscribeDurably("/topic/news/eu")
	n.send("/queue/orders", "old")
	file := n.backup()
	n.send("/queue/orders", "recent")
	n.send("/queue/other", "kept")

	c := n.connect()
	n.expectResponse("restore", file, http.StatusConflict,
		"would overwrite /queue/orders (messages: 2), the topics with durable subscriptions (subscriptions: 1); use --replace")
	n.expectResponse("restore?replace=yes", file, http.StatusBadRequest, "replace must be true or false")
	c.ExpectIdle() // A refused restore does not disturb clients.

	n.expectResponse("restore?replace=true", file, http.StatusOK, `"messages":1`)
	n.expectRestored("/queue/orders", []string{"old"})
	c = n.connect()
	c.Subscribe("s", "/queue/other")
	c.ExpectMessage("kept")
	n.expectNoWarnings()
}

// keepDeletedFiles makes it look as if NATS were still removing the files of an earlier stream of a queue; see
// TestRecreatedStreamInheritsMessages in test/natsserver.
func keepDeletedFiles(t *testing.T, storeDir, queue string) {
	must(t, os.MkdirAll(filepath.Join(storeDir, "jetstream", "$G", "streams", "."+rig.QueueStream(queue), "msgs"), 0o700))
}

func TestDeletedMessagesStayDeleted(t *testing.T) {
	t.Parallel()
	t.Run("queue", bubble.Wrap(func(t *testing.T) {
		dir := natstest.StoreDir(t)
		n := startNode(t, func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir })
		n.send("/queue/orders", "backed up")
		file := n.backup()
		n.send("/queue/orders", "replaced")
		keepDeletedFiles(t, dir, "orders")
		n.expectResponse("restore?replace=true", file, http.StatusOK, "")
		n.expectOnly(n.consume("/", "/queue/orders"), "backed up")
	}))
	t.Run("failed restore", bubble.Wrap(func(t *testing.T) {
		opts := &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true}
		url := natstest.Start(t, opts).ClientURL()
		source := startNode(t, withAllDestinations)
		source.send("/queue/orders", "1")
		source.subscribeDurably("/topic/news/eu")
		target := startNode(t, withAllDestinations, func(c *connector.Config) {
			c.NATS.URL = url
			c.Destinations.DurableTopics = []string{"/topic/news/>"}
		})
		_, err := target.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OTHER", Subjects: []string{"news.*"}})
		must(t, err)
		poll.Until(t, target.Ready)
		keepDeletedFiles(t, opts.StoreDir, "orders")
		target.expectResponse("restore", source.backup(), http.StatusServiceUnavailable, "restoring the topics with durable subscriptions")
		target.expectOnly(target.consume("/", "/queue/orders"))
	}))
}

// TestFailedRestoreCanBeRepeated makes the last stream of a restore fail, after the queues have been restored.
func TestFailedRestoreCanBeRepeated(t *testing.T) {
	t.Parallel()
	source, target := startNode(t, withAllDestinations), startNode(t, withAllDestinations, externalNATS(t))
	source.send("/queue/orders", "1")
	source.send("/queue/undeclared", "1")
	source.subscribeDurably("/topic/news/eu")
	source.send("/topic/news/eu", "1")
	file := source.backup()
	if _, err := target.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OTHER", Subjects: []string{"news.*"}}); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, target.Ready)
	target.expectResponse("restore", file, http.StatusServiceUnavailable, "restoring the topics with durable subscriptions")
	if _, err := target.js.Stream(t.Context(), rig.QueueStream("undeclared")); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Errorf("got %v for a queue of the failed restore", err)
	}
	if count := rig.QueueLength(t, target.js, "orders"); count != 0 || target.Ready() != nil {
		t.Errorf("got %d messages in the declared queue, and readiness %v", count, target.Ready())
	}
	target.expectNoWarnings()

	// With replace, the conflict must be found before any existing message is deleted.
	target.send("/queue/orders", "existing")
	target.expectResponse("restore?replace=true", file, http.StatusConflict, "the stream OTHER, which is not in the backup")
	if count := rig.QueueLength(t, target.js, "orders"); count != 1 {
		t.Errorf("got %d messages after the refused restore, want 1", count)
	}
	if stream, err := target.js.Stream(t.Context(), rig.QueueStream("orders")); err != nil || stream.Purge(t.Context()) != nil {
		t.Fatal("cannot purge the queue", err)
	}

	if err := target.js.DeleteStream(t.Context(), "OTHER"); err != nil {
		t.Fatal(err)
	}
	target.restore(file)
	target.expectRestored("/queue/orders", []string{"1"})
	target.expectRestored("/topic/news/eu", []string{"1"}, "durable", "true")
}

// TestForeignStreamsAreLeftAlone checks that neither a backup nor a restore touches the streams of other applications.
func TestForeignStreamsAreLeftAlone(t *testing.T) {
	t.Parallel()
	source, shared := startNode(t), startNode(t, externalNATS(t))
	for _, name := range []string{"STORE", "Q_theirs", "EVENTS"} {
		if _, err := shared.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	shared.subscribeDurably("/topic/news/eu") // This also creates the bucket of locks.
	var names []string
	for _, s := range unpack(t, shared.backup()).Streams {
		names = append(names, s.Config.Name)
	}
	if !slices.Equal(names, []string{"DURABLE_TOPICS"}) {
		t.Errorf("the backup has the streams %v", names)
	}
	source.send("/topic-store/log", "1")
	shared.expectResponse("restore?replace=true", source.backup(), http.StatusConflict, "the stream STORE exists and stores other data")
}

// TestFullQueueFromMemoryFitsOnDisk checks that no message is dropped although each needs more room on disk.
func TestFullQueueFromMemoryFitsOnDisk(t *testing.T) {
	t.Parallel()
	source, target := startNode(t, inMemory), startNode(t)
	bodies := strings.Split("abcdefghij", "")
	source.send("/queue/orders", bodies...)
	name := rig.QueueStream("orders")
	rig.UpdateStream(t, source.js, name, func(cfg *jetstream.StreamConfig) { cfg.MaxBytes = int64(source.streamInfo(name).State.Bytes) })
	target.restore(source.backup())
	if count := rig.QueueLength(t, target.js, "orders"); count != uint64(len(bodies)) {
		t.Errorf("got %d of %d messages", count, len(bodies))
	}
}

func TestQueueAboveMaxBytesIsRestored(t *testing.T) {
	t.Parallel()
	source, bodies := startNode(t), slices.Repeat([]string{strings.Repeat("x", 1000)}, 10)
	source.send("/queue/orders", bodies...)
	rig.UpdateStream(t, source.js, rig.QueueStream("orders"), func(cfg *jetstream.StreamConfig) { cfg.MaxBytes = 2048 })
	lowerLimit := func(c *connector.Config) { c.Queues.MaxBytes, c.Limits.Body = 2048, 1024 }
	for _, target := range []*node{startNode(t, lowerLimit), startNode(t, lowerLimit, inMemory)} {
		target.restore(source.backup())
		c := target.connect()
		c.Subscribe("1", "/queue/orders")
		for _, body := range bodies {
			c.ExpectMessage(body)
		}
	}
}

func TestRestoreIsRefusedIfLowerLimitsWouldDeleteMessages(t *testing.T) {
	t.Parallel()
	source := startNode(t)
	bodies := []string{"one", "two", "six"}
	source.subscribeDurably("/topic-store/news")
	source.send("/queue/orders", bodies...)
	source.send("/topic-store/news", bodies...)
	file := source.backup()
	forOrders := func(s connector.QueueSetting) option {
		s.Queue = "orders"
		return func(c *connector.Config) { c.Queues.Settings = []connector.QueueSetting{s} }
	}
	for want, limit := range map[string]option{
		"delete 2 of the messages of /queue/orders": forOrders(connector.QueueSetting{MaxLength: 1}),
		"delete 1 of the messages of /queue/orders": forOrders(connector.QueueSetting{MaxLengthBytes: 6}),
		"delete 2 of the messages of /topic-store":  func(c *connector.Config) { c.Store.MaxMessages = 1 },
	} {
		startNode(t, limit).expectResponse("restore", file, http.StatusConflict, want)
	}
	for _, harmless := range []connector.QueueSetting{{MaxLength: 3, MaxAge: time.Hour}, {MaxLength: 1, Overflow: "reject-publish"}} {
		target := startNode(t, forOrders(harmless))
		target.restore(file)
		if count := rig.QueueLength(t, target.js, "orders"); count != 3 {
			t.Errorf("%+v: got %d of 3 messages", harmless, count)
		}
	}
}

func TestRestoreIsRefusedIfLowerAgeLimitWouldDeleteMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		source := startNode(t)
		source.send("/queue/orders", "old")
		source.send("/topic-store/news", "old")
		time.Sleep(time.Minute)
		source.send("/queue/orders", "new")
		file := source.backup()
		for want, limit := range map[string]option{
			"delete 1 of the messages of /queue/orders": func(c *connector.Config) {
				c.Queues.Settings = []connector.QueueSetting{{Queue: "orders", MaxAge: 30 * time.Second}}
			},
			"delete 1 of the messages of /topic-store": func(c *connector.Config) { c.Store.MaxAge = 30 * time.Second },
		} {
			startNode(t, limit).expectResponse("restore", file, http.StatusConflict, want)
		}
	})
}

func TestRestoreIsRefusedIfLowerDurableMaxAgeWouldDeleteMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		maxAge := func(age time.Duration) option { return func(c *connector.Config) { c.Store.DurableMaxAge = age } }
		source := startNode(t, maxAge(2*time.Minute))
		source.subscribeDurably("/topic/news/a")
		source.send("/topic/news/a", "old")
		time.Sleep(time.Minute)
		source.send("/topic/news/a", "new")
		file := source.backup()
		const want = "delete 1 of the messages of the topics with durable subscriptions"
		startNode(t, maxAge(30*time.Second)).expectResponse("restore", file, http.StatusConflict, want)
		startNode(t, maxAge(30*time.Second), externalNATS(t)).expectResponse("restore", file, http.StatusConflict, want)
		time.Sleep(90 * time.Second) // The old message has expired since the backup.
		startNode(t, maxAge(2*time.Minute)).restore(file)
	})
}

// TestQueueAboveUnchangedLengthLimitIsRestored saves a queue that has yet to drop its oldest message.
func TestQueueAboveUnchangedLengthLimitIsRestored(t *testing.T) {
	t.Parallel()
	limit := func(c *connector.Config) {
		c.Queues.Settings = []connector.QueueSetting{{Queue: "orders", MaxLengthBytes: 6}}
	}
	bubble.Run(t, func(t *testing.T) {
		source := startNode(t, limit)
		source.send("/queue/orders", "one")
		time.Sleep(5 * time.Second)
		for _, body := range []string{"two", "six"} { // Only the next SEND trims the messages of native clients.
			_, err := source.js.Publish(t.Context(), "stomp.queue.orders", []byte(body))
			must(t, err)
		}
		startNode(t, limit).expectResponse("restore", source.backup(), http.StatusOK, `"messages":3`)
	})
}

// TestNodeRefusesClientsDuringRestore pauses a node as if another node were restoring a backup. The restoring node then
// crashes.
func TestNodeRefusesClientsDuringRestore(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startNode(t, externalNATS(t))
		n.send("/queue/orders", "1")
		if err := n.Publish(t.Context(), "/queue/orders", nil, nil); err != nil {
			t.Fatal(err)
		}
		// A client that connects while the node still closes the earlier ones is closed with them, without an ERROR.
		poll.True(t, "the node has closed its clients", func() bool {
			response, err := n.js.Conn().Request("_natstomp.nodes.ask.restore", []byte(`{"RestoreID":"x"}`), poll.Timeout)
			return err == nil && strings.Contains(string(response.Data), `"HasNoClients":true`)
		})
		const reason = "a backup is being restored"
		c := n.Dial(rig.DialOptions{})
		c.SendCommand("CONNECT", "accept-version", "1.2", "host", "h")
		c.ExpectError(reason)
		for _, err := range []error{n.Ready(), n.Publish(t.Context(), "/queue/orders", nil, nil)} {
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("got %v", err)
			}
		}
		n.expectResponse("backup", nil, http.StatusConflict, reason)
		n.expectResponse("restore", nil, http.StatusConflict, reason)
		time.Sleep(15*time.Second - time.Millisecond)
		if n.Ready() == nil {
			t.Error("the pause ended before its timeout")
		}
		poll.Until(t, n.Ready)
	})
}

func TestBackupOmitsUnusedStore(t *testing.T) {
	t.Parallel()
	if streams := unpack(t, startNode(t).backup()).Streams; len(streams) != 0 {
		t.Errorf("the backup of a new node has the streams %v", streams)
	}
}
