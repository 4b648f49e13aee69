package admin

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/internal/listen"
)

// AccessGuard controls access to the admin listener. Every client can read the health probes and the metrics, and needs
// a token or a certificate for everything else. There are two exceptions. If no tokens are configured, local clients
// need no credentials. If tokens are configured, every client can load the web UI's static files, so that the UI can
// prompt for a token.
type AccessGuard struct {
	// ListenerHost is the host part of the admin listener's address. If it is a DNS name, requests may use that name in
	// their Host header, in addition to localhost and IP addresses.
	ListenerHost string
	// Authenticate returns the name of a token's owner and whether the token allows changes. It is nil if no tokens are
	// configured.
	Authenticate func(ctx context.Context, token string, clientIP netip.Addr) (name string, canWrite bool, err error)
	// AuthFailureDelay returns how long to delay the response to an invalid token. It is required if Authenticate is
	// set.
	AuthFailureDelay func(clientIP netip.Addr) time.Duration
	// ProtectMetrics makes /metrics require the same credentials as the admin API.
	ProtectMetrics bool
}

// The error messages for refused requests.
const (
	msgUntrustedHostHeader = "the Host header is not allowed: use localhost or the IP address of the admin listener"
	msgCrossSite           = "cross-origin requests are not allowed to make changes"
	msgNoCredentials       = "remote access requires an admin token or a client certificate (see listeners.admin.tokens)"
	msgTokenRequired       = "this node requires an admin token (printed at startup, or from listeners.admin.tokens); " +
		"pass one with --admin-token-file or $NATSTOMP_ADMIN_TOKEN, " +
		"or run the command on the node's machine as the user that runs the node"
	msgInvalidToken  = "invalid admin token"
	msgReadOnlyToken = "this admin token is read-only"
)

// anonymous is the Caller of a public request without credentials.
var anonymous = adminapi.Caller{ReadOnly: true}

// callerKey is the context key for a request's Caller.
type callerKey struct{}

// CallerName returns the name of the Caller stored in a request's context.
func CallerName(ctx context.Context) string { return callerOf(ctx).Name }

func callerOf(ctx context.Context) adminapi.Caller {
	caller, _ := ctx.Value(callerKey{}).(adminapi.Caller)
	return caller
}

// Handler wraps next with access control. The health probes need no credentials.
//
// The handler also protects against malicious web pages that make a browser send requests. It responds with 403 in
// these cases:
//   - The listener has a loopback address and the Host header is not trusted. That indicates DNS rebinding.
//   - The request changes state, and comes from a page of another site, or from a page with an untrusted host name
//     that does not send a Bearer token.
func (g AccessGuard) Handler(next http.Handler) http.Handler {
	csrfProtection := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/livez" || r.URL.Path == "/readyz" || r.URL.Path == "/startupz" {
			next.ServeHTTP(w, r)
			return
		}
		if reason := g.checkHostAndOrigin(csrfProtection, r); reason != "" {
			writeError(w, r, &StatusError{http.StatusForbidden, reason})
			return
		}
		caller, statusErr := g.authorize(r)
		if statusErr != nil {
			if statusErr.Status == http.StatusUnauthorized {
				w.Header().Set("WWW-Authenticate", `Bearer realm="natstomp"`)
			}
			writeError(w, r, statusErr)
			return
		}
		if caller != anonymous {
			// The caller has logged in, so a flood of other connections must not end a long request such as a tail.
			socket := listen.TicketFromContext(r.Context())
			socket.Hold()
			defer socket.Release()
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, caller)))
	})
}

// checkHostAndOrigin checks the Host and Origin headers to detect a request sent by a malicious web page. It returns
// the reason to refuse the request, or "" if the request may proceed.
func (g AccessGuard) checkHostAndOrigin(csrfProtection *http.CrossOriginProtection, r *http.Request) string {
	listenerAddr, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if (listenerAddr == nil || isLoopback(listenerAddr.String())) && !g.isTrustedHost(r.Host) {
		return msgUntrustedHostHeader
	}
	if !isMutating(r) {
		return ""
	}
	if csrfProtection.Check(r) != nil {
		return msgCrossSite
	}
	// DNS rebinding makes an attacker's page appear to have the same origin as this listener, so the page would pass
	// the CSRF check. The host name in the Origin header must therefore be trusted as well, unless the page has to
	// know a token.
	origin := r.Header.Get("Origin")
	originURL, err := url.Parse(origin)
	if origin != "" && !g.dependsOnBearerToken(r) && (err != nil || !g.isTrustedHost(originURL.Host)) {
		return msgCrossSite
	}
	return ""
}

// dependsOnBearerToken reports whether authorize admits r only if its Bearer token is valid. A browser sends client
// certificates and Basic credentials automatically, but never a Bearer token.
func (g AccessGuard) dependsOnBearerToken(r *http.Request) bool {
	_, _, isBasic := r.BasicAuth()
	return g.Authenticate != nil && !hasClientCertificate(r) && !isBasic && tokenOf(r) != ""
}

func hasClientCertificate(r *http.Request) bool { return r.TLS != nil && len(r.TLS.VerifiedChains) > 0 }

// isPublic reports whether a request needs no credentials, wherever it comes from.
func (g AccessGuard) isPublic(r *http.Request) bool {
	if r.URL.Path == "/metrics" {
		return !g.ProtectMetrics
	}
	// The web UI must load without a token, so that it can prompt for one. The redirect to the UI is therefore public
	// too.
	return g.Authenticate != nil && (isWebUIPath(r.URL.Path) || isRedirectedToWebUI(r))
}

// authorize identifies the caller and checks that it may send this request. It returns anonymous if the request is
// admitted only because it is public.
func (g AccessGuard) authorize(r *http.Request) (caller adminapi.Caller, statusErr *StatusError) {
	if hasClientCertificate(r) {
		return adminapi.Caller{Name: r.TLS.VerifiedChains[0][0].Subject.CommonName}, nil
	}
	token := tokenOf(r)
	if token == "" || g.Authenticate == nil {
		switch {
		case g.Authenticate == nil && isLocal(r):
			return adminapi.Caller{Name: r.RemoteAddr}, nil
		case g.isPublic(r):
			return anonymous, nil
		case g.Authenticate != nil:
			return caller, &StatusError{http.StatusUnauthorized, msgTokenRequired}
		}
		return caller, &StatusError{http.StatusUnauthorized, msgNoCredentials}
	}
	// The error is ignored, because the remote address of a real TCP connection is always valid.
	clientAddr, _ := netip.ParseAddrPort(r.RemoteAddr)
	name, canWrite, err := g.Authenticate(r.Context(), token, clientAddr.Addr())
	switch {
	case auth.IsUnavailable(err):
		return caller, &StatusError{http.StatusServiceUnavailable, auth.UnavailableText}
	case err != nil:
		select {
		case <-time.After(g.AuthFailureDelay(clientAddr.Addr())):
		case <-r.Context().Done():
		}
		return caller, &StatusError{http.StatusUnauthorized, msgInvalidToken}
	case isMutating(r) && !canWrite:
		return caller, &StatusError{http.StatusForbidden, msgReadOnlyToken}
	}
	return adminapi.Caller{Name: name, ReadOnly: !canWrite}, nil
}

// tokenOf returns the token in a request's Bearer or Basic credentials. With Basic credentials, the token is
// "name:password", or just the password if the name is empty.
func tokenOf(r *http.Request) string {
	if name, password, ok := r.BasicAuth(); ok {
		return strings.TrimPrefix(name+":"+password, ":")
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return strings.TrimSpace(token)
}

// proxiedConnKey is the context key that marks a connection that started with a PROXY header.
type proxiedConnKey struct{}

// WithProxiedConn marks the context of a connection that started with a PROXY header. Its requests are never local,
// whichever client address the header claims.
func WithProxiedConn(ctx context.Context) context.Context {
	return context.WithValue(ctx, proxiedConnKey{}, true)
}

// isLocal reports whether the request comes from a loopback address and shows no sign of a proxy. A request through a
// proxy can have a loopback address even though the client is on another machine.
func isLocal(r *http.Request) bool {
	for name := range r.Header {
		if name == "Forwarded" || name == "Via" || name == "X-Real-Ip" || strings.HasPrefix(name, "X-Forwarded-") {
			return false
		}
	}
	return isLoopback(r.RemoteAddr) && r.Context().Value(proxiedConnKey{}) == nil
}

// isTrustedHost reports whether host is an IP address, localhost or g.ListenerHost. Any port is ignored. These hosts
// are safe from DNS rebinding, because an attacker does not control how they resolve.
func (g AccessGuard) isTrustedHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	return host == "localhost" || strings.HasSuffix(host, ".localhost") || host != "" && host == strings.ToLower(g.ListenerHost)
}

// isLoopback reports whether an ip:port address is a loopback address.
func isLoopback(address string) bool {
	addrPort, err := netip.ParseAddrPort(address)
	return err == nil && addrPort.Addr().Unmap().IsLoopback()
}
