package bridge_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// counter counts what a plain subscriber of a topic gets, by body.
type counter struct {
	mu  sync.Mutex
	got map[string]int
}

func (c *counter) DeliverTopic(tail []byte, _ bool, _ string) bool {
	_, body, _ := strings.Cut(string(tail), "\n\n")
	c.mu.Lock()
	c.got[strings.TrimSuffix(body, "\x00\n")]++
	c.mu.Unlock()
	return true
}

// hear subscribes to a topic in the ordinary way.
func (g *rig) hear(destination string) *counter {
	g.t.Helper()
	c, live := &counter{got: map[string]int{}}, make(chan error, 1)
	s := g.SubscribeTopic(g.route(destination, router.Subscribe), "", message.View{Version: frame.V12}, c, func(err error) { live <- err })
	g.t.Cleanup(s.Close)
	if err := outcome(g.t, "SubscribeTopic", live); err != nil {
		g.t.Fatal(err)
	}
	return c
}

// keptSubjects are those of a stream, without natstomp's own.
func (g *rig) keptSubjects(stream string) []string {
	g.t.Helper()
	s, err := g.js.Stream(g.t.Context(), stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		g.t.Fatal(err)
	}
	subjects := slices.DeleteFunc(s.CachedInfo().Config.Subjects, func(s string) bool { return strings.HasPrefix(s, "_natstomp.") })
	slices.Sort(subjects)
	return subjects
}

// TestSubjectsChangeUnderLoad widens the subject of a durable subscription while much is sent to it. Nothing that was receipted is
// missing, nothing is stored twice, and plain subscribers get each message once.
func TestSubjectsChangeUnderLoad(t *testing.T) {
	const rounds, publishers, each = 8, 4, 1_000
	g := newRig(t, nil)
	for round := range rounds {
		topic := fmt.Sprintf("/topic/load%d", round)
		narrow := newConsumer(10 * publishers * each)
		id := bridge.DurableID{Name: fmt.Sprint(round)}
		s := g.attach(topic+"/a", id, nil, narrow)
		plain := g.hear(topic + "/a")
		results := make(chan error, publishers*each)
		var wg sync.WaitGroup
		for p := range publishers {
			wg.Go(func() {
				for i := range each {
					g.SendQueue(g.message(topic+"/a", fmt.Sprintf("%d-%d", p, i), bridge.SendOptions{}), func(err error) { results <- err })
				}
			})
		}
		wide := newConsumer(1)
		w := g.attach(topic+"/>", bridge.DurableID{Name: fmt.Sprint("wide", round)}, nil, wide)
		wg.Wait()
		for range publishers * each {
			if err := outcome(t, "SendQueue", results); err != nil {
				t.Fatal(err)
			}
		}
		got := map[string]int{}
		for range publishers * each {
			_, body := narrow.next(t)
			got[body]++
		}
		for body, n := range got {
			if n != 1 {
				t.Errorf("round %d: message %s came %d times", round, body, n)
			}
		}
		eventually(t, "plain deliveries", func() (got, want any) {
			plain.mu.Lock()
			defer plain.mu.Unlock()
			return len(plain.got), publishers * each
		})
		plain.mu.Lock()
		for body, n := range plain.got {
			if n != 1 {
				t.Errorf("round %d: a plain subscriber got %s %d times", round, body, n)
			}
		}
		plain.mu.Unlock()
		for _, end := range []struct {
			c *consumer
			s *stream.Subscription
		}{{narrow, s}, {wide, w}} {
			end.c.close()
			end.s.Stop(end.c.takeHeld)
		}
	}
}

// TestSubjectLeavesWithLastDurable: what nobody needs is not kept, while a wide subject that a narrower one needs stays. SENDs that
// are on their way meanwhile are answered.
func TestSubjectLeavesWithLastDurable(t *testing.T) {
	g := newRig(t, nil)
	c := newConsumer(1)
	ids := map[string]bridge.DurableID{}
	for _, destination := range []string{"/topic/a/b", "/topic/a/>", "/topic/c"} {
		ids[destination] = bridge.DurableID{Name: destination}
		g.attach(destination, ids[destination], nil, c).Stop(c.takeHeld)
	}
	if got, want := g.keptSubjects("DURABLE_TOPICS"), []string{"a.>", "c"}; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	stop, sent := make(chan struct{}), make(chan error, 1)
	go func() { // Ends below.
		for {
			select {
			case <-stop:
				sent <- nil
				return
			default:
			}
			done := make(chan error, 1)
			begun := time.Now()
			g.SendQueue(g.message("/topic/c", "x", bridge.SendOptions{}), func(err error) { done <- err })
			if err := <-done; err != nil || time.Since(begun) > 10*time.Second {
				sent <- fmt.Errorf("after %v: %w", time.Since(begun), err)
				return
			}
		}
	}()
	plain := g.hear("/topic/c") // Nobody answers a SEND that is not kept then.
	g.deletes("/topic/c", ids["/topic/c"])
	eventually(t, "subjects", func() (got, want any) {
		return strings.Join(g.keptSubjects("DURABLE_TOPICS"), " "), "a.>"
	})
	g.stored("/topic/c", "after")
	close(stop)
	if err := outcome(t, "sender", sent); err != nil {
		t.Error(err)
	}
	eventually(t, "deliveries of the last message", func() (got, want any) {
		plain.mu.Lock()
		defer plain.mu.Unlock()
		return plain.got["after"], 1
	})
	g.deletes("/topic/a/>", ids["/topic/a/>"])
	g.deletes("/topic/a/b", ids["/topic/a/b"])
	eventually(t, "subjects", func() (got, want any) { return len(g.keptSubjects("DURABLE_TOPICS")), 0 })
}

// TestNodesKeepTopicsAtOnce makes durable subscriptions on several nodes at the same time: JetStream has no update of a stream that
// fails where somebody else was quicker.
func TestNodesKeepTopicsAtOnce(t *testing.T) {
	const nodes, each = 3, 15
	srv := externalServer(t)
	store := func(cfg *bridge.Config) { cfg.Store.Subjects = "stomp.store.>" }
	var wg sync.WaitGroup
	var want []string
	for n := range nodes {
		g := newRemote(t, srv, store)
		for i := range each {
			want = append(want, fmt.Sprintf("n%d.t%d", n, i))
			wg.Go(func() {
				c := newConsumer(1)
				s, err := g.attachTo(fmt.Sprintf("/topic/n%d/t%d", n, i), bridge.DurableID{Name: fmt.Sprint(n, i)}, nil, c)
				if err != nil {
					t.Error(err)
					return
				}
				s.Stop(c.takeHeld)
			})
		}
	}
	wg.Wait()
	g := newRemote(t, srv, store)
	slices.Sort(want)
	if got := g.keptSubjects("DURABLE_TOPICS"); !slices.Equal(got, want) {
		t.Errorf("got %d subjects %q, want %d", len(got), got, len(want))
	}
	if route := g.route("/topic/n0/t0", router.Send); !g.Stores(route) {
		t.Error("a node that has just come does not know what is kept")
	}
}

// TestDropsAreCounted fills the stream while a durable subscription is away and another one reads.
func TestDropsAreCounted(t *testing.T) {
	const sent = 400
	g := newRig(t, func(cfg *bridge.Config) { cfg.Store.MaxBytes = 64 << 10 })
	c := newConsumer(sent)
	away := bridge.DurableID{Name: "away"}
	g.attach("/topic/a", away, nil, c).Stop(c.takeHeld)
	body := strings.Repeat("x", 1_000)
	for range sent - 1 {
		g.stored("/topic/a", body)
	}
	last := strings.Repeat("y", len(body))
	g.stored("/topic/a", last)
	s := g.attach("/topic/a", away, nil, c)
	defer func() {
		c.close()
		s.Stop(c.takeHeld)
	}()
	eventually(t, "drops", func() (got, want any) { return g.Stats().DurableDrops > 0, true })
	left := 0
	for came := ""; came != last; left++ {
		_, came = c.next(t)
	}
	eventually(t, "dropped and delivered", func() (got, want any) { return int(g.Stats().DurableDrops) + left, sent })
	if left < 50 {
		t.Errorf("%d were delivered, want at least 50", left)
	}
}

// TestListedTopicsChange starts again and again with other stored topics. What a durable subscription there needs stays, and what
// another stream has is left to it.
func TestListedTopicsChange(t *testing.T) {
	srv := startNATS(t)
	id, c := bridge.DurableID{Name: "n"}, newConsumer(10)
	for _, tt := range []struct{ listed, kept []string }{
		{[]string{"news.>", "news", "prices"}, []string{"news", "news.>", "prices"}},
		{[]string{"prices"}, []string{"news.>", "prices"}},
		{[]string{"prices", "a.>"}, []string{"news.>", "prices"}},
	} {
		g := newNode(t, srv, func(cfg *bridge.Config) { cfg.Store.Topics = tt.listed })
		if got := g.keptSubjects("TOPICS"); !slices.Equal(got, tt.kept) {
			t.Errorf("listed %q: got %q, want %q", tt.listed, got, tt.kept)
		}
		s := g.attach("/topic/news/*", id, nil, c)
		if err := g.nc.Publish("news.eu", []byte("native")); err != nil {
			t.Fatal(err)
		}
		c.want(t, "native")
		g.ackHeld(c)
		s.Stop(c.takeHeld)
		g.attach("/topic/a/b", bridge.DurableID{Name: "other"}, nil, newConsumer(1)).Stop(c.takeHeld)
		g.end() // Or it would take back what it has listed.
	}
	if _, err := newNode(t, srv, nil).attachTo("/topic/*/b", bridge.DurableID{Name: "wide"}, nil, c); !errors.Is(err, bridge.ErrWideDurable) {
		t.Errorf("got %v, want %v", err, bridge.ErrWideDurable)
	}
	newNode(t, srv, nil).attach("/topic/news/>", bridge.DurableID{Name: "more"}, nil, c).Stop(c.takeHeld)
}

// TestTopicIsNoLongerKeptInAnOutage: what waited for a stream that has lost the topic goes to those who listen once NATS is back, and
// nobody is told before that it has.
func TestTopicIsNoLongerKeptInAnOutage(t *testing.T) {
	n := newRemote(t, externalServer(t), nil)
	c := newConsumer(1)
	n.attach("/topic/a", bridge.DurableID{Name: "n"}, nil, c).Stop(c.takeHeld)
	heard, err := n.nc.SubscribeSync("a")
	if err == nil {
		err = n.nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	results := make(chan error, 10)
	n.link.Disconnect()
	n.noticed()
	n.begin("/topic/a", 0, 3, results)
	for _, st := range n.Streams.Known() {
		st.SetSubjects(nil)
	}
	n.link.Restore()
	all(t, results, 3)
	for i := range 3 {
		m, err := heard.NextMsg(patience)
		if err != nil || string(m.Data) != fmt.Sprint(i) {
			t.Fatalf("got %v, %v, want %d", m, err, i)
		}
	}
}

// TestListedTopicsWhoseStreamHasVanished: a node reads which topics are kept while the stream is missing, after an outage for example.
func TestListedTopicsWhoseStreamHasVanished(t *testing.T) {
	for name, reads := range map[string]func(*testing.T, *rig){
		"for a durable subscription": func(_ *testing.T, g *rig) {
			c := newConsumer(1)
			g.attach("/topic/other", bridge.DurableID{Name: "n"}, nil, c).Stop(c.takeHeld)
		},
		"after an outage": func(t *testing.T, g *rig) {
			t.Helper()
			g.Streams.LinkUp(true)
			comesTrue(t, "it is there again without a SEND", func() bool { return slices.Equal(g.keptSubjects("TOPICS"), []string{"news"}) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t, func(cfg *bridge.Config) { cfg.Store.Topics = []string{"news"} })
			g.hear("/topic/news") // So NATS does not say that nobody has it.
			if err := g.js.DeleteStream(t.Context(), "TOPICS"); err != nil {
				t.Fatal(err)
			}
			reads(t, g)
			if !g.Stores(g.route("/topic/news", router.Send)) {
				t.Fatal("a SEND would get its RECEIPT without being stored")
			}
			g.stored("/topic/news", "kept")
			if stored, lost := g.left("TOPICS"), g.Stats().LostStreams; stored != 1 || lost != 1 {
				t.Errorf("got %d messages and %d lost streams, want 1 and 1", stored, lost)
			}
		})
	}
}

// TestDurableThatWasDeletedOnNATS: its subject leaves the stream all the same.
func TestDurableThatWasDeletedOnNATS(t *testing.T) {
	t.Parallel() // It waits most of the time.
	for name, notices := range map[string]func(*testing.T, *server.Server){
		"at a start": func(t *testing.T, srv *server.Server) {
			t.Helper()
			if got := newNode(t, srv, func(cfg *bridge.Config) { cfg.Store.Topics = []string{"a"} }).keptSubjects("TOPICS"); len(got) != 1 {
				t.Errorf("got %q, want the topic stored", got)
			}
		},
		"meanwhile": func(*testing.T, *server.Server) {},
	} {
		t.Run(name, func(t *testing.T) {
			srv, c := startNATS(t), newConsumer(1)
			g := newNode(t, srv, nil)
			g.attach("/topic/a", bridge.DurableID{Name: "n"}, nil, c).Stop(c.takeHeld)
			s, err := g.js.Stream(t.Context(), "DURABLE_TOPICS")
			if err == nil {
				err = s.DeleteConsumer(t.Context(), <-s.ConsumerNames(t.Context()).Name())
			}
			if err != nil {
				t.Fatal(err)
			}
			notices(t, srv)
			comesTrue(t, "the topic is kept no more", func() bool { return len(g.keptSubjects("DURABLE_TOPICS")) == 0 })
		})
	}
}

// TestForeignStreamKeepsItsSubjects: it only has the name of natstomp's, and no consumer.
func TestForeignStreamKeepsItsSubjects(t *testing.T) {
	srv := startNATS(t)
	newNode(t, srv, nil).stream("DURABLE_TOPICS", "a", "b")
	if got := newNode(t, srv, nil).keptSubjects("DURABLE_TOPICS"); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("got %q after a start, want a and b", got)
	}
}
