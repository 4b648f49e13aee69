package listen

import (
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// OriginAllowed reports whether the browser page that sent r may open a WebSocket. A request without an Origin header
// does not come from a browser and is allowed.
//
// origins lists the allowed origins as scheme://host:port, and "*" allows any. If the list is empty, the rule depends
// on the listener:
//   - On a loopback listener, the origin must be localhost or a loopback address. This refuses an attacker's DNS name
//     that resolves to a loopback address.
//   - On any other listener, the origin must match the request's Host header.
func OriginAllowed(r *http.Request, origins []string) bool {
	origin := r.Header.Get("Origin")
	if origin == "" || slices.Contains(origins, "*") {
		return true
	}
	if len(origins) > 0 {
		return slices.ContainsFunc(origins, func(o string) bool {
			return strings.EqualFold(strings.TrimSuffix(o, "/"), origin)
		})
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
	return strings.EqualFold(u.Host, r.Host)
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
