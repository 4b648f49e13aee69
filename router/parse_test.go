package router_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

const (
	send      = router.Send
	subscribe = router.Subscribe
)

// newRouter returns a router for the default configuration, modified by editConfig if that is not nil.
func newRouter(t testing.TB, editConfig func(*config.Destinations)) *router.Router {
	t.Helper()
	c := config.DefaultDestinations()
	if editConfig != nil {
		editConfig(&c)
	}
	r, err := router.New(c)
	if err != nil {
		t.Fatalf("New(%+v): %v", c, err)
	}
	return r
}

func withBareNames(name string) func(*config.Destinations) {
	return func(c *config.Destinations) { c.BareNames = name }
}

func withDefaultPattern(name string) func(*config.Destinations) {
	return func(c *config.Destinations) { c.DefaultPattern = name }
}

// checkParseError checks that err is a *router.Error with the given quoted destination and reason.
func checkParseError(t *testing.T, err error, quotedDestination, reason string) {
	t.Helper()
	var e *router.Error
	if !errors.As(err, &e) {
		t.Fatalf("got error %#v, want a *router.Error", err)
	}
	if want := "destination " + quotedDestination + " is invalid because " + reason; e.Text != want {
		t.Errorf("got text %s\n        want %s", e.Text, want)
	}
	if e.Error() != e.Text {
		t.Errorf("got Error() %q, want the text %q", e.Error(), e.Text)
	}
}

func directExchangeRoute(key, escapedKey string) router.Route {
	const subjectPrefix = "stomp.exchange.amq%2Edirect."
	return router.Route{Pattern: router.Events, Channel: subjectPrefix + key, Subject: subjectPrefix + escapedKey}
}

func TestPatterns(t *testing.T) {
	r := newRouter(t, nil)
	const hasWildcard = true
	for _, tt := range []struct {
		destination string
		use         router.Use
		want        router.Route
	}{
		{"/topic/a/b", send, router.Route{Pattern: router.Events, Channel: "a.b", Subject: "a.b"}},
		{"/events/a/b", send, router.Route{Pattern: router.Events, Channel: "a.b", Subject: "a.b"}},
		{"/topic-store/a/b", send, router.Route{Pattern: router.Store, Channel: "a.b", Subject: "stomp.store.a.b"}},
		{"/store/a/b", send, router.Route{Pattern: router.Store, Channel: "a.b", Subject: "stomp.store.a.b"}},
		{"/events-store/a/b", send, router.Route{Pattern: router.Store, Channel: "a.b", Subject: "stomp.store.a.b"}},
		{"/queue/a/b", send, router.Route{Pattern: router.Queues, Channel: "a.b", Subject: "stomp.queue.a.b"}},
		{"/queues/a/b", subscribe, router.Route{Pattern: router.Queues, Channel: "a.b", Subject: "stomp.queue.a.b"}},
		{"/command/a/b", send, router.Route{Pattern: router.Commands, Channel: "a.b", Subject: "stomp.command.a.b"}},
		{"/commands/a/b", send, router.Route{Pattern: router.Commands, Channel: "a.b", Subject: "stomp.command.a.b"}},
		{"/query/a/b", subscribe, router.Route{Pattern: router.Queries, Channel: "a.b", Subject: "stomp.query.a.b"}},
		{"/queries/a/b", send, router.Route{Pattern: router.Queries, Channel: "a.b", Subject: "stomp.query.a.b"}},
		{"/reply/r1", subscribe, router.Route{Pattern: router.Reply, Channel: "r1"}},
		{"/reply/a/b.c", send, router.Route{Pattern: router.Reply, Channel: "a.b.c"}},
		{"/temp-queue/x", send, router.Route{Pattern: router.TempQueue, Channel: "x"}},
		{"/temp-topic/x/y", subscribe, router.Route{Pattern: router.TempTopic, Channel: "x.y"}},

		// Dots can separate tokens, and the leading slash is optional.
		{"/topic/a.b", send, router.Route{Pattern: router.Events, Channel: "a.b", Subject: "a.b"}},
		{"/topic/a.b/c.d", send, router.Route{Pattern: router.Events, Channel: "a.b.c.d", Subject: "a.b.c.d"}},
		{"topic/a", send, router.Route{Pattern: router.Events, Channel: "a", Subject: "a"}},
		{"queue/a", send, router.Route{Pattern: router.Queues, Channel: "a", Subject: "stomp.queue.a"}},

		// Characters that have no special meaning are kept as they are. The parser does not percent-decode them, change
		// their case or normalize Unicode.
		{"/topic/a%2Fb", send, router.Route{Pattern: router.Events, Channel: "a%2Fb", Subject: "a/b"}},
		{"/topic/%2e%2e/a", send, router.Route{Pattern: router.Events, Channel: "%2e%2e.a", Subject: "%2e%2e.a"}},
		{"/topic/A", send, router.Route{Pattern: router.Events, Channel: "A", Subject: "A"}},
		{"/topic/c#", send, router.Route{Pattern: router.Events, Channel: "c#", Subject: "c#"}},
		{"/topic/##/a", send, router.Route{Pattern: router.Events, Channel: "##.a", Subject: "##.a"}},
		{"/topic/h\u00e9", send, router.Route{Pattern: router.Events, Channel: "h\u00e9", Subject: "h\u00e9"}},
		{"/topic/he\u0301", send, router.Route{Pattern: router.Events, Channel: "he\u0301", Subject: "he\u0301"}},
		{"/topic/\U0001F600\u200b\u00a0", send, router.Route{Pattern: router.Events, Channel: "\U0001F600\u200b\u00a0", Subject: "\U0001F600\u200b\u00a0"}},
		{"/topic/\u2215a", send, router.Route{Pattern: router.Events, Channel: "\u2215a", Subject: "\u2215a"}},
		{"/queue/errors-user8f1d-x_y:z;=@+~!&()[]{}|^'`\"\\", send, router.Route{Pattern: router.Queues, Channel: "errors-user8f1d-x_y:z;=@+~!&()[]{}|^'`\"\\", Subject: "stomp.queue.errors-user8f1d-x_y:z;=@+~!&()[]{}|^'`\"\\"}},

		// Prefixes are case-sensitive and must match exactly. An unknown prefix becomes the first token of the channel.
		{"/foo/bar", send, router.Route{Pattern: router.Events, Channel: "foo.bar", Subject: "foo.bar"}},
		{"/TOPIC/a", send, router.Route{Pattern: router.Events, Channel: "TOPIC.a", Subject: "TOPIC.a"}},
		{"/Topic/a", send, router.Route{Pattern: router.Events, Channel: "Topic.a", Subject: "Topic.a"}},
		{"/topic_store/a", send, router.Route{Pattern: router.Events, Channel: "topic_store.a", Subject: "topic_store.a"}},
		{"/eventstore/a", send, router.Route{Pattern: router.Events, Channel: "eventstore.a", Subject: "eventstore.a"}},
		{"/topic.a/b", send, router.Route{Pattern: router.Events, Channel: "topic.a.b", Subject: "topic.a.b"}},
		{"/temp-queues/a", send, router.Route{Pattern: router.Events, Channel: "temp-queues.a", Subject: "temp-queues.a"}},
		{"/exchange", send, router.Route{Pattern: router.Events, Channel: "exchange", Subject: "exchange"}},
		{"/amq/topic/a", send, router.Route{Pattern: router.Events, Channel: "amq.topic.a", Subject: "amq.topic.a"}},
		{"/users/a", send, router.Route{Pattern: router.Events, Channel: "users.a", Subject: "users.a"}},
		{"/topic/exchange/user/a", send, router.Route{Pattern: router.Events, Channel: "exchange.user.a", Subject: "exchange.user.a"}},

		{"/user/queue/a.b", send, router.Route{Pattern: router.User, Channel: "queue.a.b"}},
		{"/user/>", subscribe, router.Route{Pattern: router.User, Channel: ">", Wildcard: true}},

		// A destination without a slash always names a queue.
		{"foo", send, router.Route{Pattern: router.Queues, Channel: "foo", Subject: "stomp.queue.foo"}},
		{"foo.bar", subscribe, router.Route{Pattern: router.Queues, Channel: "foo.bar", Subject: "stomp.queue.foo.bar"}},
		{"topic", send, router.Route{Pattern: router.Queues, Channel: "topic", Subject: "stomp.queue.topic"}},
		{"topic.a", send, router.Route{Pattern: router.Queues, Channel: "topic.a", Subject: "stomp.queue.topic.a"}},
		{"queue", send, router.Route{Pattern: router.Queues, Channel: "queue", Subject: "stomp.queue.queue"}},
		{"$JS.API.STREAM.LIST", send, router.Route{Pattern: router.Queues, Channel: "$JS.API.STREAM.LIST", Subject: "stomp.queue.$JS.API.STREAM.LIST"}},
		{"/foo", send, router.Route{Pattern: router.Events, Channel: "foo", Subject: "foo"}},

		{"/queue/Consumer/a", send, router.Route{Pattern: router.Queues, Channel: "Consumer.a", Subject: "stomp.queue.Consumer.a"}},
		{"/topic/VirtualTopic.a", send, router.Route{Pattern: router.Events, Channel: "VirtualTopic.a", Subject: "VirtualTopic.a"}},

		// Names such as "stomp", "$b" and "_c" are reserved only as the first token of a topic. They are valid
		// elsewhere.
		{"/topic/a/stomp/$b/_c", send, router.Route{Pattern: router.Events, Channel: "a.stomp.$b._c", Subject: "a.stomp.$b._c"}},
		{"/topic/Stomp/a", send, router.Route{Pattern: router.Events, Channel: "Stomp.a", Subject: "Stomp.a"}},
		{"/topic/stomper", send, router.Route{Pattern: router.Events, Channel: "stomper", Subject: "stomper"}},
		{"/queue/stomp/a", send, router.Route{Pattern: router.Queues, Channel: "stomp.a", Subject: "stomp.queue.stomp.a"}},
		{"/queue/$JS/_a", send, router.Route{Pattern: router.Queues, Channel: "$JS._a", Subject: "stomp.queue.$JS._a"}},
		{"/topic-store/_a", send, router.Route{Pattern: router.Store, Channel: "_a", Subject: "stomp.store._a"}},

		// These cases use RabbitMQ's exchange destinations, as Spring applications do.
		{"/exchange/amq.topic/a.b", send, router.Route{Pattern: router.Events, Channel: "a.b", Subject: "a.b"}},
		{"/exchange/amq.topic/a.*.#", subscribe, router.Route{Pattern: router.Events, Channel: "a.*.>", Subject: "a.*.>", Wildcard: hasWildcard}},
		{"/exchange/amq.direct/a.b", send, directExchangeRoute("a.b", "a.b")},
		{"exchange/amq.direct/$a/b c", subscribe, directExchangeRoute("$a.b c", "$a.b%20c")},
		{"/exchange/amq.direct", send, directExchangeRoute("%00", "%00")},
		{"exchange/amq.direct/", subscribe, directExchangeRoute("%00", "%00")},
		{"/exchange/my.logs/a", send, router.Route{Pattern: router.Events, Channel: "stomp.exchange.my%2Elogs.a", Subject: "stomp.exchange.my%2Elogs.a"}},
		{"/exchange/logs/a.*.#", subscribe, router.Route{Pattern: router.Events, Channel: "stomp.exchange.logs.a.*.>", Subject: "stomp.exchange.logs.a.*.>", Wildcard: hasWildcard}},
		{"/exchange/logs/a.#.b", subscribe, router.Route{Pattern: router.Events, Channel: "stomp.exchange.logs.a.>", Subject: "stomp.exchange.logs.a.>", Filter: "a.#.b", Wildcard: hasWildcard}},
		{"/exchange/logs/#.b", subscribe, router.Route{Pattern: router.Events, Channel: "stomp.exchange.logs.>", Subject: "stomp.exchange.logs.>", Filter: "#.b", Wildcard: hasWildcard}},

		// These cases have empty tokens.
		{"/queue/a.", send, router.Route{Pattern: router.Queues, Channel: "a.%00", Subject: "stomp.queue.a.%00"}},
		{"/queue/a/%00", send, router.Route{Pattern: router.Queues, Channel: "a.%00", Subject: "stomp.queue.a.%00"}},
		{"/topic/.a", send, router.Route{Pattern: router.Events, Channel: "%00.a", Subject: "%00.a"}},
		{"/topic/a..b", send, router.Route{Pattern: router.Events, Channel: "a.%00.b", Subject: "a.%00.b"}},
		{"/exchange/amq.direct/a.", send, directExchangeRoute("a.%00", "a.%00")},

		// These cases contain spaces, or text such as "%20" that looks like an escaped space.
		{"/topic/a b", send, router.Route{Pattern: router.Events, Channel: "a b", Subject: "a%20b"}},
		{"/queue/user bob  lee/x", send, router.Route{Pattern: router.Queues, Channel: "user bob  lee.x", Subject: "stomp.queue.user%20bob%20%20lee.x"}},
		{"  /topic/a ", subscribe, router.Route{Pattern: router.Events, Channel: "a", Subject: "a"}},
		{" my orders ", send, router.Route{Pattern: router.Queues, Channel: "my orders", Subject: "stomp.queue.my%20orders"}},
		{"/topic/a%20b", send, router.Route{Pattern: router.Events, Channel: "a%20b", Subject: "a%2520b"}},
		{"/topic/a%2520b", send, router.Route{Pattern: router.Events, Channel: "a%2520b", Subject: "a%252520b"}},
		{"/topic/100% 25%25", send, router.Route{Pattern: router.Events, Channel: "100% 25%25", Subject: "100%%2025%25"}},
		{"/topic/\u00e9 a", send, router.Route{Pattern: router.Events, Channel: "\u00e9 a", Subject: "\u00e9%20a"}},
		{"/reply/a b", subscribe, router.Route{Pattern: router.Reply, Channel: "a b"}},
		{"/my app/a", send, router.Route{Pattern: router.Events, Channel: "my app.a", Subject: "my%20app.a"}},
		{"/store/a b/*", subscribe, router.Route{Pattern: router.Store, Channel: "a b.*", Subject: "stomp.store.a%20b.*", Wildcard: hasWildcard}},

		// Wildcards.
		{"/topic/*", subscribe, router.Route{Pattern: router.Events, Channel: "*", Subject: "*", Wildcard: hasWildcard, LeadingWildcard: true}},
		{"/topic/>", subscribe, router.Route{Pattern: router.Events, Channel: ">", Subject: ">", Wildcard: hasWildcard, LeadingWildcard: true}},
		{"/topic/**", subscribe, router.Route{Pattern: router.Events, Channel: ">", Subject: ">", Wildcard: hasWildcard, LeadingWildcard: true}},
		{"/topic/#", subscribe, router.Route{Pattern: router.Events, Channel: ">", Subject: ">", Wildcard: hasWildcard, LeadingWildcard: true}},
		{"/topic/*/a", subscribe, router.Route{Pattern: router.Events, Channel: "*.a", Subject: "*.a", Wildcard: hasWildcard, LeadingWildcard: true}},
		{"/topic/*.>", subscribe, router.Route{Pattern: router.Events, Channel: "*.>", Subject: "*.>", Wildcard: hasWildcard, LeadingWildcard: true}},
		{"/topic/a/*/b", subscribe, router.Route{Pattern: router.Events, Channel: "a.*.b", Subject: "a.*.b", Wildcard: hasWildcard}},
		{"/topic/a/*.*/#", subscribe, router.Route{Pattern: router.Events, Channel: "a.*.*.>", Subject: "a.*.*.>", Wildcard: hasWildcard}},
		{"/topic/a.**", subscribe, router.Route{Pattern: router.Events, Channel: "a.>", Subject: "a.>", Wildcard: hasWildcard}},
		{"/topic/c#/##/#c", subscribe, router.Route{Pattern: router.Events, Channel: "c#.##.#c", Subject: "c#.##.#c"}},
		{"/topic-store/>", subscribe, router.Route{Pattern: router.Store, Channel: ">", Subject: "stomp.store.>", Wildcard: hasWildcard}},
		{"/store/*/#", subscribe, router.Route{Pattern: router.Store, Channel: "*.>", Subject: "stomp.store.*.>", Wildcard: hasWildcard}},
		{"/foo/#", subscribe, router.Route{Pattern: router.Events, Channel: "foo.>", Subject: "foo.>", Wildcard: hasWildcard}},
	} {
		got, err := r.Parse(tt.destination, tt.use)
		if err != nil {
			t.Errorf("Parse(%q, %v): %v", tt.destination, tt.use, err)
			continue
		}
		if got != tt.want {
			t.Errorf("Parse(%q, %v): got %+v, want %+v", tt.destination, tt.use, got, tt.want)
		}
	}
}

const (
	reasonDotSegment         = "it has a segment that consists only of dots"
	reasonEmptySegment       = "it has an empty segment (two slashes in a row, or a trailing slash)"
	reasonWildcardInToken    = `the wildcards "*" and ">" must be a whole token, as in orders.*`
	reasonDeadLetterWildcard = "a wildcard never matches dead-letter queues; list them, separated by commas"
	reasonWildcardNotLast    = `the wildcards ">", "**" and "#" are allowed only as the last token`
	reasonWildcardInSend     = "wildcards are allowed only in SUBSCRIBE, not in SEND"
	reasonSpaceAtEdge        = "a part of its name starts or ends with a space"
	reasonInvalidExchange    = "exchange names that start with amq. are reserved; the built-in exchanges are amq.direct, amq.topic, amq.fanout, amq.headers and amq.match"
	reservedErrorSuffix      = "are reserved (see destinations.subjects)"
)

// TestInvalidDestinations checks the errors that are the same for SEND and SUBSCRIBE.
func TestInvalidDestinations(t *testing.T) {
	r := newRouter(t, nil)
	for _, tt := range []struct{ name, destination, reason string }{
		{"empty", "", "it is empty"},
		{"a slash only", "/", "it is empty"},
		{"two slashes only", "//", reasonEmptySegment},
		{"two leading slashes", "//topic/a", reasonEmptySegment},
		{"only a dot", "/topic/.", reasonDotSegment},
		{"dot segment", "/topic/./a", reasonDotSegment},
		{"parent segment", "/topic/a/../b", reasonDotSegment},
		{"dot as unknown prefix", "/.", reasonDotSegment},
		{"empty segment inside", "/topic//a", reasonEmptySegment},
		{"trailing slash", "/topic/a/", reasonEmptySegment},
		{"prefix and slash", "/topic/", reasonEmptySegment},
		{"URL of another broker", "temp-queue://a", reasonEmptySegment},
		{"exchange prefix without channel", "/exchange/", reasonEmptySegment},

		{"prefix alone", "/topic", "it has no name after /topic"},
		{"alias alone", "/events-store", "it has no name after /events-store"},
		{"reply without name", "/reply", "it has no name after /reply"},
		{"temp-queue without name", "/temp-queue", "it has no name after /temp-queue"},

		{"spaces only", "  ", "it is empty"},
		{"space after the prefix", "/topic/ a", reasonSpaceAtEdge},
		{"space before a slash", "/topic/a /b", reasonSpaceAtEdge},
		{"space before a dot", "/queue/a .b", reasonSpaceAtEdge},
		{"space after a dot", "/queue/a. b", reasonSpaceAtEdge},
		{"space as a segment", "/queue/a/ /b", reasonSpaceAtEdge},
		{"space before the prefix", "/ topic/a", reasonSpaceAtEdge},
		{"space in a reply name", "/reply/a/ b", reasonSpaceAtEdge},
		{"trailing slash and space", "/topic/a/ ", reasonEmptySegment},
		{"NUL", "/topic/a\x00b", "it contains the control character U+0000"},
		{"tab", "/topic/a\tb", "it contains the control character U+0009"},
		{"LF", "/topic/a\nPUB x 0", "it contains the control character U+000A"},
		{"CR", "/queue/a\r", "it contains the control character U+000D"},
		{"form feed", "/queue/a\f", "it contains the control character U+000C"},
		{"escape", "/queue/\x1b[0m", "it contains the control character U+001B"},
		{"DEL", "/queue/\x7f", "it contains the control character U+007F"},
		{"C0 after text beyond ASCII", "/queue/\u00e9\x01", "it contains the control character U+0001"},
		{"first of C1", "/queue/\u0080", "it contains the control character U+0080"},
		{"next line", "/queue/\u0085", "it contains the control character U+0085"},
		{"last of C1", "/queue/\u009f", "it contains the control character U+009F"},
		{"replacement character", "/queue/\ufffd", "it contains the replacement character U+FFFD, which indicates an encoding error"},

		{"exchange", "/exchange/amq.other/key", reasonInvalidExchange},
		{"exchange with an empty segment", "/exchange/a/b/", reasonEmptySegment},
		{"wildcard inside a key", "/exchange/amq.direct/a*", reasonWildcardInToken},
		{"reserved by exchange", "/exchange/amq.topic/$JS.API.INFO", `topic names that start with "$" ` + reservedErrorSuffix},
		{"exchange by topic", "/topic/stomp/exchange/amq%2Edirect/k", `topic names whose first token is "stomp" ` + reservedErrorSuffix},
		{"exchange by topic of an exchange", "/exchange/amq.topic/stomp.exchange.amq%2Edirect.k", `topic names whose first token is "stomp" ` + reservedErrorSuffix},
		{"key of many tokens", "/exchange/amq.direct/a" + strings.Repeat(".a", 29), "its routing key is too long"},
		{"reply address of RabbitMQ", "/reply-queue/amq.gen-a", "it is a reply address of another broker; send the reply to the reply-to header of the request"},
		{"default exchange", "/exchange//a", "the default exchange cannot be used by name; use /queue/<name>"},
		{"alias without a name", "queue://", reasonEmptySegment},
		{"dsub", "/dsub/a", "/dsub/ is not supported; use /topic/<name> with the durable and id headers"},
		{"user without channel", "/user/", reasonEmptySegment},
		{"composite", "/queue/a,/queue/b", "a comma-separated list is allowed only as the destination of a SEND or SUBSCRIBE"},
		{"comma in a reply name", "/reply/a,b", "a comma-separated list is allowed only as the destination of a SEND or SUBSCRIBE"},
		{"options", "/queue/a?consumer.prefetchSize=1", "a name cannot contain a question mark; instead of destination options, use headers such as prefetch-count"},

		{"star at the end of a token", "/topic/a*", reasonWildcardInToken},
		{"star at the start of a token", "/topic/*a", reasonWildcardInToken},
		{"stars in a token", "/topic/a**b", reasonWildcardInToken},
		{"three stars", "/topic/***", reasonWildcardInToken},
		{"tail at the start of a token", "/topic/>x", reasonWildcardInToken},
		{"tail at the end of a token", "/topic/x>", reasonWildcardInToken},
		{"both in one token", "/topic/*>", reasonWildcardInToken},
		{"star and hash", "/topic/#*", reasonWildcardInToken},
		{"star in a queue's token", "/queue/a*", reasonWildcardInToken},
		{"star in a reply name", "/reply/a*", reasonWildcardInToken},
		{"star in a later token", "/topic-store/a/b.c*", reasonWildcardInToken},

		{"root", "/topic/stomp", `topic names whose first token is "stomp" ` + reservedErrorSuffix},
		{"root of a queue", "/topic/stomp/queue/a", `topic names whose first token is "stomp" ` + reservedErrorSuffix},
		{"root in dot form", "/events/stomp.queue.a", `topic names whose first token is "stomp" ` + reservedErrorSuffix},
		{"root as unknown prefix", "/stomp/queue/a", `topic names whose first token is "stomp" ` + reservedErrorSuffix},
		{"JetStream API", "/topic/$JS/API/STREAM/LIST", `topic names that start with "$" ` + reservedErrorSuffix},
		{"JetStream API as unknown prefix", "/$JS.API.STREAM.LIST", `topic names that start with "$" ` + reservedErrorSuffix},
		{"ack subject", "/topic/$JS.ACK.a", `topic names that start with "$" ` + reservedErrorSuffix},
		{"system", "/topic/$SYS/REQ", `topic names that start with "$" ` + reservedErrorSuffix},
		{"key-value", "/topic/$KV", `topic names that start with "$" ` + reservedErrorSuffix},
		{"object store", "/topic/$O.x", `topic names that start with "$" ` + reservedErrorSuffix},
		{"micro", "/topic/$SRV.PING", `topic names that start with "$" ` + reservedErrorSuffix},
		{"dollar alone", "/topic/$", `topic names that start with "$" ` + reservedErrorSuffix},
		{"token refresh, when the connector lets it through", "/$auth/refresh", `topic names that start with "$" ` + reservedErrorSuffix},
		{"inbox", "/topic/_INBOX.x.y", `topic names that start with "_" ` + reservedErrorSuffix},
		{"service reply", "/topic/_R_.x", `topic names that start with "_" ` + reservedErrorSuffix},
		{"internal subject", "/topic/_natstomp/once", `topic names that start with "_" ` + reservedErrorSuffix},
		{"underscore", "/_a", `topic names that start with "_" ` + reservedErrorSuffix},
	} {
		for _, use := range []router.Use{send, subscribe} {
			t.Run(tt.name, func(t *testing.T) {
				got, err := r.Parse(tt.destination, use)
				if got != (router.Route{}) {
					t.Errorf("got route %+v, want none", got)
				}
				checkParseError(t, err, quoteAsInErrorMessage(tt.destination), tt.reason)
			})
		}
	}
}

func TestInvalidUTF8(t *testing.T) {
	r := newRouter(t, nil)
	for _, tt := range []struct{ name, destination string }{
		{"stray byte", "/topic/a\xff"},
		{"truncated", "/topic/\xc3"},
		{"overlong slash", "/topic/a\xc0\xafb"},
		{"overlong NUL", "/topic/a\xc0\x80"},
		{"surrogate", "/topic/\xed\xa0\x80"},
		{"beyond Unicode", "/topic/\xf4\x90\x80\x80"},
		{"raw C1 byte", "/topic/\x85"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := r.Parse(tt.destination, subscribe)
			checkParseError(t, err, quoteAsInErrorMessage(tt.destination), "it is not valid UTF-8")
		})
	}
}

func TestInvalidWildcards(t *testing.T) {
	r := newRouter(t, nil)
	unsupportedWildcardReason := func(prefix string) string {
		return "wildcards are not supported on " + prefix + ", only on /topic/, /topic-store/ and /queue/"
	}
	for _, tt := range []struct {
		destination string
		use         router.Use
		reason      string
	}{
		{"/topic/*", send, reasonWildcardInSend},
		{"/topic/>", send, reasonWildcardInSend},
		{"/topic/**", send, reasonWildcardInSend},
		{"/topic/#", send, reasonWildcardInSend},
		{"/topic/a/#/b", send, reasonWildcardInSend},
		{"/topic/a.*.b", send, reasonWildcardInSend},
		{"/topic-store/a/>", send, reasonWildcardInSend},
		{"/queue/*", send, reasonWildcardInSend},
		{"/command/*", send, reasonWildcardInSend},
		{"/reply/*", send, reasonWildcardInSend},
		{"/temp-queue/#", send, reasonWildcardInSend},
		{"/>", send, reasonWildcardInSend},

		{"/topic/>/a", subscribe, reasonWildcardNotLast},
		{"/topic/a/**/b", subscribe, reasonWildcardNotLast},
		{"/topic/#.a", subscribe, reasonWildcardNotLast},
		{"/topic/>/>", subscribe, reasonWildcardNotLast},
		{"/topic-store/a/#/*", subscribe, reasonWildcardNotLast},

		{"/queue/**/a", subscribe, reasonWildcardNotLast},
		{"/queues/dlq/a/>", subscribe, reasonDeadLetterWildcard},
		{"/queue/Consumer.a.*.VirtualTopic.b", subscribe, "the consumer's name cannot contain a wildcard; list the queues, separated by commas"},
		{"/command/*", subscribe, unsupportedWildcardReason("/command/")},
		{"/queries/a/#", subscribe, unsupportedWildcardReason("/query/")},
		{"/reply/*", subscribe, unsupportedWildcardReason("/reply/")},
		{"/temp-queue/>", subscribe, unsupportedWildcardReason("/temp-queue/")},
		{"/temp-topic/a/*", subscribe, unsupportedWildcardReason("/temp-topic/")},
	} {
		_, err := r.Parse(tt.destination, tt.use)
		checkParseError(t, err, quoteAsInErrorMessage(tt.destination), tt.reason)
	}
}

func TestLengths(t *testing.T) {
	r := newRouter(t, nil)
	maxLengthDestination := "/topic/" + strings.Repeat("a", 512-len("/topic/"))
	if _, err := r.Parse(maxLengthDestination, send); err != nil {
		t.Errorf("512 bytes: got %v, want no error", err)
	}
	_, err := r.Parse(maxLengthDestination+"a", send)
	checkParseError(t, err, `"/topic/`+strings.Repeat("a", 57)+`"...`, "it is 513 bytes long, but the limit is 512")

	// The length limit counts bytes, not characters. The error quotes the start of the destination and must not cut a
	// character in half.
	_, err = r.Parse("/topic/"+strings.Repeat("\u20ac", 169), send)
	checkParseError(t, err, `"/topic/`+strings.Repeat("\u20ac", 19)+`"...`, "it is 514 bytes long, but the limit is 512")

	// The error message truncates a long destination at a character boundary. This destination has no such boundary,
	// because it consists only of UTF-8 continuation bytes.
	_, err = r.Parse(strings.Repeat("\xbf", 600), send)
	checkParseError(t, err, `"`+strings.Repeat("?", 60)+`"...`, "it is 600 bytes long, but the limit is 512")

	maxTokensDestination := "/topic/a" + strings.Repeat(".a", 31)
	route, err := r.Parse(maxTokensDestination, send)
	if err != nil || strings.Count(route.Channel, ".") != 31 {
		t.Errorf("32 tokens: got %+v, %v, want a channel of 32 tokens", route, err)
	}
	_, err = r.Parse(maxTokensDestination+"/b", send)
	checkParseError(t, err, quoteAsInErrorMessage(maxTokensDestination+"/b"), "it has more than 32 tokens")
	_, err = r.Parse("/reply/a"+strings.Repeat("/a", 32), subscribe)
	checkParseError(t, err, quoteAsInErrorMessage("/reply/a"+strings.Repeat("/a", 32)), "it has more than 32 tokens")
	// An unknown prefix is part of the channel, so it counts toward the limit of 32 tokens.
	_, err = r.Parse("x"+strings.Repeat("/a", 32), send)
	checkParseError(t, err, quoteAsInErrorMessage("x"+strings.Repeat("/a", 32)), "it has more than 32 tokens")
}

// TestParentRoute checks that ParentRoute removes a final ">", "**" or "#" from a route, and rejects other routes.
func TestParentRoute(t *testing.T) {
	r := newRouterWithBindings(t)
	for _, tt := range []struct{ destination, want string }{
		{"/topic/a/>", "/topic/a"},
		{"/events/a b.c.**", "/topic/a b.c"},
		{"/topic/*/#", "/topic/*"},
		{"/topic/*/a/#", "/topic/*/a"},
		{"/store/a/>", "/topic-store/a"},
		{"/topic/x/>", "/topic/x"},               // The test router has bindings for /topic/x and below it.
		{"/topic/my plant/#", "/topic/my plant"}, // The test router has a binding only below /topic/my plant.
		{"/topic/n/>", "/topic/n"},
		{"/topic/n/a/>", "/topic/n/a"},
		{"/topic-store/z/>", "/topic-store/z"},
		{"/topic/>", ""},
		{"/topic/a/*", ""},
		{"/topic/a", ""},
		{"/queue/a", ""},
	} {
		route, err := r.Parse(tt.destination, subscribe)
		if err != nil {
			t.Fatal(err)
		}
		var want router.Route
		if tt.want != "" {
			if want, err = r.Parse(tt.want, subscribe); err != nil {
				t.Fatal(err)
			}
		}
		if got, ok := r.ParentRoute(route); ok != (tt.want != "") || got != want {
			t.Errorf("%s: got %+v, %t, want %+v", tt.destination, got, ok, want)
		}
	}
}

// TestEchoDestination checks the destination header that a subscriber without wildcards receives.
func TestEchoDestination(t *testing.T) {
	r := newRouter(t, nil)
	for original, want := range map[string]string{
		"/topic/a.b/c": "/topic/a.b/c", "events/a": "/topic/a", " /queues/a b ": "/queue/a b", "a.b": "/queue/a.b", "queue": "/queue/queue", "/foo/a": "/topic/foo/a",
		"/exchange/amq.topic/a.b": "/topic/a.b", "/exchange/amq.topic/queue/a": "/topic/queue/a", "/exchange/amq.direct/a.b": "/exchange/amq.direct/a.b", "/topic/exchange/amq.direct/a": "/topic/exchange/amq.direct/a",
	} {
		route, err := r.Parse(original, subscribe)
		if err != nil {
			t.Fatal(err)
		}
		if got := route.MessageDestination(original); got != want {
			t.Errorf("%q: got %q, want %q", original, got, want)
		}
	}
}

func TestPatternString(t *testing.T) {
	for p, want := range map[router.Pattern]string{
		router.Events: "events", router.Store: "events_store", router.Queues: "queues",
		router.Commands: "commands", router.Queries: "queries", router.Reply: "reply",
		router.TempQueue: "temp_queue", router.TempTopic: "temp_topic",
		router.User: "user",
		0:           "unknown", router.User + 1: "unknown", 255: "unknown",
	} {
		if got := p.String(); got != want {
			t.Errorf("Pattern(%d): got %q, want %q", uint8(p), got, want)
		}
	}
}
