package connector_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// messageSample is a received MESSAGE. wantHeaders lists the headers of compat.MessageHeaders that it must have in
// addition to those of every MESSAGE.
type messageSample struct {
	name        string
	frame       stompclient.Frame
	wantHeaders []string
}

// TestMessageHeaderRows checks each row of compat.MessageHeaders against every kind of MESSAGE, with each profile. A
// header must appear exactly once where its row promises it, and nowhere else.
func TestMessageHeaderRows(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		profile     connector.Config
		wantHeaders []string
	}{
		"default":  {connector.DefaultConfig(), nil},
		"activemq": {connector.ActiveMQProfile(), []string{"priority", "expires"}},
		"rabbitmq": {connector.RabbitMQProfile(), []string{"redelivered"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := rig.Start(t, func(cfg *connector.Config) {
				cfg.Headers, cfg.RPC.StompResponders, cfg.NATS.Embedded.Listen = tt.profile.Headers, true, "127.0.0.1:0"
			})
			samples := slices.Concat(liveMessageSamples(t, s), storedMessageSamples(t, s))
			everywhere := append([]string{"destination", "message-id", "subscription", "content-length", "timestamp"}, tt.wantHeaders...)
			for _, rule := range compat.MessageHeaders {
				isAdded := false
				for _, sample := range samples {
					want := 0
					if slices.Contains(everywhere, rule.Name) || slices.Contains(sample.wantHeaders, rule.Name) {
						want, isAdded = 1, true
					}
					if got := strings.Count(headerNames(sample.frame), "\n"+rule.Name+":"); got != want {
						t.Errorf("%s: got %d headers %s, want %d in %v", sample.name, got, rule.Name, want, sample.frame)
					}
				}
				// Only the profile activemq adds every Supported header, except for JMSXUserID, which no profile adds.
				if isSupported := rule.Handling == compat.Supported && rule.Name != "JMSXUserID"; isAdded != isSupported && (isAdded || name == "activemq") {
					t.Errorf("%s: added %v, but supported %v", rule.Name, isAdded, isSupported)
				}
			}
		})
	}
}

func headerNames(f stompclient.Frame) string {
	var names strings.Builder
	for _, h := range f.Headers {
		names.WriteString("\n" + h.Name + ":")
	}
	return names.String()
}

// sampler collects the messages that one client receives.
type sampler struct {
	*rig.Client
	samples []messageSample
}

func (s *sampler) sample(name string, wantHeaders ...string) stompclient.Frame {
	f := s.ExpectFrame("MESSAGE")
	s.samples = append(s.samples, messageSample{name, f, wantHeaders})
	return f
}

func liveMessageSamples(t *testing.T, s *rig.Server) []messageSample {
	t.Helper()
	c := sampler{Client: rig.Connect(t, s.ListenerAddr("tcp"), "login", "ann")}
	for _, destination := range []string{"/topic/a", "/user/a", "/temp-queue/r", "/query/a"} {
		c.Subscribe(destination, destination)
	}
	c.SendFrame(rig.Send("/topic/a", ""))
	c.sample("topic")
	c.SendFrame(rig.Send("/topic/a", strings.Repeat("x", 32<<10), "timestamp", "1"))
	c.sample("large topic message with a timestamp")
	nc, _ := natstest.Connect(t, "nats://"+s.Status().NATS.ClientAddress)
	if err := nc.Publish("a", nil); err != nil {
		t.Fatal(err)
	}
	c.sample("native message")
	c.SendFrame(rig.Send("/user/a", ""))
	c.sample("user")
	c.SendFrame(rig.Send("/temp-queue/r", ""))
	c.sample("temporary queue")
	c.SendFrame(rig.Send("/query/a", "", "reply-to", "/temp-queue/r"))
	c.SendFrame(rig.Send(c.sample("request").Get("reply-to"), ""))
	c.sample("reply")
	c.SendFrame(rig.Send("/query/unknown", "", "reply-to", "/temp-queue/r"))
	c.sample("error reply")
	return c.samples
}

func storedMessageSamples(t *testing.T, s *rig.Server) []messageSample {
	t.Helper()
	c := sampler{Client: rig.Connect(t, s.ListenerAddr("tcp"), "login", "ann")}
	c.SendFrameWithReceipt(rig.Send("/queue/a", "", "expiration", "600000", "timestamp", "1"))
	c.Subscribe("browser", "/queue/a", "browser", "true")
	c.sample("browsed message that expires", "expires")
	c.sample("end of a browse", "browser")
	c.Subscribe("queue", "/queue/a", "ack", "client-individual")
	c.SendCommand("NACK", "id", c.sample("queue", "ack", "expires", "x-delivery-count").Get("ack"), "x-delay", "0")
	c.SendCommand("NACK", "id", c.sample("redelivery", "ack", "expires", "x-delivery-count", "redelivered").Get("ack"), "requeue", "false")
	c.Subscribe("dead letters", "/queue/dlq.a")
	c.sample("dead letter", "x-delivery-count", "original-destination", "originalExpiration", "dlqDeliveryFailureCause", "x-first-death-queue",
		"x-first-death-reason")

	c.SendFrameWithReceipt(rig.Send("/topic-store/b", ""))
	c.Subscribe("replay", "/topic-store/b", "x-end", "now")
	c.sample("replay")
	c.sample("end of a replay", "browser")
	c.Subscribe("stream", "/topic-store/b", "x-stream-offset", "first")
	c.sample("replay by offset", "x-stream-offset")
	c.Subscribe("durable", "/topic-store/b", "x-stream-offset", "first", "durable-subscription-name", "d")
	c.sample("durable subscription", "x-stream-offset", "x-delivery-count")
	return c.samples
}

// TestHistoryShowsTimeOfStorage checks that History replaces the sender's timestamp, unlike a client's subscription
// with the same id.
func TestHistoryShowsTimeOfStorage(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, nil)
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	for _, destination := range []string{"/queue/a", "/topic-store/a"} {
		c.SendFrameWithReceipt(rig.Send(destination, "x", "timestamp", "1"))
		got, err := s.History(t.Context(), destination, connector.HistoryOptions{})
		if err != nil || len(got) != 1 || len(got[0].Headers["timestamp"]) != 13 {
			t.Errorf("%s: got %+v, %v", destination, got, err)
		}
	}
	c.Subscribe("history", "/queue/a")
	if m := c.ExpectMessage("x"); m.Get("timestamp") != "1" {
		t.Errorf("got %v", m)
	}
}
