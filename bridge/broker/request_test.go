package broker_test

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

// answered is what came of a request: where the answer came to, and what it says.
type answered struct {
	reply, data string
	err         error
}

func request(b *broker.Broker, subject string) <-chan answered {
	result := make(chan answered, 1)
	b.Data.RequestAsync(&nats.Msg{Subject: subject}, func(m *nats.Msg, err error) {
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

func TestStreamAloneAnswersToOneSubject(t *testing.T) {
	b := withStream(t, config(t))
	first := <-request(b, "s")
	second := <-request(b, "s")
	if first.err != nil || second.reply != first.reply || second.data == first.data {
		t.Errorf("got %+v, then %+v; want two PubAcks on one subject", first, second)
	}
}

// TestSecondAnswerPassesForNoOther: a service that hears what a stream stores may pass on the PubAck of what it has stored itself.
func TestSecondAnswerPassesForNoOther(t *testing.T) {
	b := withStream(t, config(t))
	<-request(b, "s") // So far the stream is alone.
	service, other := listenTo(t, b, "s"), listenTo(t, b, "other")
	<-request(b, "s")
	next := request(b, "other")
	respond(t, service(), `{"stream":"S","seq":7}`)
	respond(t, other(), "its own")
	if got := <-next; got.data != "its own" {
		t.Errorf("got %+v, want its own answer", got)
	}
}

func TestLateAnswerPassesForNoOther(t *testing.T) {
	cfg := config(t)
	cfg.PublishTimeout = 2 * time.Second
	b := withStream(t, cfg)
	slow := listenTo(t, b, "slow")
	begun := time.Now()
	if got := <-request(b, "slow"); !errors.Is(got.err, broker.ErrTimeout) || time.Since(begun) < cfg.PublishTimeout {
		t.Fatalf("got %+v after %v, want %v after %v", got, time.Since(begun), broker.ErrTimeout, cfg.PublishTimeout)
	}
	next := request(b, "slow")
	respond(t, slow(), "late")
	respond(t, slow(), "its own")
	if got := <-next; got.data != "its own" {
		t.Errorf("got %+v, want its own answer", got)
	}
}

// TestStraysInTheInbox: anybody who has seen a reply subject can send to others like it.
func TestStraysInTheInbox(t *testing.T) {
	b := withStream(t, config(t))
	service := listenTo(t, b, "service")
	next := request(b, "service")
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
