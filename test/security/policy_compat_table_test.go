package security_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// deniedFrames holds a frame for each situation that needs a permission, as a command followed by header pairs.
var deniedFrames = map[compat.Scope][]string{
	compat.SubscribeTopic:         {"SUBSCRIBE", "destination", "/topic/a"},
	compat.SubscribeDurable:       {"SUBSCRIBE", "destination", "/topic/a", "durable", "true"},
	compat.SubscribeReplay:        {"SUBSCRIBE", "destination", "/topic-store/a"},
	compat.SubscribeBoundConsumer: {"SUBSCRIBE", "destination", "/topic-store/bound"},
	compat.SubscribeQueue:         {"SUBSCRIBE", "destination", "/queue/a"},
	compat.SubscribeBoundQueue:    {"SUBSCRIBE", "destination", "/queue/bound"},
	compat.SubscribeSessionQueue:  {"SUBSCRIBE", "destination", "/queue/a-user1"},
	compat.SubscribeVirtualTopic:  {"SUBSCRIBE", "destination", "/queue/Consumer.a.VirtualTopic.a"},
	compat.SubscribeBrowser:       {"SUBSCRIBE", "destination", "/queue/a", "browser", "true"},
	compat.SubscribeResponder:     {"SUBSCRIBE", "destination", "/query/a"},
	compat.SubscribeUser:          {"SUBSCRIBE", "destination", "/user/a"},
	compat.SendTopic:              {"SEND", "destination", "/topic/a"},
	compat.SendTopicStore:         {"SEND", "destination", "/topic-store/a"},
	compat.SendQueue:              {"SEND", "destination", "/queue/a"},
	compat.SendBoundQueue:         {"SEND", "destination", "/queue/bound"},
	compat.SendSessionQueue:       {"SEND", "destination", "/queue/a-user1"},
	compat.SendRequest:            {"SEND", "destination", "/query/a", "reply-to", "/temp-queue/r"},
	compat.Unsubscribe:            {"UNSUBSCRIBE", "destination", "/topic/a", "durable", "true"},
}

// scopesWithoutPermission are the situations in which a frame names no destination, or one that needs no permission.
const scopesWithoutPermission = compat.SubscribeReply | compat.SubscribeTemporary | compat.Connect | compat.Nack | compat.Message

// TestNoTableRowBypassesPolicy sends every header and destination form that the compatibility table accepts, as a user
// who has every permission except the one that the frame needs. Each frame must be denied and leave no trace in NATS.
func TestNoTableRowBypassesPolicy(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, reader, *, >, read, allow\np, writer, *, >, write, allow\n", func(cfg *connector.Config) {
		cfg.Queues.Sessions, cfg.Destinations.Subjects.Topic = []string{"*-user*"}, "topic."
		cfg.Destinations.Bindings = []config.Binding{
			{Destination: "/queue/bound", Subject: "bound", Stream: "BOUND", Consumer: "workers"},
			{Destination: "/topic-store/bound", Stream: "BOUND", Consumer: "workers"},
		}
	})
	nc, js := natstest.Connect(t, "nats://"+s.Status().NATS.ClientAddress)
	published := s.subscribeNATS(nc, ">")
	before := storedState(t, js)

	for _, section := range compat.Headers {
		for _, rule := range section.Rules {
			s.expectHeaderRowDenied(rule)
		}
	}
	for _, rule := range compat.Destinations {
		if rule.StandardPrefix == "/reply/" { // It needs no permission; see TestRabbitMQReplyAddresses.
			continue
		}
		for command, scope := range map[string]compat.Scope{"SEND": compat.Send, "SUBSCRIBE": compat.Subscribe} {
			// A wildcard skips denied queues without an ERROR; see TestQueueWildcardFollowsPolicy.
			if rule.Handling != compat.Refused && rule.Scope&scope != 0 && rule.Name != "/queue/<pattern>" {
				s.expectFrameDenied(command, "destination", rule.Example)
			}
		}
	}

	if after := storedState(t, js); !maps.Equal(after, before) {
		t.Errorf("the denied frames changed the streams from %v to %v", before, after)
	}
	// An allowed message shows that the subscription would have seen the others. It must be the first to arrive.
	s.loginAs("writer").SendWithReceipt("SEND", "destination", "/topic/allowed", probeHeader, "1")
	for {
		m, err := published.NextMsg(poll.Timeout)
		switch {
		case err != nil:
			t.Fatal(err)
		case m.Subject == "topic.allowed" && m.Header.Get(probeHeader) != "":
			return
		case m.Header.Get(probeHeader) != "":
			t.Fatalf("a denied frame was published to %s with the headers %v", m.Subject, m.Header)
		}
	}
}

// probeHeader marks the frames of TestNoTableRowBypassesPolicy.
const probeHeader = "probe"

// expectHeaderRowDenied tries each spelling of the row's header in each of its situations.
func (s *policyServer) expectHeaderRowDenied(rule *compat.Rule) {
	s.t.Helper()
	if rule.Handling == compat.Refused {
		return
	}
	for scope := compat.Scope(1); scope != 0; scope <<= 1 {
		if rule.Scope&scope&^scopesWithoutPermission == 0 {
			continue
		}
		frame := deniedFrames[scope]
		if frame == nil {
			s.t.Fatalf("deniedFrames lacks the situation %#x of the row %s", scope, rule.Name)
		}
		for _, name := range compat.Spellings(rule.Name) {
			s.expectFrameDenied(frame[0], slices.Concat([]string{name, rule.Example}, frame[1:])...)
		}
	}
}

// expectFrameDenied sends a frame as a user who lacks the permission that the command needs.
func (s *policyServer) expectFrameDenied(command string, headerPairs ...string) {
	s.t.Helper()
	user := "writer"
	if command == "SEND" {
		user = "reader"
	}
	c := s.loginAs(user)
	defer c.Close()
	f := rig.Frame(command, append(headerPairs, "id", "1", probeHeader, "1", "receipt", "asked")...)
	c.SendFrame(f)
	// A destination type that contradicts the prefix is refused before there is a destination to authorize.
	if text, _ := readReceiptOrError(s.t, c); !strings.Contains(text, "access denied") && !strings.Contains(text, "contradicts the prefix") {
		s.t.Errorf("%s: got the error %q, want access denied", f, text)
	}
}

// storedState describes each stream by name.
func storedState(t *testing.T, js jetstream.JetStream) map[string]string {
	t.Helper()
	state, streams := make(map[string]string), js.ListStreams(t.Context())
	for info := range streams.Info() {
		state[info.Config.Name] = fmt.Sprintf("%v, %d messages, %d consumers", info.Config.Subjects, info.State.LastSeq, info.State.Consumers)
	}
	if err := streams.Err(); err != nil {
		t.Fatal(err)
	}
	return state
}
