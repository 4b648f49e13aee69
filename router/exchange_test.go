package router_test

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestMatchesKey compares MatchesKey with an equivalent regular expression for random patterns and keys.
func TestMatchesKey(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	randomKey := func(tokens ...string) string {
		pickedTokens := make([]string, 1+r.IntN(5))
		for i := range pickedTokens {
			pickedTokens[i] = tokens[r.IntN(len(tokens))]
		}
		return strings.Join(pickedTokens, ".")
	}
	matchCount := 0
	iterations := tier.Pick(5_000, 20_000)
	for range iterations {
		pattern, key := randomKey("a", "b", "*", "#"), randomKey("a", "b")
		expression := "." + strings.ReplaceAll(strings.ReplaceAll("."+pattern, ".*", `\.[^.]+`), ".#", `(\.[^.]+)*`) + "$"
		expression = "^" + strings.TrimPrefix(strings.ReplaceAll(strings.ReplaceAll(expression, ".a", `\.a`), ".b", `\.b`), ".")
		want := regexp.MustCompile(expression).MatchString("." + key)
		if got := router.MatchesKey(pattern, key); got != want {
			t.Fatalf("%s and %s: got %t, want %t (%s)", pattern, key, got, want, expression)
		}
		if want {
			matchCount++
		}
	}
	if matchCount < iterations/20 {
		t.Errorf("only %d matched", matchCount)
	}
}

func TestExchangeRoutes(t *testing.T) {
	r := newRouter(t, nil)
	route, err := r.Parse("/exchange/my logs/a.#.z", router.Subscribe)
	if err != nil {
		t.Fatal(err)
	}
	for subject, want := range map[string]string{
		"stomp.exchange.my%20logs.a.z": "/exchange/my logs/a.z", "stomp.exchange.my%20logs.a.b.z": "/exchange/my logs/a.b.z",
		"stomp.exchange.my%20logs.a.b": "", "stomp.queue.a": "",
	} {
		if got, ok := r.DeliveryDestination(route, subject, false); got != want || ok != (want != "") {
			t.Errorf("%s: got %q, %t, want %q", subject, got, ok, want)
		}
	}
	if _, ok := r.ParentRoute(route); ok {
		t.Error("a route with a filter has a parent route, want none")
	}
	for pattern, want := range map[string]string{"a.#": "stomp.exchange.logs.a", "#": "", "a.*.#": "stomp.exchange.logs.a.*"} {
		route, err := r.Parse("/exchange/logs/"+pattern, router.Subscribe)
		if err != nil {
			t.Fatal(err)
		}
		if parent, ok := r.ParentRoute(route); ok != (want != "") || ok && parent.Subject != want {
			t.Errorf("%s: got %+v, %t", pattern, parent, ok)
		}
	}
	sendRoute, err := r.Parse("/exchange/my.logs/a/b", router.Send)
	if name, key, ok := router.ExchangeOf(sendRoute); err != nil || name != "my.logs" || key != "a.b" || !ok {
		t.Errorf("got %q, %q, %t, %v", name, key, ok, err)
	}
	if _, _, ok := router.ExchangeOf(router.Route{Pattern: router.Queues, Channel: "stomp.exchange.a.b"}); ok {
		t.Error("ExchangeOf accepted a queue route")
	}
}

// TestExchangeSubjectLength checks that the escaped spaces of a routing key count toward the limit on subjects.
func TestExchangeSubjectLength(t *testing.T) {
	r, err := router.New(config.DefaultDestinations())
	if err != nil {
		t.Fatal(err)
	}
	longest := "/exchange/x/a" + strings.Repeat(" ", 335) + "a"
	for _, use := range []router.Use{router.Send, router.Subscribe} {
		if route, err := r.Parse(longest, use); err != nil || len(route.Subject) != 1_024 {
			t.Errorf("got a subject of %d bytes (%v), want 1024", len(route.Subject), err)
		}
		if _, err := r.Parse(longest+"a", use); err == nil || !strings.Contains(err.Error(), "longer than 1024 bytes") {
			t.Errorf("got %v, want an error about the length", err)
		}
	}
}
