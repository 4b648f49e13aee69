package gateway_test

import (
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestSubjectsAreSharedWithSTOMP(t *testing.T) {
	t.Parallel()
	for name, configure := range map[string]func(*connector.Config){
		"defaults": nil,
		"other settings": func(cfg *connector.Config) {
			cfg.Destinations.Subjects.Topic, cfg.Destinations.Subjects.Queue = "t.", "q."
			cfg.Headers.Dialect, cfg.Headers.JMS, cfg.RPC.HoldEarlyReplies = "activemq", true, true
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t, configure)
			nc := s.Gateway(nats.UserInfo("ann.lee", ""))
			for _, tt := range []struct{ destination, subject, wildcard string }{
				{"/topic/a/b", "a.b", "a.*"},
				{`/topic/living room.c:d\e..%20`, `living%20room.c:d\e.%00.%2520`, "living%20room.>"},
				{"/queue/a/b", "stomp.queue.a.b", "stomp.queue.a.*"},
				{"/topic-store/a/b", "stomp.store.a.b", "stomp.store.>"},
				{"/user/a/b", "stomp.user.ann%2Elee.a.b", "stomp.user.ann%2Elee.a.>"},
				{"/exchange/my.logs/a.b", "stomp.exchange.my%2Elogs.a.b", "stomp.exchange.my%2Elogs.>"},
				{"/topic/b.%2F%2C%3F%252F", "b./,?%2F", "b.*"},
				{"/queue/b.%2F%2C%3F%252F", "stomp.queue.b./,?%2F", "stomp.queue.b.*"},
				{"/topic-store/b.%2F%2C%3F%252F", "stomp.store.b./,?%2F", "stomp.store.b.*"},
				{"/user/b.%2F%2C%3F%252F", "stomp.user.ann%2Elee.b./,?%2F", "stomp.user.ann%2Elee.b.*"},
				{"/exchange/b/%2F%2C%3F%252F", "stomp.exchange.b./,?%2F", "stomp.exchange.b.*"},
			} {
				c := connectSTOMP(t, s, "login", "ann.lee")
				c.Subscribe("1", tt.destination)
				nc.Pub(tt.subject, "", "from\x00NATS", "color", "a:b")
				expectEqual(t, "header", c.ExpectMessage("from\x00NATS").Get("color"), "a:b")
				c.SendWithReceipt("UNSUBSCRIBE", "id", "1")

				sub := nc.Sub(tt.wildcard, "")
				c.PublishWithReceipt(tt.destination, "from STOMP", "color", "a:b\r\nPING", "a b", "no name in NATS")
				m := nc.Expect(sub, "from STOMP")
				expectEqual(t, "message", []string{m.Subject, m.Header.Get("color"), m.Header.Get("a b")}, []string{tt.subject, "a:b  PING", ""})
			}
		})
	}
}

// TestSubjectsWithDestinationSyntax sends requests between the gateway and the direct port. Each subject must reach
// only its own responder.
func TestSubjectsWithDestinationSyntax(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	gateway, direct := s.Gateway(), rig.ConnectNATS(t, "nats://"+s.Status().NATS.ClientAddress)
	subjects := []string{
		`{"cmd":"get","role":"user"}`, "users/get", "users.get", "users%2Fget", "users%2fget", "users%252Fget", "/queue/a", "a//b/",
		"a", "a,a", "a?consumer.prefetchSize=1", "queue://a", "stomp.query.users/get", "stomp.query.users.get",
	}
	for i, pair := range [][2]*rig.NATSClient{{gateway, gateway}, {gateway, direct}, {direct, gateway}} {
		requester, responder := pair[0], pair[1]
		inbox := requester.Sub("_INBOX."+strconv.Itoa(i), "")
		var subs []*nats.Subscription
		for _, subject := range subjects {
			subs = append(subs, responder.Sub(subject, ""))
		}
		for _, sub := range subs {
			requester.Pub(sub.Subject, inbox.Subject, sub.Subject)
			request := responder.Expect(sub, sub.Subject)
			responder.Pub(request.Reply, "", request.Subject)
			requester.Expect(inbox, sub.Subject)
			check(t, sub.Unsubscribe())
		}
		responder.ExpectNoError()
	}
}

func TestReplyToHeaderCanBeADestination(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	nc, c := s.Gateway(), connectSTOMP(t, s)
	c.Subscribe("1", "/topic/a")
	for value, want := range map[string]string{"/queue/r": "/queue/r", "queue://r": "queue://r", "users/r": "/topic/users%2Fr"} {
		nc.Pub("a", "", "", "reply-to", value)
		expectEqual(t, "reply-to", c.ExpectMessage("").Get("reply-to"), want)
	}
}

func TestTopicCannotLookLikeAnotherSubject(t *testing.T) {
	t.Parallel()
	s := start(t, func(cfg *connector.Config) { cfg.Destinations.Subjects.Topic = "t." })
	nc, c := s.Gateway(), connectSTOMP(t, s)
	sub := nc.Sub(">", "")
	for name, want := range map[string]string{"stomp/queue/a": "%73tomp.queue.a", "_INBOX.a": "%5FINBOX.a", "$JS.a": "%24JS.a", "stomp.a": "stomp.a"} {
		c.Publish("/topic/"+name, "")
		expectEqual(t, "subject", nc.Expect(sub, "").Subject, want)
	}
}

func TestWildcardDoesNotMatchItsParent(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	nc := s.Gateway(nats.UserInfo("ann", ""))
	for _, parent := range []string{"a", "stomp.queue.a", "stomp.store.a", "stomp.user.ann.a"} {
		nc.Pub(parent, "", "parent")
		sub := nc.Sub(parent+".>", "")
		nc.Pub(parent, "", "parent")
		nc.Pub(parent+".b", "", "child")
		nc.Expect(sub, "child")
	}
}

func TestInvalidOperationKeepsTheConnection(t *testing.T) {
	t.Parallel()
	nc := start(t, func(cfg *connector.Config) { cfg.Limits.Subscriptions, cfg.Limits.Headers = 1, 4 }).Gateway(nats.NoReconnect())
	for subject, want := range map[string]string{
		"stomp.exchange.a/b.c": "name without", "a.#": "must not contain", "stomp.other": "reserved", "$SYS.x": "direct port",
		"stomp.user.bob.a": "name of this connection's user", "stomp.exchange.logs": "routing key", "stomp.reply.a": "reply",
	} {
		expectText(t, nc.TryPub(subject, "", ""), want)
		_, errorText := nc.TrySub(subject, "")
		expectText(t, errorText, want)
	}
	expectText(t, nc.TryPub("stomp.query.a", "", ""), "needs a reply subject")
	expectText(t, nc.TryPub("a", "", "", "a", "1", "b", "2", "c", "3"), "limits.headers")
	expectText(t, nc.TryPub("a", "", "", "reply-to", "/temp-queue/a"), "use the subject of an inbox")
	nc.Sub("_INBOX.>", "")
	nc.Pub("a", "_INBOX."+strings.Repeat("x", 249), "")
	expectText(t, nc.TryPub("a", "_INBOX."+strings.Repeat("x", 250), ""), "at most 256 bytes")
	_, errorText := nc.TrySub("_INBOX.b", "g")
	expectText(t, errorText, `Subscription to "_INBOX.b" using queue "g": too many subscriptions`)
}

// TestMicroService calls a service on each port from each kind of client.
func TestMicroService(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	ports := map[string]*rig.NATSClient{"gateway": s.Gateway(), "direct": rig.ConnectNATS(t, s.Status().NATS.ClientAddress)}
	c := connectSTOMP(t, s)
	c.Subscribe("r", "/reply/r")
	for port, nc := range ports {
		service, err := micro.AddService(nc.Conn, micro.Config{Name: "stock", Version: "1.0.0"})
		check(t, err)
		connectSTOMP(t, s, "client-id", port).Subscribe("d", "/topic/durable."+port, "durable-subscription-name", "d")
		for prefix, destination := range map[string]string{"": "/topic/", "durable.": "/topic/durable.", "stomp.query.": "/query/", "stomp.command.": "/command/"} {
			check(t, service.AddEndpoint("get", micro.HandlerFunc(func(r micro.Request) {
				if string(r.Data()) == "pears" {
					_ = r.Error("404", "no: pears", nil)
					return
				}
				_ = r.Respond([]byte("7"))
			}), micro.WithEndpointSubject(prefix+port)))
			nc.ExpectNoError()
			c.Publish(destination+port, "apples", "reply-to", "/reply/r")
			c.ExpectMessage("7")
			c.Publish(destination+port, "pears", "reply-to", "/reply/r")
			expectEqual(t, "x-error-text", c.ExpectMessage("").Get("x-error-text"), "no: pears")
			for requesterPort, requester := range ports {
				if requesterPort == "direct" && prefix == "durable." {
					continue // It would get the PubAck.
				}
				m, err := requester.Request(prefix+port, []byte("apples"), poll.Timeout)
				check(t, err)
				expectEqual(t, "reply", []any{string(m.Data), len(m.Header)}, []any{"7", 0})
				m, err = requester.Request(prefix+port, []byte("pears"), poll.Timeout)
				check(t, err)
				expectEqual(t, "error", m.Header, nats.Header{micro.ErrorCodeHeader: {"404"}, micro.ErrorHeader: {"no: pears"}})
			}
		}
		check(t, service.Stop())
	}
	for _, subject := range []string{"nobody", "stomp.query.nobody", "$SRV.PING"} {
		_, err := ports["gateway"].Request(subject, nil, poll.Timeout)
		expectEqual(t, subject, err, nats.ErrNoResponders)
	}
}

func TestManyOpenRequests(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	nc, responder := s.Gateway(), connectSTOMP(t, s)
	responder.Subscribe("1", "/topic/a")
	inbox, addresses := nc.Sub("_INBOX.*", ""), make([]string, 2_000)
	for i := range addresses {
		check(t, nc.PublishRequest("a", "_INBOX."+strconv.Itoa(i), nil))
	}
	for i := range addresses {
		addresses[i] = responder.ExpectMessage("").Get("reply-to")
	}
	for i, address := range addresses {
		responder.Publish(address, strconv.Itoa(i))
	}
	for i := range addresses {
		expectEqual(t, "subject", nc.Expect(inbox, strconv.Itoa(i)).Subject, "_INBOX."+strconv.Itoa(i))
	}
}

func TestReplySubjects(t *testing.T) {
	t.Parallel()
	s := start(t, func(cfg *connector.Config) { cfg.Limits.Subscriptions = 100 })
	service := s.Gateway()
	_, err := service.Subscribe("proxy", func(m *nats.Msg) { _ = service.PublishRequest("echo", m.Reply, m.Data) })
	check(t, err)
	_, err = service.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) })
	check(t, err)
	service.ExpectNoError()
	for _, option := range []nats.Option{nats.UseOldRequestStyle(), nats.CustomInboxPrefix(strings.Repeat("_", 200)), nats.CustomInboxPrefix("my.inbox")} {
		nc := s.Gateway(option)
		nc.Sub("_INBOX.>", "") // These must not take the replies.
		nc.Sub("my.>", "")
		for i := range 200 { // Old inboxes must not count toward the limit.
			m, err := nc.Request("proxy", []byte(strconv.Itoa(i)), poll.Timeout)
			check(t, err)
			expectEqual(t, "reply", string(m.Data), strconv.Itoa(i))
		}
	}
	listener := s.Gateway()
	results := listener.Sub("results", "")
	s.Gateway().Pub("echo", "results", "for another connection")
	listener.Expect(results, "for another connection")
}

// TestDrainLosesNothing replaces the members of a group while requests are in flight.
func TestDrainLosesNothing(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	for _, subject := range []string{"jobs", "stomp.query.jobs"} {
		join := func() *rig.NATSClient {
			nc := s.Gateway()
			_, err := nc.QueueSubscribe(subject, "workers", func(m *nats.Msg) { _ = m.Respond([]byte("done")) })
			check(t, err)
			nc.ExpectNoError()
			return nc
		}
		join()
		requester := s.Gateway()
		inbox := requester.Sub("_INBOX.a", "")
		for range 5 {
			leaving := join()
			for i := range 500 {
				check(t, requester.PublishRequest(subject, "_INBOX.a", nil))
				if i == 400 {
					check(t, leaving.Drain())
				}
			}
			for range 500 {
				requester.Expect(inbox, "done")
			}
		}
	}
}

func TestAutoUnsubscribeLeavesTheRestToTheGroup(t *testing.T) {
	t.Parallel()
	nc := start(t, nil).Gateway()
	nc.Sub("_INBOX.a", "")
	for _, subject := range []string{"a", "stomp.query.a"} {
		var firstCount, total atomic.Int32
		first, err := nc.QueueSubscribe(subject, "g", func(*nats.Msg) { firstCount.Add(1); total.Add(1) })
		check(t, err)
		check(t, first.AutoUnsubscribe(3))
		_, err = nc.QueueSubscribe(subject, "g", func(*nats.Msg) { total.Add(1) })
		check(t, err)
		for range 1_000 {
			check(t, nc.PublishRequest(subject, "_INBOX.a", nil))
		}
		poll.Equal(t, subject, func() (any, any) { return []int32{firstCount.Load(), total.Load()}, []int32{3, 1_000} })
	}
}

func TestReconnectAfterAnError(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	var reconnected sync.WaitGroup
	reconnected.Add(1)
	done := sync.OnceFunc(reconnected.Done)
	nc := s.Gateway(nats.Name("billing"), nats.ReconnectWait(1), nats.ReconnectJitter(0, 0),
		nats.ReconnectHandler(func(*nats.Conn) { done() }), nats.ClosedHandler(func(*nats.Conn) { done() }))
	sub := nc.Sub("a", "")
	listed := s.Connections()[0]
	expectEqual(t, "connection", []string{listed.Version, listed.Transport, listed.Subscriptions[0].Destination}, []string{"nats", "tcp", "/topic/a"})
	_, err := s.Disconnect(t.Context(), listed.ID, "maintenance")
	check(t, err)
	reconnected.Wait()
	nc.Pub("a", "", "again")
	nc.Expect(sub, "again")
}
