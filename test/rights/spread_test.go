package rights_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector"
)

// spreading are exchanges over the destinations of TestSpreadNeedsEachRight.
func spreading(cfg *connector.Config) {
	cfg.Destinations.Exchanges = []connector.Exchange{
		{Name: "pair", Type: "fanout", Bindings: []connector.ExchangeBinding{{To: []string{"/topic/a", "/user/b"}}}},
		{Name: "one", Type: "distribution", Bindings: []connector.ExchangeBinding{{Key: "x", To: []string{"/queue/q"}}}},
		{Name: "front", Bindings: []connector.ExchangeBinding{{Key: "x", To: []string{"/exchange/one/x", "/exchange/program/x"}}}},
		{Name: "deep", Type: "topic", Bindings: []connector.ExchangeBinding{{Key: "#", To: []string{"/exchange/pair/x", "/topic/c"}}}},
	}
	cfg.Exchanges = map[string]func(*connector.Message) []string{"program": func(m *connector.Message) []string { return strings.Fields(string(m.Body)) }}
}

// reached are what a SEND to one of these comes to, and so the rights that it needs: resource and channel.
var reached = map[string][][2]string{
	"/topic/a":            {{"events", "a"}},
	"/topic/c":            {{"events", "c"}},
	"/user/b":             {{"user", "b"}},
	"/exchange/free/x":    {{"events", "stomp.exchange.free.x"}},
	"/exchange/pair/x":    {{"events", "stomp.exchange.pair.x"}, {"events", "a"}, {"user", "b"}},
	"/exchange/deep/x":    {{"events", "stomp.exchange.deep.x"}, {"events", "stomp.exchange.pair.x"}, {"events", "a"}, {"user", "b"}, {"events", "c"}},
	"/exchange/program/x": {{"events", "stomp.exchange.program.x"}, {"events", "a"}, {"events", "c"}},
	"/exchange/front/x": {
		{"events", "stomp.exchange.front.x"}, {"events", "stomp.exchange.one.x"}, {"queues", "q"}, {"events", "stomp.exchange.program.x"}, {"events", "a"}, {"events", "c"},
	},
}

// TestSpreadNeedsEachRight has a client send to random composites and exchanges under random policies. What comes of it is what a right for
// each destination by itself allows: all of it or nothing.
func TestSpreadNeedsEachRight(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(7, 11))
	s := start(t, "p, root, *, >, *, allow\n", spreading)
	judge, err := authz.New(authz.Config{})
	if err != nil {
		t.Fatal(err)
	}
	nc := s.native()
	all := s.listen(nc, ">")
	var destinations []string
	rights := map[[2]string]bool{}
	for to, needs := range reached {
		destinations = append(destinations, to)
		for _, n := range needs {
			rights[n] = true
		}
	}
	slices.Sort(destinations)
	counts := map[bool]int{}
	for range 60 {
		policy := ""
		for _, right := range slices.SortedFunc(maps.Keys(rights), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
			if r.IntN(5) > 0 {
				policy += fmt.Sprintf("p, ann, %s, %s, write, allow\n", right[0], right[1])
			}
		}
		policy += "p, root, *, >, *, allow\n"
		s.load(policy)
		if err := judge.Load("test", []byte(policy)); err != nil {
			t.Fatal(err)
		}
		ann, err := judge.Session("ann", nil)
		if err != nil {
			t.Fatal(err)
		}
		to := make([]string, 1+r.IntN(3))
		want := true
		for i := range to {
			to[i] = destinations[r.IntN(len(destinations))]
			for _, right := range reached[to[i]] {
				want = want && ann.Allowed(authz.Write, right[0], right[1])
			}
		}
		c := s.as("ann")
		c.SendCommand("SEND", "destination", strings.Join(to, ","), "receipt", "asked", "body", "/topic/a /topic/c", "mark", "x")
		refusal, _ := outcome(t, c)
		if (refusal == "") != want {
			t.Fatalf("SEND to %q: got %q, want allowed %t by\n%s", to, refusal, want, policy)
		}
		if refusal != "" && !slices.ContainsFunc(append(to, strings.Join(to, ",")), func(written string) bool {
			return refusal == "access denied, no right to write "+written
		}) {
			t.Errorf("SEND to %q: the refusal tells more than was written: %q", to, refusal)
		}
		_ = c.Close()
		if got := marked(t, nc, all); (got > 0) != want {
			t.Fatalf("SEND to %q: %d messages were sent, want some %t", to, got, want)
		}
		counts[want]++
	}
	if counts[true] < 10 || counts[false] < 10 {
		t.Errorf("got %v, want ten of each", counts)
	}
}

// marked counts the messages of the client that have come to a native subscription.
func marked(t *testing.T, nc *nats.Conn, sub *nats.Subscription) (n int) {
	t.Helper()
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	for {
		m, err := sub.NextMsg(1)
		if err != nil {
			return n
		}
		if m.Header.Get("mark") != "" {
			n++
		}
	}
}

// TestCommitAsksForTheExchange again, also for one that only passes messages on.
func TestCommitAsksForTheExchange(t *testing.T) {
	t.Parallel()
	const all = "p, ann, *, >, *, allow\n"
	s := start(t, all, spreading)
	for _, name := range []string{"pair", "one", "program"} {
		s.load(all)
		c, to := s.as("ann"), "/exchange/"+name+"/x"
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendWithReceipt("SEND", "destination", to, "transaction", "t", "body", "/topic/a")
		s.load(all + "p, ann, events, stomp.exchange." + name + ".>, write, deny\n")
		c.SendCommand("COMMIT", "transaction", "t", "receipt", "r")
		c.ExpectDenied("write", to)
	}
}

// TestEachRightOnTheWay takes one right at a time from who has all others, by the policy and by the hook.
func TestEachRightOnTheWay(t *testing.T) {
	t.Parallel()
	const all = "p, *, *, >, *, allow\n"
	s := start(t, all, func(cfg *connector.Config) {
		spreading(cfg)
		cfg.Hooks.Allow = func(_ context.Context, s *connector.Session, _ authz.Action, destination string) error {
			if s.User().Name == "not "+destination {
				return connector.Refuse("not there")
			}
			return nil
		}
	})
	refused := func(login, to, text string) {
		t.Helper()
		c := s.as(login)
		c.SendCommand("SEND", "destination", to, "receipt", "r", "body", "/topic/a /topic/c")
		c.ExpectError(text)
	}
	for _, on := range []string{"/exchange/front/x", "/exchange/one/x", "/exchange/program/x", "/queue/q", "/topic/c", "/user/b"} {
		refused("not "+on, "/exchange/front/x, /user/b", "not there")
	}
	for to, needs := range reached {
		for _, right := range needs {
			s.load(all + fmt.Sprintf("p, ann, %s, %s, write, deny\n", right[0], right[1]))
			refused("ann", to, "no right to write "+to)
		}
	}
}
