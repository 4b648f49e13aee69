package resolve

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/config"
)

// minHMACSecretBytes is the minimum key length for HS256 (RFC 7518, section 3.2).
const minHMACSecretBytes = 32

func (v *validator) checkAuth(a config.Auth) {
	if v.checkAuthMode(a) {
		v.checkAuthModeSettings(a)
	}
	jwt := a.JWT
	if secret := jwt.HMACSecret.Reveal(); secret != "" && len(secret) < minHMACSecretBytes {
		v.addError("auth.jwt.hmac_secret", "", fmt.Sprintf("is %d bytes long, but must be at least %d", len(secret), minHMACSecretBytes), "generate a secret with 'openssl rand -hex 32'")
	}
	checkList(v, "auth.jwt.public_key_files", jwt.PublicKeyFiles, stringAsKey, func(path, file string) {
		v.checkRequired(path, file, "use the path of a PEM file")
	})
	v.checkJWKS(jwt.JWKS)
	checkMin(v, "auth.jwt.leeway", jwt.Leeway, 0, "")
	checkMin(v, "auth.jwt.max_token_lifetime", jwt.MaxTokenLifetime, 0, "0 means no limit")
	v.checkOneOf("auth.jwt.spaces_in_roles", jwt.SpacesInRoles, "refuse", "keep", "split")
	if len(jwt.ClientIDClaims) == 0 {
		v.addError("auth.jwt.client_id_claims", "", "must not be empty", "list the claims that can hold the user's name, such as sub")
	}
	checkList(v, "auth.jwt.client_id_claims", jwt.ClientIDClaims, stringAsKey, func(path, claim string) {
		v.checkRequired(path, claim, "use the name of a claim")
	})
}

// checkAuthMode reports whether auth.mode is none or a list of methods.
func (v *validator) checkAuthMode(a config.Auth) bool {
	if a.Mode != "none" && a.HasMethod("none") {
		v.addQuotedError("auth.mode", a.Mode, "is a list that includes none", "use none alone, or remove it from the list")
		return false
	}
	for _, method := range a.Methods() {
		if !v.checkOneOf("auth.mode", method, "none", "users", "ldap", "jwt") {
			return false
		}
	}
	return true
}

// checkCookie checks auth.jwt.cookie. A browser sends the cookie with WebSocket handshakes from any web page, so
// allowing every origin would let any page act as the user.
func (v *validator) checkCookie(c ValidationInput) {
	const path = "auth.jwt.cookie"
	name := c.Auth.JWT.Cookie
	switch {
	case name == "":
	case !c.Auth.HasMethod("jwt"):
		v.addQuotedError(path, name, "is not used with auth.mode "+c.Auth.Mode, "put jwt in auth.mode, or remove this setting")
	case strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune(`()<>@,;:\"/[]?={}`, r) }):
		v.addQuotedError(path, name, "is not a valid cookie name", "")
	case slices.Contains(c.Listeners.WS.Origins, "*"):
		v.addQuotedError(path, name, "cannot be used while a listener allows the origin *, because any website could act as the user", "list the origins of your own sites")
	}
}

// checkAuthModeSettings checks that the settings of the selected methods are present. It also rejects the settings of
// other methods. For example, a users file with auth.mode none would wrongly suggest that passwords are checked.
func (v *validator) checkAuthModeSettings(a config.Auth) {
	for _, s := range []struct {
		method, path string
		isSet        bool
	}{
		{"users", "auth.users_file", a.UsersFile != ""},
		{"users", "auth.default_user", a.DefaultUser != ""},
		{"ldap", "auth.ldap.url", a.LDAP.URL != ""},
		{"jwt", "auth.jwt.hmac_secret", a.JWT.HMACSecret != ""},
		{"jwt", "auth.jwt.public_key_files", len(a.JWT.PublicKeyFiles) > 0},
		{"jwt", "auth.jwt.jwks", a.JWT.JWKS != ""},
	} {
		if s.isSet && !a.HasMethod(s.method) {
			v.addError(s.path, "", "is not used with auth.mode "+a.Mode, "put "+s.method+" in auth.mode, or remove this setting")
		}
	}
	if a.HasMethod("users") {
		v.checkRequired("auth.users_file", a.UsersFile, "auth.mode is "+a.Mode+"; create the file with natstomp user add")
	}
	if a.HasMethod("ldap") {
		v.checkLDAP(a.LDAP)
	}
	if a.HasMethod("jwt") && a.JWT.HMACSecret == "" && len(a.JWT.PublicKeyFiles) == 0 && a.JWT.JWKS == "" {
		v.addError("auth.jwt", "", "needs a key to verify tokens", "set hmac_secret, public_key_files or jwks")
	}
}

func (v *validator) checkLDAP(l config.LDAP) {
	// The URL is not quoted, because it may contain a password by mistake.
	if u, err := url.Parse(l.URL); err != nil || u.Scheme != "ldaps" && u.Scheme != "ldap" || u.Hostname() == "" ||
		u.User != nil || len(u.Path) > 1 || u.RawQuery != "" {
		v.addError("auth.ldap.url", "", "must have the form ldaps://host[:port] or ldap://host[:port]", "")
	}
	v.checkRequired("auth.ldap.bind_dn", l.BindDN, "use the DN of an account that can read the users and groups")
	v.checkRequired("auth.ldap.bind_password", l.BindPassword.Reveal(), "use the password of auth.ldap.bind_dn")
	v.checkRequired("auth.ldap.user_base", l.UserBase, "use a DN such as ou=people,dc=example,dc=com")
	v.checkRequired("auth.ldap.name_attribute", l.NameAttribute, "use an attribute such as uid")
	if l.UserFilter != "" && !strings.Contains(l.UserFilter, "{name}") {
		v.addQuotedError("auth.ldap.user_filter", l.UserFilter, "must contain {name}", "")
	}
	if !strings.Contains(l.GroupFilter, "{dn}") && !strings.Contains(l.GroupFilter, "{name}") {
		v.addQuotedError("auth.ldap.group_filter", l.GroupFilter, "must contain {dn} or {name}", "")
	}
	checkMin(v, "auth.ldap.timeout", l.Timeout, time.Millisecond, "")
}

// checkJWKS checks that source is a file path or an https URL.
func (v *validator) checkJWKS(source string) {
	scheme, _, isURL := strings.Cut(source, "://")
	if !isURL {
		return
	}
	u, err := url.Parse(source)
	switch {
	case !strings.EqualFold(scheme, "https"):
		v.addError("auth.jwt.jwks", "", fmt.Sprintf("has the unsupported scheme %q", scheme), "use a file path or an https URL")
	case err != nil || u.Host == "":
		v.addError("auth.jwt.jwks", "", "is not a valid URL", "use a file path or an https URL")
	}
}

func (v *validator) checkAuthz(a config.Authz) {
	if a.Model != "" && a.Policy == "" {
		v.addQuotedError("authz.model", a.Model, "has no effect without a policy", "set authz.policy")
	}
}
