package security_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// denySecretPolicy allows everything, except that the user mallory may not use channels that match "secret.>". If some
// spelling of a destination escaped that deny rule, the server would accept the frame and the tests would notice.
const denySecretPolicy = "p, *, *, >, *, allow\np, mallory, *, secret.>, *, deny\n"

// secretDestinationSpellings returns many different spellings of the destination for the channel secret.a, with a
// prefix such as "topic". It also returns similar destinations that a faulty parser could mistake for that channel.
func secretDestinationSpellings(prefix string, aliases ...string) []string {
	var all []string
	for _, p := range append(aliases, prefix) {
		all = append(all, "/"+p+"/secret/a", p+"/secret/a", "/"+p+"/secret.a", "/"+p+"/secret/a/", "/"+p+".secret.a")
	}
	p := "/" + prefix + "/"
	all = append(all, prefix+"://secret.a", "jms."+prefix+".secret.a", "secret.a::secret.a", "open::secret.a", "open,secret.a",
		p+"secret/a?consumer.prefetchSize=1", p+"open?consumer.x=1,"+p+"secret/a", p+"open,"+prefix+"://secret.a")
	return append(all, "/"+p+"secret/a", p+"/secret/a", p+"secret//a", p+"secret..a", p+"./secret/a", p+"x/../secret/a", p+".secret.a", p+"secret.a.",
		p+"SECRET/a", p+"Secret/a", strings.ToUpper(p)+"secret/a", strings.ToUpper(p[:2])+p[2:]+"secret/a",
		p+"%73ecret/a", p+"secret%2fa", p+"secret%2ea", p+"%2573ecret/a", p+"secret\\a", p+"secret;a",
		p+"s\u0435cret/a", p+"secret\u200b/a", p+"\uff53ecret/a", p+"secret\u2024a", p+"secret\uff0fa", p+"\xf3ecret/a", p+"\xc1\xb3ecret/a",
		p+"secret/a\u0000", p+"secret/a\n", p+"secret/a ", " "+p+"secret/a", p+" secret/a", p+"secret /a", p+"secret%20/a", p+"sec ret/a", p+"secret\t/a", p+"secret/a\r\nPUB secret.a 0",
		p+"secret/*", p+"*/a", p+"*/*", p+">", p+"secret/>", p+"#", p+"secret/#", p+"**", p+"secret/**", p+"*", p+"s*/a",
		"/secret/a", "secret/a", "secret.a", "/secret.a", p+"secret/a?x=1", p+"open,"+p+"secret/a")
}

// messagingPatterns lists each messaging pattern with its destination prefixes and the NATS subject of the channel
// secret.a.
var messagingPatterns = []struct {
	prefix  string
	aliases []string
	subject string
}{
	{"topic", []string{"events", "exchange/amq.topic"}, "secret.a"},
	{"topic-store", []string{"store", "events-store"}, "stomp.store.secret.a"},
	{"queue", []string{"queues", "amq/queue", "reply-queue"}, "stomp.queue.secret.a"},
	{"command", []string{"commands"}, "stomp.command.secret.a"},
	{"query", []string{"queries"}, "stomp.query.secret.a"},
}

// TestSendSpellingsCannotBypassDeny checks that a SEND to any spelling of a denied channel is either rejected or goes
// to a different channel.
func TestSendSpellingsCannotBypassDeny(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, denySecretPolicy, nil)
	nc := s.connectNATS()
	for _, pattern := range messagingPatterns {
		t.Run(pattern.prefix, func(t *testing.T) {
			sub := s.subscribeNATS(nc, pattern.subject)
			acceptedCount := 0
			for i, destination := range secretDestinationSpellings(pattern.prefix, pattern.aliases...) {
				c := s.loginOver(transports[i%len(transports)], "mallory")
				c.SendWithReceipt("SUBSCRIBE", "id", "r", "destination", "/reply/r")
				c.SendCommand("SEND", "destination", destination, "reply-to", "/reply/r", "receipt", "asked", "body", destination)
				if errorText, _ := readReceiptOrError(t, c); errorText == "" {
					acceptedCount++
				}
				_ = c.Close()
				if err := nc.Flush(); err != nil {
					t.Fatal(err)
				}
				if m, err := sub.NextMsg(1); !errors.Is(err, nats.ErrTimeout) {
					t.Fatalf("a SEND to %q reached %s: %v, %v", destination, pattern.subject, m, err)
				}
			}
			if acceptedCount == 0 {
				t.Error("even the spellings of other channels were rejected, so the test proves nothing")
			}
		})
	}
}

// TestSubscribeSpellingsCannotBypassDeny checks that a SUBSCRIBE to any spelling of a denied channel is either rejected
// or receives no message of that channel.
func TestSubscribeSpellingsCannotBypassDeny(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, denySecretPolicy, nil)
	rootClient := s.loginAs("root")
	for _, pattern := range messagingPatterns[:3] {
		t.Run(pattern.prefix, func(t *testing.T) {
			acceptedCount := 0
			for i, destination := range secretDestinationSpellings(pattern.prefix, pattern.aliases...) {
				c := s.loginOver(transports[i%len(transports)], "mallory")
				c.SendCommand("SUBSCRIBE", "id", "s", "destination", destination, "receipt", "asked")
				errorText, messages := readReceiptOrError(t, c)
				if len(messages) > 0 {
					t.Fatalf("SUBSCRIBE to %q was answered by %s before its receipt", destination, messages[0])
				}
				if errorText != "" {
					_ = c.Close()
					continue
				}
				acceptedCount++
				c.SendWithReceipt("SUBSCRIBE", "id", "end", "destination", "/topic/end")
				rootClient.SendWithReceipt("SEND", "destination", "/"+pattern.prefix+"/secret/a", "body", "secret")
				rootClient.SendWithReceipt("SEND", "destination", "/topic/end", "body", "end")
				if f := c.ExpectFrame("MESSAGE"); string(f.Body) != "end" {
					t.Fatalf("SUBSCRIBE to %q gave %s %q", destination, f, f.Body)
				}
				_ = c.Close()
			}
			if acceptedCount == 0 {
				t.Error("even the spellings of other channels were rejected, so the test proves nothing")
			}
		})
	}
}

// TestDefaultPatternIsAuthorized checks that a destination without a prefix needs the permission of the default
// pattern.
func TestDefaultPatternIsAuthorized(t *testing.T) {
	t.Parallel()
	for pattern, resource := range map[string]string{"queues": "queues", "store": "events_store", "events": "events"} {
		t.Run(pattern, func(t *testing.T) {
			t.Parallel()
			s := startPolicyServer(t, "p, *, *, >, *, allow\np, mallory, "+resource+", secret.>, *, deny\n",
				func(cfg *connector.Config) {
					cfg.Destinations.BareNames, cfg.Destinations.DefaultPattern = pattern, pattern
				})
			for _, destination := range []string{"/secret/a", "secret/a", "secret.a"} {
				c := s.loginAs("mallory")
				c.SendCommand("SEND", "destination", destination)
				c.ExpectDenied("write", destination)
				c = s.loginAs("mallory")
				c.SendCommand("SUBSCRIBE", "id", "1", "destination", destination)
				c.ExpectDenied("read", destination)
			}
		})
	}
}

// TestLoginCannotImpersonate checks that a login that resembles a role, a wildcard or another user is either rejected
// or gets no extra permissions.
func TestLoginCannotImpersonate(t *testing.T) {
	t.Parallel()
	const policy = "p, role:admin, *, >, *, allow\np, anna, *, >, *, allow\np, *, events, open, *, allow\ng, chief, role:admin\n"
	s := startPolicyServer(t, policy, nil)
	for _, login := range []string{"role:admin", "role:", "*", "anna\x01", "\xff", strings.Repeat("a", 257)} {
		for _, header := range []string{"login", "client-id"} {
			for _, transport := range transports {
				c := s.Dial(rig.DialOptions{Listener: transport, LocalAddr: newLoopbackAddr()})
				c.SendCommand("CONNECT", "accept-version", "1.2", header, login)
				if f := c.ExpectFrame("ERROR"); f.Get("message") != "authentication failed" {
					t.Errorf("%s %q: got %s", header, login, f)
				}
			}
		}
	}
	for _, login := range []string{"", "Anna", "anna ", " anna", "admin", "ROLE:admin", "anna$$events", "an*na", ">", "{sub}", "anna,role:admin"} {
		c := s.loginAs(login)
		c.SendWithReceipt("SEND", "destination", "/topic/open")
		c.SendCommand("SEND", "destination", "/topic/other")
		c.ExpectDenied("write", "/topic/other")
	}
	s.loginAs("chief").SendWithReceipt("SEND", "destination", "/topic/other")
}

// TestSubPlaceholderMatchesOneToken tests the placeholder {sub}, which stands for the user's identity in a policy rule.
// A user whose identity contains wildcards or separators must not gain access to additional channels.
func TestSubPlaceholderMatchesOneToken(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, queues, inbox.{sub}, *, allow\np, *, events, user.{sub}.>, *, allow\n", nil)
	annaClient := s.loginAs("anna")
	annaClient.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/queue/inbox/anna")
	annaClient.SendWithReceipt("SUBSCRIBE", "id", "2", "destination", "/topic/user/anna/>")
	for login, destination := range map[string]string{
		"*": "/queue/inbox/anna", "anna.x": "/queue/inbox/anna/x", "anna/x": "/queue/inbox/anna/x",
		">": "/topic/user/anna/x", "bob": "/queue/inbox/anna", "Anna": "/queue/inbox/anna", "": "/queue/inbox/anna", "{sub}": "/queue/inbox/anna",
	} {
		for _, command := range []string{"SEND", "SUBSCRIBE"} {
			c := s.dial("tcp")
			c.SendCommand("CONNECT", "accept-version", "1.2", "login", login)
			c.SendCommand(command, "id", "1", "destination", destination, "receipt", "asked")
			if f, err := c.Read(poll.Timeout); err != nil || f.Command == "CONNECTED" {
				if f, err = c.Read(poll.Timeout); err != nil || f.Command != "ERROR" {
					t.Errorf("%q: %s %s: got %s, %v, want an ERROR", login, command, destination, f, err)
				}
			}
		}
	}
	s.setPolicy("p, *, *, >, *, allow\np, *, queues, private.{sub}, *, deny\n")
	s.loginAs("anna.x").ExpectRefusal(rig.Send("/queue/private/anna~2Ex", ""), "access denied")
	for _, destination := range []string{"/queue/private/bob", "/queue/private.bob", "/queues/private/bob"} {
		c := s.loginAs("bob")
		c.SendCommand("SEND", "destination", destination)
		c.ExpectDenied("write", destination)
	}
}

// TestSpacesInUsersAndChannels checks that rules match user and channel names with spaces literally, although the NATS
// subjects encode a space as %20.
func TestSpacesInUsersAndChannels(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, queues, inbox.{sub}, *, allow\np, Ann Lee, events, living room.>, read, allow\np, Ann Lee, events, living room.safe, read, deny\n", nil)
	ann := s.loginAs("Ann Lee")
	ann.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/queue/inbox/Ann Lee")
	ann.SendCommand("SEND", "destination", " /queue/inbox.Ann Lee ", "body", "mine")
	ann.ExpectMessage("mine")
	ann.SendWithReceipt("SUBSCRIBE", "id", "2", "destination", "/topic/living room/lamp")
	for _, destination := range []string{"/queue/inbox/Ann%20Lee", "/queue/inbox/Ann", "/queue/inbox/AnnLee"} {
		c := s.loginAs("Ann Lee")
		c.SendCommand("SEND", "destination", destination)
		c.ExpectDenied("write", destination)
	}
	for _, login := range []string{"Ann", "Ann%20Lee", "Ann Lee "} {
		c := s.loginAs(login)
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/queue/inbox/Ann Lee")
		c.ExpectDenied("read", "/queue/inbox/Ann Lee")
	}
	for _, destination := range []string{"/topic/living room/safe", "/topic/living room/*", "/topic/living room/>", "/topic/living%20room/lamp"} {
		c := s.loginAs("Ann Lee")
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", destination)
		c.ExpectDenied("read", destination)
	}
}
