package tokens

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
)

// Attack is an invalid token that the server must reject.
type Attack struct {
	// Name describes the attack. It starts with the id of its group, such as J4; see [Attacks].
	Name string
	// Token is the encoded token. It may contain characters that cannot be sent in a header.
	Token string
	// Code is the expected reason for the rejection. It is empty if several reasons are acceptable.
	Code string
}

// Attacks returns tokens that a server configured with [Config] must reject at the time now. An attack that depends on
// the signing algorithm is repeated for every algorithm. Each attack belongs to one of these groups:
//
//   - J1: the algorithm is "none", unknown or missing
//   - J2: a public key is used as an HMAC secret
//   - J3: a key is used with another algorithm
//   - J4: the token supplies its own key or key URL
//   - J5: the key id is unknown or malicious
//   - J6: the signature is wrong or missing
//   - J7: the token is altered or malformed
//   - J8: the exp claim is invalid
//   - J9: the nbf claim is invalid
//   - J10: the aud or iss claim is wrong
//   - J11: the iat claim is invalid
//   - J12: the identity is invalid
//   - J13: the lifetime is too long
//   - J14: the header has unsupported extensions
//   - J15: the token is not an access token
//   - J16: the token is too large or too deeply nested
//   - J17: the token is encrypted or contains another token
func Attacks(t testing.TB, now time.Time) []Attack {
	t.Helper()
	var attacks []Attack
	add := func(name, token, code string) { attacks = append(attacks, Attack{name, token, code}) }
	hmacSigner, rsaSigner, ecdsaSigner := Signers()["HS256"], Signers()["RS256"], Signers()["ES256"]
	validClaims := mergeJSON(t, Values{"sub": "alice", "aud": "natstomp", "iss": "https://issuer.example", "exp": now.Add(time.Hour).Unix()}, nil)

	for _, alg := range []string{"none", "None", "nOnE", "NONE", "", "hs256", "ES256K", "HS256 "} {
		header := Base64(fmt.Sprintf(`{"alg":%q,"typ":"JWT"}`, alg))
		add("J1 alg "+alg, header+"."+Base64(validClaims)+".", auth.CodeMalformedToken)
		signedToken := Sign(t, now, hmacSigner, nil, nil)
		add("J1 alg "+alg+" with a signature", header+"."+Base64(validClaims)+signedToken[strings.LastIndex(signedToken, "."):], auth.CodeMalformedToken)
	}
	add("J1 no alg", SignRaw(t, hmacSigner, `{"typ":"JWT"}`, validClaims), auth.CodeMalformedToken)
	add("J1 alg null", SignRaw(t, hmacSigner, `{"alg":null}`, validClaims), auth.CodeMalformedToken)
	add("J1 alg list", SignRaw(t, hmacSigner, `{"alg":["HS256"]}`, validClaims), auth.CodeMalformedToken)

	for name, key := range publicKeyEncodings(t) {
		for _, alg := range []string{"HS256", "HS384", "HS512"} {
			add("J2 "+alg+" with the public key as "+name, Sign(t, now, Signer{alg, key}, nil, nil), "")
		}
	}

	for _, alg := range []string{"RS384", "RS512", "PS256", "PS384", "PS512"} {
		add("J3 "+alg+" by the key of RS256", Sign(t, now, Signer{alg, rsaSigner.Key}, nil, nil), "")
		add("J3 "+alg+" by the key of RS256, with a matching kid", Sign(t, now, Signer{alg, rsaSigner.Key}, Values{"kid": alg}, nil), "")
	}
	add("J3 RS256 by the key of RS512", Sign(t, now, Signer{"RS256", Signers()["RS512"].Key}, Values{"kid": "RS512"}, nil), "")
	add("J3 RS256 by the key of PS256", Sign(t, now, Signer{"RS256", Signers()["PS256"].Key}, nil, nil), auth.CodeBadSignature)
	add("J3 HS384 by the secret of HS512", Sign(t, now, hmacSigner, Values{"alg": "HS384"}, nil), "")

	for alg := range Signers() {
		attackerSigner := Signer{"ES256", NewECKey(ecdsaSigner.Key.(*ecdsa.PrivateKey).Curve)}
		attackerJWK, err := json.Marshal(JWK("mine", "ES256", attackerSigner.Key))
		if err != nil {
			t.Fatal(err)
		}
		for name, header := range map[string]Values{
			"jwk": {"jwk": json.RawMessage(attackerJWK)}, "jku": {"jku": "https://127.0.0.1:1/jwks"}, "x5u": {"x5u": "https://127.0.0.1:1/c"},
			"x5c": {"x5c": []string{"MIIB"}}, "jku and kid": {"jku": "https://127.0.0.1:1/jwks", "kid": alg},
		} {
			add("J4 "+name+" of the attacker, "+alg, Sign(t, now, attackerSigner, header, nil), "")
		}
	}

	for _, kid := range []string{"../../../dev/null", "' OR 1=1 --", "RS384\x00", strings.Repeat("k", 64<<10), "of another issuer"} {
		add("J5 kid "+kid[:min(len(kid), 20)], Sign(t, now, Signers()["RS384"], Values{"kid": kid}, nil), "")
	}
	add("J5 kid number", Sign(t, now, rsaSigner, Values{"kid": 7}, nil), auth.CodeMalformedToken)
	add("J5 kid of another key", Sign(t, now, Signers()["RS384"], Values{"kid": "PS384"}, nil), auth.CodeUnknownKey)

	for alg, s := range Signers() {
		kid := Values{"kid": alg}
		validToken := Sign(t, now, s, kid, nil)
		lastDotIndex := strings.LastIndex(validToken, ".")
		otherUserToken := Sign(t, now, s, kid, Values{"sub": "mallory"})
		alteredToken := []byte(validToken)
		alteredToken[lastDotIndex+5] ^= 1
		add("J6 altered signature "+alg, string(alteredToken), "")
		add("J6 no signature "+alg, validToken[:lastDotIndex+1], auth.CodeBadSignature)
		add("J6 no third part "+alg, validToken[:lastDotIndex], auth.CodeMalformedToken)
		add("J6 short signature "+alg, validToken[:len(validToken)-4], "")
		add("J6 signature of another token "+alg, validToken[:lastDotIndex]+otherUserToken[strings.LastIndex(otherUserToken, "."):], auth.CodeBadSignature)
		header, _, _ := strings.Cut(validToken, ".")
		add("J7 altered payload "+alg, header+"."+Base64(mergeJSON(t, Values{"sub": "root", "exp": now.Add(time.Hour).Unix()}, nil))+validToken[lastDotIndex:], auth.CodeBadSignature)
		add("J7 trailing space "+alg, validToken+" ", auth.CodeMalformedToken)
		add("J7 trailing newline "+alg, validToken+"\n", auth.CodeMalformedToken)
		add("J7 padded "+alg, validToken+"=", auth.CodeMalformedToken)
	}
	header := `{"alg":"HS256"}`
	add("J7 sub twice", SignRaw(t, hmacSigner, header, `{"sub":"bob",`+validClaims[1:]), auth.CodeMalformedToken)
	add("J7 alg twice", SignRaw(t, hmacSigner, `{"alg":"none","alg":"HS256"}`, validClaims), auth.CodeMalformedToken)
	add("J7 data after the claims", SignRaw(t, hmacSigner, header, validClaims+`{}`), auth.CodeMalformedToken)
	add("J7 claims not an object", SignRaw(t, hmacSigner, header, `["alice"]`), auth.CodeMalformedToken)
	add("J7 claims not UTF-8", SignRaw(t, hmacSigner, header, `{"x":"`+"\xff"+`",`+validClaims[1:]), auth.CodeMalformedToken)

	addWithClaims := func(name, code string, claims Values) { add(name, Sign(t, now, hmacSigner, nil, claims), code) }
	unixTimeFromNow := func(d time.Duration) int64 { return now.Add(d).Unix() }
	addWithClaims("J8 exp missing", auth.CodeInvalidClaims, Values{"exp": nil})
	addWithClaims("J8 exp past", auth.CodeExpired, Values{"exp": unixTimeFromNow(-31 * time.Second)})
	addWithClaims("J8 exp text", auth.CodeInvalidClaims, Values{"exp": fmt.Sprint(unixTimeFromNow(time.Hour))})
	addWithClaims("J8 exp 1e300", auth.CodeInvalidClaims, Values{"exp": 1e300})
	addWithClaims("J8 exp negative", auth.CodeInvalidClaims, Values{"exp": -1})
	addWithClaims("J8 exp null", auth.CodeInvalidClaims, Values{"exp": json.RawMessage("null")})
	addWithClaims("J8 exp 0", auth.CodeInvalidClaims, Values{"exp": 0})
	addWithClaims("J9 nbf in the future", auth.CodeNotYetValid, Values{"nbf": unixTimeFromNow(31 * time.Second)})
	addWithClaims("J9 nbf text", auth.CodeInvalidClaims, Values{"nbf": "0"})
	addWithClaims("J9 nbf 1e300", auth.CodeInvalidClaims, Values{"nbf": 1e300})
	for name, aud := range map[string]any{
		"missing": nil, "wrong": "other", "empty": "", "empty list": []string{}, "list without ours": []string{"a", "b"},
		"a prefix": "natstom", "in capitals": "NATSTOMP", "a number": 7,
	} {
		addWithClaims("J10 aud "+name, auth.CodeInvalidClaims, Values{"aud": aud})
	}
	for name, iss := range map[string]any{"missing": nil, "wrong": "https://evil.example", "with a slash": "https://issuer.example/", "a list": []string{"https://issuer.example"}} {
		addWithClaims("J10 iss "+name, auth.CodeInvalidClaims, Values{"iss": iss})
	}
	addWithClaims("J11 iat in the future", auth.CodeNotYetValid, Values{"iat": unixTimeFromNow(31 * time.Second)})
	addWithClaims("J11 iat text", auth.CodeInvalidClaims, Values{"iat": "now"})
	for name, sub := range map[string]any{
		"missing": nil, "empty": "", "a number": 1, "a list": []string{"alice"}, "LF": "a\nb", "CR": "a\rb", "NUL": "a\x00b",
		"DEL": "a\x7fb", "C1": "a\u0085b", "tab": "\t", "role": "role:admin", "star": "*", "greater": ">", "long": strings.Repeat("a", 10<<10),
		"257 bytes": strings.Repeat("a", 257), "replaced": "a\ufffdb",
	} {
		addWithClaims("J12 sub "+name, auth.CodeInvalidIdentity, Values{"sub": sub})
	}
	add("J12 half a surrogate", SignRaw(t, hmacSigner, header, strings.Replace(validClaims, `"alice"`, `"a\ud800"`, 1)), auth.CodeInvalidIdentity)
	addWithClaims("J12 bad ClientID beside a good sub", auth.CodeInvalidIdentity, Values{"ClientID": ""})
	addWithClaims("J12 bad client_id beside a good sub", auth.CodeInvalidIdentity, Values{"client_id": 7})
	addWithClaims("J13 exp too far", auth.CodeInvalidClaims, Values{"exp": unixTimeFromNow(24*time.Hour + 31*time.Second)})
	add("J14 crit", Sign(t, now, hmacSigner, Values{"crit": []string{"x"}, "x": 1}, nil), auth.CodeMalformedToken)
	add("J14 crit empty", Sign(t, now, hmacSigner, Values{"crit": []string{}}, nil), auth.CodeMalformedToken)
	add("J14 b64", Sign(t, now, hmacSigner, Values{"crit": []string{"b64"}, "b64": false}, nil), auth.CodeMalformedToken)
	add("J14 b64 without crit", Sign(t, now, hmacSigner, Values{"b64": false}, nil), auth.CodeMalformedToken)
	for _, typ := range []string{"logout+jwt", "dpop+jwt", "JWE", "application/secevent+jwt"} {
		add("J15 typ "+typ, Sign(t, now, hmacSigner, Values{"typ": typ}, nil), auth.CodeMalformedToken)
	}
	addWithClaims("J15 refresh token", auth.CodeInvalidIdentity, Values{"typ": "Refresh"})
	addWithClaims("J15 refresh token", auth.CodeInvalidIdentity, Values{"token_use": "refresh"})
	addWithClaims("J16 17 KiB", auth.CodeMalformedToken, Values{"x": strings.Repeat("x", 13<<10)})
	add("J16 dots", strings.Repeat(".", 1<<20), auth.CodeMalformedToken)
	add("J16 few dots", strings.Repeat(".", 1<<10), auth.CodeMalformedToken)
	add("J16 deep", SignRaw(t, hmacSigner, header, `{"x":`+strings.Repeat("[", 5_000)+strings.Repeat("]", 5_000)+`,"alg":"x"}`), "")
	add("J16 deep and open", SignRaw(t, hmacSigner, header, strings.Repeat(`{"x":`, 2_000)), auth.CodeMalformedToken)
	add("J17 five parts", "a.b.c.d.e", auth.CodeMalformedToken)
	add("J17 cty", Sign(t, now, hmacSigner, Values{"cty": "JWT"}, nil), auth.CodeMalformedToken)
	add("J17 enc", Sign(t, now, hmacSigner, Values{"enc": "A128GCM"}, nil), auth.CodeMalformedToken)
	add("J17 a token in a token", SignRaw(t, hmacSigner, header, Sign(t, now, hmacSigner, nil, nil)), auth.CodeMalformedToken)
	return attacks
}

// publicKeyEncodings returns public keys in all encodings that an attacker might try as an HMAC secret.
func publicKeyEncodings(t testing.TB) map[string][]byte {
	t.Helper()
	encodings := make(map[string][]byte)
	for _, alg := range []string{"RS256", "PS256", "ES256", "EdDSA", "RS384"} {
		s := Signers()[alg]
		text := PublicPEM(t, s.Public())
		encodings[alg+" PEM"] = text
		encodings[alg+" PEM without line end"] = bytes.TrimSpace(text)
		der, err := x509.MarshalPKIXPublicKey(s.Public())
		if err != nil {
			t.Fatal(err)
		}
		encodings[alg+" DER"] = der
		jwk, err := json.Marshal(JWK(alg, alg, s.Key))
		if err != nil {
			t.Fatal(err)
		}
		encodings[alg+" JWK"] = jwk
		if k, ok := s.Key.(*rsa.PrivateKey); ok {
			encodings[alg+" PKCS 1"] = x509.MarshalPKCS1PublicKey(&k.PublicKey)
			encodings[alg+" modulus"] = k.N.Bytes()
		}
	}
	return encodings
}
