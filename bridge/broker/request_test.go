package broker_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// requestResult is the outcome of a request: the subject and body of the response, or an error.
type requestResult struct {
	reply, data string
	err         error
}

func sendRequest(b *broker.Broker, stream, subject string) <-chan requestResult {
	result := make(chan requestResult, 1)
	b.DataConn.StoreAsync(stream, &nats.Msg{Subject: subject}, broker.Deferral{}, func(m *nats.Msg, err error) {
		if err != nil {
			result <- requestResult{err: err}
			return
		}
		result <- requestResult{reply: m.Subject, data: string(m.Data)}
	})
	return result
}

// startWithStream starts a broker that has a stream S on the subject "s".
func startWithStream(t *testing.T, cfg broker.Config) *broker.Broker {
	t.Helper()
	b := startBroker(t, cfg)
	t.Cleanup(func() { stopBroker(t, b, nil) })
	if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
		t.Fatal(err)
	}
	return b
}

// subscribe subscribes to subject and returns a function that waits for the next message.
func subscribe(t *testing.T, b *broker.Broker, subject string) (nextMessage func() *nats.Msg) {
	t.Helper()
	sub, err := b.ControlConn.SubscribeSync(subject)
	if err = errors.Join(err, b.ControlConn.Flush()); err != nil {
		t.Fatal(err)
	}
	return func() *nats.Msg {
		t.Helper()
		m, err := sub.NextMsg(time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
}

func respond(t *testing.T, m *nats.Msg, text string) {
	t.Helper()
	if err := m.Respond([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

func TestReplySubjectIsReusedForSameStream(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		configFile                string
		firstStream, secondStream string // the streams that the two requests name
		wantSameSubject           bool
	}{
		"the same stream":                   {firstStream: "S", secondStream: "S", wantSameSubject: true},
		"neither request names a stream":    {},
		"the first request names no stream": {secondStream: "S"},
		"there may be other accounts":       {configFile: rig.WriteFile(t, "nats.conf", "max_connections: 100"), firstStream: "S", secondStream: "S"},
	} {
		cfg := testConfig(t)
		cfg.Embedded.ConfigFile = tt.configFile
		b := startWithStream(t, cfg)
		firstResult := <-sendRequest(b, tt.firstStream, "s")
		secondResult := <-sendRequest(b, tt.secondStream, "s")
		if firstResult.err != nil || secondResult.data == firstResult.data || (secondResult.reply == firstResult.reply) != tt.wantSameSubject {
			t.Errorf("%s: got %+v, then %+v; want two PubAcks, on one subject: %v", name, firstResult, secondResult, tt.wantSameSubject)
		}
	}
}

// TestForwardedPubAckIsIgnored checks that a late second response to one request does not complete the next request.
// Such a response can come from a service that receives the first request, stores a message in another stream and
// forwards the PubAck to the requester.
//
// The test plays both that service and the stream of the second request, so it can send the forwarded PubAck first.
func TestForwardedPubAckIsIgnored(t *testing.T) {
	t.Parallel()
	for _, stream := range []string{"S", "SS"} {
		b := startWithStream(t, testConfig(t))
		nextServiceRequest, nextSlowRequest := subscribe(t, b, "s"), subscribe(t, b, "slow")
		<-sendRequest(b, "S", "s")
		result, wantAck := sendRequest(b, stream, "slow"), `{"stream":"`+stream+`","seq":2}`
		respond(t, nextServiceRequest(), `{"stream":"SS","seq":7}`)
		respond(t, nextSlowRequest(), wantAck)
		if got := <-result; got.data != wantAck {
			t.Errorf("got %+v, want %s", got, wantAck)
		}
	}
}

func TestLatePubAckIsIgnored(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		b := startWithStream(t, testConfig(t))
		nextSlowRequest := subscribe(t, b, "slow")
		if got := <-sendRequest(b, "S", "slow"); !errors.Is(got.err, broker.ErrTimeout) {
			t.Fatalf("got %+v, want %v", got, broker.ErrTimeout)
		}
		result, wantAck := sendRequest(b, "S", "slow"), `{"stream":"S","seq":2}`
		respond(t, nextSlowRequest(), `{"stream":"S","seq":1}`)
		respond(t, nextSlowRequest(), wantAck)
		if got := <-result; got.data != wantAck {
			t.Errorf("got %+v, want %s", got, wantAck)
		}
	})
}

// TestStrayInboxMessagesAreIgnored checks that messages to subjects that resemble a reply subject complete no request.
// Any subscriber that has seen a reply subject can send such messages.
func TestStrayInboxMessagesAreIgnored(t *testing.T) {
	t.Parallel()
	b := startWithStream(t, testConfig(t))
	nextServiceRequest := subscribe(t, b, "service")
	result := sendRequest(b, "", "service")
	m := nextServiceRequest()
	inboxPrefix := m.Reply[:len(m.Reply)-len("0-1")]
	for _, token := range []string{"0", "0-", "0-2", "-", "1-1", "zzzzzzzzzzzzzzzzzzzz-1", "-1-1", "é"} {
		if err := b.ControlConn.Publish(inboxPrefix+token, []byte("stray")); err != nil {
			t.Fatal(err)
		}
	}
	respond(t, m, "real response")
	if got := <-result; got.data != "real response" {
		t.Errorf("got %+v, want the real response", got)
	}
}

// TestResponseWithInvalidStreamNameIsIgnored plays a native subscriber that echoes a client's body. The name in that
// body must reach neither the JetStream API nor the file system.
func TestResponseWithInvalidStreamNameIsIgnored(t *testing.T) {
	t.Parallel()
	for _, name := range []string{strings.Repeat("a", 256), strings.Repeat("a", 5_000), `a\u0000`, "../streams/S/meta.inf"} {
		b := startWithStream(t, fsyncConfig(t))
		nextRequest := subscribe(t, b, "echo")
		result, wantAck := sendRequest(b, "", "echo"), `{"stream":"S","seq":1}`
		request := nextRequest()
		respond(t, request, `{"stream":"`+name+`","seq":1}`)
		respond(t, request, wantAck)
		if got := <-result; got.data != wantAck {
			t.Errorf("%.20s: got %.40q (%.80v), want %s", name, got.data, got.err, wantAck)
		}
	}
}
