package router

import (
	"fmt"
	"slices"
	"strings"
)

// Reserved reports whether subject belongs to NATS, to natstomp or to another pattern than Events: its first token
// begins with "$" or "_", or is the first token of another pattern's subject prefix ("stomp" by default). A Wide
// subscription must drop such a message before any other work. It does not allocate.
func (r *Router) Reserved(subject string) bool {
	if topic := r.subjects[Events]; topic != "" && strings.HasPrefix(subject, topic) {
		return false
	}
	return subject != "" && (subject[0] == '$' || subject[0] == '_') || slices.Contains(r.roots, firstToken(subject))
}

// checkReserved refuses the subject of a topic channel that would reach into reserved space.
func (r *Router) checkReserved(subject string) error {
	if !r.Reserved(subject) {
		return nil
	}
	first := firstToken(subject)
	if first[0] == '$' || first[0] == '_' {
		return fmt.Errorf(`topic channels beginning with %s are reserved (setting destinations.subjects)`, quote(first[:1]))
	}
	return fmt.Errorf("topic channels with the first token %s are reserved (setting destinations.subjects)", quote(first))
}

// Destination returns what the destination header of a MESSAGE says for a message that arrived on subject: the
// primary prefix of p and the tokens of the channel joined with slashes, or with dots. It is false if p has no subjects, if subject
// is not under the prefix of p, or if no destination can stand for it: a native publisher may use octets that a
// destination cannot hold, more than 512 of them, or a slash inside a token, which would name another channel.
// Whatever Parse accepts for a SEND is shown, in up to 525 octets where an alias or a bare channel was shorter than
// the primary prefix. So is a native subject that Parse would refuse for another reason, such as a comma.
func (r *Router) Destination(p Pattern, subject string, dots bool) (string, bool) {
	if p < Events || p > Queries {
		return "", false
	}
	channel, ok := r.Channel(p, subject)
	if !ok {
		return "", false
	}
	return destination(p, channel, dots)
}

// Channel returns the channel of a subject, which may have wildcards. It is false if subject is not under the prefix of p.
func (r *Router) Channel(p Pattern, subject string) (string, bool) {
	tokens, ok := strings.CutPrefix(subject, r.subjects[p])
	return offNATS(tokens), ok && strings.IndexByte(tokens, ' ') < 0
}

// Shown is Destination for a message that a wildcard subscription of route received. Below a bound prefix the
// destination is made from the binding.
func (r *Router) Shown(route Route, subject string, dots bool) (string, bool) {
	if route.Pattern == User {
		_, channel, ok := UserOf(subject)
		if !ok {
			return "", false
		}
		return destination(User, channel, dots)
	}
	if strings.HasPrefix(route.Channel, exchangeRoot) {
		return shownByExchange(route, subject)
	}
	if route.Bound == nil {
		return r.Destination(route.Pattern, subject, dots)
	}
	b := r.boundTo(route.Bound)
	rest, ok := strings.CutPrefix(subject, route.Bound.Subject)
	if b == nil || !ok || rest == "" || rest[0] != '.' {
		return "", false
	}
	return destination(b.pattern, b.channel+offNATS(rest), dots)
}

// destination writes a channel as a destination, false if none can stand for it.
func destination(p Pattern, channel string, dots bool) (string, bool) {
	if !tokensFilled(channel) || edged(channel) || strings.IndexByte(channel, '/') >= 0 || len(channel) > maxDestination || checkText(channel) != nil {
		return "", false
	}
	prefix := patterns[p].prefix
	if dots {
		return prefix + channel, true
	}
	var room [usualName]byte
	b := append(append(room[:0], prefix...), channel...)
	for i := len(prefix); i < len(b); i++ {
		if b[i] == '.' {
			b[i] = '/'
		}
	}
	return string(b), true
}

// tokensFilled reports whether a channel in dot form has a token, and no empty one.
func tokensFilled(channel string) bool {
	return channel != "" && channel[0] != '.' && channel[len(channel)-1] != '.' && !strings.Contains(channel, "..")
}

func firstToken(subject string) string {
	first, _, _ := strings.Cut(subject, ".")
	return first
}
