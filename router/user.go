package router

import (
	"encoding/hex"
	"net/url"
	"strings"
)

// UserSubjectPrefix is the NATS subject prefix of /user/ destinations. A complete subject has the form
// stomp.user.<escaped user name>.<channel>.
const UserSubjectPrefix = "stomp.user."

// ForUser returns a copy of a /user/ route with Subject set for the named user. If the subject is too long, it returns
// an *[Error], as Parse does.
func (route Route) ForUser(name string) (Route, error) {
	route.Subject = UserSubjectPrefix + escapeToken(name) + "." + toSubject(route.Channel)
	if len(route.Subject) > maxSubjectLength {
		return route, newError(route.Prefix()+LocalName(route.Channel), errSubjectTooLong)
	}
	return route, nil
}

// ParseUserSubject returns the user name and channel in the NATS subject of a /user/ destination. It returns false for
// any other subject. The user name may be percent-encoded in any valid way, because a NATS client may not encode
// exactly the same bytes as [escapeToken].
func ParseUserSubject(subject string) (name, channel string, ok bool) {
	rest, ok := strings.CutPrefix(subject, UserSubjectPrefix)
	token, channel, hasChannel := strings.Cut(rest, ".")
	name, isValidUser := unescapeToken(token)
	return name, toChannel(channel), ok && hasChannel && isValidUser
}

// escapeToken encodes name as a single subject token. It percent-encodes every byte except ASCII letters, digits, "-"
// and "_". An unescaped dot would split the name into two tokens, and the user "ann" could then receive the messages
// for "ann.lee".
func escapeToken(name string) string {
	areAllBytesSafe := true
	for i := range len(name) {
		areAllBytesSafe = areAllBytesSafe && isSafeTokenByte(name[i])
	}
	if areAllBytesSafe {
		return name
	}
	var b strings.Builder
	for i := range len(name) {
		if c := name[i]; isSafeTokenByte(c) {
			b.WriteByte(c)
		} else {
			b.WriteString("%" + strings.ToUpper(hex.EncodeToString([]byte{c})))
		}
	}
	return b.String()
}

// unescapeToken is the inverse of escapeToken. It returns false if token is empty or malformed.
func unescapeToken(token string) (string, bool) {
	name, err := url.PathUnescape(token)
	return name, err == nil && name != ""
}

func isSafeTokenByte(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '_'
}
