package connector_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/cmd/natstomp/settingstest"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// installation starts one node after another on the same data.
type installation struct {
	t            *testing.T
	dir, natsURL string
}

func newInstallation(t *testing.T, isExternal bool) *installation {
	in := &installation{t: t, dir: natstest.StoreDir(t)}
	if isExternal {
		in.natsURL = "nats://" + natstest.Address(natstest.Start(t, &server.Options{Port: -1, JetStream: true, JetStreamMaxStore: 1 << 40}))
	}
	return in
}

// config returns the configuration of a node with the given YAML settings.
func (in *installation) config(settings, code string) connector.Config {
	in.t.Helper()
	file := filepath.Join(in.t.TempDir(), "natstomp.yaml")
	err := os.WriteFile(file, []byte(settings), 0o600)
	loaded, loadErr := settingstest.Load([]string{"--config", file})
	if err := errors.Join(err, loadErr); err != nil {
		in.t.Fatal(err)
	}
	cfg := rig.Config(in.dir)
	cfg.Queues, cfg.Store, cfg.Limits, cfg.ConfirmDrop = loaded.Queues, loaded.Store, loaded.Limits, code
	cfg.Destinations.StoredTopics = []string{"/topic/stored"}
	cfg.Destinations.DurableTopics = []string{"/topic/>"}
	cfg.NATS.URL, cfg.NATS.Embedded.Listen, cfg.Listeners.Admin.Address = in.natsURL, "127.0.0.1:0", "127.0.0.1:0"
	return cfg
}

func (in *installation) start(settings, code string) *node {
	in.t.Helper()
	return startNode(in.t, func(cfg *connector.Config) {
		logger := cfg.Logger
		*cfg = in.config(settings, code)
		cfg.Logger = logger
	})
}

// expectRefusal checks that a start stops because of count messages, and returns the code that confirms it.
func (in *installation) expectRefusal(settings, code string, count uint64) string {
	in.t.Helper()
	s, err := connector.New(in.config(settings, code))
	if err == nil {
		defer rig.Shutdown(in.t, s)
		err = s.Start(in.t.Context())
	}
	refusal, ok := errors.AsType[*connector.DropError](err)
	if !ok || refusal.Count != count || !strings.Contains(err.Error(), "--confirm-drop="+refusal.Code) {
		in.t.Fatalf("got %v, want a refusal to delete %d messages", err, count)
	}
	return refusal.Code
}

// expectStored checks the number of messages in a stream. A stream that does not exist has none.
func (in *installation) expectStored(srv *node, streamName string, want uint64) {
	in.t.Helper()
	url := in.natsURL
	if url == "" {
		url = srv.Status().NATS.ClientAddress
	}
	nc, js := natstest.Connect(in.t, url)
	defer nc.Close()
	var got uint64
	s, err := js.Stream(in.t.Context(), streamName)
	if err == nil {
		got = s.CachedInfo().State.Msgs
	}
	if got != want {
		in.t.Fatalf("%s has %d messages (%v), want %d", streamName, got, err, want)
	}
}

// sendTo connects, and sends count messages with 100 bytes each.
func (srv *node) sendTo(destination string, count int, headers ...string) {
	srv.t.Helper()
	c := srv.dial()
	for range count {
		c.PublishWithReceipt(destination, strings.Repeat("x", 100), headers...)
	}
	_ = c.Close()
}

// limitChange is a restart with other settings. Before it, a client sends 6 messages, and 4 more a minute later.
type limitChange struct {
	name, before, after string
	// destination is /queue/a unless it is set together with its stream.
	destination, stream string
	headers             []string
	lost                uint64
	counted             adminapi.QueueLosses
	isKeptOnExternal    bool // existing streams of external NATS keep this limit
}

func limitChanges() []limitChange {
	entry := func(fields string) string { return "queues: {settings: [{queue: a, " + fields + "}]}" }
	dropped, expired := adminapi.QueueLosses{Dropped: 7, HasRecentDrops: true}, adminapi.QueueLosses{Expired: 6}
	return []limitChange{
		{name: "max_length", after: entry("max_length: 3"), lost: 7, counted: dropped},
		{name: "max_length_bytes", after: entry("max_length_bytes: 399B"), lost: 7, counted: dropped},
		{name: "overflow", before: entry("max_length: 10, overflow: reject-publish"), after: entry("max_length: 3"), lost: 7, counted: dropped},
		{name: "max_age", after: entry("max_age: 50s"), lost: 6, counted: expired, isKeptOnExternal: true},
		{name: "expires", before: entry("expires: 1h"), after: entry("expires: 5s"), lost: 10},
		{name: "general expires", after: "queues: {expires: 5s}", lost: 10},
		{name: "removed entry", before: "queues: {expires: 5s, settings: [{queue: a, expires: 0}]}", after: "queues: {expires: 5s}", lost: 10},
		{name: "removed declaration", before: "queues: {expires: 5s, declare: [a]}", after: "queues: {expires: 5s}", lost: 10},
		{name: "argument of the creator", before: entry("max_length: 0"), headers: []string{"x-max-length", "3"}, lost: 7, counted: dropped},
		{
			name: "session queue", before: "queues: {sessions: [a]}", destination: "/queue/a", stream: "SESSIONS", lost: 7,
			after: "queues: {sessions: [a], session_max_length: 3, session_overflow: drop-head}",
		},
		{name: "store.max_age", after: "store: {max_age: 50s}", destination: "/topic-store/a", stream: "STORE", lost: 6, isKeptOnExternal: true},
		{name: "store.max_messages", after: "store: {max_messages: 3}", destination: "/topic/stored", stream: "TOPICS", lost: 7, isKeptOnExternal: true},
		{name: "store.durable_max_age", after: "store: {durable_max_age: 50s}", destination: "/topic/durable", stream: "DURABLE_TOPICS", lost: 6},

		{name: "room", after: entry("max_length: 10, max_length_bytes: 1000B, max_age: 1h")},
		{name: "reject-publish", after: entry("max_length: 3, overflow: reject-publish")},
		{name: "max_age with a target", after: entry("max_age: 50s, dead_letter_queue: b")},
		{name: "raised expires", before: "queues: {expires: 1h}", after: "queues: {expires: 2h}"},
		{name: "another queue", before: "queues: {expires: 1h}", after: "queues: {expires: 1h, settings: [{queue: b, expires: 1s}]}"},
		{name: "dead-letter queue", after: "queues: {expires: 5s}", destination: "/queue/dlq.a", stream: rig.QueueStream("dlq.a")},
	}
}

// TestStartWithNewLimits checks that a start deletes stored messages only after a confirmation, and only as many as it
// has announced.
func TestStartWithNewLimits(t *testing.T) {
	t.Parallel()
	for _, isExternal := range []bool{false, true} {
		for _, c := range limitChanges() {
			if isExternal && c.isKeptOnExternal {
				c.lost, c.counted = 0, adminapi.QueueLosses{}
			}
			if c.destination == "" {
				c.destination, c.stream = "/queue/a", rig.QueueStream("a")
			}
			t.Run(fmt.Sprintf("%s, external %t", c.name, isExternal), func(t *testing.T) {
				t.Parallel()
				bubble.Run(t, func(t *testing.T) { c.run(newInstallation(t, isExternal)) })
			})
		}
	}
}

func (c limitChange) run(in *installation) {
	srv := in.start(c.before, "")
	isSessionQueue := c.stream == "SESSIONS"
	if c.stream == "DURABLE_TOPICS" {
		subscriber := srv.dial()
		subscriber.subscribe(c.destination, "client", "durable-subscription-name", "d")
		subscriber.SendWithReceipt("DISCONNECT")
		_ = subscriber.Close()
	}
	srv.sendTo(c.destination, 6, c.headers...)
	if !isSessionQueue {
		time.Sleep(time.Minute)
	}
	srv.sendTo(c.destination, 4)
	srv.Stop()
	code := ""
	if c.lost > 0 {
		code = in.expectRefusal(c.after, "drop-other", c.lost)
		srv = in.start(c.before, "")
		in.expectStored(srv, c.stream, 10)
		srv.Stop()
	}
	srv = in.start(c.after, code)
	if logged := fmt.Sprintf(`"messages":%d`, c.lost); strings.Contains(srv.Log.String(), logged) != (c.lost > 0) {
		in.t.Errorf("want a log record with %s only for a loss", logged)
	}
	if isSessionQueue {
		srv.sendTo(c.destination, 1) // This applies the limit.
	}
	time.Sleep(15 * time.Second)
	in.expectStored(srv, c.stream, 10-c.lost)
	if c.stream != rig.QueueStream("a") || c.lost == 10 {
		return
	}
	var queue adminapi.Queue
	err := json.Unmarshal([]byte(rig.HTTPGet(in.t, "http://"+srv.AdminAddrWithToken()+"/api/v1/queues/a")), &queue)
	if err != nil || queue.Losses != c.counted {
		in.t.Errorf("got the losses %+v (%v), want %+v", queue.Losses, err, c.counted)
	}
}

// TestConfirmationAppliesOnce leaves a code in the configuration. It must confirm neither another change nor the same
// change at a later time, and the confirmed limits must not need it again.
func TestConfirmationAppliesOnce(t *testing.T) {
	t.Parallel()
	for _, isExternal := range []bool{false, true} {
		t.Run(fmt.Sprint("external ", isExternal), func(t *testing.T) {
			t.Parallel()
			bubble.Run(t, func(t *testing.T) {
				const limited, stricter = "queues: {expires: 1h}", "queues: {expires: 1m}"
				in := newInstallation(t, isExternal)
				srv := in.start("", "")
				srv.sendTo("/queue/a", 2)
				srv.Stop()
				code := in.expectRefusal(limited, "", 2)
				in.expectRefusal(stricter, code, 2)
				in.start(limited, code).Stop()
				in.start(limited, "").Stop()
				in.expectRefusal(stricter, code, 2)
				time.Sleep(time.Second)
				in.start("", code).Stop()
				in.expectRefusal(limited, code, 2)
			})
		})
	}
}

// forgetLimits makes the data look like that of a version that did not record its limits.
func (in *installation) forgetLimits() {
	in.t.Helper()
	var err error
	if in.natsURL == "" {
		err = os.Remove(filepath.Join(in.dir, "natstomp-limits.json"))
	} else {
		nc, js := natstest.Connect(in.t, in.natsURL)
		defer nc.Close()
		err = js.DeleteStream(in.t.Context(), "natstomp_limits")
	}
	if err != nil {
		in.t.Fatal(err)
	}
}

func TestNewLimitsWithoutRecord(t *testing.T) {
	t.Parallel()
	for _, isExternal := range []bool{false, true} {
		t.Run(fmt.Sprint("external ", isExternal), func(t *testing.T) {
			t.Parallel()
			bubble.Run(t, func(t *testing.T) {
				const unchanged = "{store: {durable_max_age: 2h}, queues: {expires: 1h, auto_delete: [b], " +
					"settings: [{queue: a, max_length: 3, max_length_bytes: 300B}]}}"
				in := newInstallation(t, isExternal)
				srv := in.start(unchanged, "")
				subscriber := srv.dial()
				subscriber.subscribe("/topic/durable", "client", "durable-subscription-name", "d")
				subscriber.Subscribe("b", "/queue/b")
				subscriber.SendWithReceipt("DISCONNECT")
				_ = subscriber.Close()
				srv.sendTo("/queue/a", 3)
				srv.sendTo("/queue/b", 4)
				srv.sendTo("/queue/c", 5, "x-expires", "20000")
				srv.sendTo("/topic/durable", 6)
				srv.Stop()
				in.forgetLimits()
				time.Sleep(time.Minute)
				for _, c := range []struct {
					old, new string
					lost     uint64
				}{{"length: 3", "length: 2", 1}, {"300B", "100B", 2}, {"1h", "50s", 3}, {"[b]", "[a]", 3}, {"2h", "50s", 6}} {
					in.expectRefusal(strings.Replace(unchanged, c.old, c.new, 1), "", c.lost)
				}
				in.expectStored(in.start(unchanged, ""), rig.QueueStream("a"), 3)
			})
		})
	}
}

// TestBusyQueueWithoutRecord adds a node while a consumer works on a backlog that is older than the queue's expiry.
func TestBusyQueueWithoutRecord(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const unchanged = "queues: {expires: 1m}"
		in := newInstallation(t, true)
		srv := in.start(unchanged, "")
		srv.sendTo("/queue/a", 2)
		time.Sleep(40 * time.Second)
		srv.dial().subscribe("/queue/a", "client")
		time.Sleep(40 * time.Second)
		in.forgetLimits()
		in.expectStored(in.start(unchanged, ""), rig.QueueStream("a"), 2)
	})
}

// TestNewMaxAgeAndDelayedMessage checks a message that is young, but that max_age would delete before it is due.
func TestNewMaxAgeAndDelayedMessage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		in := newInstallation(t, false)
		srv := in.start("", "")
		srv.sendTo("/queue/a", 1, "x-delay", "7200000")
		srv.sendTo("/queue/a", 2, "x-delay", "60000")
		srv.Stop()
		in.expectRefusal("queues: {settings: [{queue: a, max_age: 1h}]}", "", 1)
	})
}

// TestNewLimitsOfHeldTopics has one stored topic with a durable subscription, and one without. The default age limit
// and the size limit delete only the messages of the second.
func TestNewLimitsOfHeldTopics(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		in := newInstallation(t, false)
		srv := in.start("store: {max_age: 0}", "")
		subscriber := srv.dial()
		subscriber.subscribe("/topic-store/held", "client", "durable-subscription-name", "d")
		subscriber.SendWithReceipt("DISCONNECT")
		_ = subscriber.Close()
		srv.sendTo("/topic-store/held", 3)
		srv.sendTo("/topic-store/free", 2)
		srv.Stop()
		time.Sleep(8 * 24 * time.Hour)
		in.expectRefusal("store: {max_age: 7d}", "", 5)
		in.expectRefusal("{limits: {body: 100B}, store: {max_age: 0, max_bytes: 100B}}", "", 2)
		srv = in.start("", in.expectRefusal("", "", 2))
		time.Sleep(time.Minute)
		in.expectStored(srv, "STORE", 3)
		srv.Stop()
		in.expectStored(in.start("queues: {expires: 1h}", ""), "STORE", 3)
	})
}
