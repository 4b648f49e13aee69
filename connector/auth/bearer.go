package auth

import (
	"net/http"
	"strings"
)

// Bearer returns the token in a WebSocket handshake, or "" if there is none. It uses the Authorization header if its
// scheme is Bearer (RFC 6750, 2.1), and otherwise the named cookie. An empty cookie name disables the cookie lookup.
func Bearer(r *http.Request, cookie string) string {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(scheme, "Bearer") {
		return strings.TrimLeft(token, " ")
	}
	if cookie == "" {
		return ""
	}
	c, err := r.Cookie(cookie)
	if err != nil {
		return ""
	}
	return c.Value
}
