package router_test

import (
	"errors"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// subjectPrefixes returns the NATS subject prefix for each kind of destination in c.
func subjectPrefixes(c config.Destinations) map[router.Pattern]string {
	return map[router.Pattern]string{
		router.Events: c.Subjects.Topic, router.Store: c.Subjects.Store, router.Queues: c.Subjects.Queue,
		router.Commands: c.Subjects.Command, router.Queries: c.Subjects.Query,
	}
}

var (
	escapedSpacePattern  = regexp.MustCompile("%((?:25)*20)")
	escapedSyntaxPattern = regexp.MustCompile("%25((?:25)*(?:2F|2C|3F))")
	subjectReplacer      = strings.NewReplacer(" ", "%20", "%2F", "/", "%2C", ",", "%3F", "?")
)

// referenceEscape converts channel for use in a NATS subject, independently of the code under test.
func referenceEscape(channel string) string {
	return escapedSyntaxPattern.ReplaceAllString(subjectReplacer.Replace(escapedSpacePattern.ReplaceAllString(channel, "%25$1")), "%$1")
}

// checkParse parses destination and checks the invariants that hold for any input. It returns the route and whether
// parsing succeeded.
func checkParse(t *testing.T, r *router.Router, c config.Destinations, destination string, use router.Use) (router.Route, bool) {
	t.Helper()
	route, err := r.Parse(destination, use)
	if err != nil {
		checkRejection(t, destination, route, err)
		return route, false
	}
	fail := func(want string) {
		t.Helper()
		t.Fatalf("Parse(%q, %v): got %+v, want %s", destination, use, route, want)
	}
	// The limits for a dead-letter queue apply to the name of its source.
	name, maxSubjectLength, length := route.Channel, 1024, len(destination)
	if source, ok := strings.CutPrefix(name, "dlq."); ok && route.Pattern == router.Queues {
		name, maxSubjectLength, length = source, 2052, len(source)
	}
	if length > 512 || !utf8.ValidString(destination) {
		fail("an error")
	}
	prefix, hasSubject := subjectPrefixes(c)[route.Pattern]
	path := strings.Trim(destination, " /") + "/"
	isExchange := strings.Contains(destination, "/") && strings.HasPrefix(path, "exchange/") && !strings.HasPrefix(path, "exchange/amq.topic/")
	if isExchange {
		prefix = "" // The subject of an exchange does not start with the subject prefix for topics.
	}
	switch {
	case hasSubject && route.Subject != prefix+referenceEscape(route.Channel):
		fail("the subject to be prefix and channel")
	case !hasSubject && route.Subject != "":
		fail("no subject")
	case len(route.Subject) > maxSubjectLength:
		fail("a shorter subject")
	case strings.ContainsFunc(route.Channel, func(c rune) bool { return c == '/' || unicode.IsControl(c) }):
		fail("no slash or control character")
	case strings.Contains(route.Subject, " "):
		fail("no space in the subject")
	}
	tokens := strings.Split(name, ".")
	hasWildcard := false
	for i, token := range tokens {
		switch {
		case token == "":
			fail("no empty token")
		case token == "*", token == ">" && i == len(tokens)-1:
			hasWildcard = true
		case strings.ContainsAny(token, "*>"):
			fail("wildcards as whole tokens, the tail last")
		case strings.Trim(token, " ") != token:
			fail("no token with a space at its edge")
		}
	}
	if len(tokens) > 32 {
		fail("at most 32 tokens")
	}
	if hasWildcard != route.Wildcard || hasWildcard && (use == router.Send || route.Pattern > router.Queues && route.Pattern != router.User) {
		fail("wildcards only where they are allowed, and Wildcard set")
	}
	first, _, _ := strings.Cut(route.Subject, ".")
	if route.LeadingWildcard != (first == "*" || first == ">") {
		fail("LeadingWildcard set exactly for a leading wildcard")
	}
	if isExchange {
		isDirect := strings.HasPrefix(path, "exchange/amq.direct/")
		if !strings.HasPrefix(route.Channel, "stomp.exchange.") || isDirect != strings.HasPrefix(route.Channel, "stomp.exchange.amq%2Edirect.") || isDirect && hasWildcard {
			fail("a separate namespace for the exchange, without wildcards for amq.direct")
		}
		// Skip checkRoundTrip for exchanges. Their MESSAGE frames repeat the destination as the subscriber wrote it,
		// instead of deriving it from the NATS subject.
		return route, true
	}
	if route.Pattern == router.Events && r.IsReserved(route.Subject) {
		fail("no reserved topic")
	}
	if hasSubject && !hasWildcard {
		checkRoundTrip(t, r, route)
	}
	return route, true
}

// checkRejection checks that err has the documented type and that its text is safe to send to a client.
func checkRejection(t *testing.T, destination string, route router.Route, err error) {
	t.Helper()
	var e *router.Error
	if !errors.As(err, &e) || route != (router.Route{}) {
		t.Fatalf("Parse(%q): got %+v, %#v, want no route and a *router.Error", destination, route, err)
	}
	if strings.ContainsFunc(e.Text, func(c rune) bool {
		return !unicode.IsPrint(c) || c == utf8.RuneError || c == ':' || c == '\\'
	}) {
		t.Fatalf("Parse(%q): got text %q, want printable characters only, without colon and backslash", destination, e.Text)
	}
}

// checkRoundTrip converts the route's NATS subject to a destination, as for a MESSAGE frame. It checks that parsing
// this destination gives the same route again.
func checkRoundTrip(t *testing.T, r *router.Router, route router.Route) {
	t.Helper()
	destination, ok := r.DeliveryDestination(router.Route{Pattern: route.Pattern}, route.Subject, false)
	if !ok {
		t.Fatalf("Destination(%v, %q): got none, want one for every parsed subject", route.Pattern, route.Subject)
	}
	if len(destination) > 512 {
		// The destination can grow, because an alias such as /store/ is converted back to the longer /topic-store/. It
		// may then exceed the length limit of Parse, so the round trip cannot be checked.
		return
	}
	if reparsed, err := r.Parse(destination, router.Send); err != nil || reparsed != route {
		t.Fatalf("Parse(Destination): got %+v, %v for %q, want %+v", reparsed, err, destination, route)
	}
}

// shortPrefixConfig returns a configuration with very short NATS subject prefixes. Short generated destinations can
// then spell those prefixes, which tests for collisions.
func shortPrefixConfig(defaultPattern, topicPrefix string) config.Destinations {
	return config.Destinations{BareNames: defaultPattern, DefaultPattern: defaultPattern, Subjects: config.Subjects{
		Topic: topicPrefix, Store: "s.", Queue: "q.a.", Command: "q.c.", Query: "y.",
	}}
}

// TestExhaustive uses checkParse on every short path that can be built from a few characters, with every destination
// prefix. It also checks that two different routes never have the same NATS subject.
func TestExhaustive(t *testing.T) {
	const alphabet = "aqs./*>#$"
	prefixes := []string{"", "/", "/topic/", "/events/", "/topic-store/", "/store/", "/queue/", "/queues/", "/command/", "/query/", "/reply/", "/temp-queue/", "/temp-topic/", "/exchange/amq.direct/", "/exchange/x/", "/user/"}
	for _, c := range []config.Destinations{shortPrefixConfig("events", ""), shortPrefixConfig("queues", "t."), shortPrefixConfig("store", "")} {
		r, err := router.New(c)
		if err != nil {
			t.Fatal(err)
		}
		type key struct {
			pattern router.Pattern
			channel string
		}
		keyBySubject := map[string]key{}
		parsedCount := 0
		checkDestination := func(destination string) {
			route, ok := checkParse(t, r, c, destination, router.Subscribe)
			if sendRoute, sendOK := checkParse(t, r, c, destination, router.Send); sendOK && sendRoute != route || sendOK != (ok && !route.Wildcard) {
				t.Fatalf("%q: got %+v to SEND and %+v to SUBSCRIBE, want the same", destination, sendRoute, route)
			}
			if !ok {
				return
			}
			parsedCount++
			routeKey := key{route.Pattern, route.Channel}
			if other, seen := keyBySubject[route.Subject]; seen && other != routeKey && route.Subject != "" {
				t.Fatalf("subject %q: got both %v and %v, want one owner", route.Subject, other, routeKey)
			}
			keyBySubject[route.Subject] = routeKey
		}
		var walk func(pathSuffix string, remainingDepth int)
		walk = func(pathSuffix string, remainingDepth int) {
			for _, prefix := range prefixes {
				checkDestination(prefix + pathSuffix)
			}
			if remainingDepth == 0 {
				return
			}
			for i := range len(alphabet) {
				walk(pathSuffix+alphabet[i:i+1], remainingDepth-1)
			}
		}
		walk("", tier.Pick(3, 4))
		if parsedCount < 1000 {
			t.Errorf("got %d routes, want at least 1000", parsedCount)
		}
	}
}

// TestSpaceEscaping parses every short channel built from spaces, the characters of "%2520", a letter and dots. It
// checks that two channels never have the same NATS subject. It also checks that each subject survives a conversion to
// a destination and back.
func TestSpaceEscaping(t *testing.T) {
	c := config.DefaultDestinations()
	r := newRouter(t, nil)
	pieces := []string{" ", "%", "2", "0", "5", "a", "."}
	validChannelCount, validSubjectCount := 0, 0
	var walk func(text string, remainingDepth int)
	walk = func(text string, remaining int) {
		if route, ok := checkParse(t, r, c, "/queue/"+text, router.Send); ok && route.Channel == text {
			validChannelCount++
		}
		if destination, ok := r.DeliveryDestination(router.Route{Pattern: router.Queues}, "stomp.queue."+text, false); ok {
			validSubjectCount++
			route, err := r.Parse(destination, router.Send)
			if err != nil || route.Subject != "stomp.queue."+text {
				t.Fatalf("subject %q has destination %q, which parses to %+v, %v", text, destination, route, err)
			}
		} else if strings.Trim(strings.ReplaceAll(text, "%20", " "), " .") == text && !strings.ContainsAny(text, " .") {
			t.Fatalf("subject %q has no destination", text)
		}
		for _, piece := range pieces {
			if remaining > 0 {
				walk(text+piece, remaining-1)
			}
		}
	}
	walk("a", 6)
	if validChannelCount < 10_000 || validSubjectCount < 10_000 {
		t.Errorf("got %d channels and %d subjects, want at least 10000 of each", validChannelCount, validSubjectCount)
	}
}

// TestSeparators checks that equivalent spellings of a random destination give the same route. The spellings differ in
// whether they use dots or slashes, and in the alias that they use for the prefix.
func TestSeparators(t *testing.T) {
	c := config.DefaultDestinations()
	r := newRouter(t, nil)
	rnd := rand.New(rand.NewPCG(1, 2))
	words := []string{"a", "b", "stomp", "$JS", "_x", "*", "**", ">", "#", "c#", "a*", "", ".", "..", "%2e", "\u00e9", "\u2215", "\u200b", "A", "queue", " ", "\n", "\xff", "\u0085", ","}
	spellings := [][]string{
		{"/topic/", "/events/", "topic/"},
		{"/topic-store/", "/store/", "/events-store/"},
		{"/queue/", "/queues/", "queues/"},
		{"/command/", "/commands/", "command/"},
		{"/query/", "/queries/", "query/"},
		{"/reply/", "reply/"},
	}
	joinRandomly := func(tokens []string) string {
		var b strings.Builder
		for i, token := range tokens {
			if i > 0 {
				b.WriteByte("./"[rnd.IntN(2)])
			}
			b.WriteString(token)
		}
		return b.String()
	}
	parsedCount := 0
	iterations := tier.Pick(25_000, 500_000)
	for range iterations {
		tokens := make([]string, 1+rnd.IntN(4))
		for i := range tokens {
			tokens[i] = words[rnd.IntN(len(words))]
		}
		prefixes := spellings[rnd.IntN(len(spellings))]
		use := router.Use(rnd.IntN(2))
		firstDestination := prefixes[rnd.IntN(len(prefixes))] + joinRandomly(tokens)
		secondDestination := prefixes[rnd.IntN(len(prefixes))] + joinRandomly(tokens)
		a, okA := checkParse(t, r, c, firstDestination, use)
		b, okB := checkParse(t, r, c, secondDestination, use)
		if segmentWithoutName.MatchString(firstDestination) || segmentWithoutName.MatchString(secondDestination) {
			continue // Only dots can delimit an empty token.
		}
		if okA != okB || a != b {
			t.Fatalf("got %+v for %q and %+v for %q, want the same", a, firstDestination, b, secondDestination)
		}
		if okA {
			parsedCount++
		}
	}
	if parsedCount < iterations/50 {
		t.Errorf("got %d routes, want at least %d", parsedCount, iterations/50)
	}
}

// segmentWithoutName matches a destination with a segment that is empty or consists only of dots.
var segmentWithoutName = regexp.MustCompile(`/\.*(/| *$)`)

// FuzzParse uses checkParse on arbitrary input. It also treats the input as a subject that a NATS client published to.
// The destination derived from that subject must not parse to a different subject.
func FuzzParse(f *testing.F) {
	for _, destination := range []string{
		"/topic/a/b", "/events/a.b", "/topic-store/>", "/store/*/#", "/queue/a", "/command/x", "/query/x", "/reply/r", "/temp-queue/x",
		"/topic/stomp/queue/a", "/topic/$JS.API.>", "/topic/_INBOX.x", "/topic/a*", "/topic/c#", "/topic/**/a", "//topic/a", "/topic/a/",
		"/topic/a/../b", "/topic/a\r\nPUB x 0\r\n", "/topic/\u00e9\u0085", "/topic/\xc0\xaf", "/exchange/a", "/queue/a,b", " /queue/a b ", "/topic/a%20b", "/topic/a%2520 b/100%", "/exchange/amq.direct/a.b", "exchange/amq.topic/a/#", "/queue/a /b", "/queue/a?b=1", "s.q.a", "/", "",
	} {
		f.Add(destination, true)
		f.Add(destination, false)
	}
	configs := []config.Destinations{config.DefaultDestinations(), shortPrefixConfig("queues", "t."), shortPrefixConfig("events", "")}
	routers := make([]*router.Router, len(configs))
	for i, c := range configs {
		r, err := router.New(c)
		if err != nil {
			f.Fatal(err)
		}
		routers[i] = r
	}
	f.Fuzz(func(t *testing.T, text string, isSubscribe bool) {
		use := router.Send
		if isSubscribe {
			use = router.Subscribe
		}
		for i, r := range routers {
			checkParse(t, r, configs[i], text, use)
			for p := router.Events; p <= router.Queries; p++ {
				subject := subjectPrefixes(configs[i])[p] + text
				destination, ok := r.DeliveryDestination(router.Route{Pattern: p}, subject, false)
				if !ok {
					continue
				}
				if route, err := r.Parse(destination, router.Send); err == nil && (route.Pattern != p || route.Subject != subject) {
					t.Fatalf("subject %q of %v has destination %q, which parses to %+v", subject, p, destination, route)
				}
			}
		}
	})
}
