package auth_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
)

// TestSignedTokenIsAccepted checks for each algorithm that a token from Sign is accepted with the matching verification
// key.
func TestSignedTokenIsAccepted(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	for alg, keyPair := range signersByAlgorithm() {
		keyText := []byte(hmacSecret)
		if _, isHMAC := keyPair.Key.([]byte); !isHMAC {
			keyText = encodePrivateKeyPEM(t, keyPair.Key)
		}
		key, err := auth.NewSigningKey(alg, keyText)
		if err != nil {
			t.Fatalf("%s: %v", alg, err)
		}
		if formattedKey := fmt.Sprintf("%v %+v %#v %s", key, key, key, key); strings.Contains(formattedKey, hmacSecret[:8]) || strings.Count(formattedKey, alg) != 4 {
			t.Errorf("%s: printing the key reveals it: %s", alg, formattedKey)
		}
		spec := auth.TokenSpec{
			Name: "häns", Roles: []string{"a", "b c"}, RolesClaim: "roles", Issuer: "https://issuer.example", Audience: "natstomp",
			IssuedAt: c.Now(), Expires: c.Now().Add(time.Hour), KeyID: alg,
		}
		signedToken, err := key.Sign(spec)
		if err != nil {
			t.Fatalf("%s: %v", alg, err)
		}
		i := requireAccepted(t, s, signedToken)
		if i.Name != "häns" || strings.Join(i.Roles, "|") != "a|b c" || !i.Expires.Equal(spec.Expires.Add(30*time.Second)) {
			t.Errorf("%s: got %+v", alg, i)
		}
		header, claims, err := auth.DecodeUnverified(signedToken)
		if err != nil || !json.Valid(header) || !strings.Contains(string(claims), "häns") || !strings.Contains(string(header), alg) {
			t.Errorf("%s: got %s, %s, %v", alg, header, claims, err)
		}
	}
}

func TestSigningRejectsInvalidInput(t *testing.T) {
	t.Parallel()
	now := newFakeClock().Now()
	key, err := auth.NewSigningKey("", []byte("HS512:"+hmacSecret))
	if err != nil || key.String() != "HS512" {
		t.Fatalf("got %v, %v", key, err)
	}
	validSpec := auth.TokenSpec{Name: "a", IssuedAt: now, Expires: now.Add(time.Hour)}
	for name, change := range map[string]func(*auth.TokenSpec){
		"no name":         func(d *auth.TokenSpec) { d.Name = "" },
		"role":            func(d *auth.TokenSpec) { d.Name = "role:a" },
		"no claim":        func(d *auth.TokenSpec) { d.Roles = []string{"a"} },
		"empty role":      func(d *auth.TokenSpec) { d.Roles, d.RolesClaim = []string{""}, "roles" },
		"already expired": func(d *auth.TokenSpec) { d.Expires = now },
		"too long": func(d *auth.TokenSpec) {
			d.Roles, d.RolesClaim = strings.Split(strings.Repeat(strings.Repeat("r", 250)+",", 60)+"r", ","), "roles"
		},
	} {
		d := validSpec
		change(&d)
		if text, err := key.Sign(d); err == nil {
			t.Errorf("%s: got %s", name, text)
		}
	}
	for name, text := range map[string]string{
		"short": "canary", "public": string(encodePublicKeyPEM(t, signersByAlgorithm()["ES256"].Public())), "broken": "-----BEGIN PRIVATE KEY-----\nY2FuYXJ5\n-----END PRIVATE KEY-----\n",
	} {
		if _, err := auth.NewSigningKey("", []byte(text)); err == nil || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if _, err := auth.NewSigningKey("RS256", encodePrivateKeyPEM(t, signersByAlgorithm()["ES256"].Key)); err == nil {
		t.Error("an EC key for RS256: got no error")
	}
	for _, text := range []string{"", "a.b", "a.b.c", "e30.x.", "e30.e30.x.y"} {
		if _, _, err := auth.DecodeUnverified(text); err == nil {
			t.Errorf("%q: got no error", text)
		}
	}
}
