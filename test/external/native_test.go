package external_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nats.go/micro"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestNative checks that STOMP clients and native clients of an external NATS server can exchange messages in every
// pattern and in both directions.
func TestNative(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startSingleNATS(t, "")
	srv := testserver.Start(t, "--nats-url", n.url(), "--rpc-stomp-responders")
	nc, js := connectNative(t, n.url())
	for name, test := range map[string]func(*testing.T, *rig.Client, *nats.Conn, jetstream.JetStream){
		"topic to native": testTopicToNative, "topic from native": testTopicFromNative,
		"queue to native": testQueueToNative, "queue from native": testQueueFromNative,
		"store to native": testStoreToNative, "store from native": testStoreFromNative,
		"request to native": testRequestToNative, "request to micro service": testRequestToMicroService, "request from native": testRequestFromNative,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, rig.Connect(t, srv.TCPAddr), nc, js)
		})
	}
}

// checkNativeMessage checks the body and the "kind" header of a message that a native client received.
func checkNativeMessage(t *testing.T, header nats.Header, data []byte, kind, body string) {
	t.Helper()
	if got := header.Get("kind"); string(data) != body || got != kind {
		t.Errorf("got %q with kind %q, want %q with %q", data, got, body, kind)
	}
}

// checkMessageFrame checks the body and the "kind" header of a MESSAGE that a STOMP client received.
func checkMessageFrame(t *testing.T, f stompclient.Frame, kind, body string) {
	t.Helper()
	if f.Command != "MESSAGE" || string(f.Body) != body || f.Get("kind") != kind {
		t.Errorf("got %s, want a MESSAGE %q with kind:%s", f, body, kind)
	}
}

func newNativeMessage(subject, kind, body string) *nats.Msg {
	return &nats.Msg{Subject: subject, Header: nats.Header{"kind": {kind}}, Data: []byte(body)}
}

func testTopicToNative(t *testing.T, c *rig.Client, nc *nats.Conn, _ jetstream.JetStream) {
	sub, err := nc.SubscribeSync("out.>")
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.SendFrameWithReceipt(rig.Send("/topic/out/x", "hello", "kind", "k"))
	m, err := sub.NextMsg(poll.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	checkNativeMessage(t, m.Header, m.Data, "k", "hello")
	if m.Subject != "out.x" || len(m.Header) != 1 {
		t.Errorf("got subject %s and headers %v, want out.x and kind alone", m.Subject, m.Header)
	}
}

func testTopicFromNative(t *testing.T, c *rig.Client, nc *nats.Conn, _ jetstream.JetStream) {
	c.SendFrameWithReceipt(rig.Subscribe("s", "/topic/in/*"))
	if err := nc.PublishMsg(newNativeMessage("in.x", "k", "hello")); err != nil {
		t.Fatal(err)
	}
	f := c.ReadAny()
	checkMessageFrame(t, f, "k", "hello")
	if got, want := f.Get("destination"), "/topic/in/x"; got != want {
		t.Errorf("destination: got %s, want %s", got, want)
	}
}

func testQueueToNative(t *testing.T, c *rig.Client, _ *nats.Conn, js jetstream.JetStream) {
	c.SendFrameWithReceipt(rig.Send("/queue/out", "hello", "kind", "k"))
	consumer, err := js.Consumer(t.Context(), rig.QueueStream("out"), "stomp")
	if err != nil {
		t.Fatal(err)
	}
	m, err := consumer.Next(jetstream.FetchMaxWait(poll.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	checkNativeMessage(t, m.Headers(), m.Data(), "k", "hello")
	if err := m.DoubleAck(t.Context()); err != nil {
		t.Error(err)
	}
	if err := checkMessageCount(t, js, "out", 0); err != nil {
		t.Error(err)
	}
}

func testQueueFromNative(t *testing.T, c *rig.Client, _ *nats.Conn, js jetstream.JetStream) {
	c.SendFrameWithReceipt(rig.Subscribe("s", "/queue/in", "ack", "client"))
	if _, err := js.PublishMsg(t.Context(), newNativeMessage("stomp.queue.in", "k", "hello")); err != nil {
		t.Fatal(err)
	}
	f := c.ReadAny()
	checkMessageFrame(t, f, "k", "hello")
	c.SendFrameWithReceipt(stompclient.New("ACK", "id", f.Get("ack")))
	if err := checkMessageCount(t, js, "in", 0); err != nil {
		t.Error(err)
	}
}

func testStoreToNative(t *testing.T, c *rig.Client, _ *nats.Conn, js jetstream.JetStream) {
	c.SendFrameWithReceipt(rig.Send("/topic-store/out/x", "hello", "kind", "k"))
	consumer, err := js.OrderedConsumer(t.Context(), "STORE", jetstream.OrderedConsumerConfig{FilterSubjects: []string{"stomp.store.out.x"}})
	if err != nil {
		t.Fatal(err)
	}
	m, err := consumer.Next(jetstream.FetchMaxWait(poll.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	checkNativeMessage(t, m.Headers(), m.Data(), "k", "hello")
}

func testStoreFromNative(t *testing.T, c *rig.Client, _ *nats.Conn, js jetstream.JetStream) {
	// The first use of a stored topic creates the stream.
	c.SendFrameWithReceipt(rig.Subscribe("new", "/topic-store/in/x"))
	if _, err := js.PublishMsg(t.Context(), newNativeMessage("stomp.store.in.x", "k", "hello")); err != nil {
		t.Fatal(err)
	}
	checkMessageFrame(t, c.ReadAny(), "k", "hello")
	c.SendFrame(rig.Subscribe("d", "/topic-store/in/x", "durable-subscription-name", "d", "x-start", "first", "ack", "client"))
	f := c.ReadAny()
	checkMessageFrame(t, f, "k", "hello")
	if f.Get("subscription") != "d" {
		t.Errorf("got %s, want it for the durable subscription", f)
	}
}

// startResponder starts a native responder that replies with the request's body followed by " answered".
func startResponder(t *testing.T, nc *nats.Conn, subject string) {
	t.Helper()
	_, err := nc.Subscribe(subject, func(m *nats.Msg) {
		// The error can be ignored, because the test fails if the requester gets no reply.
		_ = m.RespondMsg(newNativeMessage("", m.Header.Get("kind"), string(m.Data)+" answered"))
	})
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
}

func testRequestToNative(t *testing.T, c *rig.Client, nc *nats.Conn, _ jetstream.JetStream) {
	startResponder(t, nc, "stomp.query.echo")
	c.SendFrameWithReceipt(rig.Subscribe("r", "/reply/r"))
	c.SendFrame(rig.Send("/query/echo", "hello", "kind", "k", "reply-to", "/reply/r", "correlation-id", "1"))
	f := c.ReadAny()
	checkMessageFrame(t, f, "k", "hello answered")
	if f.Get("correlation-id") != "1" || f.Get("x-error") != "" {
		t.Errorf("got %s, want correlation-id:1 and no x-error", f)
	}
}

func testRequestToMicroService(t *testing.T, c *rig.Client, nc *nats.Conn, _ jetstream.JetStream) {
	service, err := micro.AddService(nc, micro.Config{Name: "odd", Version: "1.0.0", Endpoint: &micro.EndpointConfig{
		Subject: "stomp.command.odd",
		Handler: micro.HandlerFunc(func(r micro.Request) {
			if string(r.Data()) == "fail" {
				_ = r.Error("422", "not today", []byte("detail")) // The test fails anyway if the requester gets no reply.
				return
			}
			_ = r.Respond([]byte("done"))
		}),
	}})
	if err == nil {
		defer func() { _ = service.Stop() }()
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.SendFrameWithReceipt(rig.Subscribe("r", "/reply/r"))
	for body, want := range map[string]map[string]string{
		"go":   {"x-executed": "true", "x-error": "", "body": "done"},
		"fail": {"x-executed": "false", "x-error": "service", "x-error-code": "422", "x-error-text": "not today", "body": "detail"},
	} {
		c.SendFrame(rig.Send("/command/odd", body, "reply-to", "/reply/r"))
		f := c.ReadAny()
		for name, value := range want {
			got := f.Get(name)
			if name == "body" {
				got = string(f.Body)
			}
			if got != value {
				t.Errorf("%s: %s: got %q, want %q in %s", body, name, got, value, f)
			}
		}
	}
}

func testRequestFromNative(t *testing.T, c *rig.Client, nc *nats.Conn, _ jetstream.JetStream) {
	c.SendFrameWithReceipt(rig.Subscribe("s", "/query/stomp"))
	type result struct {
		reply *nats.Msg
		err   error
	}
	results := make(chan result, 1)
	go func() {
		m, err := nc.RequestMsg(newNativeMessage("stomp.query.stomp", "k", "hello"), poll.Timeout)
		results <- result{m, err}
	}()
	f := c.ReadAny()
	checkMessageFrame(t, f, "k", "hello")
	c.SendFrameWithReceipt(rig.Send(f.Get("reply-to"), "hello answered", "kind", "k2"))
	res := <-results
	if res.err != nil {
		t.Fatal(res.err)
	}
	checkNativeMessage(t, res.reply.Header, res.reply.Data, "k2", "hello answered")
}
