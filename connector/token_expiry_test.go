package connector_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// TestEarlyExpiryTimerIsRearmed checks that a session survives if its expiry timer fires early because the clock was
// set back, and that it still ends when the token expires.
func TestEarlyExpiryTimerIsRearmed(t *testing.T) {
	t.Parallel()
	runInBubble(t, func(c *connector.Config) {
		c.Auth.Mode, c.Auth.JWT.HMACSecret, c.Auth.JWT.Leeway = "jwt", tokens.Secret, 0
		c.Auth.JWT.Audience = tokens.Audience
	}, func(t *testing.T, srv *node) {
		expiry := time.Now().Add(6 * time.Second)
		token := tokens.Sign(t, time.Now(), tokens.Signer{Algorithm: "HS256", Key: []byte(tokens.Secret)}, nil, tokens.Values{"exp": expiry.Unix()})
		c := srv.openPipe()
		c.Login("passcode", token)
		srv.FireExpiryTimers()
		c.SendWithReceipt("BEGIN", "transaction", "t")
		srv.FireExpiryTimers()
		c.ExpectError("token expired")
		if delay := time.Since(expiry); delay < 0 || delay > time.Second {
			t.Errorf("the session ended %s after its token expired", delay)
		}
	})
}
