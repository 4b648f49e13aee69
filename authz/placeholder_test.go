package authz_test

import (
	"testing"

	"github.com/natstomp/natstomp/authz"
)

func newSessionWithClaims(t *testing.T, a *authz.Authorizer, identity string, claims authz.ClaimMap) *authz.Session {
	t.Helper()
	s, err := a.NewSession(identity, nil, claims)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestClaimAllows(t *testing.T) {
	a := newAuthorizer(t, "p, *, events, orders.{claim:orders}.>, read, allow\np, *, queues, {Claim:https://example.com/shop}.{SUB}, read, allow\n"+
		"p, *, events, stomp.exchange.{claim:orders}.>, read, allow")
	s := newSessionWithClaims(t, a, "carl", authz.ClaimMap{"orders": {"17", "a.b", "*", ">", "é"}, "https://example.com/shop": {"north", "dlq", "@x"}})
	checkAccess(t, s, authz.Read, "allowed", "/topic/orders.17.x", "/topic/orders/17/>", "/topic/orders.a~2Eb.x", "/topic/orders.~2A.x",
		"/queue/north.carl", "/queue/~40x.carl", "/exchange/é/key")
	checkAccess(t, s, authz.Read, "denied", "/topic/orders.18.x", "/topic/orders.*.x", "/topic/orders.>", "/topic/orders.a.b.x",
		"/topic/orders.{claim:orders}.x", "/topic/orders.north.x", "/queue/north.ann", "/queue/dlq.carl", "/exchange/18/key")
	for _, claims := range []authz.ClaimMap{nil, {"orders": nil}, {"Orders": {"17"}}, {"orders": {"17", ""}}} {
		checkAccess(t, newSessionWithClaims(t, a, "carl", claims), authz.Read, "denied", "/topic/orders.17.x", "/topic/orders.%00.x")
	}
	e := newSession(t, a, "carl").Explain(authz.Read, "events", "orders.17.x")
	if want := "uses the claim orders, which the client does not have"; e.OtherRules[0].Reason != want {
		t.Errorf("got %q, want %q", e.OtherRules[0].Reason, want)
	}
}

func TestClaimDenies(t *testing.T) {
	a := newAuthorizer(t, "p, *, *, >, *, allow")
	listed := newSessionWithClaims(t, a, "carl", authz.ClaimMap{"blocked": {"17", "18"}})
	mustLoad(t, a, "p, *, *, >, *, allow\np, *, *, orders.{claim:blocked}, *, deny") // A reload can name a new claim.
	checkAccess(t, listed, authz.Read, "denied", "/topic/orders.17", "/topic/orders.18", "/topic/orders.*", "/queue/dlq.orders.17")
	checkAccess(t, listed, authz.Read, "allowed", "/topic/orders.19")
	checkAccess(t, newSessionWithClaims(t, a, "carl", authz.ClaimMap{"blocked": nil}), authz.Read, "allowed", "/topic/orders.17", "/topic/orders.*")
	missing := newSession(t, a, "carl")
	checkAccess(t, missing, authz.Read, "denied", "/topic/orders.17", "/topic/orders.19")
	checkAccess(t, missing, authz.Read, "allowed", "/topic/news")
}

func TestEncodedChannel(t *testing.T) {
	a := newAuthorizer(t, "p, *, events, @*.user.{sub}.>, read, allow\np, *, events, {claim:c}.{sub}, read, allow")
	s := newSessionWithClaims(t, a, "ann@example.com", authz.ClaimMap{"c": {"a/b", "a/b/c"}})
	for channel, want := range map[string]string{
		"user.ann@example.com.news":       "user.ann@example~2Ecom.news",
		"@shop.user.ann@example.com.news": "user.ann@example~2Ecom.news",
		"a.b.c.ann@example.com":           "a~2Fb~2Fc.ann@example~2Ecom",
		"user.bob@example.com.news":       "",
		"other.ann@example.com":           "",
	} {
		if got := s.EncodedChannel(authz.Read, "events", channel); got != want {
			t.Errorf("%s: got %q, want %q", channel, got, want)
		}
	}
}
