package router

import "strings"

// EmptyToken stands for an empty token in a channel, because a NATS subject cannot have one. For example, /queue/a. has
// the channel "a.%00". Policies, wildcards and streams then treat it like any other token. A destination may also
// contain EmptyToken itself, with the same meaning, so every channel is a valid name for its own destination.
//
// The empty routing key of an exchange is a single EmptyToken. The pattern stomp.exchange.<name>.> therefore covers all
// messages of an exchange.
const EmptyToken = "%00"

// RestoreEmptyTokens replaces each EmptyToken in the dot-separated name with the empty string. It does not allocate
// unless name contains EmptyToken.
func RestoreEmptyTokens(name string) string {
	if !strings.Contains(name, EmptyToken) {
		return name
	}
	tokens := strings.Split(name, ".")
	for i, token := range tokens {
		if token == EmptyToken {
			tokens[i] = ""
		}
	}
	return strings.Join(tokens, ".")
}

// hasDotSegment reports whether path has nothing but dots between two slashes or at either end. Such a path is
// rejected, because a hook or an application might read "a/../b" as a relative path.
func hasDotSegment(path string) bool {
	for segment := range strings.SplitSeq(path, "/") {
		if strings.Trim(segment, ".") == "" {
			return true
		}
	}
	return false
}
