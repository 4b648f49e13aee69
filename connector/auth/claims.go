package auth

import (
	"errors"
	"math"
	"reflect"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/config"
)

// maxRoles is the maximum number of roles in a token.
const maxRoles = 256

// kubeMQSubject is the sub of every token that kubemqctl generates. The token's owner is in aud.
const kubeMQSubject = "JWT Token"

// The errors of claims.lookup.
var (
	errIncompleteClaim = errors.New("is incomplete (_claim_names or hasgroups); " +
		"let the issuer send only the groups that are assigned to this application")
	errAmbiguousClaim    = errors.New("is ambiguous, because its path leads to two different values")
	errPathWithoutObject = errors.New("cannot be read, because a part of its path is not a JSON object")
)

// claims holds the claims of a verified token.
type claims map[string]any

// timeClaim returns the named claim, such as "exp", as a time. checkTimeClaims must have validated the claim.
func (c claims) timeClaim(name string) time.Time {
	seconds, _ := c[name].(float64)
	wholeSeconds, fraction := math.Modf(seconds)
	return time.Unix(int64(wholeSeconds), int64(fraction*1e9))
}

// clientName returns the value of the first claim in claimNames that is present. If that claim is invalid, the token is
// refused and the remaining claims are not tried.
func (c claims) clientName(claimNames []string) (string, error) {
	if c.isRefreshToken() {
		return "", newRefusedError(CodeInvalidIdentity, "token: refresh and logout tokens cannot be used to log in")
	}
	for _, claim := range claimNames {
		value, ok := c[claim]
		if !ok || value == nil || claim == "sub" && value == kubeMQSubject {
			continue
		}
		name, ok := value.(string)
		if !ok {
			return "", newRefusedError(CodeInvalidIdentity, "token: the identity claim is not a string")
		}
		if err := CheckName(name); err != nil {
			return "", newRefusedError(CodeInvalidIdentity, "token: the identity "+err.Error())
		}
		return name, nil
	}
	if c["sub"] == kubeMQSubject {
		return "", newRefusedError(CodeInvalidIdentity, "token: all tokens of kubemqctl have this sub; "+
			"name the owner in aud, and set auth.jwt.client_id_claims to [aud]")
	}
	return "", newRefusedError(CodeInvalidIdentity, "token: the identity claim is missing")
}

// hasAudience reports whether the claim aud is present and not empty.
func (c claims) hasAudience() bool {
	if list, isList := c["aud"].([]any); isList {
		return len(list) > 0
	}
	return c["aud"] != nil && c["aud"] != ""
}

// isRefreshToken reports whether the token declares itself a refresh, offline or logout token. Issuers sign these with
// the same keys as access tokens, but they are long-lived and meant only for the issuer.
func (c claims) isRefreshToken() bool {
	for _, name := range []string{"typ", "token_use"} { // Keycloak uses typ, Cognito uses token_use.
		tokenType, _ := c[name].(string)
		switch strings.ToLower(tokenType) {
		case "refresh", "offline", "logout":
			return true
		}
	}
	return false
}

// roles returns the roles in the claim cfg.RolesClaim, which is a list of strings or one string. An empty list, null or
// a missing claim means no roles.
//
// Roles that are malformed or may be incomplete are an error. Skipping a role would be unsafe, because a deny rule for
// that role would no longer apply to the client.
func (c claims) roles(cfg config.JWT) ([]string, error) {
	if cfg.RolesClaim == "" {
		return nil, nil
	}
	value, err := c.lookup(cfg.RolesClaim)
	if value == nil && c.isIncomplete("groups") { // Entra ID can also be told to put the groups into another claim.
		err = errIncompleteClaim
	}
	if err != nil {
		return nil, newRefusedError(CodeInvalidClaims, "token: the claim in auth.jwt.roles_claim "+err.Error())
	}
	var roles []string
	switch v := value.(type) {
	case nil:
	case string:
		switch {
		case v == "":
		case IsScopeClaim(cfg.RolesClaim) || cfg.SpacesInRoles == "split":
			roles = strings.FieldsFunc(v, func(r rune) bool { return r == ' ' })
		case cfg.SpacesInRoles == "keep" || !strings.Contains(v, " "):
			roles = []string{v}
		default:
			return nil, newRefusedError(CodeInvalidClaims, "token: the roles claim is a string with spaces; "+
				"set auth.jwt.spaces_in_roles to keep if that is one role, or to split if it is several")
		}
	case []any:
		for _, element := range v {
			role, ok := element.(string)
			if !ok {
				return nil, newRefusedError(CodeInvalidClaims, "token: a role is not a string")
			}
			roles = append(roles, role)
		}
	default:
		return nil, newRefusedError(CodeInvalidClaims, "token: the roles claim must be a list or a string")
	}
	if len(roles) > maxRoles {
		return nil, newRefusedError(CodeInvalidClaims, "token: more than 256 roles")
	}
	for _, role := range roles {
		if err := checkNameOrRole(role); err != nil {
			return nil, newRefusedError(CodeInvalidClaims, "token: a role "+err.Error())
		}
	}
	return roles, nil
}

// lookup returns the claim at a path, or nil if there is none. "realm_access.roles" is the member "roles" of
// "realm_access", and any dot may also be part of a name. The search visits each object of the token at most once.
//
// An error means that the token may have more values for the claim than lookup can return. Its text is a predicate,
// such as "is incomplete".
func (c claims) lookup(path string) (any, error) {
	var found any
	var notObjectErr error
	for end := 1; end <= len(path); end++ {
		if end < len(path) && path[end] != '.' {
			continue
		}
		if c.isIncomplete(path[:end]) {
			return nil, errIncompleteClaim
		}
		value, err := descend(c[path[:end]], path[end:])
		switch {
		case errors.Is(err, errPathWithoutObject): // Another reading of the path may still find the claim.
			notObjectErr = err
		case err != nil:
			return nil, err
		case found == nil:
			found = value
		case value != nil && !reflect.DeepEqual(value, found):
			return nil, errAmbiguousClaim
		}
	}
	if found == nil {
		return nil, notObjectErr
	}
	return found, nil
}

// descend returns what the rest of a path selects in value. The rest is empty or starts with a dot.
func descend(value any, rest string) (any, error) {
	if value == nil || rest == "" {
		return value, nil
	}
	if object, isObject := value.(map[string]any); isObject {
		return claims(object).lookup(rest[1:])
	}
	return nil, errPathWithoutObject
}

// isIncomplete reports whether the issuer says that the named claim has values outside the token, as an aggregated or
// distributed claim (OpenID Connect Core, 5.6.2) or with the hasgroups claim of Entra ID.
func (c claims) isIncomplete(name string) bool {
	sources, _ := c["_claim_names"].(map[string]any)
	return sources[name] != nil || name == "groups" && (c["hasgroups"] == true || c["hasgroups"] == "true")
}
