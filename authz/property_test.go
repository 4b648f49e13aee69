package authz_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// destinationFragments are the building blocks of random destinations. They are chosen so that many destinations look
// alike or contain special characters.
var destinationFragments = []string{
	"/", "/", "/", ".", ".", "a", "b", "secret", "secret", "SECRET", "ok", "ok", "Ok", "*", ">", "#", "**", "..", "//", "%2e", "\u00f6", "o\u0308",
	"\u200b", "\xff", "\x00", "\r\n", " ", "%20", "$JS", "_INBOX", "stomp", "queue", "topic", "{sub}", "alice", ",", "?",
}

var destinationPrefixes = []string{
	"/topic/", "/topic/", "/events/", "topic/", "/TOPIC/", "/topic.", "/queue/", "/queues/", "queue/", "/Queue/", "/topic-store/", "/store/",
	"/events-store/", "/command/", "/commands/", "/query/", "/queries/", "", "/", "//topic/", "/topic//", "/reply/", "/topic_store/", "/exchange/amq.topic/", "/exchange/amq.direct/",
}

// TestDecisionMatchesNATSSubject checks that a destination cannot be authorized as one channel but published to
// another. It generates random destinations and authorizes each one twice: from its parsed route, and independently
// from its NATS subject. The two decisions must be equal.
func TestDecisionMatchesNATSSubject(t *testing.T) {
	destinationCount := tier.Pick(20_000, 1_000_000)
	rules := []authz.Rule{
		{Subject: "*", Resource: "*", Channel: "ok.>", Action: "*", Effect: "allow"},
		{Subject: "alice", Resource: "*", Channel: "*", Action: "*", Effect: "allow"},
		{Subject: "alice", Resource: "events", Channel: "*.alice", Action: "*", Effect: "allow"},
		{Subject: "*", Resource: "*", Channel: "ok.secret", Action: "*", Effect: "deny"},
		{Subject: "*", Resource: "*", Channel: "secret", Action: "*", Effect: "deny"},
		{Subject: "*", Resource: "queues", Channel: "ok.*.secret", Action: "*", Effect: "deny"},
	}
	var policy strings.Builder
	for _, r := range rules {
		policy.WriteString(strings.Replace(r.String(), "*.alice", "*.{sub}", 1) + "\n")
	}
	s := newSession(t, newAuthorizer(t, policy.String()), "alice")
	r := newRouter(t)
	resourceByPrefix := map[string]string{"stomp.store.": "events_store", "stomp.queue.": "queues", "stomp.command.": "commands", "stomp.query.": "queries"}
	routeBySubject := make(map[string]router.Route) // Used to detect two different routes with the same NATS subject.
	random := rand.New(rand.NewPCG(3, 6))
	var parsedCount, allowedCount, deniedCount int
	for range destinationCount {
		var b strings.Builder
		b.WriteString(destinationPrefixes[random.IntN(len(destinationPrefixes))])
		for range 1 + random.IntN(6) {
			b.WriteString(destinationFragments[random.IntN(len(destinationFragments))])
		}
		destination := b.String()
		use, action := router.Use(random.IntN(2)), authz.Write
		if use == router.Subscribe {
			action = authz.Read
		}
		route, err := r.Parse(destination, use)
		if err != nil || route.Subject == "" {
			continue
		}
		parsedCount++
		got := s.Allowed(action, route.Pattern.String(), route.Channel)
		resource, channel := "events", route.Subject
		for prefix, name := range resourceByPrefix {
			if rest, ok := strings.CutPrefix(route.Subject, prefix); ok {
				resource, channel = name, rest
			}
		}
		if want := referenceDecision(rules, resource, channel); got != want {
			t.Fatalf("%q is subject %q: got %t, want %t", destination, route.Subject, got, want)
		}
		if got {
			allowedCount++
		} else {
			deniedCount++
		}
		subjectRoute := router.Route{Pattern: route.Pattern, Channel: route.Channel}
		if other, seen := routeBySubject[route.Subject]; seen && other != subjectRoute {
			t.Fatalf("subject %q: got %+v and %+v, want one owner", route.Subject, other, subjectRoute)
		}
		if len(routeBySubject) < 100_000 {
			routeBySubject[route.Subject] = subjectRoute
		}
	}
	t.Logf("%d destinations, %d parsed, %d allowed, %d denied", destinationCount, parsedCount, allowedCount, deniedCount)
	if min(allowedCount, deniedCount) < destinationCount/100 {
		t.Errorf("got %d allowed and %d denied, want a hundredth of %d each", allowedCount, deniedCount, destinationCount)
	}
}

// referenceDecision reports whether rules allow access to a channel. It is a simple implementation that shares no code
// with package authz.
func referenceDecision(rules []authz.Rule, resource, channel string) bool {
	allowed := false
	for _, r := range rules {
		if r.Resource != "*" && r.Resource != resource {
			continue
		}
		p, c := strings.Split(r.Channel, "."), strings.Split(channel, ".")
		if r.Effect == "deny" && tokensOverlap(p, c) {
			return false
		}
		allowed = allowed || r.Effect == "allow" && tokensCover(p, c)
	}
	return allowed
}

func tokensCover(pattern, channel []string) bool {
	switch {
	case len(pattern) == 0 || len(channel) == 0:
		return len(pattern) == len(channel)
	case pattern[0] == ">":
		return true
	case channel[0] == ">" || pattern[0] != "*" && pattern[0] != channel[0]:
		return false
	}
	return tokensCover(pattern[1:], channel[1:])
}

func tokensOverlap(pattern, channel []string) bool {
	switch {
	case len(pattern) == 0 || len(channel) == 0:
		return len(pattern) == len(channel)
	case pattern[0] == ">" || channel[0] == ">":
		return true
	case pattern[0] != "*" && channel[0] != "*" && pattern[0] != channel[0]:
		return false
	}
	return tokensOverlap(pattern[1:], channel[1:])
}
