package security_test

import (
	"context"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

// TestUserDestinationPermissions checks that destinations below /user are authorized as the resource "user", and that
// each user has a separate set of them.
func TestUserDestinationPermissions(t *testing.T) {
	t.Parallel()
	const basePolicy = "p, *, events, >, *, allow\np, *, queues, >, *, allow\n"
	s := startPolicyServer(t, basePolicy+"p, ann, user, queue.a, *, allow\np, ann, user, topic.>, *, allow\np, ann, user, topic.secret, *, deny\n"+
		"p, mallory, user, queue.>, write, allow\np, reader, user, topic.*, read, allow\np, reader, user, above.>, read, allow\n", nil)
	ann := s.loginAs("ann")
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
		c := s.loginAs(attempt[0])
		c.SendCommand(attempt[1], "id", "1", "destination", attempt[2])
		c.ExpectDenied(map[string]string{"SEND": "write", "SUBSCRIBE": "read"}[attempt[1]], attempt[2])
	}
	// A SEND to a destination below /user reaches only the sender's own sessions, even if the destination contains
	// another user's name.
	c := s.loginAs("mallory")
	for _, destination := range []string{"/user/queue/a", "/user/queue/ann/queue/a"} {
		c.SendWithReceipt("SEND", "destination", destination)
	}
	for _, destination := range []string{"/topic/stomp/user/ann/queue/a", "/topic/stomp.user.ann.queue.a", "/exchange/amq.topic/stomp.user.ann.queue.a"} {
		c := s.loginAs("mallory")
		c.SendCommand("SEND", "destination", destination)
		c.ExpectError("reserved")
		c = s.loginAs("mallory")
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", destination)
		c.ExpectError("reserved")
	}
	wildcardReader := s.loginAs("mallory")
	for id, destination := range []string{"/topic/>", "/topic/*/user/ann/queue/a", "/topic/*/*/*/*/*"} {
		wildcardReader.SendWithReceipt("SUBSCRIBE", "id", string(rune('a'+id)), "destination", destination)
	}
	if n, err := s.PublishToUser(t.Context(), "ann", "/queue/a", nil, []byte("for ann")); n != 1 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
	ann.ExpectMessage("for ann")
	wildcardReader.ExpectIdle()
	// A subscription to /user/above/> normally matches /user/above as well. This user may not read /user/above, so
	// messages sent there must not arrive.
	reader := s.loginAs("reader")
	reader.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/user/above/>")
	if n, err := s.PublishToUser(t.Context(), "reader", "/above", nil, nil); n != 0 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
	reader.ExpectIdle()
	// The base policy does not allow ann's subscription, so the server must close her session.
	s.setPolicy(basePolicy)
	ann.ExpectDenied("read", "/user/queue/a")
}

// TestPolicyAndHookMustBothAllow checks on every pattern that neither the policy nor the Allow hook can override a
// denial by the other, and that the policy is evaluated first.
func TestPolicyAndHookMustBothAllow(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, open.>, *, allow\n", func(cfg *connector.Config) { cfg.Hooks.Allow = denySecrets })
	for _, prefix := range []string{"/topic/", "/queue/", "/topic-store/", "/user/"} {
		for channel, want := range map[string]string{"open/a": "", "open/secret": "secret", "closed/a": "access denied", "closed/secret": "access denied"} {
			for _, command := range []string{"SEND", "SUBSCRIBE"} {
				c := s.loginAs("ann")
				if want == "" {
					c.SendWithReceipt(command, "id", "1", "destination", prefix+channel)
					continue
				}
				c.SendCommand(command, "id", "1", "destination", prefix+channel)
				c.ExpectError(want)
			}
		}
	}
	c := s.loginAs("ann")
	c.SendCommand("UNSUBSCRIBE", "id", "1", "durable-subscription-name", "d", "destination", "/topic-store/open/secret")
	c.ExpectError("secret")
}

// denySecrets is an Allow hook that denies destinations that end in "secret".
func denySecrets(_ context.Context, _ *connector.Session, a connector.Access) error {
	if strings.HasSuffix(a.Destination, "secret") {
		return connector.Refuse("that is secret")
	}
	return nil
}
