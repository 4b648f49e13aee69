package router

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
)

type gatewayPrefix struct{ subject, destination string }

// gatewayPrefixes pairs the subjects of the NATS gateway with destinations. The first match applies.
var gatewayPrefixes = [...]gatewayPrefix{
	{"stomp.queue.", "/queue/"},
	{"stomp.store.", "/topic-store/"},
	{"stomp.command.", "/command/"},
	{"stomp.query.", "/query/"},
	{"stomp.reply.", "/reply/"},
	{UserSubjectPrefix, "/user/"},
	{exchangeSubjectPrefix, "/" + exchangePathPrefix},
	{"", "/topic/"},
}

func gatewayPrefixOf(subject string) *gatewayPrefix {
	i := 0
	for !strings.HasPrefix(subject, gatewayPrefixes[i].subject) {
		i++
	}
	return &gatewayPrefixes[i]
}

var (
	errGatewaySyntax = errors.New(`a subject must not contain a token that is empty, "#" or "**"`)
	errOtherUser     = errors.New("the token after " + UserSubjectPrefix + " must be the name of this connection's user")
	errExchangeName  = errors.New(`the subject of an exchange needs a routing key, and a name without wildcards, "/", "," or "?"`)
)

// GatewaySubjects converts between destinations and the subjects that one client of the NATS gateway uses. Those are
// the default subjects of the default host, whatever the settings and the client's host are.
type GatewaySubjects struct {
	Router   *Router
	UserName string
}

// Host returns the client's virtual host.
func (g *GatewaySubjects) Host() Host { return g.Router.host }

// AppendDestination appends the destination of subject to dst. It returns an *[Error] if Parse would read the
// destination as something else, but leaves all other checks to Parse.
func (g *GatewaySubjects) AppendDestination(dst []byte, subject string) ([]byte, error) {
	prefix := gatewayPrefixOf(subject)
	name := toChannel(subject[len(prefix.subject):])
	for token := range strings.SplitSeq(name, ".") {
		if token == "" || token == "#" || token == "**" {
			return dst, newError(subject, errGatewaySyntax)
		}
	}
	if hasSpaceAtTokenEdge(name) {
		return dst, newError(subject, errSpaceAtTokenEdge)
	}
	switch prefix.subject {
	case UserSubjectPrefix:
		userName, channel, ok := ParseUserSubject(subject)
		if name = channel; !ok || userName != g.UserName {
			return dst, newError(subject, errOtherUser)
		}
	case exchangeSubjectPrefix:
		token, key, _ := strings.Cut(subject[len(prefix.subject):], ".")
		exchangeName, ok := unescapeToken(token)
		if !ok || key == "" || strings.ContainsAny(exchangeName, "/,?*>") || checkCharacters(exchangeName) != nil {
			return dst, newError(subject, errExchangeName)
		}
		name = exchangeName + "/" + toChannel(key)
	}
	return append(append(dst, prefix.destination...), name...), nil
}

// ReplyDestination returns the value of a reply-to header as an argument for AppendSubject. It returns nil if the
// client could not send there.
func (g *GatewaySubjects) ReplyDestination(replyTo string) []byte {
	route, err := g.Router.Parse(replyTo, Send)
	if err != nil || route.Pattern == TempQueue || route.Pattern == TempTopic {
		return nil
	}
	return []byte(route.MessageDestination(replyTo))
}

// AppendSubject appends the subject for the destination header of a MESSAGE to dst. It does not allocate for a typical
// name.
func (g *GatewaySubjects) AppendSubject(dst, destination []byte) []byte {
	if name, isTopic := bytes.CutPrefix(destination, []byte("/topic/")); isTopic {
		start := len(dst)
		dst = appendTokens(dst, name)
		// With destinations.subjects.topic, a topic can have a name that the client would take for something else.
		if s := dst[start:]; s[0] == '_' || s[0] == '$' || bytes.HasPrefix(s, []byte("stomp.")) && gatewayPrefixOf(string(s)).subject != "" {
			dst = slices.Replace(dst, start, start+1, fmt.Appendf(nil, "%%%X", s[0])...)
		}
		return dst
	}
	for _, prefix := range &gatewayPrefixes {
		name, ok := bytes.CutPrefix(destination, []byte(prefix.destination))
		if !ok {
			continue
		}
		switch dst = append(dst, prefix.subject...); prefix.subject {
		case UserSubjectPrefix:
			dst = append(append(dst, escapeToken(g.UserName)...), '.')
		case exchangeSubjectPrefix:
			exchangeName, key, _ := bytes.Cut(name, []byte{'/'})
			dst, name = append(append(dst, escapeToken(string(exchangeName))...), '.'), key
		}
		return appendTokens(dst, name)
	}
	return appendTokens(dst, destination)
}

// appendTokens appends a name whose tokens are separated by dots or slashes, in the form that it has in a subject.
func appendTokens(dst, name []byte) []byte {
	tokenStart, isPlain := 0, true
	for i := 0; i <= len(name); i++ {
		if i < len(name) && name[i] != '.' && name[i] != '/' {
			isPlain = isPlain && name[i] > ' ' && name[i] != '%'
			continue
		}
		switch token := name[tokenStart:i]; {
		case len(token) == 0:
			dst = append(dst, EmptyToken...)
		case isPlain:
			dst = append(dst, token...)
		default:
			// A native publisher can forge the name of an exchange, so keep line breaks and tabs out of the protocol.
			token = bytes.Map(func(r rune) rune { return max(r, ' ') }, token)
			dst = appendRecoded(dst, string(token), channelOnlyChars, subjectOnlyChars)
		}
		dst, tokenStart, isPlain = append(dst, '.'), i+1, true
	}
	return dst[:len(dst)-1]
}
