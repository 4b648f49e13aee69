package config

import (
	"time"
)

// Auth configures how clients are authenticated.
type Auth struct {
	// Mode is the authentication method: none, users or jwt. With none, any login and passcode are accepted. Default
	// none.
	Mode string `yaml:"mode"`
	// UsersFile is the path of the users file for mode users. Each line has the form name:bcrypt hash:role,role.
	UsersFile string `yaml:"users_file"`
	// JWT holds the settings for mode jwt.
	JWT JWT `yaml:"jwt"`
}

// DefaultAuth returns the defaults of the auth section.
func DefaultAuth() Auth {
	return Auth{Mode: "none", JWT: JWT{
		Leeway:           30 * time.Second,
		MaxTokenLifetime: 24 * time.Hour,
		ClientIDClaims:   []string{"ClientID", "client_id", "sub"},
		RolesClaim:       "roles",
	}}
}

// JWT configures authentication with JSON Web Tokens (auth.mode jwt).
type JWT struct {
	// HMACSecret is the key that verifies HS256 tokens, at least 32 bytes long. Prefix it with HS384: or HS512: to use
	// that algorithm instead.
	HMACSecret Secret `yaml:"hmac_secret"`
	// PublicKeyFiles are the paths of PEM files with public keys or certificates. Each key is valid for one algorithm,
	// which follows from the key type: RS256, ES256, ES384, ES512 or EdDSA. To use another algorithm, put it before the
	// path, as in PS256:/etc/natstomp/key.pem.
	PublicKeyFiles []string `yaml:"public_key_files"`
	// JWKS is the path or the https URL of a JSON Web Key Set.
	JWKS string `yaml:"jwks"`
	// Issuer is the required value of the iss claim. Empty accepts any issuer.
	Issuer string `yaml:"issuer"`
	// Audience is the value that the aud claim must contain. Empty accepts any audience.
	Audience string `yaml:"audience"`
	// Leeway is the allowed clock skew between the token issuer and the server. Default 30 s.
	Leeway time.Duration `yaml:"leeway"`
	// MaxTokenLifetime is the maximum time that a token may have left until it expires. 0 means no limit. Default 24 h.
	MaxTokenLifetime time.Duration `yaml:"max_token_lifetime"`
	// ClientIDClaims are the claims that can hold the client's name. The first of them that the token has is used.
	// Default ClientID, client_id, sub.
	ClientIDClaims []string `yaml:"client_id_claims"`
	// RolesClaim is the name of the claim that lists the client's roles, or a path to it such as realm_access.roles. If
	// it is empty, no roles are read from tokens. Default roles.
	RolesClaim string `yaml:"roles_claim"`
	// Cookie is the name of a cookie that can carry the token in a WebSocket handshake. Empty disables this. It cannot
	// be used if the origins of a listener include *.
	Cookie string `yaml:"cookie"`
}

// Authz configures authorization with Casbin. Without a policy, all actions are allowed if auth.mode is none, and
// denied in the other modes.
type Authz struct {
	// Model is the path of a Casbin model file. Empty selects the built-in model.
	Model string `yaml:"model"`
	// Policy is the path of a Casbin policy file. Empty means that no file is loaded.
	Policy string `yaml:"policy"`
	// KV loads the policy from the NATS key-value bucket natstomp_policy. Default false.
	KV bool `yaml:"kv"`
}
