package listen

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Origins decides which web pages may connect. The zero value accepts only SameOrigin pages.
type Origins struct {
	// List holds the allowed origins as scheme://host:port, and "*" allows any.
	List []string
	// Default is the rule that applies if List is empty.
	Default OriginRule
	// NeedsNoLogin means that a page can log in without credentials. If List is empty, SameAddress then applies too.
	NeedsNoLogin bool
}

// OriginRule is a rule for a listener that has no list of origins.
type OriginRule int

const (
	// SameOrigin accepts a page whose host and port match the request's Host header. On a loopback address, it instead
	// accepts pages from localhost or a loopback address. This refuses an attacker's DNS name that resolves to a
	// loopback address (DNS rebinding).
	SameOrigin OriginRule = iota
	// SameAddress is like SameOrigin, but ignores the ports, treats all loopback names as one host, and refuses every
	// host that is not safe from DNS rebinding.
	SameAddress
	// AnyOrigin accepts every page.
	AnyOrigin
)

// IsAllowed reports whether the browser page that sent r may connect. A request without an Origin header does not come
// from a browser and is allowed.
//
// If r has a client certificate or an Authorization header, SameOrigin applies as well. A browser or a
// proxy adds these credentials no matter which page made the request, so a foreign page could act as the user.
func (o Origins) IsAllowed(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" || slices.Contains(o.List, "*") {
		return true
	}
	if len(o.List) > 0 {
		return slices.ContainsFunc(o.List, func(listed string) bool {
			return strings.EqualFold(strings.TrimSuffix(listed, "/"), origin)
		})
	}
	hasCredentials := r.Header.Get("Authorization") != "" || r.TLS != nil && len(r.TLS.PeerCertificates) > 0
	return o.Default.allows(r, origin) &&
		(!hasCredentials || SameOrigin.allows(r, origin)) &&
		(!o.NeedsNoLogin || SameAddress.allows(r, origin))
}

func (rule OriginRule) allows(r *http.Request, origin string) bool {
	if rule == AnyOrigin {
		return true
	}
	u, err := url.Parse(origin)
	if err != nil || u.Host == "" {
		// Refuse an Origin header that names no host, such as the value "null" that browsers send for a sandboxed page.
		return false
	}
	localAddr, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if localAddr != nil && isLoopback(hostOf(localAddr.String())) {
		return isLoopback(u.Hostname())
	}
	if rule == SameAddress {
		// A request for localhost arrives at another address if the port is forwarded, as it is for a container.
		host := (&url.URL{Host: r.Host}).Hostname()
		return IsSafeFromRebinding(host) && strings.EqualFold(u.Hostname(), host) || isLoopback(u.Hostname()) && isLoopback(host)
	}
	return strings.EqualFold(u.Host, r.Host)
}

// IsSafeFromRebinding reports whether host is an IP address, localhost or a name below it (RFC 6761, 6.3). The owner of
// any other name can serve a page under it, and then point the name at this machine.
func IsSafeFromRebinding(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil || strings.HasSuffix("."+strings.ToLower(host), ".localhost")
}

func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return host
}

func isLoopback(host string) bool {
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}
