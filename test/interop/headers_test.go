package interop_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// unusualHeaders must pass unchanged from a STOMP publisher through NATS to a STOMP subscriber.
var unusualHeaders = []headerPair{
	{"x-colon", "a:b:c:"},
	{"x-backslash", `c\d`},
	{"x-escapes", `\n\c\\`},
	{"x-newline", "e\nf"},
	{"x-return", "g\rh"},
	{"x-utf8", "Grüße, 世界 ☃"},
	{"x-blanks", "  both sides  "},
	{"x-tab", "\ttab\t"},
	{"x-empty", ""},
	{"x-form", "a=b&c=%41+d;e, f=\"g\""},
	{"x-long", strings.Repeat("long ", 800) + "."},
	{"X-MixedCase", "kept"},
	{"x-case", "lower"},
	{"X-Case", "upper"},
	{"x name", "a blank in the name"},
	{"x-näme", "not ASCII"},
	{"x:colon", "a colon in the name"},
	{"(x)", "no HTTP token"},
	{"priority", "9"},
	{"persistent", "true"},
	{"reply-address", "/queue/answers"},
	{"Stomp-Headers", "x-forged=1"},
	// NATS must not interpret these headers when a STOMP client sets them.
	{"Nats-Msg-Id", "the same on both"},
	{"nats-expected-last-sequence", "999"},
	{"Nats-TTL", "1s"},
	{"Nats-Rollup", "all"},
}

// reservedHeaders are set only by the broker. Values supplied by a publisher must not reach subscribers.
var reservedHeaders = []headerPair{
	{"message-id", "forged"},
	{"subscription", "forged"},
	{"ack", "forged"},
	{"redelivered", "true"},
	{"session", "forged"},
	{"server", "forged"},
	{"login", "forged"},
	{"passcode", "forged"},
	{"x-delivery-count", "99"},
	{"x-seq", "forged"},
	{"x-dead-letter-reason", "forged"},
	{"x-error", "forged"},
	{"x-executed", "true"},
	{"x-deadline", "1"},
}

// TestHeaders checks that application headers survive between all STOMP versions and that reserved headers cannot be
// forged.
func TestHeaders(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, stompVersions, func(t *testing.T, c clientLibrary, version string) {
		var sentHeaders []headerPair
		for _, h := range slices.Concat(unusualHeaders, reservedHeaders) {
			if canSendHeader(c, version, h) {
				sentHeaders = append(sentHeaders, h)
			}
		}
		// If a header is repeated, the first value wins.
		sentHeaders = append(sentHeaders, headerPair{"x-repeated", "first"}, headerPair{"x-repeated", "second"})
		reportedEvents := c.start(t, srv, "headers", scenarioOptions{Version: version, Channel: uniqueChannel(t), Headers: sentHeaders}).waitUntilFinished(t)

		for _, receiver := range stompVersions {
			checkHeaders(t, c, version, receiver, reportedEvents.expectOne(t, "message", "sub-"+receiver).Headers, sentHeaders)
		}
		queueMessages := reportedEvents.filter("message", "consumer")
		// Both messages have the same Nats-Msg-Id, but JetStream must not deduplicate them.
		checkDeliveries(t, queueMessages, []string{"odd", "again"}, 1, 1)
		for _, m := range queueMessages {
			checkHeaders(t, c, version, "1.2", m.Headers, sentHeaders)
		}
	})
}

// checkHeaders checks that got contains exactly the headers that were sent plus those that the broker adds.
func checkHeaders(t *testing.T, c clientLibrary, senderVersion, receiverVersion string, got map[string]string, sentHeaders []headerPair) {
	t.Helper()
	unmatchedHeaders := maps.Clone(got)
	for _, h := range slices.Concat(sentHeaders, []headerPair{{"x-repeated", "first"}}) {
		if slices.Contains(reservedHeaders, h) || h[1] == "second" {
			continue
		}
		want, ok := expectedHeader(c, senderVersion, c, receiverVersion, h)
		if !ok {
			continue // The receiver's STOMP version cannot represent this header, so it is not expected.
		}
		if value, found := got[want[0]]; !found || value != want[1] {
			t.Errorf("%s to %s: header %.40q is %.80q (present: %v), want %.80q", senderVersion, receiverVersion, want[0], value, found, want[1])
		}
		delete(unmatchedHeaders, want[0])
	}
	for _, h := range reservedHeaders {
		if value, found := got[h[0]]; found && value == h[1] {
			t.Errorf("%s to %s: the client's own %s:%s came through", senderVersion, receiverVersion, h[0], h[1])
		}
	}
	brokerSetHeaderNames := []string{
		"destination", "message-id", "subscription", "content-length", "x-seq", "x-delivery-count", "timestamp",
	}
	for name, value := range unmatchedHeaders {
		if !slices.Contains(brokerSetHeaderNames, name) {
			t.Errorf("%s to %s: unexpected header %q:%.80q", senderVersion, receiverVersion, name, value)
		}
	}
}
