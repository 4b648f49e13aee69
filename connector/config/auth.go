package config

import (
	"slices"
	"strings"
	"time"
)

// Auth configures how clients are authenticated.
type Auth struct {
	// Mode is the authentication method: "none", "users" (a file of users and passwords), "ldap" (an LDAP directory) or
	// "jwt" (JSON Web Tokens, or JWTs). To accept several methods, separate them with commas, as in users,ldap,jwt.
	// With "none", natstomp accepts any user name and password. Default none.
	Mode string `yaml:"mode"`
	// UsersFile is the path of the users file, which is required if auth.mode includes "users". Each line has the form
	// name:hash:role,role. The roles are optional.
	UsersFile string `yaml:"users_file"`
	// DefaultUser is the user of a client that sends neither a login nor a passcode, like default_user in RabbitMQ. The
	// user must be in the users file. Any client that can reach natstomp gets this user's permissions. If the setting
	// is empty, such clients are rejected. Default empty.
	DefaultUser string `yaml:"default_user"`
	// JWT holds the settings for mode jwt.
	JWT JWT `yaml:"jwt"`
	// LDAP holds the settings for mode ldap.
	LDAP LDAP `yaml:"ldap"`
}

// Methods returns the items of Mode.
func (a Auth) Methods() []string {
	methods := strings.Split(a.Mode, ",")
	for i, method := range methods {
		methods[i] = strings.TrimSpace(method)
	}
	return methods
}

// HasMethod reports whether Mode includes the method, such as "jwt".
func (a Auth) HasMethod(method string) bool { return slices.Contains(a.Methods(), method) }

// DefaultAuth returns the defaults of the auth section.
func DefaultAuth() Auth {
	return Auth{Mode: "none", JWT: JWT{
		Leeway:           30 * time.Second,
		MaxTokenLifetime: 24 * time.Hour,
		ClientIDClaims:   []string{"ClientID", "sub", "client_id"},
		RolesClaim:       "roles",
		SpacesInRoles:    "refuse",
	}, LDAP: LDAP{
		NameAttribute: "uid",
		GroupFilter:   "(|(member={dn})(&(objectClass=groupOfUniqueNames)(uniqueMember={dn})))",
		Timeout:       5 * time.Second,
	}}
}

// JWT configures authentication with JSON Web Tokens (auth.mode jwt).
type JWT struct {
	// HMACSecret is the shared secret that verifies JWTs signed with HS256. It must be at least 32 bytes long. To use
	// another algorithm, put "HS384:" or "HS512:" before the secret.
	HMACSecret Secret `yaml:"hmac_secret"`
	// PublicKeyFiles are the paths of PEM files with public keys or certificates that verify JWTs. The key type
	// determines the algorithm: RS256, ES256, ES384, ES512 or EdDSA. To use another algorithm, put it before the path,
	// as in PS256:/etc/natstomp/key.pem.
	PublicKeyFiles []string `yaml:"public_key_files"`
	// JWKS is the path or the https URL of a JSON Web Key Set with the keys that verify JWTs.
	JWKS string `yaml:"jwks"`
	// Issuer is the required value of a JWT's "iss" claim. If the setting is empty, natstomp accepts any issuer.
	Issuer string `yaml:"issuer"`
	// Audience is the value that a JWT's "aud" claim must contain. If the setting is empty, natstomp refuses a JWT
	// that has an audience, unless auth.jwt.client_id_claims lists "aud".
	Audience string `yaml:"audience"`
	// Leeway is the allowed difference between the clocks of the JWT issuer and natstomp. Default 30 s.
	Leeway time.Duration `yaml:"leeway"`
	// MaxTokenLifetime is the maximum remaining lifetime of a JWT. natstomp rejects a JWT that expires further in the
	// future. 0 means no limit. Default 24 h.
	MaxTokenLifetime time.Duration `yaml:"max_token_lifetime"`
	// ClientIDClaims are the claims that can hold the user's name. natstomp uses the first listed claim that the JWT
	// contains. If a change gives a user another name, the durable subscriptions and their messages stay with the old
	// name. Default ClientID, sub, client_id.
	ClientIDClaims []string `yaml:"client_id_claims"`
	// RolesClaim is the name of the claim that lists the client's roles. For a nested claim, use a path such as
	// realm_access.roles. If the setting is empty, natstomp reads no roles from JWTs. Default roles.
	RolesClaim string `yaml:"roles_claim"`
	// SpacesInRoles says what a roles claim means that is one string with spaces, such as "Printer Admins": one role
	// ("keep") or one role for each word ("split"). With "refuse", such a JWT cannot log in. The claims "scope" and
	// "scp" are always split. Default refuse.
	SpacesInRoles string `yaml:"spaces_in_roles"`
	// Cookie is the name of a cookie in which a browser can send the JWT when it opens a WebSocket. If the setting is
	// empty, natstomp ignores cookies. You cannot use this setting if listeners.ws.origins contains *.
	Cookie string `yaml:"cookie"`
}

// LDAP configures authentication with an LDAP directory, such as OpenLDAP or Active Directory (auth.mode ldap).
type LDAP struct {
	// URL is the address of the directory, such as ldaps://ldap.example.com. The connection is always encrypted: with
	// the scheme ldap, natstomp uses StartTLS.
	URL string `yaml:"url"`
	// CAFile is the path of a PEM file with the CA certificates that verify the directory's certificate. If the setting
	// is empty, natstomp uses the system's CAs.
	CAFile string `yaml:"ca_file"`
	// BindDN is the distinguished name (DN) of the service account with which natstomp searches for users and groups.
	BindDN string `yaml:"bind_dn"`
	// BindPassword is the password of the service account.
	BindPassword Secret `yaml:"bind_password"`
	// UserBase is the DN below which natstomp searches for users, such as ou=people,dc=example,dc=com.
	UserBase string `yaml:"user_base"`
	// UserFilter is the search filter that finds a user's entry. In it, {name} stands for the login. If the setting is
	// empty, natstomp compares the login with auth.ldap.name_attribute.
	UserFilter string `yaml:"user_filter"`
	// NameAttribute is the attribute of a user's entry that holds the name for policies and logs. Default uid.
	NameAttribute string `yaml:"name_attribute"`
	// GroupBase is the DN below which natstomp searches for a user's groups. The cn of each group becomes a role. If
	// the setting is empty, natstomp reads no roles from the directory.
	GroupBase string `yaml:"group_base"`
	// GroupFilter is the search filter that finds a user's groups. In it, {dn} stands for the DN of the user's entry,
	// and {name} for the user's name. Default (|(member={dn})(&(objectClass=groupOfUniqueNames)(uniqueMember={dn}))).
	GroupFilter string `yaml:"group_filter"`
	// Timeout is the time that the directory has for all requests of one login. Default 5 s.
	Timeout time.Duration `yaml:"timeout"`
}

// Authz configures authorization with Casbin. Without a policy, all actions are allowed if auth.mode is none, and
// denied in the other modes.
type Authz struct {
	// Model is the path of a custom model file for Casbin, the library that evaluates the policy. The model defines how
	// rules are matched and combined. If the setting is empty, natstomp uses its built-in model.
	Model string `yaml:"model"`
	// Policy is the path of the policy file, which gives users and roles their permissions. Without a policy, natstomp
	// allows every action if auth.mode is "none", and denies every action in the other modes.
	Policy string `yaml:"policy"`
}
