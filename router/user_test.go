package router_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

func TestUserSubjects(t *testing.T) {
	r := newRouter(t, nil)
	route, err := r.Parse("/user/queue/my events", router.Send)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"ann":             "stomp.user.ann.queue.my%20events",
		"ann.lee":         "stomp.user.ann%2Elee.queue.my%20events",
		"ann@example.com": "stomp.user.ann%40example%2Ecom.queue.my%20events",
		"a_b-C9":          "stomp.user.a_b-C9.queue.my%20events",
		"ü >%*":           "stomp.user.%C3%BC%20%3E%25%2A.queue.my%20events",
	} {
		got, err := route.ForUser(name)
		if err != nil || got.Subject != want {
			t.Errorf("%q: got %q, %v, want %q", name, got.Subject, err, want)
		}
		if gotName, channel, ok := router.ParseUserSubject(got.Subject); gotName != name || channel != route.Channel || !ok {
			t.Errorf("%q: parsed as %q, %q, %t", name, gotName, channel, ok)
		}
		if destination, ok := r.DeliveryDestination(router.Route{Pattern: router.User, Channel: ">"}, got.Subject, false); destination != "/user/queue/my events" || !ok {
			t.Errorf("%q: got the destination %q, %t", name, destination, ok)
		}
	}
	if _, err := route.ForUser(strings.Repeat("@", 400)); !errors.As(err, new(*router.Error)) {
		t.Errorf("a subject above the limit: got %v", err)
	}
	for _, subject := range []string{"stomp.user.ann", "stomp.user..a", "stomp.user.a%2.b", "stomp.user.%zz.b", "stomp.queue.ann.a", ""} {
		if name, _, ok := router.ParseUserSubject(subject); ok {
			t.Errorf("%q was accepted as a subject of user %q", subject, name)
		}
	}
	// Topics cannot reach the subjects of users, regardless of the configured prefixes.
	for _, change := range []func(*config.Destinations){
		func(*config.Destinations) {},
		func(c *config.Destinations) {
			c.Subjects = config.Subjects{Store: "a.", Queue: "b.", Command: "c.", Query: "d."}
		},
	} {
		if route, err := newRouter(t, change).Parse("/topic/stomp/user/ann/queue/a", router.Subscribe); err == nil {
			t.Errorf("got %+v", route)
		}
	}
	for _, prefix := range []string{"stomp.", "stomp.user.", "stomp.user.ann."} {
		c := config.DefaultDestinations()
		c.Subjects.Topic = prefix
		if _, err := router.New(c); err == nil {
			t.Errorf("New accepted the topic prefix %q", prefix)
		}
	}
}
