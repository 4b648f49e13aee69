package rights_test

import (
	"context"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector"
)

// TestUsersOwnDestinations asks for what is below /user: a resource of its own, and one for each user.
func TestUsersOwnDestinations(t *testing.T) {
	t.Parallel()
	const events = "p, *, events, >, *, allow\np, *, queues, >, *, allow\n"
	s := start(t, events+"p, ann, user, queue.a, *, allow\np, ann, user, topic.>, *, allow\np, ann, user, topic.secret, *, deny\n"+
		"p, mallory, user, queue.>, write, allow\np, reader, user, topic.*, read, allow\np, reader, user, above.>, read, allow\n", nil)
	ann := s.as("ann")
	ann.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/user/queue/a")
	for _, attempt := range [][]string{
		{"ann", "SUBSCRIBE", "/user/queue/b"},
		{"ann", "SUBSCRIBE", "/user/>"},
		{"ann", "SUBSCRIBE", "/user/topic/>"},
		{"ann", "SUBSCRIBE", "/user/topic/*"},
		{"ann", "SEND", "/user/queue/b"},
		{"ann", "SEND", "/user/topic/secret"},
		{"ann", "SEND", "user/topic.secret"},
		{"mallory", "SUBSCRIBE", "/user/queue/a"},
		{"mallory", "SEND", "/user/topic/a"},
		{"bob", "SEND", "/user/queue/a"},
		{"bob", "SUBSCRIBE", "/user/topic/a"},
	} {
		c := s.as(attempt[0])
		c.SendCommand(attempt[1], "id", "1", "destination", attempt[2])
		c.ExpectDenied(map[string]string{"SEND": "write", "SUBSCRIBE": "read"}[attempt[1]], attempt[2])
	}
	// Whoever may write there reaches himself only, however the destination names somebody else.
	c := s.as("mallory")
	for _, to := range []string{"/user/queue/a", "/user/queue/ann/queue/a"} {
		c.SendWithReceipt("SEND", "destination", to)
	}
	for _, to := range []string{"/topic/stomp/user/ann/queue/a", "/topic/stomp.user.ann.queue.a", "/exchange/amq.topic/stomp.user.ann.queue.a"} {
		c := s.as("mallory")
		c.SendCommand("SEND", "destination", to)
		c.ExpectError("reserved")
		c = s.as("mallory")
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", to)
		c.ExpectError("reserved")
	}
	all := s.as("mallory")
	for id, to := range []string{"/topic/>", "/topic/*/user/ann/queue/a", "/topic/*/*/*/*/*"} {
		all.SendWithReceipt("SUBSCRIBE", "id", string(rune('a'+id)), "destination", to)
	}
	if n, err := s.PublishToUser(t.Context(), "ann", "/queue/a", nil, []byte("for ann")); n != 1 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
	ann.ExpectMessage("for ann")
	all.ExpectIdle()
	// A wildcard tail is for no token too, where that may be read.
	reader := s.as("reader")
	reader.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/user/above/>")
	if n, err := s.PublishToUser(t.Context(), "reader", "/above", nil, nil); n != 0 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
	reader.ExpectIdle()
	// A right that is taken away ends what rests on it.
	s.load(events)
	ann.ExpectDenied("read", "/user/queue/a")
}

// TestHooksAreAskedAfterThePolicy: neither gives what the other refuses, on any way to a destination.
func TestHooksAreAskedAfterThePolicy(t *testing.T) {
	t.Parallel()
	s := start(t, "p, *, *, open.>, *, allow\n", func(cfg *connector.Config) { cfg.Hooks.Allow = denySecrets })
	for _, prefix := range []string{"/topic/", "/queue/", "/topic-store/", "/user/"} {
		for channel, want := range map[string]string{"open/a": "", "open/secret": "secret", "closed/a": "access denied", "closed/secret": "access denied"} {
			for _, do := range []string{"SEND", "SUBSCRIBE"} {
				c := s.as("ann")
				if want == "" {
					c.SendWithReceipt(do, "id", "1", "destination", prefix+channel)
					continue
				}
				c.SendCommand(do, "id", "1", "destination", prefix+channel)
				c.ExpectError(want)
			}
		}
	}
	c := s.as("ann")
	c.SendCommand("UNSUBSCRIBE", "id", "1", "durable-subscription-name", "d", "destination", "/topic-store/open/secret")
	c.ExpectError("secret")
}

// denySecrets is a hook that refuses what ends with secret.
func denySecrets(_ context.Context, _ *connector.Session, _ authz.Action, destination string) error {
	if strings.HasSuffix(destination, "secret") {
		return connector.Refuse("that is secret")
	}
	return nil
}
