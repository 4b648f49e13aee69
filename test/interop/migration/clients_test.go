package migration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-stomp/stomp/v3"

	"github.com/natstomp/natstomp/test/fixture/poll"
)

const backlogPerQueue = 100

// TestSwitchClients follows the guide to moving messages while producers and consumers run. Every receipted message
// must reach a consumer of its own queue.
func TestSwitchClients(t *testing.T) {
	forEachBroker(t, func(t *testing.T, b *oldBroker) {
		g := followGuide(t, b)
		a := &applications{oldBroker: b, t: t, missing: map[string]int{}}
		for host, queues := range b.queuesByHost {
			c := a.connect(b.Address(), host)
			for range backlogPerQueue {
				for _, queue := range queues {
					must(t, a.send(c, host, queue))
				}
			}
		}
		stopProducers := a.produce(b.Address(), b.queuesByHost)
		stopConsumers := a.consume(b.Address(), b.queuesByHost, time.Second)
		t.Log(g.run("--dry-run"))

		forwarding := []*shell{g.start("--all --follow")}
		forwarding[0].waitForOutput("/topic/prices.>: forwarding")
		stopConsumers()
		stopConsumers = a.consume(g.address, b.queuesByHost, 0)
		if b.name == "activemq" {
			forwarding = append(forwarding, g.start("=/topic/VirtualTopic"))
		}
		a.expectTopicMessage(b.Address(), g.address)
		a.waitForMore(1000)

		stopProducers()
		stopProducers = a.produce(g.address, b.queuesByHost)
		a.waitForMore(1000)
		stopProducers()
		a.waitForMore(0)
		stopConsumers()
		for _, s := range forwarding {
			t.Log(s.interrupt())
		}
		t.Log(g.run("move --all\n"))

		some := map[string][]string{"/": {"orders", "invoices"}}
		stopProducers = a.produce(g.address, some)
		back := g.start("--follow orders invoices")
		stopConsumers = a.consume(b.Address(), some, 0)
		a.waitForMore(300)
		stopProducers()
		a.waitForMore(0)
		stopConsumers()
		t.Log(back.interrupt())
		t.Logf("%d messages were receipted, and %d arrived twice", a.sent, a.duplicates)
	})
}

// TestAutoDeleteQueue checks that the command does not consume from a queue that RabbitMQ would then delete.
func TestAutoDeleteQueue(t *testing.T) {
	forEachBroker(t, func(t *testing.T, b *oldBroker) {
		if b.name != "rabbitmq" {
			return
		}
		g := followGuide(t, b)
		g.blocks = append(g.blocks, "move --idle-timeout 100ms brief || true")
		c := (&applications{oldBroker: b, t: t}).connect(b.Address(), "/")
		must(t, c.Send("/queue/brief", "text/plain", nil, stomp.SendOpt.Receipt, stomp.SendOpt.Header("auto-delete", "true")))
		if output := g.run("brief"); !strings.Contains(output, "RabbitMQ deletes it") {
			t.Errorf("the queue was not skipped:\n%s", output)
		}
	})
}

// applications are producers and consumers that use go-stomp. The body of a message names its host and queue.
type applications struct {
	*oldBroker
	t *testing.T

	mu               sync.Mutex
	sent, duplicates int
	missing          map[string]int // the numbers of the messages that have not arrived, by body
}

func (a *applications) connect(address, host string) *stomp.Conn {
	c, err := stomp.Dial("tcp", address, stomp.ConnOpt.Host(host), stomp.ConnOpt.Login("admin", passwordOf("admin")))
	must(a.t, err)
	a.t.Cleanup(func() { _ = c.MustDisconnect() })
	return c
}

// destination returns the name under which a client uses a queue. RabbitMQ's queues have arguments that it does not
// repeat.
func (a *applications) destination(queue string) string {
	if a.name == "rabbitmq" {
		return "/amq/queue/" + queue
	}
	return "/queue/" + queue
}

func (a *applications) send(c *stomp.Conn, host, queue string) error {
	destination := a.destination(queue)
	if topic, ok := strings.CutPrefix(queue, "Consumer.billing."); ok {
		destination = "/topic/" + topic
	}
	a.mu.Lock()
	a.sent++
	body := fmt.Sprint(host, " ", queue, " ", a.sent)
	a.missing[body] = a.sent
	a.mu.Unlock()
	return c.Send(destination, "text/plain", []byte(body), stomp.SendOpt.Receipt, stomp.SendOpt.Header("persistent", "true"))
}

// produce sends to the queues in turn, until stop is called.
func (a *applications) produce(address string, queuesByHost map[string][]string) (stop func()) {
	ctx, cancel := context.WithCancel(a.t.Context())
	var wg sync.WaitGroup
	for host, queues := range queuesByHost {
		c := a.connect(address, host)
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if err := a.send(c, host, queues[i%len(queues)]); err != nil {
					a.t.Errorf("sending to %s: %v", queues[i%len(queues)], err)
					return
				}
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// consume runs a consumer for each queue, which needs workTime for a message, until stop is called.
func (a *applications) consume(address string, queuesByHost map[string][]string, workTime time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(a.t.Context())
	var wg sync.WaitGroup
	for host, queues := range queuesByHost {
		for _, queue := range queues {
			c := a.connect(address, host)
			sub, err := c.Subscribe(a.destination(queue), stomp.AckClientIndividual,
				stomp.SubscribeOpt.Header("prefetch-count", "10"), stomp.SubscribeOpt.Header("activemq.prefetchSize", "10"))
			must(a.t, err)
			// The RECEIPT of a later frame confirms the SUBSCRIBE.
			must(a.t, c.Send("/topic/news", "text/plain", nil, stomp.SendOpt.Receipt))
			wg.Go(func() {
				defer func() { _ = c.MustDisconnect() }()
				for {
					select {
					case m := <-sub.C:
						if m.Err != nil || !strings.HasPrefix(string(m.Body), host+" "+queue+" ") {
							a.t.Errorf("the consumer of %s in %s got %q, %v", queue, host, m.Body, m.Err)
							return
						}
						time.Sleep(workTime)
						a.record(string(m.Body))
						_ = c.Ack(m)
					case <-ctx.Done():
						return
					}
				}
			})
		}
	}
	return func() { cancel(); wg.Wait() }
}

func (a *applications) record(body string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.missing[body] == 0 {
		a.duplicates++
	}
	delete(a.missing, body)
}

// waitForMore waits until the producers have sent count more messages, and the consumers have received those and all
// earlier ones.
func (a *applications) waitForMore(count int) {
	a.t.Helper()
	a.mu.Lock()
	last := a.sent + count
	a.mu.Unlock()
	poll.Until(a.t, func() error {
		a.mu.Lock()
		defer a.mu.Unlock()
		for body, n := range a.missing {
			if n <= last {
				return fmt.Errorf("%q has not arrived, and %d messages are missing", body, len(a.missing))
			}
		}
		if a.sent < last {
			return fmt.Errorf("the producers have sent %d messages, want %d", a.sent, last)
		}
		return nil
	})
}

// expectTopicMessage checks that a message to a topic on one broker reaches a subscriber on the other.
func (a *applications) expectTopicMessage(from, to string) {
	c := a.connect(to, "/")
	sub, err := c.Subscribe("/topic/prices.eu", stomp.AckAuto)
	must(a.t, err)
	must(a.t, c.Send("/topic/news", "text/plain", nil, stomp.SendOpt.Receipt))
	must(a.t, a.connect(from, "/").Send("/topic/prices.eu", "text/plain", []byte("42"), stomp.SendOpt.Receipt))
	select {
	case m := <-sub.C:
		if string(m.Body) != "42" {
			a.t.Errorf("the subscriber got %q, %v", m.Body, m.Err)
		}
	case <-time.After(poll.Timeout):
		a.t.Error("the topic was not forwarded")
	}
}
