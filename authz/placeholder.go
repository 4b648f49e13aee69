package authz

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// A placeholder is a token in a rule's channel that stands for values of the login: {sub} for the identity, and
// {claim:NAME} for the values of a claim.
const (
	identityPlaceholder = "{sub}"
	claimStart          = "{claim:"
)

// Claims gives access to the claims of a login. It must be safe for concurrent use, and must not change.
type Claims interface {
	// Values returns the values of the named claims. A claim that is missing or unusable has no entry.
	Values(names []string) map[string][]string
}

// ClaimMap is a [Claims] that holds the values by the name that the policy uses.
type ClaimMap map[string][]string

// Values implements [Claims].
func (m ClaimMap) Values([]string) map[string][]string { return m }

// IdentityToken returns the channel token that {sub} stands for, such as "ann@example~2Ecom" for "ann@example.com".
// Each character with a meaning in a destination becomes "~" and two hexadecimal digits. No two identities share a
// token. Percent escapes would not do, because they are spelled differently in destinations and in NATS subjects. The
// values of claims are encoded in the same way.
func IdentityToken(identity string) string {
	var token strings.Builder
	token.Grow(len(identity))
	for i, c := range []byte(identity) {
		isSpecial := strings.IndexByte("./,?*>#%~", c) >= 0 ||
			i == 0 && strings.IndexByte("@$_ ", c) >= 0 || i == len(identity)-1 && c == ' '
		if isSpecial {
			token.WriteString("~" + strings.ToUpper(strconv.FormatInt(int64(c), 16)))
		} else {
			token.WriteByte(c)
		}
	}
	return token.String()
}

// parsePlaceholders returns channel with each placeholder as one token, and the names of its claims. Such a name can
// have dots and slashes, so it is encoded in the token.
func parsePlaceholders(channel string) (pattern string, claimNames []string) {
	if !strings.Contains(channel, "{") {
		return channel, nil
	}
	parts := strings.Split(channel, "{")
	for i := 1; i < len(parts); i++ {
		inner, rest, isClosed := strings.Cut(parts[i], "}")
		keyword, name, hasName := strings.Cut(inner, ":")
		switch {
		case isClosed && strings.EqualFold(inner, "sub"):
			parts[i] = "sub}" + rest
		case isClosed && hasName && strings.EqualFold(keyword, "claim"):
			name = strings.TrimSpace(name)
			claimNames = append(claimNames, name)
			parts[i] = claimPlaceholder(name)[1:] + rest
		}
	}
	return strings.Join(parts, "{"), claimNames
}

func claimPlaceholder(name string) string { return claimStart + IdentityToken(name) + "}" }

// HasPlaceholder reports whether a policy would read a part of channel as a placeholder, in any spelling.
func HasPlaceholder(channel string) bool {
	pattern, _ := parsePlaceholders(channel)
	return hasPlaceholder(pattern)
}

func hasPlaceholder(pattern string) bool {
	return strings.Contains(pattern, identityPlaceholder) || strings.Contains(pattern, claimStart)
}

func isPlaceholder(token string) bool {
	return token == identityPlaceholder || strings.HasPrefix(token, claimStart) && strings.IndexByte(token, '}') == len(token)-1
}

// placeholderValues holds what the placeholders stand for in one session. It is immutable.
type placeholderValues struct {
	identityTokens []string            // Empty for an anonymous client.
	claimTokens    map[string][]string // The sorted tokens by placeholder. A missing claim has no entry.
	encodedValues  []string            // The values that differ from their tokens, the longest first.
}

func newPlaceholderValues(identity string, claims Claims, claimNames []string) (v placeholderValues) {
	encode := func(values ...string) []string {
		tokens := make([]string, len(values))
		for i, value := range values {
			if tokens[i] = IdentityToken(value); tokens[i] != value {
				v.encodedValues = append(v.encodedValues, value)
			}
		}
		slices.Sort(tokens)
		return tokens
	}
	if identity != "" {
		v.identityTokens = encode(identity)
	}
	if claims != nil && len(claimNames) > 0 {
		v.claimTokens = make(map[string][]string)
		for name, values := range claims.Values(claimNames) {
			if !slices.Contains(values, "") {
				v.claimTokens[claimPlaceholder(name)] = encode(values...)
			}
		}
	}
	slices.SortFunc(v.encodedValues, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	return v
}

// match reports whether a placeholder matches the token that starts at the given byte offset of channel.
func (v *placeholderValues) match(placeholder, channel string, offset int, isDeny bool) bool {
	tokens, isKnown := v.identityTokens, len(v.identityTokens) > 0
	if placeholder != identityPlaceholder {
		tokens, isKnown = v.claimTokens[placeholder]
	}
	if !isKnown {
		return isDeny // To err on the side of denial, it matches nothing in an allow rule, and any token in a deny rule.
	}
	token, _, _ := strings.Cut(channel[offset:], ".")
	if token == "*" {
		return isDeny && len(tokens) > 0
	}
	if strings.HasSuffix(channel[:offset], exchangePrefix) { // The name of an exchange is percent-encoded.
		if name, err := url.PathUnescape(token); err == nil {
			token = name
		}
	}
	_, isFound := slices.BinarySearch(tokens, token)
	return isFound && (isDeny || !isReservedToken(channel, offset))
}

// firstMissing returns the first of the named claims that the session does not have, or "".
func (v *placeholderValues) firstMissing(claimNames []string) string {
	for _, name := range claimNames {
		if _, isKnown := v.claimTokens[claimPlaceholder(name)]; !isKnown {
			return name
		}
	}
	return ""
}

// EncodedChannel helps a client that was denied because it wrote its identity or the value of a claim without encoding
// it. It returns the channel with those values encoded, without its virtual host, if the session may perform the action
// on it. Otherwise it returns "".
func (s *Session) EncodedChannel(a Action, resource, channel string) string {
	host, name := cutHost(channel)
	encoded := "." + name + "."
	for _, value := range s.currentPermissions().subjects.placeholders.encodedValues {
		// A slash in a destination separates tokens, as a dot does.
		encoded = strings.ReplaceAll(encoded, "."+strings.ReplaceAll(value, "/", ".")+".", "."+IdentityToken(value)+".")
	}
	if encoded = encoded[1 : len(encoded)-1]; encoded == name || !s.Allowed(a, resource, host+encoded) {
		return ""
	}
	return encoded
}
