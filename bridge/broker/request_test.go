package broker_test

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/rig"
)

// answered is what came of a request: where the answer came to, and what it says.
type answered struct {
	reply, data string
	err         error
}

func request(b *broker.Broker, stream, subject string) <-chan answered {
	result := make(chan answered, 1)
	b.Data.StoreAsync(stream, &nats.Msg{Subject: subject}, func(m *nats.Msg, err error) {
		if err != nil {
			result <- answered{err: err}
			return
		}
		result <- answered{reply: m.Subject, data: string(m.Data)}
	})
	return result
}

// withStream is a broker that has the stream S on the subject s.
func withStream(t *testing.T, cfg broker.Config) *broker.Broker {
	t.Helper()
	b := start(t, cfg)
	t.Cleanup(func() { stop(t, b, nil) })
	if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
		t.Fatal(err)
	}
	return b
}

// listenTo has a client hear a subject, and returns what it hears next.
func listenTo(t *testing.T, b *broker.Broker, subject string) (next func() *nats.Msg) {
	t.Helper()
	sub, err := b.Control.SubscribeSync(subject)
	if err = errors.Join(err, b.Control.Flush()); err != nil {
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

func TestReplySubjectOfAStreamIsUsedAgain(t *testing.T) {
	for name, tt := range map[string]struct {
		configFile    string
		first, second string // streams
		same          bool
	}{
		"the same stream":         {first: "S", second: "S", same: true},
		"anybody may answer":      {},
		"anybody might have":      {second: "S"},
		"there may be leaf nodes": {configFile: rig.WriteFile(t, "nats.conf", "max_connections: 100"), first: "S", second: "S"},
	} {
		cfg := testConfig(t)
		cfg.Embedded.ConfigFile = tt.configFile
		b := withStream(t, cfg)
		first := <-request(b, tt.first, "s")
		second := <-request(b, tt.second, "s")
		if first.err != nil || second.data == first.data || (second.reply == first.reply) != tt.same {
			t.Errorf("%s: got %+v, then %+v; want two PubAcks, on one subject: %v", name, first, second, tt.same)
		}
	}
}

// TestSecondAnswerPassesForNoOther: a service that hears what a stream stores may pass on the PubAck of what it has stored itself, when the
// next request waits: one to that other stream, or to the first again. The test plays the stream that is slow.
func TestSecondAnswerPassesForNoOther(t *testing.T) {
	for _, stream := range []string{"S", "SS"} {
		b := withStream(t, testConfig(t))
		service, slow := listenTo(t, b, "s"), listenTo(t, b, "slow")
		<-request(b, "S", "s")
		next, own := request(b, stream, "slow"), `{"stream":"`+stream+`","seq":2}`
		respond(t, service(), `{"stream":"SS","seq":7}`)
		respond(t, slow(), own)
		if got := <-next; got.data != own {
			t.Errorf("got %+v, want %s", got, own)
		}
	}
}

func TestLateAnswerPassesForNoOther(t *testing.T) {
	cfg := testConfig(t)
	cfg.PublishTimeout = 2 * time.Second
	b := withStream(t, cfg)
	slow := listenTo(t, b, "slow")
	if got := <-request(b, "S", "slow"); !errors.Is(got.err, broker.ErrTimeout) {
		t.Fatalf("got %+v, want %v", got, broker.ErrTimeout)
	}
	next, own := request(b, "S", "slow"), `{"stream":"S","seq":2}`
	respond(t, slow(), `{"stream":"S","seq":1}`)
	respond(t, slow(), own)
	if got := <-next; got.data != own {
		t.Errorf("got %+v, want %s", got, own)
	}
}

// TestStraysInTheInbox: anybody who has seen a reply subject can send to others like it.
func TestStraysInTheInbox(t *testing.T) {
	b := withStream(t, testConfig(t))
	service := listenTo(t, b, "service")
	next := request(b, "", "service")
	m := service()
	inbox := m.Reply[:len(m.Reply)-len("0-1")]
	for _, token := range []string{"0", "0-", "0-2", "-", "1-1", "zzzzzzzzzzzzzzzzzzzz-1", "-1-1", "é"} {
		if err := b.Control.Publish(inbox+token, []byte("stray")); err != nil {
			t.Fatal(err)
		}
	}
	respond(t, m, "its own")
	if got := <-next; got.data != "its own" {
		t.Errorf("got %+v, want its own answer", got)
	}
}
