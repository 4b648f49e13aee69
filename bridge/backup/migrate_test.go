package backup_test

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/release"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// The subject stomp.store.a%2Fb belongs to this destination in each format.
var ambiguousDestinations = map[string]string{"1": "/topic-store/a%2Fb", "2": "/topic-store/a%252Fb"}

// startError returns the error with which a node refuses to start.
func startError(t *testing.T, options ...option) string {
	t.Helper()
	cfg := rig.Config(t.TempDir())
	for _, apply := range options {
		apply(&cfg)
	}
	s, err := connector.New(cfg)
	must(t, err)
	if err = s.Start(t.Context()); err == nil {
		rig.Shutdown(t, s)
		t.Fatal("the node has started")
	}
	return err.Error()
}

func expectText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

// recordFormat does what the command in the error about an ambiguous format does.
func recordFormat(t *testing.T, js jetstream.JetStream, format string) {
	_, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{
		Name: "natstomp_format", Subjects: []string{"_natstomp.format"}, MaxBytes: 1024, Metadata: map[string]string{"natstomp_format": format},
	})
	must(t, err)
}

func (n *node) recordedFormat() string {
	return n.streamInfo("natstomp_format").Config.Metadata["natstomp_format"]
}

func (n *node) warnings() string {
	return rig.HTTPGet(n.t, "http://"+n.ListenerAddr("admin")+"/api/v1/overview")
}

// expectAmbiguousMessage checks that only the destination of the given format has the message.
func (n *node) expectAmbiguousMessage(format string) {
	poll.Until(n.t, n.Ready)
	for candidate, destination := range ambiguousDestinations {
		var bodies []string
		if candidate == format {
			bodies = append(bodies, "old")
		}
		n.expectOnly(n.consume("/", destination, "x-start", "first"), bodies...)
	}
}

// withoutDataFormat returns a backup as the releases with the formats 1 and 2 have written it.
func withoutDataFormat(t *testing.T, file []byte) []byte {
	in, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	must(t, err)
	var result bytes.Buffer
	out := zip.NewWriter(&result)
	for _, f := range in.File {
		content, err := fs.ReadFile(in, f.Name)
		must(t, err)
		if f.Name == "manifest.json" {
			var manifest map[string]json.RawMessage
			must(t, json.Unmarshal(content, &manifest))
			manifest["format"] = json.RawMessage("2")
			delete(manifest, "data_format")
			content, err = json.Marshal(manifest)
			must(t, err)
		}
		w, err := out.CreateHeader(&zip.FileHeader{Name: f.Name})
		must(t, err)
		_, err = w.Write(content)
		must(t, err)
	}
	must(t, out.Close())
	return result.Bytes()
}

func TestAmbiguousBackupNeedsItsFormat(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		source := startNode(t)
		source.send(ambiguousDestinations["2"], "old")
		file := withoutDataFormat(t, source.backup())
		source.expectResponse("restore?replace=true", file, http.StatusConflict, "--data-format 1 or --data-format 2")
		source.expectResponse("restore?replace=true&data_format=3", file, http.StatusBadRequest, "data_format")
		source.expectAmbiguousMessage("2")
		for format := range ambiguousDestinations {
			n := startNode(t)
			n.expectResponse("restore?data_format="+format, file, http.StatusOK, "")
			n.expectAmbiguousMessage(format)
		}
	})
}

func TestAmbiguousExternalDataNeedsItsFormat(t *testing.T) {
	t.Parallel()
	for format := range ambiguousDestinations {
		t.Run(format, bubble.Wrap(func(t *testing.T) {
			external := externalNATS(t)
			old := startNode(t, external)
			old.send(ambiguousDestinations["2"], "old")
			old.Stop()
			must(t, old.js.DeleteStream(t.Context(), "natstomp_format"))
			expectText(t, startError(t, external), "nats stream add natstomp_format --subjects _natstomp.format")
			recordFormat(t, old.js, format)
			startNode(t, external).expectAmbiguousMessage(format)
		}))
	}
}

func TestNewerExternalDataIsRefused(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		external := externalNATS(t)
		n := startNode(t, external)
		n.send("/queue/a", "one")
		before := n.describeStreams()
		n.Stop()
		for _, format := range []string{"4", "3 to 4"} {
			recordFormat(t, n.js, format)
			lower := func(c *connector.Config) { c.Queues.MaxBytes = 8 << 20 }
			expectText(t, startError(t, external, lower), "has format 4, but this version of natstomp reads format 3")
			if after := n.describeStoppedStreams(); !maps.Equal(after, before) || n.recordedFormat() != format {
				t.Errorf("the streams have changed from %v to %v", before, after)
			}
		}
	})
}

// serveRelease starts an external NATS server on the data of a release.
func serveRelease(t *testing.T, d *release.Data, opts *server.Options) *server.Server {
	opts.Host = "127.0.0.1"
	opts.Port = server.RANDOM_PORT
	opts.JetStream = true
	opts.StoreDir = d.Unpack(t, natstest.StoreDir(t))
	return natstest.Start(t, opts)
}

// serveReleaseDenying is like serveRelease. The user in limitedURL may not publish to subject, and the one in fullURL
// may do everything.
func serveReleaseDenying(t *testing.T, d *release.Data, subject string) (limitedURL, fullURL string) {
	limited := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{subject}}}
	address := natstest.Address(serveRelease(t, d, &server.Options{Users: []*server.User{
		{Username: "limited", Password: "secret", Permissions: limited}, {Username: "full", Password: "secret"},
	}}))
	return "nats://limited:secret@" + address, "nats://full:secret@" + address
}

// announceOldNode sends the heartbeats of a node that does not know the request for its format.
func announceOldNode(t *testing.T, url string) (stop func()) {
	nc, _ := natstest.Connect(t, url)
	_, err := nc.Subscribe("_natstomp.nodes.>", func(m *nats.Msg) {
		if m.Subject == "_natstomp.nodes.here" && m.Header.Get("Natstomp-Node") != "old" {
			_ = nc.PublishMsg(&nats.Msg{Subject: m.Subject, Header: nats.Header{"Natstomp-Node": {"old"}}}) // It may have closed.
		}
	})
	must(t, errors.Join(err, nc.Flush()))
	return nc.Close
}

func TestMigrationWaitsForOldNode(t *testing.T) {
	t.Parallel()
	d := release.Load(t, "a2345aeb", release.External)
	bubble.RunAt(t, d.StartTime(), func(t *testing.T) {
		url := serveRelease(t, d, &server.Options{}).ClientURL()
		stopOldNode := announceOldNode(t, url)
		n := startNode(t, d.Configure, func(c *connector.Config) { c.NATS.URL = url })
		n.send("/queue/meanwhile", "plain")
		time.Sleep(5 * time.Second)
		expectText(t, n.warnings(), "upgrade old")
		const refusal = "until all nodes have been upgraded"
		for _, destination := range []string{"/queue/orders/a%2Fb", "/queue/new%3F", "/topic/a/a%2Fb", "/topic-store/a%252Cb"} {
			n.connect().ExpectRefusal(rig.Send(destination, "early"), refusal)
			n.connect().ExpectRefusal(rig.Subscribe("s", destination), refusal)
		}
		rig.Connect(t, n.ListenerAddr("tcp"), "host", "eu/west").ExpectRefusal(rig.Send("/queue/orders/plain", "early"), refusal)
		n.expectResponse("restore", nil, http.StatusConflict, "finish the upgrade")
		n.expectResponse("backup", nil, http.StatusConflict, "did not respond: old")
		if format := n.recordedFormat(); format != "1" {
			t.Fatalf("got the format %q while an old node runs", format)
		}

		stopOldNode()
		bubble.Settle()
		file := n.backup() // The migration has yet to begin.
		poll.True(t, "the data is migrated", func() bool { return n.recordedFormat() == "3" && n.Ready() == nil })
		n.expectOnly(n.consume("/", "/queue/meanwhile"), "plain")
		d.Check(t, n.ListenerAddr("tcp"), n.ListenerAddr("admin"))

		restored := startNode(t, d.Configure)
		restored.restore(file)
		restored.expectOnly(restored.consume("/", "/topic-store/e/a%2Fb", "x-start", "first"), "acked", "unacked", "unseen")
	})
}

func TestMigrationNeedsPermissions(t *testing.T) {
	t.Parallel()
	d := release.Load(t, "a2345aeb", release.External)
	bubble.RunAt(t, d.StartTime(), func(t *testing.T) {
		limitedURL, fullURL := serveReleaseDenying(t, d, "$JS.API.STREAM.RESTORE.*")
		n := startNode(t, d.Configure, func(c *connector.Config) { c.NATS.URL = limitedURL })
		n.send("/queue/meanwhile", "plain")
		expectText(t, n.warnings(), "needs the NATS permissions of a backup and a restore")
		n.Stop()
		n = startNode(t, d.Configure, func(c *connector.Config) { c.NATS.URL = fullURL })
		poll.Until(t, n.Ready)
		d.Check(t, n.ListenerAddr("tcp"), n.ListenerAddr("admin"))
	})
}

// TestMigrationKeepsNativeConsumers uses a push consumer, which a backup would leave out.
func TestMigrationKeepsNativeConsumers(t *testing.T) {
	t.Parallel()
	d := release.Load(t, "a2345aeb", release.External)
	bubble.RunAt(t, d.StartTime(), func(t *testing.T) {
		url := serveRelease(t, d, &server.Options{}).ClientURL()
		nc, js := natstest.Connect(t, url)
		_, err := js.CreatePushConsumer(t.Context(), "STORE", jetstream.ConsumerConfig{
			Durable: "audit", DeliverSubject: "audit", FilterSubject: "stomp.store.e.a%2Fb",
		})
		must(t, err)
		poll.Until(t, startNode(t, d.Configure, func(c *connector.Config) { c.NATS.URL = url }).Ready)
		sub, err := nc.SubscribeSync("audit")
		must(t, err)
		for _, body := range []string{"acked", "unacked", "unseen"} {
			if m, err := sub.NextMsg(poll.Timeout); err != nil || string(m.Data) != body || m.Subject != "stomp.store.e.a/b" {
				t.Fatalf("got %v, %v; want %q on the new subject", m, err, body)
			}
		}
	})
}

// TestMigrationRenamesSubscriptionInBoundStream moves a durable subscription of format 0 into an operator's stream.
func TestMigrationRenamesSubscriptionInBoundStream(t *testing.T) {
	t.Parallel()
	d := release.Load(t, "8714425b", release.External)
	bubble.RunAt(t, d.StartTime(), func(t *testing.T) {
		url := serveRelease(t, d, &server.Options{}).ClientURL()
		_, js := natstest.Connect(t, url)
		store, err := js.Stream(t.Context(), "STORE")
		must(t, err)
		var cfg jetstream.ConsumerConfig
		for c := range store.ListConsumers(t.Context()).Info() {
			if c.Config.FilterSubject == "stomp.store.e.plain" && c.Config.Durable != "" {
				cfg = c.Config
			}
		}
		cfg.FilterSubject = "audit%2F"
		cfg.DeliverPolicy = jetstream.DeliverAllPolicy
		cfg.OptStartSeq = 0
		own, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "AUDIT", Subjects: []string{cfg.FilterSubject}})
		must(t, err)
		consumer, err := own.CreateConsumer(t.Context(), cfg)
		must(t, err)
		for _, body := range []string{"acked", "unseen"} {
			_, err := js.Publish(t.Context(), cfg.FilterSubject, []byte(body))
			must(t, err)
		}
		m, err := consumer.Next()
		must(t, err)
		must(t, m.DoubleAck(t.Context()))

		n := startNode(t, d.Configure, func(c *connector.Config) {
			c.NATS.URL = url
			c.Destinations.Bindings = []connector.Binding{{Destination: "/topic-store/audit", Subject: cfg.FilterSubject, Stream: "AUDIT"}}
		})
		poll.Until(t, n.Ready)
		c := rig.Connect(t, n.ListenerAddr("tcp"), "login", "ann", "client-id", "/ /topic-store/e/plain")
		c.Subscribe("s", "/topic-store/audit", "activemq.subscriptionName", "plain", "ack", "client-individual")
		n.expectOnly(c, "unseen")
		if info := n.streamInfo("AUDIT"); info.State.Consumers != 1 || !info.Created.Equal(own.CachedInfo().Created) {
			t.Errorf("got %+v, want the same stream with one consumer", info)
		}
	})
}
