package auth

import (
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// SigningKey signs tokens. Printing it does not reveal the secret.
type SigningKey struct{ secret *jwtKey }

// String returns the algorithm.
func (k SigningKey) String() string {
	if k.secret == nil {
		return "no key"
	}
	return k.secret.algorithm
}

// GoString returns the same text as String, so that %#v does not reveal the secret.
func (k SigningKey) GoString() string { return k.String() }

// NewSigningKey parses keyText as a PEM private key. If keyText is not PEM, it is used as an HMAC secret.
//
// An empty algorithm selects a default. A secret may name its algorithm in a prefix, as in the hmac_secret setting.
// Otherwise the key type selects HS256, RS256, ES256, ES384, ES512 or EdDSA.
func NewSigningKey(algorithm string, keyText []byte) (SigningKey, error) {
	if algorithm != "" {
		if _, isSupported := minSecretLenByAlgorithm[algorithm]; !isSupported {
			return SigningKey{}, fmt.Errorf("unsupported algorithm %q", algorithm)
		}
	}
	block, _ := pem.Decode(keyText)
	if block == nil {
		prefix, secret := CutAlgorithm(string(keyText))
		if algorithm == "" {
			algorithm = prefix
		}
		k, err := newKey(algorithm, []byte(secret))
		if err != nil {
			return SigningKey{}, fmt.Errorf("the secret %w", err)
		}
		return SigningKey{&k}, nil
	}
	privateKey, err := parsePrivateKey(block)
	if err != nil {
		return SigningKey{}, err
	}
	k, err := newKey(algorithm, privateKey.Public())
	if err != nil {
		return SigningKey{}, fmt.Errorf("the key %w", err)
	}
	k.value = privateKey
	return SigningKey{&k}, nil
}

func parsePrivateKey(block *pem.Block) (crypto.Signer, error) {
	var value any
	var err error
	switch block.Type {
	case "PRIVATE KEY":
		value, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	case "RSA PRIVATE KEY":
		value, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	case "EC PRIVATE KEY":
		value, err = x509.ParseECPrivateKey(block.Bytes)
	default:
		return nil, fmt.Errorf("PEM block %q is not a supported private key", block.Type)
	}
	if err != nil {
		// The x509 parser's error is left out, because its ASN.1 details would not help the user.
		return nil, errors.New("the private key cannot be parsed")
	}
	if signer, ok := value.(crypto.Signer); ok { // An X25519 key cannot sign.
		return signer, nil
	}
	return nil, errors.New("the private key has an unsupported key type")
}

// TokenSpec describes the token that Sign creates.
type TokenSpec struct {
	// Name is the identity. It is required and must pass CheckName.
	Name string
	// NameClaim is the claim that holds Name. The default is "sub".
	NameClaim string
	// Roles are the client's roles. A role must not be empty.
	Roles []string
	// RolesClaim is the claim that holds Roles. It is required if there are roles.
	RolesClaim string
	// Issuer and Audience are omitted from the token if they are empty.
	Issuer, Audience string
	// IssuedAt and Expires become the iat and exp claims, truncated to seconds. Both are required.
	IssuedAt, Expires time.Time
	// KeyID becomes the kid header. It is omitted if empty.
	KeyID string
}

// Sign creates a signed token.
func (k SigningKey) Sign(spec TokenSpec) (string, error) {
	switch err := CheckName(spec.Name); {
	case err != nil:
		return "", fmt.Errorf("the identity %w", err)
	case len(spec.Roles) > 0 && spec.RolesClaim == "":
		return "", errors.New("cannot add roles because no roles claim is configured")
	case !spec.Expires.After(spec.IssuedAt):
		return "", errors.New("the token must expire after it is issued")
	}
	for _, role := range spec.Roles {
		if err := checkNameOrRole(role); err != nil {
			return "", fmt.Errorf("a role %w", err)
		}
	}
	if spec.NameClaim == "" {
		spec.NameClaim = "sub"
	}
	payload := jwt.MapClaims{spec.NameClaim: spec.Name, "iat": spec.IssuedAt.Unix(), "exp": spec.Expires.Unix()}
	if len(spec.Roles) > 0 {
		payload[spec.RolesClaim] = spec.Roles
	}
	if spec.Issuer != "" {
		payload["iss"] = spec.Issuer
	}
	if spec.Audience != "" {
		payload["aud"] = spec.Audience
	}
	if payload[spec.NameClaim] != spec.Name {
		return "", fmt.Errorf("the claim %s cannot hold the identity, because another setting of auth.jwt gives it a value; "+
			"remove that setting, or change auth.jwt.client_id_claims", spec.NameClaim)
	}
	token := jwt.NewWithClaims(jwt.GetSigningMethod(k.secret.algorithm), payload)
	if spec.KeyID != "" {
		token.Header["kid"] = spec.KeyID
	}
	text, err := token.SignedString(k.secret.value)
	switch {
	case err != nil:
		return "", errors.New("failed to sign the token with this key")
	case len(text) > maxTokenSize:
		return "", errors.New("the token would be longer than 16 KiB")
	}
	return text, nil
}

// DecodeUnverified returns the header and the claims of a token as JSON. It does not verify the token, so the result is
// untrusted.
func DecodeUnverified(token string) (header, claims json.RawMessage, err error) {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return nil, nil, fmt.Errorf("is not a signed JWT: expected 3 parts, got %d", len(parts))
	}
	for i, dst := range []*json.RawMessage{&header, &claims} {
		text, err := base64.RawURLEncoding.DecodeString(parts[i])
		if err != nil || !json.Valid(text) {
			return nil, nil, fmt.Errorf("is not a JWT: part %d is not base64url-encoded JSON", i+1)
		}
		*dst = text
	}
	return header, claims, nil
}
