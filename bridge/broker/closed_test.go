package broker_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

func awaitFailure(t *testing.T, b *broker.Broker, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return b.AwaitFailure(ctx)
}

// TestClosedConnectionIsFailure makes the server close each connection with an error.
func TestClosedConnectionIsFailure(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"single data", "single control", "single wide", "external control", "cluster system", "cluster barrier"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			deployment, role, _ := strings.Cut(name, " ")
			cfg, options := testConfig(t), testOptions()
			switch deployment {
			case "external":
				_, cfg.URL = startNATS(t, "")
			case "cluster":
				routes := testnet.FreeAddresses(t, 3)
				options.Cluster = config.Cluster{Listen: routes[0], Routes: routes, Token: "token"}
			}
			b, err := broker.Start(t.Context(), cfg, options)
			if err != nil {
				t.Fatal(err)
			}
			defer stopBroker(t, b, nil)
			var nc *nats.Conn
			switch role {
			case "system":
				nc = b.SystemConn
			case "barrier":
				nc = broker.BarrierConn(b)
			default:
				nc = b.ConnsByRole()[role].Conn
			}
			if err := nc.Publish(strings.Repeat("a", 5_000), nil); err != nil {
				t.Fatal(err)
			}
			if err := awaitFailure(t, b, poll.Timeout); err == nil || !strings.Contains(err.Error(), "natstomp-"+role+" has closed") {
				t.Errorf("got %v", err)
			}
		})
	}
}

// TestOutageIsNoFailure checks that a node outlasts a long outage of external NATS, and a long time of rejected logins.
func TestOutageIsNoFailure(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		port := testnet.FreePorts(t, 1)[0]
		start := func(token string) *server.Server {
			return natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: port, Authorization: token, JetStream: true})
		}
		srv := start("right")
		b, err := connectExternal(t, func(c *broker.Config) { c.URL, c.Token = natstest.Address(srv), "right" })
		if err != nil {
			t.Fatal(err)
		}
		for _, token := range []string{"wrong", "right"} {
			srv.Shutdown()
			srv.WaitForShutdown()
			if err := awaitFailure(t, b, 5*time.Minute); err != nil {
				t.Fatalf("during the outage: %v", err)
			}
			srv = start(token)
			if err := awaitFailure(t, b, 5*time.Minute); err != nil || (b.CheckReady() == nil) != (token == "right") {
				t.Fatalf("with the %s token: got the failure %v and the readiness %v", token, err, b.CheckReady())
			}
		}
	})
}
