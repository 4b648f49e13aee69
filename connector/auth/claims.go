package auth

import (
	"math"
	"strings"
	"time"
)

// maxRoles is the maximum number of roles in a token.
const maxRoles = 256

// kubeMQSubject is the sub of every token that kubemqctl generates. The token's owner is in aud.
const kubeMQSubject = "JWT Token"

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

// roles returns the roles listed in the named claim. The claim is either a list of strings or one space-separated
// string, as the "scope" claim is (RFC 8693, 4.2). An empty list, null or a missing claim means no roles.
//
// A malformed role is an error. Skipping it would be unsafe, because a deny rule for that role would no longer apply to
// the client.
func (c claims) roles(claimName string) ([]string, error) {
	value, ok := c.lookup(claimName)
	if !ok || value == nil || claimName == "" {
		return nil, nil
	}
	var roles []string
	switch v := value.(type) {
	case string:
		roles = strings.FieldsFunc(v, func(r rune) bool { return r == ' ' })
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

// lookup finds a claim by its exact name, or else by a dotted path: "realm_access.roles" is the member "roles" of
// "realm_access".
func (c claims) lookup(claimPath string) (any, bool) {
	if value, ok := c[claimPath]; ok {
		return value, true
	}
	name, remainingPath, ok := strings.Cut(claimPath, ".")
	if !ok {
		return nil, false
	}
	nestedClaims, ok := c[name].(map[string]any)
	if !ok {
		return nil, false
	}
	return claims(nestedClaims).lookup(remainingPath)
}
