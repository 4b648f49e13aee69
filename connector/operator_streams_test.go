package connector_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// startWithOperatorStreams starts a node on an external NATS server that has the given streams. Each stream holds one
// message on its first subject.
func startWithOperatorStreams(t *testing.T, bindings []connector.Binding, streams ...jetstream.StreamConfig) (*rig.Server, jetstream.JetStream) {
	t.Helper()
	url := natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true}).ClientURL()
	_, js := natstest.Connect(t, url)
	for _, cfg := range streams {
		cfg.Storage = jetstream.MemoryStorage
		if _, err := js.CreateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		if _, err := js.Publish(t.Context(), cfg.Subjects[0], []byte("stored")); err != nil {
			t.Fatal(err)
		}
	}
	return startOnExternalNATS(t, url, func(c *connector.Config) { c.Destinations.Bindings = bindings }), js
}

// expectNoConsumers checks that the streams have no consumers.
func expectNoConsumers(t *testing.T, js jetstream.JetStream, streamNames ...string) {
	t.Helper()
	for _, name := range streamNames {
		st, err := js.Stream(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		if n := st.CachedInfo().State.Consumers; n != 0 {
			t.Errorf("stream %s has %d consumers, want none", name, n)
		}
	}
}

// expectSubscribeError checks that a SUBSCRIBE on a new connection gets an ERROR that contains text.
func expectSubscribeError(t *testing.T, s *rig.Server, text, destination string, headerPairs ...string) {
	t.Helper()
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.SendFrame(rig.Subscribe("1", destination, append(headerPairs, "receipt", "r")...))
	c.ExpectError(text)
}

func TestSubscribeCreatesNoConsumerOnAnUnboundStream(t *testing.T) {
	t.Parallel()
	// A binding opens a stream only for the binding's own destination.
	s, js := startWithOperatorStreams(t, []connector.Binding{{Destination: "/queue/audit", Stream: "LOG"}, {Destination: "/topic/alias", Subject: "log.a"}},
		jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.a"}, Retention: jetstream.WorkQueuePolicy},
		jetstream.StreamConfig{Name: "LOG", Subjects: []string{"log.a", "VirtualTopic.a"}},
		jetstream.StreamConfig{Name: "STORE", Subjects: []string{"goods", "stomp.store.>"}},
	)
	for _, destination := range []string{"/topic/jobs/a", "/topic/log/a", "/topic/alias", "/topic/goods"} {
		expectSubscribeError(t, s, "destinations.bindings", destination, "durable", "true", "x-start", "first")
		expectSubscribeError(t, s, "stored", destination, "x-start", "first")
	}
	expectSubscribeError(t, s, "destinations.bindings", "/queue/Consumer.x.VirtualTopic.a")
	expectSubscribeError(t, s, "another application", "/topic-store/a")
	expectSubscribeError(t, s, "another application", "/topic-store/a", "durable", "true")
	expectNoConsumers(t, js, "JOBS", "LOG", "STORE")
}

func TestSubscribeCreatesNoConsumerOnABoundStreamThatDeletesReadMessages(t *testing.T) {
	t.Parallel()
	s, js := startWithOperatorStreams(t,
		[]connector.Binding{{Destination: "/topic-store/jobs", Stream: "JOBS"}, {Destination: "/topic-store/news", Stream: "NEWS"}},
		jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, Retention: jetstream.WorkQueuePolicy},
		jetstream.StreamConfig{Name: "NEWS", Subjects: []string{"news"}, Retention: jetstream.InterestPolicy},
	)
	for _, destination := range []string{"/topic-store/jobs", "/topic-store/news"} {
		expectSubscribeError(t, s, "retention", destination, "durable", "true", "x-start", "first")
		expectSubscribeError(t, s, "retention", destination, "x-start", "first")
	}
	expectNoConsumers(t, js, "JOBS", "NEWS")
}

func TestDurableSubscriptionOnATopicThatIsBoundToAStream(t *testing.T) {
	t.Parallel()
	s, js := startWithOperatorStreams(t,
		[]connector.Binding{
			{Destination: "/topic/log", Subject: "log", Stream: "LOG"},
			{Destination: "/topic/VirtualTopic/", Subject: "virtual", Stream: "LOG"},
			{Destination: "/topic/jobs", Subject: "jobs", Stream: "JOBS"},
			{Destination: "/topic/wrong", Subject: "jobs", Stream: "LOG"},
			{Destination: "/topic/missing", Subject: "missing", Stream: "MISSING"},
		},
		jetstream.StreamConfig{Name: "LOG", Subjects: []string{"log", "virtual.a"}},
		jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, Retention: jetstream.WorkQueuePolicy},
	)
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.Subscribe("1", "/topic/log", "durable", "true", "x-start", "first")
	c.ExpectMessage("stored")
	c.Subscribe("2", "/queue/Consumer.x.VirtualTopic.a")
	c.Publish("/topic/VirtualTopic.a", "copied")
	c.ExpectMessage("copied")

	expectSubscribeError(t, s, "retention", "/topic/jobs", "durable-subscription-name", "d")
	expectSubscribeError(t, s, "destinations.bindings", "/topic/wrong", "durable-subscription-name", "d")
	expectSubscribeError(t, s, "destinations.bindings", "/topic/missing", "durable-subscription-name", "d")
	expectNoConsumers(t, js, "JOBS")
}

func TestFinalDeliverySurvivesFailedMoveAndShutdown(t *testing.T) {
	t.Parallel()
	s, js := startWithOperatorStreams(t, []connector.Binding{{Destination: "/queue/jobs", Stream: "JOBS", Consumer: "crew"}},
		jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, Retention: jetstream.WorkQueuePolicy},
		jetstream.StreamConfig{Name: "OBSTACLE", Subjects: []string{"stomp.queue.dlq.jobs"}},
	)
	if _, err := js.CreateConsumer(t.Context(), "JOBS", jetstream.ConsumerConfig{Durable: "crew", MaxDeliver: 1}); err != nil {
		t.Fatal(err)
	}
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.Subscribe("1", "/queue/jobs", "ack", "client-individual")
	c.SendWithReceipt("NACK", "id", c.ExpectMessage("stored").Get("ack"))
	poll.True(t, "the failed move", func() bool { return strings.Contains(s.Log.String(), "it stays in the bound stream") })
	if err := js.DeleteStream(t.Context(), "OBSTACLE"); err != nil {
		t.Fatal(err)
	}
	c.Publish("/queue/jobs", "held")
	c.ExpectMessage("held")
	s.Stop()
	for name, want := range map[string]string{"JOBS": "stored", rig.QueueStream("dlq.jobs"): "held"} {
		st, err := js.Stream(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		if m, err := st.GetMsg(t.Context(), 1); err != nil || string(m.Data) != want {
			t.Errorf("stream %s: got %v, %v, want %q", name, m, err, want)
		}
	}
}

func TestLimitedAccountErrorsNameTheSettings(t *testing.T) {
	t.Parallel()
	srv := natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, JetStreamMaxStore: 1 << 40})
	limits := server.JetStreamAccountLimits{MaxStore: 1 << 30, MaxMemory: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1, MaxBytesRequired: true}
	if err := srv.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}); err != nil {
		t.Fatal(err)
	}
	s := startOnExternalNATS(t, srv.ClientURL(), func(c *connector.Config) { c.Store.MaxBytes = 2 << 30 })
	expectSubscribeError(t, s, "reserve store.max_bytes", "/topic-store/a")
	expectSubscribeError(t, s, "set queues.max_bytes", "/queue/a")

	// The advice works, and the unused /topic-store leaves the storage to the queues.
	s = startOnExternalNATS(t, srv.ClientURL(), func(c *connector.Config) { c.Queues.MaxBytes, c.Store.MaxBytes = 64<<20, 1<<30 })
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.PublishWithReceipt("/queue/a", "job")
	c.Subscribe("1", "/queue/a")
	c.ExpectMessage("job")
}
