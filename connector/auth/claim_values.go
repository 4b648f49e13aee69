package auth

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strings"
)

// tokenClaims gives a policy the claims of a verified token. It keeps the encoded payload, which is several times
// smaller than the decoded claims. A reloaded policy can name any of them.
type tokenClaims struct {
	payload    string // the second segment of the token
	splitClaim string // a further claim whose string lists values as "scope" does, or ""
}

func (v *tokenVerifier) newTokenClaims(rawToken string) tokenClaims {
	t := tokenClaims{payload: strings.Clone(strings.Split(rawToken, ".")[1])}
	if v.cfg.SpacesInRoles == "split" {
		t.splitClaim = v.cfg.RolesClaim
	}
	return t
}

// Values implements authz.Claims. A usable claim is a string, a number or a list of those. Any other claim is omitted
// as a whole, and so is an incomplete one, because a deny rule must apply to all its values.
func (t tokenClaims) Values(names []string) map[string][]string {
	text, _ := base64.RawURLEncoding.DecodeString(t.payload) // The token was verified.
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber() // An ID can have more digits than a float64.
	var c claims
	if decoder.Decode(&c) != nil {
		return nil
	}
	valuesByName := make(map[string][]string)
	for _, name := range names {
		value, err := c.lookup(name)
		if list, isString := value.(string); isString && (IsScopeClaim(name) || name == t.splitClaim) {
			valuesByName[name] = strings.Fields(list)
		} else if values, isUsable := textsOf(value); isUsable && err == nil {
			valuesByName[name] = values
		}
	}
	return valuesByName
}

// textsOf returns the texts of a JSON string, a number or a list of those. It returns false for any other value.
func textsOf(value any) (texts []string, ok bool) {
	items, isList := value.([]any)
	if !isList {
		items = []any{value}
	}
	for _, item := range items {
		switch v := item.(type) {
		case string:
			texts = append(texts, v)
		case json.Number:
			if strings.ContainsAny(v.String(), "eE") {
				return nil, false // Its digits are not those that a client would write.
			}
			texts = append(texts, strings.TrimSuffix(v.String(), ".0")) // Some issuers write each number as a float.
		default:
			return nil, false
		}
	}
	return texts, true
}

// IsScopeClaim reports whether a string in the named claim is a list with spaces between its items (RFC 8693, 4.2).
func IsScopeClaim(name string) bool { return name == "scope" || name == "scp" }
