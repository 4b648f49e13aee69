package interop_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// forEachGatewayTransport runs test over TCP and over WebSocket, each time with a new server. The token gives access
// only to the names below "shop".
func forEachGatewayTransport(t *testing.T, test func(t *testing.T, srv *testserver.Server, url, token string)) {
	for _, transport := range []string{"tcp", "websocket"} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			config := fmt.Sprintf("auth: {jwt: {hmac_secret: %s, audience: %s}}\n", tokens.Secret, tokens.Audience)
			srv := testserver.Start(t, "--listeners-nats-address", "127.0.0.1:0",
				"--auth-mode", "jwt", "--config", rig.WriteFile(t, "natstomp.yaml", config),
				"--authz-policy", rig.WriteFile(t, "policy.csv", "p, alice, *, shop.>, *, allow\n"))
			url := "nats://" + srv.GatewayAddr
			if transport == "websocket" {
				url = strings.TrimSuffix(srv.WebSocketURL, "/stomp") + "/nats"
			}
			test(t, srv, url, tokens.Sign(t, time.Now(), tokens.Signer{Algorithm: "HS256", Key: []byte(tokens.Secret)}, nil, nil))
		})
	}
}

// TestGatewayWithNATSJS checks that nats.js works with the NATS gateway.
func TestGatewayWithNATSJS(t *testing.T) {
	t.Parallel()
	modules := requireNode(t)
	forEachGatewayTransport(t, func(t *testing.T, srv *testserver.Server, url, token string) {
		cmd := exec.CommandContext(t.Context(), "node", filepath.Join(jsDir, "gateway.mjs"), modules, url, srv.WebSocketURL, token)
		cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS=") // Loading certificates is slow.
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

// TestGatewayWithNATSGo checks that nats.go works with the NATS gateway.
func TestGatewayWithNATSGo(t *testing.T) {
	t.Parallel()
	forEachGatewayTransport(t, func(t *testing.T, srv *testserver.Server, url, token string) {
		_, err := nats.Connect(url, nats.Token("invalid"), nats.Timeout(poll.Timeout))
		expectToContain(t, err, "Authorization Violation")
		for name, test := range map[string]func(*testing.T, *rig.NATSClient, *rig.Client){
			"topics": testGatewayTopics, "groups": testGatewayGroups, "requests": testGatewayRequests,
			"queues": testGatewayQueues, "refusals": testGatewayRefusals, "reconnect": testGatewayReconnect,
		} {
			t.Run(name, func(t *testing.T) {
				test(t, rig.ConnectNATS(t, url, nats.Token(token)), rig.Connect(t, srv.TCPAddr, "passcode", token))
			})
		}
	})
}

func expectToContain(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Fatalf("got %q, want it to contain %q", fmt.Sprint(got), want)
	}
}

func expectNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testGatewayTopics(t *testing.T, nc *rig.NATSClient, peer *rig.Client) {
	oneLevel, allLevels := nc.Sub("shop.news.*", ""), nc.Sub("shop.news.>", "")
	peer.Publish("/topic/shop.news.eu.de", "deep")
	peer.Publish("/topic/shop.news.eu", "shallow", "color", "red")
	expectToContain(t, nc.Expect(allLevels, "deep").Subject, "shop.news.eu.de")
	expectToContain(t, nc.Expect(oneLevel, "shallow").Header.Get("color"), "red")

	peer.Subscribe("s", "/topic/shop.sales")
	nc.Pub("shop.sales", "", "sold", "Color", "blue")
	expectToContain(t, peer.ExpectMessage("sold").Get("Color"), "blue")
}

// testGatewayGroups checks that a queue group gets each message once while its members leave. One leaves with
// auto-unsubscribe, and the others with drain.
func testGatewayGroups(t *testing.T, nc *rig.NATSClient, _ *rig.Client) {
	const messageCount = 60
	received := make(chan string, 3*messageCount)
	for member := range 3 {
		sub, err := nc.QueueSubscribe("shop.work", "workers", func(m *nats.Msg) { received <- string(m.Data) })
		expectNoError(t, err)
		if member == 0 {
			expectNoError(t, sub.AutoUnsubscribe(1))
		}
	}
	for _, body := range numberStrings(0, messageCount) {
		expectNoError(t, nc.Publish("shop.work", []byte(body)))
	}
	expectNoError(t, nc.Drain())
	poll.True(t, "the connection is still draining", nc.IsClosed)
	count, distinct := len(received), map[string]bool{}
	for range count {
		distinct[<-received] = true
	}
	if count != messageCount || len(distinct) != messageCount {
		t.Errorf("got %d messages, of which %d differ; want %d", count, len(distinct), messageCount)
	}
}

func testGatewayRequests(t *testing.T, nc *rig.NATSClient, peer *rig.Client) {
	for _, subject := range []string{"shop.price", "stomp.query.shop.price"} {
		if _, err := nc.Request(subject, nil, poll.Timeout); !errors.Is(err, nats.ErrNoResponders) {
			t.Fatalf("a request to %s returned %v, want no responders", subject, err)
		}
		_, err := micro.AddService(nc.Conn, micro.Config{Name: "prices", Version: "1.0.0", Endpoint: &micro.EndpointConfig{
			Subject: subject,
			Handler: micro.HandlerFunc(func(r micro.Request) { _ = r.Respond(fmt.Appendf(nil, "%s: 3", r.Data())) }),
		}})
		expectNoError(t, err)
		reply, err := nc.Request(subject, []byte("tea"), poll.Timeout)
		expectNoError(t, err)
		expectToContain(t, string(reply.Data), "tea: 3")
	}
	peer.Subscribe("r", "/reply/r")
	peer.Publish("/query/shop.price", "milk", "reply-to", "/reply/r")
	peer.ExpectMessage("milk: 3")
}

func testGatewayQueues(t *testing.T, nc *rig.NATSClient, peer *rig.Client) {
	_, err := nc.JS.Publish(t.Context(), "stomp.queue.shop.jobs", []byte("first"))
	expectNoError(t, err)
	jobs := nc.Sub("stomp.queue.shop.jobs", "prefetch-count=1")
	expectNoError(t, nc.Expect(jobs, "first").NakWithDelay(time.Millisecond))
	expectNoError(t, nc.Expect(jobs, "first").Ack())
	peer.Publish("/queue/shop.jobs", "second")
	expectNoError(t, nc.Expect(jobs, "second").AckSync(nats.AckWait(poll.Timeout)))
	nc.ExpectNoError()
}

func testGatewayRefusals(t *testing.T, nc *rig.NATSClient, _ *rig.Client) {
	expectToContain(t, nc.TryPub("hr.pay", "", "x"), `Permissions Violation for Publish to "hr.pay"`)
	_, errorText := nc.TrySub("hr.pay", "")
	expectToContain(t, errorText, `Permissions Violation for Subscription to "hr.pay"`)
	_, err := nc.JS.KeyValue(t.Context(), "settings")
	expectToContain(t, err, "direct port")
	if nc.Sync(); nc.Stats().Reconnects > 0 {
		t.Error("the server has closed the connection")
	}
}

func testGatewayReconnect(t *testing.T, nc *rig.NATSClient, peer *rig.Client) {
	alerts := nc.Sub("shop.alerts", "")
	expectNoError(t, nc.ForceReconnect())
	poll.True(t, "the client has not reconnected", func() bool { return nc.Stats().Reconnects > 0 && nc.IsConnected() })
	nc.ExpectNoError()
	peer.Publish("/topic/shop.alerts", "after")
	nc.Expect(alerts, "after")
}
