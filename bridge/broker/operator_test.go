package broker_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/nats-io/nkeys"
)

// newOperatorSetup creates a NATS operator, an account with JetStream, and a user in that account. It returns the
// matching server configuration and the user's credentials file. If tiers are given, such as "R1", the account has
// only those.
func newOperatorSetup(t *testing.T, tiers ...string) (config string, creds []byte) {
	t.Helper()
	withPublicKey := func(p nkeys.KeyPair, err error) (nkeys.KeyPair, string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		publicKey, err := p.PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		return p, publicKey
	}
	operator, operatorPublicKey := withPublicKey(nkeys.CreateOperator())
	account, accountPublicKey := withPublicKey(nkeys.CreateAccount())
	systemAccount, systemPublicKey := withPublicKey(nkeys.CreateAccount())
	_ = systemAccount
	user, userPublicKey := withPublicKey(nkeys.CreateUser())
	limits := map[string]any{
		"subs": -1, "data": -1, "payload": -1, "imports": -1, "exports": -1, "wildcards": true, "conn": -1, "leaf": -1,
		"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1, "max_ack_pending": -1,
	}
	if len(tiers) > 0 {
		limitsByTier := map[string]any{}
		for _, tier := range tiers {
			limitsByTier[tier] = map[string]any{"disk_storage": -1, "streams": -1, "consumer": -1}
		}
		for _, name := range []string{"mem_storage", "disk_storage", "streams", "consumer", "max_ack_pending"} {
			delete(limits, name)
		}
		limits["tiered_limits"] = limitsByTier
	}
	operatorToken := signJWT(t, operator, operatorPublicKey, operatorPublicKey, map[string]any{"type": "operator", "version": 2, "system_account": systemPublicKey})
	accountToken := signJWT(t, operator, operatorPublicKey, accountPublicKey, map[string]any{"type": "account", "version": 2, "limits": limits})
	systemToken := signJWT(t, operator, operatorPublicKey, systemPublicKey, map[string]any{"type": "account", "version": 2, "limits": map[string]any{"subs": -1, "data": -1, "payload": -1, "imports": -1, "exports": -1, "wildcards": true, "conn": -1, "leaf": -1}})
	userToken := signJWT(t, account, accountPublicKey, userPublicKey, map[string]any{"type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1, "pub": map[string]any{}, "sub": map[string]any{}})
	seed, err := user.Seed()
	if err != nil {
		t.Fatal(err)
	}
	config = fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver: MEMORY\nresolver_preload: { %s: %s, %s: %s }\n",
		operatorToken, systemPublicKey, accountPublicKey, accountToken, systemPublicKey, systemToken)
	return config, fmt.Appendf(nil, "-----BEGIN NATS USER JWT-----\n%s\n------END NATS USER JWT------\n\n"+
		"-----BEGIN USER NKEY SEED-----\n%s\n------END USER NKEY SEED------\n", userToken, seed)
}

// signJWT returns a NATS JWT with the given claims about the public key subject.
func signJWT(t *testing.T, issuer nkeys.KeyPair, issuerKey, subject string, claims map[string]any) string {
	t.Helper()
	encodeJWTSegment := func(v any) string {
		data, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return base64.RawURLEncoding.EncodeToString(data)
	}
	unsignedToken := encodeJWTSegment(map[string]string{"typ": "JWT", "alg": "ed25519-nkey"}) + "." +
		encodeJWTSegment(map[string]any{"jti": subject, "iat": 1_700_000_000, "iss": issuerKey, "sub": subject, "name": "test", "nats": claims})
	signature, err := issuer.Sign([]byte(unsignedToken))
	if err != nil {
		t.Fatal(err)
	}
	return unsignedToken + "." + base64.RawURLEncoding.EncodeToString(signature)
}
