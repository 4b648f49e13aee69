package router

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// maxHostNameLength is the maximum length of the name of a virtual host in bytes.
const maxHostNameLength = 64

// Host identifies a virtual host. Its value is the token that starts all channels of the host, including the dot:
// /queue/orders in the host shop has the channel "@shop.orders". The zero value is the default host, whose channels
// have no such token.
type Host string

// HostNamed returns the host with the given name, as in destinations.hosts or a host header. A leading slash is
// ignored, so "/" and "" name the default host.
func HostNamed(name string) Host {
	if name = strings.TrimPrefix(name, "/"); name == "" {
		return ""
	}
	return Host("@" + escapeToken(name) + ".")
}

// Name is the inverse of HostNamed. It returns "" for the default host.
func (h Host) Name() string {
	if h == "" {
		return ""
	}
	token := string(h[1 : len(h)-1])
	if name, ok := unescapeToken(token); ok && utf8.ValidString(name) { // A native client can choose any token.
		return name
	}
	return token
}

// Channel returns the channel that the clients of h know as name. It returns "" if name is empty.
func (h Host) Channel(name string) string {
	if name == "" {
		return ""
	}
	return string(h) + name
}

// Trim returns a destination of h as the clients of h write it, without the host.
func (h Host) Trim(destination string) string {
	if h == "" {
		return destination
	}
	// No prefix contains "@", so the first match is the host. A dot or a slash follows it.
	before, after, _ := strings.Cut(destination, string(h[:len(h)-1]))
	return before + after[min(1, len(after)):]
}

// CutHost splits a channel into its host and the name by which the clients of that host know it. It does not allocate.
func CutHost(channel string) (h Host, name string) {
	if len(channel) < 2 || channel[0] != '@' || channel[1] == '.' {
		return "", channel
	}
	end := strings.IndexByte(channel, '.') + 1
	return Host(channel[:end]), channel[end:]
}

// HostOf returns the host of a channel.
func HostOf(channel string) Host {
	h, _ := CutHost(channel)
	return h
}

// LocalName returns a channel without its host.
func LocalName(channel string) string {
	_, name := CutHost(channel)
	return name
}

// Host returns the virtual host of the route. Private destinations have none.
func (r Route) Host() Host {
	if r.Pattern.IsPrivate() {
		return ""
	}
	return HostOf(r.Channel)
}

// ReachesOtherHosts reports whether NATS also matches the subject of r with the messages of other hosts. That is the
// case for a channel of the default host that starts with a wildcard. [Router.DeliveryDestination] skips such messages.
func (r Route) ReachesOtherHosts() bool { return r.Wildcard && startsWithWildcard(r.Channel) }

func startsWithWildcard(channel string) bool { return channel[0] == '*' || channel[0] == '>' }

// Hosts returns the default host, followed by those in destinations.hosts. The caller must not modify the result.
func (r *Router) Hosts() []Host { return r.hosts }

// HasHosts reports whether destinations.hosts lists any host.
func (r *Router) HasHosts() bool { return len(r.hosts) > 1 }

// CheckHost returns an error if no client can name channel, because its host is not configured.
func (r *Router) CheckHost(channel string) error {
	if h, name := CutHost(channel); !r.isHost[h] || strings.HasPrefix(name, "@") {
		return fmt.Errorf("%q starts with @, but not with a virtual host in destinations.hosts", channel)
	}
	return nil
}

// ForHost returns a Router for the clients of one host. It adds the host to each channel, and refuses destinations that
// name a host. The Router that New returns is for settings and operators, who write the host: /queue/@shop.orders.
func (r *Router) ForHost(h Host) *Router {
	confined := *r
	confined.host, confined.isConfined = h, true
	return &confined
}

// ParseInHost parses a destination that must belong to h, and may or may not name that host. It also returns the
// destination as the clients of h write it. Any error is an *[Error].
func (r *Router) ParseInHost(h Host, destination string) (route Route, local string, err error) {
	if route, err = r.Parse(destination, Send); err == nil && route.Host() != "" && route.Host() != h {
		return Route{}, "", newError(destination, errOtherHost)
	}
	local = route.Host().Trim(destination)
	route, err = r.ForHost(h).Parse(local, Send)
	return route, local, err
}

// selectHost returns the host of the part of a destination that follows its prefix, and the rest of that part.
func (r *Router) selectHost(path string) (h Host, rest string, err error) {
	if path[0] != '@' {
		return r.host, path, nil
	}
	token, rest, hasRest := cutToken(path)
	switch {
	case r.isConfined:
		return "", "", errReservedForHosts
	case !hasRest || token == "@":
		return "", path, nil // Operators can still reach a queue that has had such a name since before it was reserved.
	case rest == "" || strings.ContainsAny(token, "*> "):
		return "", "", errInvalidHost
	}
	return Host(token + "."), rest, nil
}

// parseHosts validates destinations.hosts, and returns the values of Router.hosts and Router.isHost.
func parseHosts(names []string) ([]Host, map[Host]bool, error) {
	hosts := []Host{""}
	isHost := map[Host]bool{"": true}
	var errs []error
	for i, name := range names {
		h, problem := HostNamed(name), ""
		switch {
		case h == "":
			problem = "is the default host, which always exists"
		case isHost[h]:
			problem = "is listed twice"
		case len(name) > maxHostNameLength:
			problem = fmt.Sprintf("is longer than %d bytes", maxHostNameLength)
		case checkCharacters(name) != nil || name[0] == '@' || strings.Trim(name, " ") != name:
			problem = `must not start with "@", start or end with a space, or contain control characters`
		default:
			hosts = append(hosts, h)
			isHost[h] = true
			continue
		}
		errs = append(errs, fmt.Errorf("destinations.hosts[%d]: %q %s", i, name, problem))
	}
	return hosts, isHost, errors.Join(errs...)
}
