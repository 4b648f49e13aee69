package authz

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// These constants limit the size of a channel. The host and the prefix of a dead-letter queue do not count. Package
// router enforces the same limits.
const (
	maxChannelLength = 512
	maxChannelTokens = 32
)

// anyHost starts the channel of a rule that applies in every virtual host, including the default host.
const anyHost = "@*."

// denyChannelPrefix is prepended to the channel of each deny rule that is passed to Casbin. chanMatch treats allow and
// deny rules differently, but receives only the rule's channel, so it recognizes deny rules by this prefix. No valid
// channel starts with this byte.
const denyChannelPrefix = "\x00"

// chanMatch reports whether the channel of a rule matches the requested channel, which may contain wildcards. An allow
// rule matches only if it includes every channel that the request could reach. A deny rule matches if it includes at
// least one of those channels. ruleChannel starts with denyChannelPrefix if it belongs to a deny rule.
func chanMatch(channel, ruleChannel string, values *placeholderValues) bool {
	pattern, isDeny := strings.CutPrefix(ruleChannel, denyChannelPrefix)
	return matchChannel(pattern, channel, values, isDeny)
}

// matchChannel reports whether pattern matches channel. If channel contains wildcards, it stands for a set of concrete
// channels, and pattern must match all of them. If matchOnOverlap is true, matching one channel of the set is enough.
// matchChannel allocates only to compare a placeholder with the encoded name of an exchange.
func matchChannel(pattern, channel string, values *placeholderValues, matchOnOverlap bool) bool {
	patternHost, pattern := cutHost(pattern)
	host, channel := cutHost(channel)
	// Both rules err on the side of denial: without a host, an allow rule is for the default host, and a deny rule is
	// for all hosts.
	if patternHost != host && patternHost != anyHost && (patternHost != "" || !matchOnOverlap) {
		return false
	}
	wholeChannel := channel
	for {
		patternToken, patternRest, patternHasMore := strings.Cut(pattern, ".")
		channelToken, channelRest, channelHasMore := strings.Cut(channel, ".")
		switch {
		case patternToken == ">":
			return true
		case channelToken == ">":
			// The requested channel has ">" here and the rule's pattern has a narrower token. The pattern therefore
			// matches some of the requested channels, but not all of them.
			return matchOnOverlap
		case patternToken == "*":
		case isPlaceholder(patternToken):
			if !values.match(patternToken, wholeChannel, len(wholeChannel)-len(channel), matchOnOverlap) {
				return false
			}
		case channelToken == patternToken:
		case channelToken != "*" || !matchOnOverlap:
			return false
		}
		if !patternHasMore || !channelHasMore {
			return patternHasMore == channelHasMore
		}
		pattern, channel = patternRest, channelRest
	}
}

// cutHost splits a channel into the token of its virtual host, such as "@shop.", and the rest. It agrees with
// router.CutHost.
func cutHost(channel string) (host, name string) {
	if len(channel) < 2 || channel[0] != '@' || channel[1] == '.' {
		return "", channel
	}
	end := strings.IndexByte(channel, '.') + 1
	return channel[:end], channel[end:]
}

// hasOuterSpace reports whether token starts or ends with a space. The destination parser rejects such tokens.
func hasOuterSpace(token string) bool { return token[0] == ' ' || token[len(token)-1] == ' ' }

// isChannel reports whether s is a channel that package router could return for a SEND or SUBSCRIBE. It does not
// allocate.
func isChannel(s string) bool {
	host, s := cutHost(s)
	if strings.ContainsAny(host, "*>") || strings.HasPrefix(s, "@") {
		return false
	}
	s = strings.TrimPrefix(s, deadLetterPrefix)
	if s == "" || len(s) > maxChannelLength || checkCharacters(s) != nil {
		return false
	}
	for n, hasMoreTokens := 1, true; hasMoreTokens; n++ {
		var token string
		token, s, hasMoreTokens = strings.Cut(s, ".")
		if token == "" || n > maxChannelTokens || hasOuterSpace(token) || strings.IndexByte(token, '/') >= 0 || checkWildcard(token, hasMoreTokens) != nil {
			return false
		}
	}
	return true
}

// CheckChannel validates a user-supplied channel before it is passed to [Session.Allowed] or [Session.Explain].
// Channels returned by package router do not need this check.
func CheckChannel(a Action, channel string) error {
	if err := checkPattern(channel); err != nil {
		return err
	}
	if a == Write && strings.ContainsAny(channel, "*>") {
		return errors.New("contains a wildcard, which is allowed only for the read action")
	}
	return nil
}

// CheckResource returns an error if resource is not one of [Resources].
func CheckResource(resource string) error {
	if !slices.Contains(resources, resource) {
		return fmt.Errorf("resource %s is not one of %s", quoteValue(resource), strings.Join(resources, ", "))
	}
	return nil
}

// checkPattern validates a channel that may have wildcards. Where possible, the error suggests the correct spelling.
func checkPattern(pattern string) error {
	host, pattern := cutHost(pattern)
	if host != anyHost && strings.ContainsAny(host, "*>{} /") || strings.HasPrefix(pattern, "@") {
		return errors.New("has an invalid virtual host; write @shop.> for everything in the host shop, or @*.> for all hosts")
	}
	pattern = strings.TrimPrefix(pattern, deadLetterPrefix)
	switch {
	case len(pattern) > maxChannelLength:
		return fmt.Errorf("is too long (%d bytes, the limit is %d)", len(pattern), maxChannelLength)
	case pattern == ".*":
		return errors.New("is a regular expression; use > to match all channels")
	case strings.IndexByte(pattern, '/') >= 0:
		return errors.New("contains a slash; omit the prefix and use dots, for example orders.eu for /topic/orders/eu, or write %2F for a slash in a NATS subject")
	}
	if err := checkCharacters(pattern); err != nil {
		return err
	}
	for n, hasMoreTokens, rest := 1, true, pattern; hasMoreTokens; n++ {
		var token string
		token, rest, hasMoreTokens = strings.Cut(rest, ".")
		switch {
		case n > maxChannelTokens:
			return fmt.Errorf("has more than %d tokens", maxChannelTokens)
		case token == "":
			return errors.New("contains an empty token (a leading, trailing or double dot); write %00 to match an empty token")
		case hasOuterSpace(token):
			return errors.New("contains a token that starts or ends with a space")
		case token == "#", token == "**":
			return fmt.Errorf("contains %s; use > to match all remaining tokens", token)
		case token == claimStart+"}":
			return errors.New("contains a placeholder without the name of a claim")
		case hasPlaceholder(token) && !isPlaceholder(token):
			return errors.New("contains a placeholder inside a token; it must be a whole token")
		}
		if err := checkWildcard(token, hasMoreTokens); err != nil {
			return err
		}
	}
	return nil
}

// checkWildcard returns an error if token contains a misplaced wildcard. hasNextToken reports whether another token
// follows.
func checkWildcard(token string, hasNextToken bool) error {
	switch {
	case token == "*", token == ">" && !hasNextToken:
		return nil
	case token == ">":
		return errors.New("contains > before the last token")
	case strings.ContainsAny(token, "*>"):
		return errors.New("contains a wildcard inside a token; * and > must be whole tokens")
	}
	return nil
}

// checkCharacters returns an error if s contains a character that is not allowed in a destination.
func checkCharacters(s string) error {
	if !utf8.ValidString(s) {
		return errors.New("is not valid UTF-8")
	}
	for _, c := range s {
		switch {
		case unicode.IsControl(c):
			return fmt.Errorf("contains the control character %U", c)
		case c == ',', c == '?':
			return fmt.Errorf("contains %q, which is not allowed in a destination; write %%%X to match it in a NATS subject", c, c)
		case c == utf8.RuneError:
			return fmt.Errorf("contains %q, which is not allowed in a destination", c)
		}
	}
	return nil
}
