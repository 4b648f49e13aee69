package interop_test

import (
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

var (
	screenshotDir    = flag.String("screenshots", "", "write the screenshots of the web UI to this `directory`")
	screenshotWarmup = flag.Duration("screenshot-warmup", 4*time.Minute, "how long traffic runs before the screenshots")
)

// shopUsers lists the users of the simulated online shop. Each user's password is the user name.
var shopUsers = []string{
	"checkout", "order-worker", "billing", "mailer", "warehouse", "thumbnailer", "pricing", "search-indexer", "dashboard",
	"storefront",
}

// shopPolicy lets the storefront only read topics. The other users can use all queues and topics.
const shopPolicy = `p, *, events, >, read, allow
p, role:service, events, >, write, allow
p, role:service, queues, >, *, allow
`

// TestScreenshots writes the screenshots of the web UI for the documentation. It simulates an online shop on a real
// cluster. Run it with make screenshots.
func TestScreenshots(t *testing.T) {
	if *screenshotDir == "" {
		t.Skip("run make screenshots to regenerate the screenshots")
	}
	users, policy := writeShopUsers(t), rig.WriteFile(t, "policy.csv", shopPolicy)
	routes := testnet.FreeAddresses(t, 3)
	var nodes []*testserver.Server
	for i, address := range routes {
		nodes = append(nodes, testserver.StartClusterNode(t, fmt.Sprint("node-", i+1), address, routes,
			"--auth-mode", "users", "--auth-users-file", users, "--authz-policy", policy,
			"--nats-embedded-store-dir", t.TempDir())) // The default for tests is a RAM disk, which causes a warning.
	}
	testserver.WaitUntilReady(t, nodes...)
	t.Logf("the web UI is at http://%s/", nodes[0].AdminAddr)
	ctx, cancel := context.WithCancel(t.Context())
	s := &shop{t: t, ctx: ctx, nodes: nodes}
	t.Cleanup(s.wg.Wait) // Cleanups run in reverse order, so this one runs after the connections are closed.
	defer cancel()
	s.startQueueTraffic()
	s.createSubscriptions()
	s.startTopicTraffic()

	runWebUIScript(t, "screenshots.mjs", nodes[0], map[string]any{
		"directory": *screenshotDir, "warmupMs": screenshotWarmup.Milliseconds(), "queue": "invoices",
	})
}

// writeShopUsers writes a users file for shopUsers and returns its path.
func writeShopUsers(t *testing.T) string {
	t.Helper()
	var users strings.Builder
	for _, name := range shopUsers {
		role := "service"
		if name == "storefront" {
			role = "customer"
		}
		fmt.Fprintln(&users, credentialEntry(t, name, role))
	}
	return rig.WriteFile(t, "users", users.String())
}

// A shop is a set of STOMP clients that send and receive messages until ctx is done.
type shop struct {
	t     *testing.T
	ctx   context.Context
	nodes []*testserver.Server
	wg    sync.WaitGroup
}

// startQueueTraffic starts the producers and consumers. The consumers of invoices and thumbnails are too slow, so these
// queues build up a backlog. The queue reports.daily has no consumer.
func (s *shop) startQueueTraffic() {
	s.createDeadLetters("billing", "/queue/invoices", 3)
	for _, q := range []struct {
		destination, producer, consumer string
		perSecond                       float64
		consumerCount                   int
		workTime                        time.Duration
	}{
		{"/queue/orders/eu", "checkout", "order-worker", 90, 3, 15 * time.Millisecond},
		{"/queue/orders/us", "checkout", "order-worker", 60, 2, 15 * time.Millisecond},
		{"/queue/payments", "order-worker", "billing", 45, 2, 20 * time.Millisecond},
		{"/queue/invoices", "order-worker", "billing", 24, 3, 200 * time.Millisecond},
		{"/queue/emails", "billing", "mailer", 30, 2, 40 * time.Millisecond},
		{"/queue/shipments", "order-worker", "warehouse", 18, 1, 25 * time.Millisecond},
		{"/queue/thumbnails", "warehouse", "thumbnailer", 12, 2, 250 * time.Millisecond},
		{"/queue/search/updates", "pricing", "search-indexer", 40, 1, 5 * time.Millisecond},
	} {
		s.produce(s.connect(q.producer), q.destination, q.perSecond)
		for range q.consumerCount {
			c := s.connect(q.consumer)
			c.Subscribe("1", q.destination, "ack", "client-individual", "prefetch-count", "10")
			s.consume(c, q.workTime)
		}
	}
	reports := s.connect("dashboard")
	for n := range 12 {
		reports.SendFrameWithReceipt(shopMessage("/queue/reports/daily", n))
	}
}

// createSubscriptions creates durable subscriptions and the queues of a virtual topic. Two of them are abandoned.
func (s *shop) createSubscriptions() {
	for _, sub := range []struct {
		user, destination, name string
		isAbandoned             bool
	}{
		{"dashboard", "/topic/prices/eur", "price-history", true},
		{"search-indexer", "/topic/stock/berlin", "stock-index", false},
		{"warehouse", "/queue/Consumer.picking.VirtualTopic.orders", "", false},
		{"mailer", "/queue/Consumer.survey.VirtualTopic.orders", "", true},
	} {
		c := s.connect(sub.user, "client-id", sub.user)
		if sub.name == "" {
			c.Subscribe("1", sub.destination)
		} else {
			c.Subscribe("1", sub.destination, "durable-subscription-name", sub.name)
		}
		if sub.isAbandoned {
			c.SendWithReceipt("DISCONNECT")
		} else {
			s.consume(c, 0)
		}
	}
	s.produce(s.connect("checkout"), "/topic/VirtualTopic.orders", 2)
}

// startTopicTraffic starts the publishers and subscribers. Storefront pages subscribe over WebSocket, and more of them
// connect during the warm-up.
func (s *shop) startTopicTraffic() {
	s.produce(s.connect("pricing"), "/topic/prices/eur", 25)
	s.produce(s.connect("warehouse"), "/topic/stock/berlin", 15)
	dashboard := s.connect("dashboard")
	dashboard.SendFrameWithReceipt(rig.Subscribe("idle", "/topic/alerts"))
	dashboard.SendFrame(rig.Subscribe("prices", "/topic/prices/*"))
	dashboard.SendFrame(rig.Subscribe("stock", "/topic/stock/*"))
	s.consume(dashboard, 0)

	deniedClient := s.connect("storefront")
	deniedClient.Publish("/queue/emails", "{}")
	deniedClient.ExpectFrame("ERROR")

	const initialPageCount, laterPageCount = 14, 16
	for i := range initialPageCount + laterPageCount {
		var delay time.Duration
		if i >= initialPageCount {
			delay = rand.N(*screenshotWarmup)
		}
		s.wg.Go(func() {
			if s.sleep(delay) {
				s.report(s.runStorefrontPage())
			}
		})
	}
}

// runStorefrontPage receives prices over WebSocket until the shop stops.
func (s *shop) runStorefrontPage() error {
	c, err := stompclient.DialWebSocket(s.nodes[rand.N(len(s.nodes))].WebSocketURL)
	if err != nil {
		return err
	}
	context.AfterFunc(s.ctx, func() { _ = c.Close() })
	if _, err := c.Connect("1.2", "login", "storefront", "passcode", "storefront"); err != nil {
		return err
	}
	err = c.Send(rig.Subscribe("1", "/topic/prices/eur"))
	for err == nil {
		_, err = c.Expect("MESSAGE", time.Hour)
	}
	return err
}

// connect connects a user to a random node. headers are added to the CONNECT frame.
func (s *shop) connect(user string, headers ...string) *rig.Client {
	return rig.Connect(s.t, s.nodes[rand.N(len(s.nodes))].TCPAddr, append([]string{"login", user, "passcode", user}, headers...)...)
}

// createDeadLetters sends count messages to a queue and rejects each of them.
func (s *shop) createDeadLetters(user, destination string, count int) {
	c := s.connect(user)
	for n := range count {
		c.SendFrameWithReceipt(shopMessage(destination, n))
	}
	c.Subscribe("1", destination, "ack", "client-individual")
	for range count {
		c.SendCommand("NACK", "id", c.ExpectFrame("MESSAGE").Get("ack"), "requeue", "false")
	}
	c.SendWithReceipt("DISCONNECT")
}

// produce sends messages in the background. The rate rises and falls around an average of perSecond.
func (s *shop) produce(c *rig.Client, destination string, perSecond float64) {
	s.wg.Go(func() {
		start := time.Now()
		for sent := 0; s.sleep(50 * time.Millisecond); {
			// The number of messages that are due is the integral of a constant rate plus two sine waves.
			elapsed := time.Since(start).Seconds()
			due := perSecond * (elapsed + 4*(1-math.Cos(elapsed/19)) + 0.5*(1-math.Cos(elapsed/5)))
			for ; sent < int(due); sent++ {
				if err := c.Send(shopMessage(destination, sent)); err != nil {
					s.report(err)
					return
				}
			}
		}
	})
}

// consume receives messages in the background. It spends workTime on each message and then acknowledges it, if the
// subscription requires that.
func (s *shop) consume(c *rig.Client, workTime time.Duration) {
	s.wg.Go(func() {
		for {
			f, err := c.Expect("MESSAGE", time.Hour)
			if err == nil && f.Get("ack") != "" && s.sleep(workTime) {
				err = c.Send(rig.Frame("ACK", "id", f.Get("ack")))
			}
			if err != nil {
				s.report(err)
				return
			}
		}
	})
}

// sleep waits for d. It returns false if the shop stops first.
func (s *shop) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.ctx.Done():
		return false
	}
}

// report fails the test if a client gets an error before the shop stops.
func (s *shop) report(err error) {
	if s.ctx.Err() == nil {
		s.t.Error(err)
	}
}

// shopMessage returns the nth message for a destination. All destinations get messages of the same form.
func shopMessage(destination string, n int) stompclient.Frame {
	order := fmt.Sprintf("A-%d", 48200+n)
	body := fmt.Sprintf(`{"order": %q, "customer": "C-%d", "items": %d, "total": %d.%02d, "currency": "EUR"}`,
		order, 1000+rand.N(9000), 1+rand.N(5), 10+rand.N(290), rand.N(100))
	return rig.Send(destination, body, "content-type", "application/json", "order-id", order)
}
