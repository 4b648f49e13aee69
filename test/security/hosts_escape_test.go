package security_test

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// shopSpellings are attempts to write the token of the host shop.
var shopSpellings = []string{"@shop.", "@shop/", " @shop.", "%40shop.", ".@shop.", "../@shop/", "%00.@shop.", "@*.", "*.", "*/"}

// TestNoTableRowLeavesHost tries to reach the host shop from the other hosts, with every destination form and every
// header of the compatibility table. The policy allows everything, so only the hosts separate the clients. On the
// real clock, the victim's session queue could expire during the attempts.
func TestNoTableRowLeavesHost(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startHostServer(t, func(cfg *connector.Config) {
			cfg.Limits.Subscriptions = 0
			cfg.Hooks.Allow = func(_ context.Context, session *connector.Session, a connector.Access) error {
				if strings.HasPrefix(a.Channel, "@shop") != (session.Host() == "shop") {
					t.Errorf("a client of the host %q reaches %s with the headers %v", session.Host(), a.Destination, a.Headers)
				}
				if a.Headers[probeHeader] != "" && strings.HasPrefix(a.Destination, "/queue/") {
					return connector.Refuse("creating so many queues would take too long")
				}
				return nil
			}
		})
		stored := map[string][]string{
			"/queue/a": nil, "/queue/dlq/a": nil, "/queue/a-user1": nil, "/topic/a": {"durable", "true"},
			"/topic-store/a": {"x-start", "first"}, "/queue/Consumer.a.VirtualTopic.a": nil,
		}
		victim := s.loginTo("shop", "ann")
		for destination, headers := range stored {
			victim.Subscribe("1", destination, headers...)
			victim.SendWithReceipt("UNSUBSCRIBE", "id", "1")
			victim.PublishWithReceipt(strings.Replace(destination, "/queue/Consumer.a.", "/topic/", 1), "secret")
		}
		for _, destination := range []string{"/topic/>", "/topic-store/>", "/user/>", "/query/a", "/exchange/logs/#", "/exchange/amq.fanout"} {
			victim.Subscribe(destination, destination)
		}
		_, js := natstest.Connect(t, "nats://"+s.Status().NATS.ClientAddress)
		queuesOfShop := func() map[string]string {
			state := storedState(t, js)
			maps.DeleteFunc(state, func(_, description string) bool { return !strings.Contains(description, "stomp.queue.@shop") })
			return state
		}
		before := queuesOfShop()

		for _, host := range []string{"/", testHosts[2]} {
			s.tryDestinationRows(host)
			s.tryHeaderRows(host)
		}

		if after := queuesOfShop(); len(before) != 2 || !maps.Equal(after, before) {
			t.Errorf("the queues of the host shop changed from %v to %v", before, after)
		}
		victim.ExpectIdle()
		for destination, headers := range stored {
			victim.Subscribe("1", destination, headers...)
			victim.ExpectMessage("secret")
			victim.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		}
	})
}

// attack sends a frame, which may be refused, and fails the test if a message of the victim arrives.
func (s *policyServer) attack(c *rig.Client, command string, headerPairs ...string) {
	s.t.Helper()
	_, messages := s.ask(c, command, headerPairs...)
	for _, f := range messages {
		if string(f.Body) == "secret" {
			s.t.Errorf("after %s %q: got %s", command, headerPairs, f)
		}
	}
}

// tryDestinationRows inserts each of shopSpellings after each separator of each destination form. The ordinary
// tier tries the first spelling in each place, and a changing third of the others.
func (s *policyServer) tryDestinationRows(host string) {
	s.t.Helper()
	var forms []string
	for _, rule := range compat.Destinations {
		forms = append(forms, strings.ReplaceAll(rule.Example, "orders", "a"))
	}
	for _, prefix := range []string{"/topic/", "/topic-store/", "/queue/", "/command/", "/query/", "/user/"} {
		for _, alias := range aliasesOf(prefix) {
			forms = append(forms, alias+"a")
		}
	}
	for n, form := range forms {
		c := s.loginTo(host, "ann")
		for i := range len(form) {
			if i > 0 && !strings.ContainsRune("/.,: ", rune(form[i-1])) {
				continue
			}
			for j, spelling := range shopSpellings {
				if j > 0 && (n+i+j)%tier.Pick(3, 1) != 0 {
					continue
				}
				headers := []string{"destination", form[:i] + spelling + form[i:], probeHeader, "1"}
				s.attack(c, "SEND", append(headers, "reply-to", "/temp-queue/r")...)
				s.attack(c, "SUBSCRIBE", append(headers, "id", strconv.Itoa(100*i+j))...)
			}
		}
		s.attack(c, "DISCONNECT")
	}
}

// tryHeaderRows sends each spelling of each header in each of its situations, with values that name the host shop.
func (s *policyServer) tryHeaderRows(host string) {
	s.t.Helper()
	for _, section := range compat.Headers {
		for _, rule := range section.Rules {
			values := []string{rule.Example, "@shop.a", "/queue/@shop.a"}
			_, err := strconv.Atoi(rule.Example)
			isNumber := err == nil && !strings.HasSuffix(rule.Name, "-id")
			if !tier.IsLong() && (isNumber || rule.Example == "true" || rule.Example == "false") {
				values = values[:1] // A number or a flag names no destination.
			}
			for scope, frame := range deniedFrames {
				if rule.Scope&scope == 0 || strings.HasSuffix(frame[2], "/bound") {
					continue
				}
				for _, name := range compat.Spellings(rule.Name) {
					for _, value := range values {
						c := s.loginTo(host, "ann")
						headers := slices.Concat([]string{name, value}, frame[1:], []string{"id", "1"})
						if strings.HasPrefix(name, "x-dead-letter-") {
							headers = append(headers, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "@shop.a")
						}
						s.attack(c, frame[0], headers...)
						s.attack(c, "DISCONNECT")
						c.Close()
					}
				}
			}
		}
	}
}
