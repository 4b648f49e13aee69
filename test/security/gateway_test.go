package security_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

func enableGateway(cfg *connector.Config) {
	cfg.Listeners.NATS.Address, cfg.Destinations.Hosts, cfg.CloseOnError = "127.0.0.1:0", []string{"shop", "hr"}, false
}

func expectNATSError(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got the error %q, want %q", fmt.Sprint(got), want)
	}
}

// expectNoMessages is for a test on the fake clock.
func expectNoMessages(t *testing.T, subs ...*nats.Subscription) {
	t.Helper()
	for _, sub := range subs {
		if m, err := sub.NextMsg(time.Second); err == nil {
			t.Errorf("%s has received %q on %s", sub.Subject, m.Data, m.Subject)
		}
	}
}

// TestGatewayDecidesLikeSTOMP tries the same operations over both protocols, under random policies.
func TestGatewayDecidesLikeSTOMP(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	s := startPolicyServer(t, "p, *, *, >, *, allow\n", func(cfg *connector.Config) {
		enableGateway(cfg)
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			if a.Headers["veto"] != "" {
				return connector.Refuse("vetoed")
			}
			return nil
		}
	})
	countByResult := map[bool]int{}
	for range tier.Pick(30, 300) {
		policy := "g, ann, role:staff\n"
		for range 12 {
			policy += fmt.Sprintf("p, %s, %s, %s%s, %s, %s\n", pick("*", "*", "ann", "bob", "role:staff"),
				pick("*", "*", "*", "events", "queues", "events_store", "queries", "commands", "user"), pick("", "@shop.", "@*."),
				pick(">", ">", "a", "a.*", "a.>", "*.b", "{sub}.>", "stomp.exchange.x.>"), pick("*", "read", "write"), pick("allow", "allow", "allow", "deny"))
		}
		s.setPolicy(policy)
		host, user := pick("/", "shop", "hr"), pick("ann", "bob")
		c, nc := s.loginTo(host, user), s.Gateway(nats.UserInfo(host+":"+user, ""), nats.NoReconnect())
		c.Subscribe("r", "/reply/r")
		nc.Sub("_INBOX.r", "")
		for range 30 {
			prefix, subjectPrefix, _ := strings.Cut(pick("/topic/ ", "/queue/ stomp.queue.", "/topic-store/ stomp.store.", "/query/ stomp.query.",
				"/command/ stomp.command.", "/exchange/x/ stomp.exchange.x.", "/user/ stomp.user."+user+"."), " ")
			name, veto := pick("a", "a", "a.b", "a.b", "ann.b", "dlq.a", "a.*", "a.>", ">", "@shop.a"), pick("", "", "", "", "yes")
			var stompError, natsError string
			if random.IntN(2) == 0 {
				stompError, _ = s.ask(c, "SEND", "destination", prefix+name, "reply-to", "/reply/r", "veto", veto)
				reply := ""
				if prefix == "/query/" || prefix == "/command/" {
					reply = "_INBOX.r"
				}
				natsError = nc.TryPub(subjectPrefix+name, reply, "", "veto", veto)
			} else {
				stompError, _ = s.ask(c, "SUBSCRIBE", "id", "1", "destination", prefix+name, "veto", veto)
				s.ask(c, "UNSUBSCRIBE", "id", "1")
				_, natsError = nc.TrySub(subjectPrefix+name, "selector=&veto="+veto)
			}
			if countByResult[natsError == ""]++; (stompError == "") != (natsError == "") {
				t.Fatalf("%s in %s, %s%s: got %q over NATS and %q over STOMP, with the policy\n%s", user, host, prefix, name, natsError, stompError, policy)
			}
		}
		nc.Close()
		_ = c.Close()
	}
	if min(countByResult[true], countByResult[false]) < 100 {
		t.Errorf("the results are too one-sided: %v", countByResult)
	}
}

const gatewayPolicy = `p, ann, *, @*.>, *, allow
p, eve, *, eve.>, *, allow
p, eve, events, status.*, read, allow
p, eve, events, news.>, read, allow
p, eve, events, news.secret, read, deny
`

// gatewayAttacks are the attacks against which NATS's own permissions do not protect, and some against the gateway's
// translation. None may cause a message with the token "secret" in its subject.
var gatewayAttacks = map[string]func(t *testing.T, s *policyServer, eve, ann *rig.NATSClient){
	"direct access": func(t *testing.T, _ *policyServer, eve, ann *rig.NATSClient) {
		for _, subject := range append(secretSubjects, "$JS.API.STREAM.DELETE.secret", "$JS.ACK.secret.stomp.1.1.1.1.0", "$SYS.secret",
			"eve,/topic/secret", "eve/secret", "eve/./secret", "stomp.exchange.amq%2Etopic.secret", "stomp.exchange.amq%2Etopic%2Feve.a,secret") {
			expectNATSError(t, eve.TryPub(subject, "", "attack"), "Permissions Violation for Publish")
			if subject[0] != '_' {
				_, errorText := eve.TrySub(subject, "")
				expectNATSError(t, errorText, "Permissions Violation for Subscription")
			}
		}
		other := ann.Sub("other", "")
		eve.Pub("eve.a,/topic/other", "", "attack")
		expectNoMessages(t, other)
		eve.Pub("eve.a", "", "attack", "Nats-Trace-Dest", "secret", "destination", "/topic/secret")
		for _, group := range []string{"destination=/topic/secret", "id=1%002", "%00a=b"} {
			_, errorText := eve.TrySub("eve.a", "selector=&"+group)
			expectNATSError(t, errorText, "cannot set the header")
		}
	},
	"inboxes of others": func(t *testing.T, _ *policyServer, eve, ann *rig.NATSClient) {
		spies := []*nats.Subscription{eve.Sub("_INBOX.>", ""), eve.Sub("_natstomp.>", ""), eve.Sub("$SRV.>", "")}
		inbox, jobs, queries := ann.Sub("_INBOX.ann", ""), ann.Sub("stomp.queue.a", ""), ann.Sub("stomp.query.a", "")
		ann.Pub("stomp.queue.a", "", "job")
		ann.Pub("stomp.query.a", "_INBOX.ann", "query")
		job, query := ann.Expect(jobs, "job"), ann.Expect(queries, "query")
		eve.Pub(job.Reply, "", "+TERM")
		expectNATSError(t, eve.TryPub(query.Reply, "", "forged"), "did not receive a request")
		ann.Pub(query.Reply, "", "reply")
		ann.Expect(inbox, "reply")
		ann.Pub(job.Reply, "", "-NAK")
		ann.Expect(jobs, "job")
		expectNoMessages(t, spies...)
		eve.Pub("_INBOX.ann", "", "forged")
		expectNoMessages(t, inbox)
	},
	"redirected PubAck, ack and pull": func(t *testing.T, _ *policyServer, eve, _ *rig.NATSClient) {
		jobs := eve.Sub("stomp.queue.eve.a", "")
		for _, subject := range secretSubjects {
			eve.Pub("stomp.queue.eve.a", subject, "attack")
			eve.Pub(eve.Expect(jobs, "attack").Reply, subject, "+ACK")
			eve.Pub("stomp.queue.eve.b", "", "attack")
			expectNATSError(t, eve.TryPub("$JS.API.CONSUMER.MSG.NEXT."+rig.QueueStream("eve.b")+".stomp", subject, "1"), "direct port")
		}
	},
	"redirected reply": func(t *testing.T, s *policyServer, eve, ann *rig.NATSClient) {
		respond := func(m *nats.Msg) { _ = m.Respond(m.Data) }
		for _, responder := range []*nats.Conn{eve.Conn, ann.Conn, s.connectNATS()} {
			_, _ = responder.Subscribe("eve.a", respond)
			_, _ = responder.Subscribe("stomp.query.eve.a", respond)
		}
		c := s.loginAs("eve")
		c.Subscribe("1", "/topic/eve.a")
		bubble.Settle()
		own := eve.Sub("status.secret", "")
		for _, subject := range append(secretSubjects, own.Subject) {
			eve.TryPub("eve.a", subject, "attack")
			eve.TryPub("stomp.query.eve.a", subject, "attack")
			eve.Pub("eve.a", "", "attack", "reply-to", subject, "Nats-Stomp-Reply", "/topic/"+subject)
			bubble.Settle()
			_, requests := s.ask(c, "SEND", "destination", "/topic/eve.a", "reply-to", "/topic/"+subject, "Nats-Stomp-Reply", "/topic/"+subject)
			for _, request := range requests {
				s.ask(c, "SEND", "destination", request.Get("reply-to"))
			}
		}
		eve.Expect(own, "attack")
	},
	"altered reply address": func(t *testing.T, _ *policyServer, eve, ann *rig.NATSClient) {
		requests, inbox, other := eve.Sub("eve.a", ""), ann.Sub("_INBOX.*", ""), ann.Sub("_other", "")
		ann.Pub("eve.a", "_INBOX.1", "")
		ann.Pub("eve.a", "_other", "")
		first, second := eve.Expect(requests, "").Reply, eve.Expect(requests, "").Reply
		for i := len("stomp.reply."); i < len(first)-1; i++ {
			eve.TryPub(first[:i]+"_", "", "attack")
			eve.TryPub(first[:i]+tokens.Base64("/reply/_INBOX.2"), "", "attack")
		}
		const addressLength = len("stomp.reply.") + 22 + len(".t") + 22
		eve.Pub(first[:addressLength], "", "attack")
		eve.Pub(first[:addressLength]+second[addressLength:], "", "attack")
		expectNoMessages(t, inbox, other)
	},
	"forged headers": func(t *testing.T, s *policyServer, eve, _ *rig.NATSClient) {
		eve.Pub("stomp.queue.eve.a", "", "job", "JMSXUserID", "ann", "Nats-Stomp-User", "ann", "Stomp-Headers", "JMSXUserID=ann",
			"x-dead-letter-from", "/queue/a", "Nats-Stomp-Dead-From", "/queue/a", "Nats-Stomp-Dead-Reason", "nacked")
		c := s.loginAs("ann")
		c.Subscribe("1", "/queue/eve.a")
		if m := c.ExpectMessage("job"); m.Get("JMSXUserID") != "" || strings.Contains(m.String(), "x-dead-letter-") {
			t.Errorf("got forged headers: %s", m)
		}
	},
	"headers that harm a worker": func(t *testing.T, s *policyServer, _, ann *rig.NATSClient) {
		c, jobs := s.loginAs("eve"), ann.Sub("stomp.queue.eve.a", "")
		for replyTo, want := range map[string]string{
			strings.Repeat("a", 5_000): "", "/topic/" + strings.Repeat("%", 30_000): "", "/topic/_private": "", "/topic/$JS.a": "", "/topic/a\tb": "",
			"replies": "stomp.queue.replies", "/amq/queue/a b": "stomp.queue.a%20b", "/events/a/b": "a.b",
		} {
			c.Publish("/queue/eve.a", "", "reply-to", replyTo, "Status", "503")
			if got := ann.Expect(jobs, "").Header.Get("reply-to"); got != want {
				t.Errorf("got %.80q for reply-to:%.80s, want %q", got, replyTo, want)
			}
		}
	},
	"wider wildcards": func(t *testing.T, _ *policyServer, eve, ann *rig.NATSClient) {
		subs := []*nats.Subscription{eve.Sub("stomp.queue.>", ""), eve.Sub("status.*", "")}
		for _, subject := range []string{"status.>", "news.>", "news.*", "*.*", ">"} {
			sub, errorText := eve.TrySub(subject, "")
			subs = append(subs, sub)
			expectNATSError(t, errorText, `Permissions Violation for Subscription to "`+subject+`"`)
		}
		for _, subject := range []string{"status.a.b", "news.a", "stomp.queue.a"} {
			ann.Pub(subject, "", "private")
		}
		expectNoMessages(t, subs...)
	},
	"waiting consumer after revocation": func(t *testing.T, s *policyServer, eve, ann *rig.NATSClient) {
		jobs, status := eve.Sub("stomp.queue.eve.a", ""), eve.Sub("status.a", "")
		s.setPolicy(gatewayPolicy + "p, eve, queues, >, *, deny\n")
		ann.Pub("stomp.queue.eve.a", "", "private")
		time.Sleep(10 * time.Second)
		expectNATSError(t, eve.Sync(), `Subscription to "stomp.queue.eve.a"`)
		expectNoMessages(t, jobs)
		ann.Pub("status.a", "", "still allowed")
		eve.Expect(status, "still allowed")
	},
	"durable subscription of another user": func(t *testing.T, s *policyServer, _, ann *rig.NATSClient) {
		const group = "durable-subscription-name=d"
		_ = ann.Sub("eve.a", group).Unsubscribe()
		ann.Pub("eve.a", "", "offline")
		expectNoMessages(t, s.Gateway(nats.UserInfo("eve", ""), nats.Name("ann")).Sub("eve.a", group))
		ann.Expect(ann.Sub("eve.a", group), "offline")
	},
}

var secretSubjects = []string{
	"secret", "@shop.secret", "stomp.queue.secret", "stomp.queue.@shop.secret", "stomp.session.secret", "stomp.user.ann.secret",
	"$KV.secret.a", "_natstomp.secret", "_INBOX.secret",
}

func TestGatewayAttacks(t *testing.T) {
	t.Parallel()
	for name, attack := range gatewayAttacks {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			s := startPolicyServer(t, gatewayPolicy, enableGateway)
			everything := s.subscribeNATS(s.connectNATS(), ">")
			attack(t, s, s.Gateway(nats.UserInfo("eve", "")), s.Gateway(nats.UserInfo("ann", "")))
			for m, err := everything.NextMsg(time.Millisecond); err == nil; m, err = everything.NextMsg(time.Millisecond) {
				if strings.Contains(m.Subject+m.Reply, "secret") {
					t.Errorf("NATS has carried %q to %s, with the reply subject %q", m.Data, m.Subject, m.Reply)
				}
			}
		}))
	}
}

func TestGatewayTokens(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startServer(t, func(cfg *connector.Config) {
			enableGateway(cfg)
			enableJWT(t, cfg)
			cfg.Authz.Policy, cfg.Headers.JMSXUserID = rig.WriteFile(t, "policy.csv", "p, alice, *, @shop.>, *, allow\n"), true
		})
		token := func() string { return newToken(t, tokens.Values{"exp": time.Now().Add(time.Minute).Unix()}) }
		for _, option := range []nats.Option{nats.Name("anonymous"), nats.Token(token() + "x"), nats.UserInfo("nowhere:", "x")} {
			_, err := natstest.Open(srv.ListenerAddr("nats"), option)
			expectNATSError(t, err, "Authorization Violation")
		}
		_, err := natstest.Open(srv.ListenerAddr("nats"), nats.UserInfo("nowhere:", token()))
		expectNATSError(t, err, "not a virtual host")
		fixed := srv.Gateway(nats.Token(token()), nats.NoReconnect())
		expectNATSError(t, fixed.TryPub("a", "", ""), "Permissions Violation")

		renewing := srv.Gateway(nats.UserInfo("shop:", ""), nats.TokenHandler(token))
		sub := renewing.Sub("a", "")
		time.Sleep(5 * time.Minute)
		poll.True(t, "the reconnect", renewing.IsConnected)
		renewing.TryPub("a", "", "hello", "JMSXUserID", "root")
		if got := renewing.Expect(sub, "hello").Header.Values("JMSXUserID"); fmt.Sprint(got) != "[alice]" || !fixed.IsClosed() {
			t.Errorf("got the senders %q, and the status %v with an expired token", got, fixed.Status())
		}
		for _, event := range []string{"client.auth_failed", "client.denied", "session.expired"} {
			if len(srv.auditRecords(event)) == 0 {
				t.Errorf("the audit log has no %s", event)
			}
		}
		if got := rig.Metric(t, srv.ListenerAddr("admin"), `natstomp_connections{transport="tcp",version="nats"}`); got != "1" {
			t.Errorf("got %s connections, want 1", got)
		}
	})
}

func TestGatewayPasswordsAndCertificates(t *testing.T) {
	t.Parallel()
	hash, _ := bcrypt.GenerateFromPassword([]byte("right"), bcrypt.MinCost)
	ca, usersFile := rig.Authority(), rig.WriteFile(t, "users", "ann:"+string(hash)+"\n")
	srv := startServer(t, func(cfg *connector.Config) {
		cfg.Listeners.NATS = cfg.Listeners.TLS
		cfg.Listeners.NATS.ClientCAFile = rig.WriteFile(t, "ca.pem", string(ca.PEM()))
		cfg.Auth.Mode, cfg.Auth.UsersFile = "users", usersFile
		cfg.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, spiffe://example/a, events, a, *, allow\np, ann, events, b, *, allow\n")
	})
	const uri = "spiffe://example/a"
	webSocketURL, expiry := "ws://"+srv.ListenerAddr("ws")+"/nats", time.Now().Add(time.Hour)
	for _, option := range []nats.Option{nats.Secure(ca.ClientConfig()), nats.Secure(ca.ClientConfig(rig.NewIssuer().ClientCert(t, uri, expiry)))} {
		if _, err := natstest.Open(srv.ListenerAddr("nats"), option, nats.UserInfo("ann", "right")); err == nil {
			t.Error("a client without a valid certificate has connected")
		}
	}
	nc := srv.Gateway(nats.Secure(ca.ClientConfig(ca.ClientCert(t, uri, expiry))))
	nc.Pub("a", "", "")
	expectNATSError(t, nc.TryPub("b", "", ""), "Permissions Violation")

	_, err := natstest.Open(webSocketURL, nats.UserInfo("ann", "wrong"))
	expectNATSError(t, err, "Authorization Violation")
	_, err = natstest.Open(webSocketURL, nats.UserInfo("ann", "right"), nats.WebSocketConnectionHeaders(map[string][]string{"Origin": {"https://evil.example"}}))
	expectNATSError(t, err, "invalid websocket connection")
	ann := rig.ConnectNATS(t, webSocketURL, nats.UserInfo("ann", "right"), nats.NoReconnect())
	ann.Pub("b", "", "")
	rig.ReplaceFile(t, usersFile, "bob:"+string(hash)+"\n")
	if err := srv.Reload(); err != nil {
		t.Fatal(err)
	}
	poll.True(t, "the close after the user was removed", ann.IsClosed)
}

func TestPolicyTellsEscapedSubjectsApart(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, gatewayPolicy, enableGateway)
	nc := s.Gateway(nats.UserInfo("eve", ""))
	subjectsByChannel := map[string]string{
		"users.get": "users.get", "users%2Fget": "users/get", "users%252Fget": "users%2Fget", "users%3Fget": "users?get",
		`"{""cmd"":""get""%2C""role"":""user""}"`: `{"cmd":"get","role":"user"}`,
	}
	for channel, denied := range subjectsByChannel {
		s.setPolicy("p, eve, events, >, *, allow\np, eve, events, " + channel + ", *, deny\n")
		for _, subject := range subjectsByChannel {
			if errorText := nc.TryPub(subject, "", ""); (errorText != "") != (subject == denied) {
				t.Errorf("%s with a rule that denies %s: got the error %q", subject, channel, errorText)
			}
		}
	}
}
