package security_test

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

// configureExchanges declares nested exchanges of every type. The exchange "program" is implemented by the host
// application and routes to the destinations listed in the message body.
func configureExchanges(cfg *connector.Config) {
	cfg.Destinations.Exchanges = []connector.Exchange{
		{Name: "pair", Type: "fanout", Bindings: []connector.ExchangeBinding{{To: []string{"/topic/a", "/user/b"}}}},
		{Name: "one", Type: "distribution", Bindings: []connector.ExchangeBinding{{Key: "x", To: []string{"/queue/q"}}}},
		{Name: "front", Bindings: []connector.ExchangeBinding{{Key: "x", To: []string{"/exchange/one/x", "/exchange/program/x"}}}},
		{Name: "deep", Type: "topic", Bindings: []connector.ExchangeBinding{{Key: "#", To: []string{"/exchange/pair/x", "/topic/c"}}}},
	}
	cfg.Exchanges = map[string]func(*connector.Message) []string{"program": func(m *connector.Message) []string { return strings.Fields(string(m.Body)) }}
}

// requiredPermissions maps a destination to the permissions that a SEND to it needs. Each permission is a pair of
// resource and channel. The list covers the destination itself and every destination to which the message is routed.
var requiredPermissions = map[string][][2]string{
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

// TestFanOutNeedsEveryPermission sends messages that are routed to several destinations, through exchanges or
// destination lists, under random policies. A SEND must succeed if the policy permits every destination on its route.
// Otherwise the server must not publish the message to any destination.
func TestFanOutNeedsEveryPermission(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(7, 11))
	s := startPolicyServer(t, "p, root, *, >, *, allow\n", configureExchanges)
	referencePolicy, err := authz.New(authz.Config{})
	if err != nil {
		t.Fatal(err)
	}
	nc := s.connectNATS()
	catchAllSub := s.subscribeNATS(nc, ">")
	var destinations []string
	permissions := map[[2]string]bool{}
	for destination, required := range requiredPermissions {
		destinations = append(destinations, destination)
		for _, permission := range required {
			permissions[permission] = true
		}
	}
	slices.Sort(destinations)
	sendCountByAllowed := map[bool]int{}
	for range 60 {
		policy := ""
		for _, permission := range slices.SortedFunc(maps.Keys(permissions), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
			if r.IntN(5) > 0 {
				policy += fmt.Sprintf("p, ann, %s, %s, write, allow\n", permission[0], permission[1])
			}
		}
		policy += "p, root, *, >, *, allow\n"
		s.setPolicy(policy)
		if err := referencePolicy.Load("test", []byte(policy)); err != nil {
			t.Fatal(err)
		}
		ann, err := referencePolicy.NewSession("ann", nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		targetDestinations := make([]string, 1+r.IntN(3))
		wantAllowed := true
		for i := range targetDestinations {
			targetDestinations[i] = destinations[r.IntN(len(destinations))]
			for _, permission := range requiredPermissions[targetDestinations[i]] {
				wantAllowed = wantAllowed && ann.Allowed(authz.Write, permission[0], permission[1])
			}
		}
		c := s.loginAs("ann")
		c.SendCommand("SEND", "destination", strings.Join(targetDestinations, ","), "receipt", "asked", "body", "/topic/a /topic/c", "mark", "x")
		errorText, _ := readReceiptOrError(t, c)
		if (errorText == "") != wantAllowed {
			t.Fatalf("SEND to %q: got %q, want allowed %t by\n%s", targetDestinations, errorText, wantAllowed, policy)
		}
		if errorText != "" && !slices.ContainsFunc(append(targetDestinations, strings.Join(targetDestinations, ",")), func(namedDestination string) bool {
			return errorText == "access denied, no permission to write "+namedDestination
		}) {
			t.Errorf("SEND to %q: the error reveals a destination that the client did not name: %q", targetDestinations, errorText)
		}
		_ = c.Close()
		if got := countMarkedMessages(t, nc, catchAllSub); (got > 0) != wantAllowed {
			t.Fatalf("SEND to %q: %d messages were sent, want some %t", targetDestinations, got, wantAllowed)
		}
		sendCountByAllowed[wantAllowed]++
	}
	if sendCountByAllowed[true] < 10 || sendCountByAllowed[false] < 10 {
		t.Errorf("got %v, want ten of each", sendCountByAllowed)
	}
}

// countMarkedMessages drains a native subscription and counts the messages that have a "mark" header.
func countMarkedMessages(t *testing.T, nc *nats.Conn, sub *nats.Subscription) (n int) {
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

// TestCommitRechecksExchangePermission checks that the server repeats the permission check for an exchange at COMMIT.
// This also applies to an exchange that only forwards messages to other destinations.
func TestCommitRechecksExchangePermission(t *testing.T) {
	t.Parallel()
	const allowAllPolicy = "p, ann, *, >, *, allow\n"
	s := startPolicyServer(t, allowAllPolicy, configureExchanges)
	for _, name := range []string{"pair", "one", "program"} {
		s.setPolicy(allowAllPolicy)
		c, destination := s.loginAs("ann"), "/exchange/"+name+"/x"
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendWithReceipt("SEND", "destination", destination, "transaction", "t", "body", "/topic/a")
		s.setPolicy(allowAllPolicy + "p, ann, events, stomp.exchange." + name + ".>, write, deny\n")
		c.SendCommand("COMMIT", "transaction", "t", "receipt", "r")
		c.ExpectDenied("write", destination)
	}
}

// TestEveryRoutingHopIsAuthorized checks that a SEND fails if the policy or the Allow hook denies any single
// destination on its route.
func TestEveryRoutingHopIsAuthorized(t *testing.T) {
	t.Parallel()
	const allowAll = "p, *, *, >, *, allow\n"
	s := startPolicyServer(t, allowAll, func(cfg *connector.Config) {
		configureExchanges(cfg)
		cfg.Hooks.Allow = func(_ context.Context, s *connector.Session, a connector.Access) error {
			if s.User().Name == "not "+a.Destination {
				return connector.Refuse("not there")
			}
			return nil
		}
	})
	expectRejected := func(login, destination, wantError string) {
		t.Helper()
		c := s.loginAs(login)
		c.SendCommand("SEND", "destination", destination, "receipt", "r", "body", "/topic/a /topic/c")
		c.ExpectError(wantError)
	}
	for _, deniedHop := range []string{"/exchange/front/x", "/exchange/one/x", "/exchange/program/x", "/queue/q", "/topic/c", "/user/b"} {
		expectRejected("not "+deniedHop, "/exchange/front/x, /user/b", "not there")
	}
	for destination, required := range requiredPermissions {
		for _, permission := range required {
			s.setPolicy(allowAll + fmt.Sprintf("p, ann, %s, %s, write, deny\n", permission[0], permission[1]))
			expectRejected("ann", destination, "no permission to write "+destination)
		}
	}
}
