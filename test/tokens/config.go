package tokens

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
)

// Config returns a configuration that accepts the tokens of all [Signers]. The keys for RS256, PS256, ES256, ES384,
// ES512 and EdDSA are PEM files without a key id, and HS256 uses [Secret]. The other keys are in a JWKS file, with the
// algorithm's name as key id. The files are written to a temporary directory of the test.
func Config(t testing.TB) auth.Config {
	t.Helper()
	dir := t.TempDir()
	writeFile := func(name string, text []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	var files []string
	for _, alg := range []string{"RS256", "ES256", "ES384", "ES512", "EdDSA"} {
		files = append(files, writeFile(alg+".pem", PublicPEM(t, Signers()[alg].Public())))
	}
	files = append(files, "PS256:"+writeFile("PS256.pem", PublicPEM(t, Signers()["PS256"].Public())))
	var keys []map[string]any
	for _, alg := range []string{"HS384", "HS512", "RS384", "RS512", "PS384", "PS512"} {
		keys = append(keys, JWK(alg, alg, Signers()[alg].Key))
	}
	return auth.Config{Auth: config.Auth{Mode: auth.ModeJWT, JWT: config.JWT{
		HMACSecret:       Secret,
		PublicKeyFiles:   files,
		JWKS:             writeFile("jwks.json", KeySet(t, keys...)),
		Issuer:           Issuer,
		Audience:         Audience,
		Leeway:           30 * time.Second,
		MaxTokenLifetime: 24 * time.Hour,
		ClientIDClaims:   []string{"ClientID", "client_id", "sub"},
		RolesClaim:       "roles",
	}}}
}

// Issuer and Audience are the iss and aud claims that [Config] requires and [Sign] sets.
const (
	Issuer   = "https://issuer.example"
	Audience = "natstomp"
)
