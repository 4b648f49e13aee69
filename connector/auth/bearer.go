package auth

import (
	"net/http"
	"strings"
)

// BearerToken returns the token in a WebSocket handshake, or "" if there is none. It uses the Authorization header if
// its scheme is Bearer (RFC 6750, 2.1), and otherwise the named cookie. An empty cookie name disables the cookie
// lookup.
func BearerToken(r *http.Request, cookieName string) string {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(scheme, "Bearer") {
		return strings.TrimLeft(token, " ")
	}
	if cookieName == "" {
		return ""
	}
	c, err := r.Cookie(cookieName)
	if err != nil {
		return ""
	}
	return c.Value
}
