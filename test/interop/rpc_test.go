package interop_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// rpcRequestCount is the number of requests that each test sends.
const rpcRequestCount = 20

func goRequestScenario(r *goStompRunner) error {
	sub, err := r.dialAndSubscribe("requester", r.ReplyTo, "auto")
	if err != nil {
		return err
	}
	for n := range r.MessageCount {
		id := strconv.Itoa(n)
		if err := sub.conn.send(r.Destination, id, headerPair{"reply-to", r.ReplyTo}, headerPair{"correlation-id", id}); err != nil {
			return err
		}
	}
	if _, err := sub.receive(r.MessageCount); err != nil {
		return err
	}
	return sub.conn.close()
}

func goRespondScenario(r *goStompRunner) error {
	sub, err := r.dialAndSubscribe("responder", r.Destination, "auto")
	if err != nil {
		return err
	}
	r.reportEvent("ready", "responder", "")
	for range r.MessageCount {
		m, err := sub.nextMessage()
		if err != nil {
			return err
		}
		if err := sub.conn.send(m.Header.Get("reply-to"), string(m.Body)+string(m.Body), headerPair{"by", "go-stomp"}); err != nil {
			return err
		}
	}
	return sub.conn.close()
}

// checkReplies checks that the requester received exactly one reply per request. want returns the expected body and
// headers of the reply to request n; an empty header value means that the header must be absent.
func checkReplies(t *testing.T, es eventList, want func(n int) (body string, headers map[string]string)) {
	t.Helper()
	got := map[string]scenarioEvent{}
	for _, e := range es.filter("message", "requester") {
		got[e.Headers["correlation-id"]] = e
	}
	if len(es.filter("message", "requester")) != rpcRequestCount {
		t.Errorf("got %d replies, want %d", len(es.filter("message", "requester")), rpcRequestCount)
	}
	for n := range rpcRequestCount {
		e := got[strconv.Itoa(n)]
		body, headers := want(n)
		if string(e.Body) != body {
			t.Errorf("request %d: got the reply %s, want the body %q", n, e, body)
		}
		for name, value := range headers {
			if v, isPresent := e.Headers[name]; v != value || isPresent != (value != "") {
				t.Errorf("request %d: got %s:%s, want %q", n, name, v, value)
			}
		}
	}
}

// TestMicroServiceAnswers checks that STOMP clients receive both the replies and the errors of a nats.go micro service.
func TestMicroServiceAnswers(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	for _, pattern := range []string{"query", "command"} {
		forEachClient(t, []string{"1.0", "1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
			nc, _ := natstest.Connect(t, srv.NATSURL)
			ch := uniqueChannel(t, pattern)
			service, err := micro.AddService(nc, micro.Config{Name: "doubler", Version: "1.0.0"})
			if err != nil {
				t.Fatal(err)
			}
			defer service.Stop()
			handler := micro.HandlerFunc(func(r micro.Request) {
				n, err := strconv.Atoi(string(r.Data()))
				switch {
				case err != nil:
					_ = r.Error("400", err.Error(), nil) // If a reply cannot be sent, the test fails with a timeout.
				case n%2 == 1:
					_ = r.Error("422", "odd number", []byte("detail"))
				default:
					_ = r.Respond([]byte(fmt.Sprint(2*n)), micro.WithHeaders(micro.Headers{"unit": {"pieces"}}))
				}
			})
			if err := service.AddGroup("stomp."+pattern).AddEndpoint("double", handler, micro.WithEndpointSubject(toSubject(ch))); err != nil {
				t.Fatal(err)
			}
			if err := nc.Flush(); err != nil {
				t.Fatal(err)
			}
			es := c.start(t, srv, "request", scenarioOptions{
				Version: version, Destination: "/" + pattern + "/" + ch, ReplyTo: "/reply/double", MessageCount: rpcRequestCount,
			}).waitUntilFinished(t)
			checkReplies(t, es, func(n int) (string, map[string]string) {
				wantExecutedHeader := map[string]string{"query even": "", "query odd": "", "command even": "true", "command odd": "false"}
				if n%2 == 1 {
					return "detail", map[string]string{
						"x-error": "service", "x-error-code": "422", "x-error-text": "odd number", "unit": "",
						"x-executed": wantExecutedHeader[pattern+" odd"], "destination": "/reply/double",
					}
				}
				return fmt.Sprint(2 * n), map[string]string{
					"x-error": "", "unit": "pieces", "x-executed": wantExecutedHeader[pattern+" even"], "destination": "/reply/double",
				}
			})
		})
	}
}

// TestClientRepliesToNative checks that STOMP clients can reply to nats.go requests, and that requests fail fast once
// the responder has disconnected.
func TestClientRepliesToNative(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--rpc-stomp-responders")
	forEachClient(t, []string{"1.0", "1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
		nc, _ := natstest.Connect(t, srv.NATSURL)
		ch := uniqueChannel(t)
		responder := c.start(t, srv, "respond", scenarioOptions{Version: version, Destination: "/query/" + ch, MessageCount: rpcRequestCount})
		responder.waitForEvents(t, "ready", 1)
		for n := range rpcRequestCount {
			body := fmt.Sprint(n)
			m, err := nc.RequestMsg(&nats.Msg{Subject: "stomp.query." + toSubject(ch), Data: []byte(body)}, poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if got, want := string(m.Data), body+body; got != want || m.Header.Get("by") == "" {
				t.Errorf("request %d: got %q with the headers %v, want %q with by", n, got, m.Header, want)
			}
		}
		responder.waitUntilFinished(t)
		if _, err := nc.Request("stomp.query."+toSubject(ch), nil, poll.Timeout); !errors.Is(err, nats.ErrNoResponders) {
			t.Errorf("after the responder left: got %v, want %v", err, nats.ErrNoResponders)
		}
	})
}

// TestClientsReplyToEachOther checks request-reply between different libraries, with the reply destinations of KubeMQ,
// RabbitMQ and ActiveMQ.
func TestClientsReplyToEachOther(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--rpc-stomp-responders")
	for patternIndex, pattern := range []string{"/query/", "/queue/", "/topic/"} {
		for replyIndex, replyDest := range []string{"/reply/mine", "/temp-queue/mine", "/temp-topic/mine"} {
			for i, requester := range allClients {
				if (patternIndex+replyIndex+i)%3 != 0 && !tier.IsLong() { // This third still has every pair of values.
					continue
				}
				responder := allClients[(i+1)%len(allClients)]
				t.Run(strings.Trim(pattern, "/")+replyDest+"/"+requester.String(), func(t *testing.T) {
					t.Parallel()
					ch := uniqueChannel(t)
					responderSession := responder.start(t, srv, "respond", scenarioOptions{Destination: pattern + ch, MessageCount: rpcRequestCount})
					responderSession.waitForEvents(t, "ready", 1)
					es := requester.start(t, srv, "request", scenarioOptions{Destination: pattern + ch, ReplyTo: replyDest, MessageCount: rpcRequestCount}).waitUntilFinished(t)
					for _, e := range responderSession.waitUntilFinished(t).filter("message", "responder") {
						if replyTo := e.Headers["reply-to"]; !strings.HasPrefix(replyTo, "/reply/") || strings.Contains(replyTo, "mine") {
							t.Errorf("got reply-to %q, want an opaque address", replyTo)
						}
					}
					receivedBodies := map[string]bool{}
					for _, e := range es.filter("message", "requester") {
						receivedBodies[string(e.Body)] = true
						if e.Headers["destination"] != replyDest || e.Headers["by"] == "" {
							t.Errorf("got the reply %s, want it on %s", e, replyDest)
						}
					}
					for n := range rpcRequestCount {
						if want := fmt.Sprintf("%d%d", n, n); !receivedBodies[want] {
							t.Errorf("no reply %q", want)
						}
					}
				})
			}
		}
	}
}

// TestImplicitReplyAddress checks that JavaScript clients receive replies on a /temp-queue destination without
// subscribing to it, as they do with RabbitMQ.
func TestImplicitReplyAddress(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--rpc-stomp-responders")
	forEachGivenClient(t, slices.Concat(javascriptClients, oldBrowserClients), []string{"queue", "query"}, func(t *testing.T, c clientLibrary, messagingPattern string) {
		destination, replyDest := "/"+messagingPattern+"/"+uniqueChannel(t), "/temp-queue/answers"
		responderSession := goStompClient{}.start(t, srv, "respond", scenarioOptions{Destination: destination, MessageCount: rpcRequestCount})
		responderSession.waitForEvents(t, "ready", 1)
		es := c.start(t, srv, "request_implicitly", scenarioOptions{Destination: destination, ReplyTo: replyDest, MessageCount: rpcRequestCount}).waitUntilFinished(t)
		responderSession.waitUntilFinished(t)
		want := map[string]bool{}
		for n := range rpcRequestCount {
			want[fmt.Sprintf("%d%d", n, n)] = true
		}
		for _, e := range es.filter("message", "requester") {
			if !want[string(e.Body)] || e.Headers["destination"] != replyDest || e.Headers["subscription"] != replyDest {
				t.Errorf("got the reply %s, want one to each request, on %s", e, replyDest)
			}
			delete(want, string(e.Body))
		}
		if len(want) > 0 {
			t.Errorf("missing replies %v", want)
		}
	})
}
