package security_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// TestAudienceMustBeConfigured checks which tokens log in, and that the log names the setting that refuses the others.
func TestAudienceMustBeConfigured(t *testing.T) {
	t.Parallel()
	const audienceSetting, claimsSetting, kubeMQSubject = "auth.jwt.audience", "auth.jwt.client_id_claims", "JWT Token"
	for _, tt := range []struct {
		audience, idClaim string
		claims            tokens.Values
		wantName, wantLog string
	}{
		{claims: tokens.Values{"aud": nil}, wantName: "alice"},
		{claims: tokens.Values{"aud": ""}, wantName: "alice"},
		{claims: tokens.Values{"aud": []string{}}, wantName: "alice"},
		{claims: tokens.Values{"aud": "wiki", "roles": []string{"admin"}}, wantLog: audienceSetting},
		{claims: tokens.Values{"aud": "natstomp"}, wantLog: audienceSetting},
		{claims: tokens.Values{"aud": []string{"wiki", "natstomp"}}, wantLog: audienceSetting},
		{claims: tokens.Values{"aud": 7}, wantLog: audienceSetting},
		{audience: "natstomp", claims: tokens.Values{"aud": []string{"wiki", "natstomp"}}, wantName: "alice"},
		{audience: "natstomp", claims: tokens.Values{"aud": "wiki"}, wantLog: audienceSetting},
		{audience: "natstomp", claims: tokens.Values{"aud": nil}, wantLog: audienceSetting},
		{idClaim: "aud", claims: tokens.Values{"sub": kubeMQSubject, "aud": "ann"}, wantName: "ann"},
		{claims: tokens.Values{"sub": kubeMQSubject, "aud": "ann"}, wantLog: claimsSetting},
		{claims: tokens.Values{"sub": kubeMQSubject, "aud": nil}, wantLog: claimsSetting},
		{audience: "ann", claims: tokens.Values{"sub": kubeMQSubject, "aud": "ann"}, wantLog: claimsSetting},
	} {
		t.Run(fmt.Sprint(tt.audience, tt.idClaim, tt.claims), func(t *testing.T) {
			t.Parallel()
			srv := startServer(t, func(c *connector.Config) {
				enableJWT(t, c)
				c.Auth.JWT.Audience = tt.audience
				if tt.idClaim != "" {
					c.Auth.JWT.ClientIDClaims = []string{tt.idClaim}
				}
			})
			c := srv.dial(rig.DialOptions{})
			c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", newToken(t, tt.claims))
			if tt.wantLog == "" {
				if got := c.ExpectFrame("CONNECTED").Get("session"); got != tt.wantName {
					t.Errorf("logged in as %q, want %q", got, tt.wantName)
				}
				return
			}
			c.ExpectError("authentication failed")
			if records := fmt.Sprint(srv.auditRecords("client.auth_failed")); !strings.Contains(records, tt.wantLog) {
				t.Errorf("the log does not name %s: %s", tt.wantLog, records)
			}
		})
	}
}
