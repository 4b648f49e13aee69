package connector_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/tokens"
)

// TestClockThatIsSetBack (S7): a look at the clock that is too early does not end a session, and is not the last one.
func TestClockThatIsSetBack(t *testing.T) {
	t.Parallel()
	inMemory(t, func(c *connector.Config) {
		c.Auth.Mode, c.Auth.JWT.HMACSecret, c.Auth.JWT.Leeway = "jwt", tokens.Secret, 0
	}, func(t *testing.T, g *node) {
		end := time.Now().Add(6 * time.Second)
		token := tokens.Sign(t, time.Now(), tokens.Signers()["HS256"], nil, tokens.Values{"exp": end.Unix()})
		c := g.pipe()
		c.Login("passcode", token)
		g.LookAtTheClock()
		c.SendWithReceipt("BEGIN", "transaction", "t")
		g.LookAtTheClock()
		c.ExpectError("token expired")
		if late := time.Since(end); late < 0 || late > time.Second {
			t.Errorf("ended %s after its token", late)
		}
	})
}
