package security_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// TestPeopleOfOneApplication logs two people in with access tokens in the shapes of common identity providers.
func TestPeopleOfOneApplication(t *testing.T) {
	t.Parallel()
	for provider, tt := range map[string]struct {
		ann, bob string
		claims   tokens.Values
	}{
		"Cognito":  {"5be241f4-70a1", "93c4b8d2-10e1", tokens.Values{"client_id": "app", "token_use": "access", "scope": "openid"}},
		"Entra":    {"_Xk3vQ-annJ8", "HKZpfa_bob2w", tokens.Values{"azp": "app", "appid": "app", "tid": "tenant", "ver": "2.0"}},
		"Auth0":    {"auth0|64f1a2", "samlp|hq|bob@example.com", tokens.Values{"client_id": "app", "azp": "app", "scope": "openid"}},
		"Keycloak": {"f:ldap:ann.lee", "0d6e5f4b-77c2", tokens.Values{"azp": "app", "typ": "Bearer", "realm_access": tokens.Values{"roles": []string{"a"}}}},
	} {
		t.Run(provider, func(t *testing.T) {
			srv := startServer(t, func(cfg *connector.Config) {
				enableGateway(cfg)
				enableJWT(t, cfg)
				cfg.Auth.JWT.ClientIDClaims = connector.DefaultConfig().Auth.JWT.ClientIDClaims
				cfg.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow\np, "+tt.bob+", queues, pay, *, deny\n")
			})
			tokenOf := func(person string) string {
				claims := maps.Clone(tt.claims)
				claims["sub"] = person
				return newToken(t, claims)
			}
			ann, bob := srv.login("passcode", tokenOf(tt.ann)), srv.login("passcode", tokenOf(tt.bob))
			ann.Subscribe("1", "/user/queue/notes")
			bob.Subscribe("1", "/user/queue/notes")
			ann.Publish("/user/queue/notes", "for ann")
			ann.ExpectMessage("for ann")
			bob.Publish("/user/queue/notes", "for bob")
			bob.ExpectMessage("for bob")

			ann.Subscribe("2", "/queue/pay")
			bob.SendCommand("SUBSCRIBE", "id", "2", "destination", "/queue/pay", "receipt", "asked")
			if errorText, _ := readReceiptOrError(t, bob); !strings.HasPrefix(errorText, "access denied") {
				t.Errorf("got %q, want a denial", errorText)
			}
			_, errorText := srv.Gateway(nats.Token(tokenOf(tt.bob))).TrySub("stomp.queue.pay", "")
			expectNATSError(t, errorText, "Permissions Violation")
		})
	}
}

// TestServiceReachesEveryUser checks that each identity has its own name for {sub}, which works over both protocols.
func TestServiceReachesEveryUser(t *testing.T) {
	t.Parallel()
	names := map[string]string{
		"ann": "ann", "ann.lee": "ann~2Elee", "ann~2Elee": "ann~7E2Elee", "ann%2Elee": "ann~252Elee", "ann/lee": "ann~2Flee",
		"ann%2Flee": "ann~252Flee", "ann@example.com": "ann@example~2Ecom", "auth0|1": "auth0|1", "é日": "é日", `corp\ann`: `corp\ann`,
		"spiffe://a.b/c": "spiffe:~2F~2Fa~2Eb~2Fc", "CN=a,O=b?": "CN=a~2CO=b~3F", "#": "~23", "**": "~2A~2A", "a>": "a~3E", "%00": "~2500",
		"@shop": "~40shop", "_INBOX": "~5FINBOX", "$JS": "~24JS", " ann ": "~20ann~20",
	}
	s := startPolicyServer(t, "p, *, events, {sub}.>, read, allow\np, service, events, >, write, allow\n", enableGateway)
	stompService, natsService := s.loginAs("service"), s.Gateway(nats.UserInfo("service", ""))
	for identity, ownName := range names {
		c := s.loginAs(identity)
		for _, name := range names {
			if errorText, _ := s.ask(c, "SUBSCRIBE", "id", name, "destination", "/topic/"+name+".news"); (errorText == "") != (name == ownName) {
				t.Fatalf("%q subscribes to %s: got the error %q", identity, name, errorText)
			}
		}
		stompService.Publish("/topic/"+ownName+".news", "STOMP")
		c.ExpectMessage("STOMP")
		natsService.Pub(ownName+".news", "", "NATS")
		c.ExpectMessage("NATS")
	}
}
