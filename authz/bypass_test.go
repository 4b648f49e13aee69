package authz_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// The tests in this file try known ways to bypass authorization. They cover only the destination parser and the policy.
// Tests in the packages connector and bridge check that every code path asks a Session for permission.

// authorize parses a destination as SEND and SUBSCRIBE do and checks the permission for the resulting route.
func authorize(r *router.Router, s *authz.Session, a authz.Action, destination string) (allowed bool, err error) {
	use := router.Send
	if a == authz.Read {
		use = router.Subscribe
	}
	route, err := r.Parse(destination, use)
	if err != nil {
		return false, err
	}
	return s.Allowed(a, route.Pattern.String(), route.Channel), nil
}

func newRouter(t testing.TB) *router.Router {
	t.Helper()
	r, err := router.New(config.DefaultDestinations())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// checkAccess checks that action a has the outcome want for each destination. want is "allowed" or "denied" for a
// decision of the policy, or "refused" if the destination must fail to parse.
func checkAccess(t *testing.T, s *authz.Session, a authz.Action, want string, destinations ...string) {
	t.Helper()
	r := newRouter(t)
	for _, d := range destinations {
		allowed, err := authorize(r, s, a, d)
		got := map[bool]string{true: "allowed", false: "denied"}[allowed]
		if err != nil {
			got = "refused"
		}
		if got != want {
			t.Errorf("%v %q by %q: got %s (%v), want %s", a, d, s.Explain(a, "events", "a").Subjects, got, err, want)
		}
	}
}

func TestDenyByDefault(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, alice, events, a, read, allow"), "alice")
	checkAccess(t, s, authz.Read, "allowed", "/topic/a")
	checkAccess(t, s, authz.Read, "denied", "/topic/b", "/queue/a", "/topic-store/a", "/topic/a/b")
	checkAccess(t, s, authz.Write, "denied", "/topic/a")
	for _, unknown := range []authz.Action{0, authz.Write + 1, 255} {
		if s.Allowed(unknown, "events", "a") {
			t.Errorf("action %d: got allowed, want denied", unknown)
		}
	}

	a, err := authz.New(authz.Config{})
	if err != nil {
		t.Fatal(err)
	}
	checkAccess(t, newSession(t, a, "alice"), authz.Read, "denied", "/topic/a")
	if err := a.Load("empty", nil); err == nil {
		t.Error("empty policy: got no error, want one")
	}
	if err := authz.NewPolicyFile(a, filepath.Join(t.TempDir(), "missing.csv")).Reload(); err == nil {
		t.Error("missing file: got no error, want one")
	}
	checkAccess(t, newSession(t, a, "alice"), authz.Read, "denied", "/topic/a")
}

func TestCaseAndPrefixAliases(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, alice, *, ok.>, *, allow\np, alice, events, ok.secret, *, deny\np, alice, queues, ok.secret, *, deny"), "alice")
	for _, a := range []authz.Action{authz.Read, authz.Write} {
		checkAccess(t, s, a, "allowed", "/topic/ok/a", "/events/ok/a", "topic/ok.a", "/queue/ok/a", "/queues/ok/a", "/store/ok/secret", "/topic/ok/SECRET")
		checkAccess(t, s, a, "denied", "/topic/ok/secret", "/events/ok/secret", "topic/ok.secret", "events/ok.secret", "/queue/ok/secret",
			"/queues/ok.secret", "queue/ok/secret", "/topic/OK/secret")
		// A misspelled prefix such as /TOPIC/ is parsed as the first token of the channel. The resulting channel,
		// "TOPIC.ok.a", matches no allow rule and is denied.
		checkAccess(t, s, a, "denied", "/TOPIC/ok/a", "/Topic/ok/a", "/topic_store/ok/a")
		checkAccess(t, s, a, "refused", "/Queue/ok/a", "/QUEUES/ok/a")
	}
}

func TestPathTraversal(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, alice, events, a.>, *, allow\np, alice, events, a.secret, *, deny"), "alice")
	checkAccess(t, s, authz.Write, "allowed", "/topic/a/b", "/topic/a.b", "topic/a.b")
	checkAccess(t, s, authz.Write, "denied", "/topic/a/secret", "/topic/a.secret", "events/a.secret", "a/secret", "a.secret", "/a.secret")
	checkAccess(t, s, authz.Write, "refused", "/topic/a/../secret", "/topic/./a", "/topic/a/.", "//topic/a", "//topic", "/topic//a", "/topic/a/",
		"/topic/a//secret", "/topic/", "/topic", "/", "")
	// An extra dot adds an empty token. The result is a different channel with a different NATS subject.
	checkAccess(t, s, authz.Write, "allowed", "/topic/a..secret", "/topic/a.secret.")
	checkAccess(t, s, authz.Write, "denied", "/topic/.a.secret")
}

func TestEncodedDestinations(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, alice, events, a.>, *, allow\np, alice, events, a.secret, *, deny\np, alice, events, a.gr\u00f6\u00dfe, *, deny"), "alice")
	// These destinations only look like the ones that the policy denies. The parser does not decode or normalize them,
	// so they name different channels with different NATS subjects. The deny rules therefore do not apply.
	checkAccess(t, s, authz.Write, "allowed", "/topic/a/%73ecret", "/topic/a/%2573ecret", "/topic/a/s\u0435cret", "/topic/a/secret\u200b", "/topic/a/gro\u0308\u00dfe")
	checkAccess(t, s, authz.Write, "denied", "/topic/a/secret", "/topic/a/gr\u00f6\u00dfe", "/topic%2fa/b", "/%74opic/a/b")
	checkAccess(t, s, authz.Write, "refused", "/topic/a/b\x00", "/topic/a/\xc0\xaf", "/topic/a/\xff", "/topic/a/b\r", "/topic/a/b\n", "/topic/a\tb", "/topic/a/ b", "/topic/a/b\x7f", "/topic/a/\u0085b")
}

func TestConfusableIdentities(t *testing.T) {
	a := newAuthorizer(t, "p, role:admin, *, >, *, allow\np, alice, events, a, *, allow\np, *, events, public, read, allow")
	for _, identity := range []string{"role:admin", "role:", "role:x", "*", "a\x00b", "a\r\nb", "\xff", strings.Repeat("a", 257)} {
		if s, err := a.NewSession(identity, nil, nil); s != nil || !errors.Is(err, authz.ErrIdentityRefused) {
			t.Errorf("%q: got %v, %v, want ErrIdentityRefused", identity, s, err)
		}
	}
	// These identities are valid, but must not gain the permissions of another user or role.
	for _, identity := range []string{"alice$$events", "alice$$/topic/a", "", "ROLE:admin", "admin", "Alice", "alice ", "{sub}", ">", "a*", strings.Repeat("a", 256)} {
		s := newSession(t, a, identity)
		checkAccess(t, s, authz.Read, "allowed", "/topic/public")
		checkAccess(t, s, authz.Write, "denied", "/topic/a", "/topic/public", "/queue/a")
	}
	// Casbin's own cache joins the fields of a request with "$$" to form a key. A cache like that could mistake the
	// identity "alice$$events" for "alice". Our cache must keep the two apart.
	aliceSession, lookalikeSession := newSession(t, a, "alice"), newSession(t, a, "alice$$events")
	checkAccess(t, aliceSession, authz.Write, "allowed", "/topic/a")
	checkAccess(t, lookalikeSession, authz.Write, "denied", "/topic/a")
	// A login role must not gain the permissions of a user with the same name, or of a role with a similar name.
	for _, role := range []string{"alice", "*", "", "role:admin", "Admin"} {
		checkAccess(t, newSession(t, a, "bob", role), authz.Write, "denied", "/topic/a", "/queue/a")
	}
	checkAccess(t, newSession(t, a, "bob", "admin"), authz.Write, "allowed", "/topic/a", "/queue/a")
}

func TestIdentityPlaceholder(t *testing.T) {
	a := newAuthorizer(t, "p, *, queues, user.{sub}.>, *, allow\np, *, queues, user.{sub}, *, allow")
	checkAccess(t, newSession(t, a, "alice"), authz.Write, "allowed", "/queue/user/alice", "/queue/user.alice/inbox")
	checkAccess(t, newSession(t, a, "alice"), authz.Write, "denied", "/queue/user/bob", "/queue/user/{sub}", "/queue/user", "/queue/user/alice2/inbox")
	checkAccess(t, newSession(t, a, "Ann Lee"), authz.Write, "allowed", "/queue/user/Ann Lee", " /queue/user.Ann Lee/in box ")
	checkAccess(t, newSession(t, a, "Ann Lee"), authz.Write, "denied", "/queue/user/Ann", "/queue/user/Ann%20Lee", "/queue/user/Ann  Lee")
	checkAccess(t, newSession(t, a, "Ann%20Lee"), authz.Write, "denied", "/queue/user/Ann Lee")
	for _, identity := range []string{"a.b", "*a", ">", "**", "a*", "a/b", "a b ", " a", "a,b", ""} {
		s := newSession(t, a, identity)
		for _, channel := range []string{"user." + identity, "user.a.b", "user.alice", "user.*", "user.>", "user.a.b.c", "user.>.x"} {
			for _, action := range []authz.Action{authz.Read, authz.Write} {
				if s.Allowed(action, "queues", channel) {
					t.Errorf("%q: %v %s: got allowed, want denied", identity, action, channel)
				}
			}
		}
	}

	authorizer := newAuthorizer(t, "p, *, *, >, *, allow\np, role:staff, events, log.{sub}, *, deny\ng, a.b, role:staff")
	checkAccess(t, newSession(t, authorizer, "a.b"), authz.Read, "denied", "/topic/log.a~2Eb", "/topic/log.*")
	checkAccess(t, newSession(t, authorizer, "a.b"), authz.Read, "allowed", "/topic/x", "/topic/log.a")
	checkAccess(t, newSession(t, authorizer, "", "staff"), authz.Read, "denied", "/topic/log.alice")
	checkAccess(t, newSession(t, authorizer, "", "staff"), authz.Read, "allowed", "/topic/x")
	checkAccess(t, newSession(t, authorizer, "alice", "staff"), authz.Read, "denied", "/topic/log/alice", "/topic/log/*", "/topic/>")
	checkAccess(t, newSession(t, authorizer, "alice", "staff"), authz.Read, "allowed", "/topic/log/bob", "/topic/log")
	checkAccess(t, newSession(t, authorizer, "c.d"), authz.Read, "allowed", "/topic/log/alice")
}

func TestIdentityPlaceholderNamesExchange(t *testing.T) {
	a := newAuthorizer(t, "p, *, events, stomp.exchange.{sub}.>, read, allow\np, *, events, >, write, allow\np, *, events, stomp.exchange.{sub}.>, write, deny")
	for identity, name := range map[string]string{"ann": "ann", "ann@example.com": "ann@example~2Ecom", "auth0|1": "auth0|1", "a é": "a é"} {
		s := newSession(t, a, identity)
		checkAccess(t, s, authz.Read, "allowed", "/exchange/"+name+"/key")
		checkAccess(t, s, authz.Write, "denied", "/exchange/"+name+"/key")
		checkAccess(t, s, authz.Read, "denied", "/exchange/%61nn/key", "/exchange/*/key", "/exchange/>/key")
		checkAccess(t, s, authz.Write, "allowed", "/exchange/bob/key", "/exchange/*/key")
	}
}

// TestRegexpSyntaxIsLiteral checks that regular expression and glob syntax in a rule is rejected, or text in literal().
func TestRegexpSyntaxIsLiteral(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, alice, events, literal(orders.[a-z]+), *, allow\np, alice, events, literal(x(y|z)), *, allow\np, alice, queues, orders, *, allow"), "alice")
	checkAccess(t, s, authz.Write, "allowed", "/topic/orders/[a-z]+", "/topic/x(y|z)", "/queue/orders")
	checkAccess(t, s, authz.Write, "denied", "/topic/orders/a", "/topic/xy", "/queue/orders-secret", "/queue/x/queue/orders", "/queue/orders/a")
	a := newAuthorizer(t, "p, alice, events, a, *, allow")
	for _, channel := range []string{"orders.a*", "^orders$.*x", "orders*", "a?", "{a,b}"} {
		if err := a.Load("p.csv", []byte("p, alice, events, "+channel+", *, allow")); err == nil {
			t.Errorf("channel %s: got no error, want one", channel)
		}
	}
}

func TestWildcardSubscriptions(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, alice, events, a.>, read, allow\np, alice, events, b.c, read, allow\np, alice, events, a.secret.>, read, deny"), "alice")
	checkAccess(t, s, authz.Read, "allowed", "/topic/a/b", "/topic/a/b/*", "/topic/a/b/**", "/topic/a/secret", "/topic/a/*")
	checkAccess(t, s, authz.Read, "denied", "/topic/a/>", "/topic/a/#", "/topic/a/secret/x", "/topic/a/*/x", "/topic/>", "/topic/*/secret/x", "/topic/*",
		"/topic/b/*", "/topic/*/b", "/topic/a/secret/*", "/events/a.**")
	// A single allow rule must cover the whole wildcard subscription. The rules for "*" and "*.>" together match every
	// channel, but a subscription to ">" is still denied.
	twoRuleSession := newSession(t, newAuthorizer(t, "p, alice, events, *, read, allow\np, alice, events, *.>, read, allow"), "alice")
	checkAccess(t, twoRuleSession, authz.Read, "allowed", "/topic/*", "/topic/*/>")
	checkAccess(t, twoRuleSession, authz.Read, "denied", "/topic/>")
}

// TestStoredReadsNeedReadPermission checks the read permission on stored topics and queues. Replay, browsing and
// resuming a durable subscription need the same permission as a live subscription.
func TestStoredReadsNeedReadPermission(t *testing.T) {
	a := newAuthorizer(t, "p, alice, events_store, a.>, read, allow\np, alice, queues, q, read, allow")
	s := newSession(t, a, "alice")
	checkAccess(t, s, authz.Read, "allowed", "/topic-store/a/b", "/queue/q")
	checkAccess(t, s, authz.Read, "denied", "/topic/a/b", "/queue/dlq/q", "/topic-store/>")
	mustLoad(t, a, "p, alice, queues, q, read, allow")
	checkAccess(t, s, authz.Read, "denied", "/topic-store/a/b")
	checkAccess(t, s, authz.Read, "allowed", "/queue/q")
}

// TestGroupsDoNotBypassDeny checks that a deny rule also blocks a subscription that joins a consumer group. The group
// name is not part of the channel, so the decision is the same as for a subscription without a group.
func TestGroupsDoNotBypassDeny(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, *, *, >, *, allow\np, alice, queues, jobs, read, deny\np, alice, events, jobs, read, deny"), "alice")
	checkAccess(t, s, authz.Read, "denied", "/queue/jobs", "/topic/jobs", "/queues/jobs")
}

// TestRecheckAtCommit checks that a write allowed at SEND is denied at COMMIT if the policy has changed in between.
func TestRecheckAtCommit(t *testing.T) {
	a := newAuthorizer(t, "p, alice, queues, q, write, allow")
	s := newSession(t, a, "alice")
	checkAccess(t, s, authz.Write, "allowed", "/queue/q")
	mustLoad(t, a, "p, alice, queues, other, write, allow")
	checkAccess(t, s, authz.Write, "denied", "/queue/q")
}

// TestEquivalentSessions checks that permissions depend only on the identity and the set of applicable roles.
func TestEquivalentSessions(t *testing.T) {
	a := newAuthorizer(t, "p, alice, events, a, write, allow\np, role:x, queries, stock, write, allow")
	for _, s := range []*authz.Session{newSession(t, a, "alice", "x"), newSession(t, a, "alice", "x", "x"), newSession(t, a, "alice", "y", "x")} {
		checkAccess(t, s, authz.Write, "allowed", "/topic/a", "/query/stock", "/queries/stock")
		checkAccess(t, s, authz.Write, "denied", "/command/stock", "/queue/a")
		checkAccess(t, s, authz.Read, "denied", "/topic/a", "/query/stock")
	}
}

func TestReservedSubjects(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, *, *, >, *, allow"), "alice")
	for _, name := range []string{"$JS.API.>", "$JS/API/STREAM/DELETE/Q", "$JS.ACK.x", "$SYS.REQ", "$KV.natstomp_locks.p", "$O.x", "$SRV.PING", "$G.x", "_INBOX.x", "_R_.x", "_natstomp.due.Q", "stomp.queue.a", "stomp"} {
		for _, prefix := range []string{"/topic/", "/events/", "topic/", "/"} {
			checkAccess(t, s, authz.Read, "refused", prefix+name)
			checkAccess(t, s, authz.Write, "refused", prefix+name)
		}
	}
	// A name such as $JS is reserved only as the first token of a NATS subject. These destinations put it later in the
	// subject, so they are allowed.
	checkAccess(t, s, authz.Write, "allowed", "/queue/$JS/API/x", "/topic/a/$JS", "$JS.API.x")
}

func TestControlCharacters(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, *, *, >, *, allow"), "alice")
	for _, c := range []string{"\r", "\n", "\r\nPUB x 1\r\n", "\t", "\x00", "\x1b", "\x7f"} {
		checkAccess(t, s, authz.Write, "refused", "/topic/a"+c, "/topic/a"+c+"b", "/queue/"+c+"a", c+"/topic/a")
		if s.Allowed(authz.Write, "events", "a"+c) {
			t.Errorf("channel with %q: got allowed, want denied", c)
		}
	}
}

func TestDestinationLimits(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, *, *, >, *, allow"), "alice")
	checkAccess(t, s, authz.Write, "refused", "/topic/*", "/topic/a/>", "/queue/#", "/topic/a*", "/topic/"+strings.Repeat("a", 506), "/topic/"+strings.Repeat("a/", 32)+"a")
	checkAccess(t, s, authz.Write, "allowed", "/topic/"+strings.Repeat("a", 505), "/topic/"+strings.Repeat("a/", 31)+"a")
	checkAccess(t, s, authz.Read, "refused", "/queue/dlq/*", "/command/>", "/topic/>/a")
}

// TestReplyDestinations checks that reply destinations have no NATS subject and cannot be allowed by a policy.
func TestReplyDestinations(t *testing.T) {
	r := newRouter(t)
	s := newSession(t, newAuthorizer(t, "p, *, *, >, *, allow"), "alice")
	for _, d := range []string{"/reply/x", "/temp-queue/x", "/temp-topic/x", "/reply/_INBOX.x"} {
		route, err := r.Parse(d, router.Subscribe)
		if err != nil || route.Subject != "" {
			t.Errorf("%s: got %+v, %v, want a route without subject", d, route, err)
		}
		checkAccess(t, s, authz.Read, "denied", d)
	}
	checkAccess(t, s, authz.Write, "refused", "/topic/_INBOX/x", "/_INBOX.x")
}

// TestInboxesAreReserved checks that the NATS subjects for replies are reserved, so that clients cannot subscribe to
// them. A test in package bridge checks that those subjects cannot be guessed.
func TestInboxesAreReserved(t *testing.T) {
	r := newRouter(t)
	for _, subject := range []string{"_INBOX.abc.1", "_natstomp.reply.x", "$SYS.x", "stomp.query.x"} {
		if !r.IsReserved(subject) {
			t.Errorf("%s: got visible to wildcard subscriptions, want reserved", subject)
		}
	}
}
