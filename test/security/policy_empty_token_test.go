package security_test

import "testing"

// TestEmptyTokensFollowThePolicy checks that a name with an empty token is a channel of its own. Wildcard rules cover
// the channel, but a rule for the name without the extra dot does not. A rule can write the empty token as %00.
func TestEmptyTokensFollowThePolicy(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, open.>, *, allow\np, *, *, exact, *, allow\np, *, *, inbox.{sub}, *, allow\n"+
		"p, *, *, open.secret.>, *, deny\np, *, *, open.one.%00, *, deny\n", nil)
	for _, prefix := range []string{"/queue/", "/topic/", "/topic-store/"} {
		for _, name := range []string{"open.", "open..a", "open.one"} {
			s.loginAs("bob").SendWithReceipt("SEND", "destination", prefix+name)
		}
		for _, name := range []string{"exact.", ".exact", ".open.a", "inbox.", "inbox.bob.", "open.secret.", "open.secret..a", "open.one.", "open/one/%00"} {
			c := s.loginAs("bob")
			c.SendCommand("SEND", "destination", prefix+name)
			c.ExpectDenied("write", prefix+name)
			c = s.loginAs("bob")
			c.SendCommand("SUBSCRIBE", "destination", prefix+name) // A missing id does not skip the check either.
			c.ExpectDenied("read", prefix+name)
		}
	}
}
