package router_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/router"
)

func TestDefaultPattern(t *testing.T) {
	for _, tt := range []struct {
		setting, destination string
		want                 router.Route
	}{
		{"events", "/foo/bar", router.Route{Pattern: router.Events, Channel: "foo.bar", Subject: "foo.bar"}},
		{"queues", "/foo/bar", router.Route{Pattern: router.Queues, Channel: "foo.bar", Subject: "stomp.queue.foo.bar"}},
		{"store", "foo", router.Route{Pattern: router.Queues, Channel: "foo", Subject: "stomp.queue.foo"}},
		{"queues", "/stomp/$a", router.Route{Pattern: router.Queues, Channel: "stomp.$a", Subject: "stomp.queue.stomp.$a"}},
		{"queues", "/topic/a", router.Route{Pattern: router.Events, Channel: "a", Subject: "a"}},
		{"store", "/foo/bar", router.Route{Pattern: router.Store, Channel: "foo.bar", Subject: "stomp.store.foo.bar"}},
		{"none", "/store/bar", router.Route{Pattern: router.Store, Channel: "bar", Subject: "stomp.store.bar"}},
	} {
		got, err := newRouter(t, withDefaultPattern(tt.setting)).Parse(tt.destination, send)
		if err != nil || got != tt.want {
			t.Errorf("%s: Parse(%q): got %+v, %v, want %+v", tt.setting, tt.destination, got, err, tt.want)
		}
	}
	for _, destination := range []string{"/foo/bar", "/TOPIC/a", "/topic_store/a", "/eventstore/a", "/topic.a"} {
		firstSegment := strings.Split(destination, "/")[1]
		_, err := newRouter(t, withDefaultPattern("none")).Parse(destination, subscribe)
		checkParseError(t, err, quoteAsInErrorMessage(destination), quoteAsInErrorMessage(firstSegment)+" is not a known prefix such as /topic/ or /queue/ (see destinations.default_pattern)")
	}
	_, err := newRouter(t, withDefaultPattern("queues")).Parse("/dlq/*", subscribe)
	checkParseError(t, err, `"/dlq/*"`, reasonDeadLetterWildcard)
	_, err = newRouter(t, withDefaultPattern("none")).Parse("/exchange/amq.a", send)
	checkParseError(t, err, `"/exchange/amq.a"`, reasonInvalidExchange)
}

func TestBareNames(t *testing.T) {
	for _, tt := range []struct {
		setting, destination string
		want                 router.Route
	}{
		{"queues", "orders", router.Route{Pattern: router.Queues, Channel: "orders", Subject: "stomp.queue.orders"}},
		{"events", "orders.eu", router.Route{Pattern: router.Events, Channel: "orders.eu", Subject: "orders.eu"}},
		{"store", "orders", router.Route{Pattern: router.Store, Channel: "orders", Subject: "stomp.store.orders"}},
		{"none", "/orders", router.Route{Pattern: router.Events, Channel: "orders", Subject: "orders"}},
	} {
		got, err := newRouter(t, withBareNames(tt.setting)).Parse(tt.destination, send)
		if err != nil || got != tt.want {
			t.Errorf("%s: Parse(%q): got %+v, %v, want %+v", tt.setting, tt.destination, got, err, tt.want)
		}
	}
	for _, destination := range []string{"orders", "queue", "topic", "a.b"} {
		_, err := newRouter(t, withBareNames("none")).Parse(destination, subscribe)
		checkParseError(t, err, quoteAsInErrorMessage(destination), "it has no prefix such as /queue/ or /topic/ (see destinations.bare_names)")
	}
	_, err := newRouter(t, nil).Parse("dlq.*", subscribe)
	checkParseError(t, err, `"dlq.*"`, reasonDeadLetterWildcard)
	_, err = newRouter(t, withBareNames("events")).Parse("$JS.API.STREAM.LIST", send)
	checkParseError(t, err, `"$JS.API.STREAM.LIST"`, `topic names that start with "$" `+reservedErrorSuffix)
}

func TestUsesDefaultPattern(t *testing.T) {
	r := newRouter(t, nil)
	for destination, want := range map[string]bool{
		"/foo/bar": true, "foo/bar": true, "/foo": true, "/TOPIC/a": true, "/topic.a": true,
		"/topic/foo": false, "queue/a": false, "/events-store/a": false, "/reply/a": false, "/temp-queue/a": false, "/exchange/amq.direct/a": false,
		"foo": false, "foo.bar": false, "topic": false,
	} {
		if _, err := r.Parse(destination, send); err != nil {
			t.Fatal(err)
		}
		if got := router.UsesDefaultPattern(destination); got != want {
			t.Errorf("UsesDefaultPattern(%q): got %t, want %t", destination, got, want)
		}
	}
}
