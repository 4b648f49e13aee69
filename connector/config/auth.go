package config

import (
	"time"
)

// Auth says who a client is.
type Auth struct {
	// Mode is one of none, users and jwt. With none every login and passcode is accepted. Default none.
	Mode string `yaml:"mode"`
	// UsersFile is the path of a file with lines of name:bcrypt hash:role,role, for mode users.
	UsersFile string `yaml:"users_file"`
	// JWT configures mode jwt.
	JWT JWT `yaml:"jwt"`
}

// JWT configures auth.mode jwt.
type JWT struct {
	// HMACSecret is the key of tokens signed with HS256, at least 32 octets; behind HS384: or HS512: that of such tokens.
	HMACSecret Secret `yaml:"hmac_secret"`
	// PublicKeyFiles are the paths of PEM files with public keys or certificates. Each key is good for one algorithm: RS256,
	// ES256, ES384, ES512 or EdDSA by its kind, or another that stands before the path, as in PS256:/etc/natstomp/key.pem.
	PublicKeyFiles []string `yaml:"public_key_files"`
	// JWKS is the path or the https URL of a JSON Web Key Set.
	JWKS string `yaml:"jwks"`
	// Issuer is what the claim iss must be; empty accepts any.
	Issuer string `yaml:"issuer"`
	// Audience is what the claim aud must contain; empty accepts any.
	Audience string `yaml:"audience"`
	// Leeway is how far the clocks of issuer and server may differ. Default 30 s.
	Leeway time.Duration `yaml:"leeway"`
	// MaxTokenLifetime is how far ahead a token may expire; 0 sets no bound. Default 24 h.
	MaxTokenLifetime time.Duration `yaml:"max_token_lifetime"`
	// ClientIDClaims are the claims that may name the client; the first one present does. Default ClientID, client_id, sub.
	ClientIDClaims []string `yaml:"client_id_claims"`
	// RolesClaim is the claim that lists the client's roles, or the path to it, such as realm_access.roles; empty for none.
	// Default roles.
	RolesClaim string `yaml:"roles_claim"`
	// Cookie is the cookie that may hold the token in a WebSocket handshake; empty for none. It needs lists of origins that
	// do not let everybody in.
	Cookie string `yaml:"cookie"`
}

// Authz names the Casbin files. No policy: everything is allowed in auth.mode none, nothing otherwise.
type Authz struct {
	// Model is the path of a Casbin model; empty is the one shipped.
	Model string `yaml:"model"`
	// Policy is the path of a Casbin policy; empty for none.
	Policy string `yaml:"policy"`
	// KV takes the policy from the NATS bucket natstomp_policy. Default false.
	KV bool `yaml:"kv"`
}

// DefaultAuth returns the default settings of the section auth.
func DefaultAuth() Auth {
	return Auth{Mode: "none", JWT: JWT{
		Leeway:           30 * time.Second,
		MaxTokenLifetime: 24 * time.Hour,
		ClientIDClaims:   []string{"ClientID", "client_id", "sub"},
		RolesClaim:       "roles",
	}}
}
