package admin

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/internal/listen"
)

// AccessGuard controls access to the admin listener. Every client can read the health probes and the metrics, and needs
// a token, a STOMP login or a certificate for everything else. There are two exceptions. If Authenticate is nil, local
// clients need no credentials. Otherwise every client can load the web UI's static files, so that the UI can prompt for
// credentials.
type AccessGuard struct {
	// ListenerHost is the host part of the admin listener's address. If it is a DNS name, requests may use that name in
	// their Host header, in addition to localhost and IP addresses.
	ListenerHost string
	// Hostnames are further DNS names that requests may use.
	Hostnames []string
	// Authenticate returns the name of a token's owner and whether the token allows changes. It is nil if the listener
	// has neither tokens nor logins.
	Authenticate func(ctx context.Context, token string, clientIP netip.Addr) (name string, canWrite bool, err error)
	// LogIn authenticates a caller with a STOMP login. It is nil if no role may sign in, and needs Authenticate and
	// IsTokenName otherwise. A *StatusError is passed on to the caller.
	LogIn func(ctx context.Context, c auth.Credentials) (Caller, error)
	// IsTokenName reports whether an admin token has the given name.
	IsTokenName func(name string) bool
	// AuthFailureDelay returns how long to delay the response to invalid credentials. It is required if Authenticate is
	// set.
	AuthFailureDelay func(clientIP netip.Addr) time.Duration
	// ProtectMetrics makes /metrics require the same credentials as the admin API.
	ProtectMetrics bool
}

// The error messages for refused requests.
const (
	msgUntrustedHostHeader = "the Host header is not allowed: use localhost, the IP address of the admin listener, or a name in listeners.admin.hostnames"
	msgCrossSite           = "cross-origin requests are not allowed to make changes"
	msgUntrustedOrigin     = "this page is not allowed to make changes, because its host name is not in listeners.admin.hostnames"
	msgNoCredentials       = "remote access requires an admin token or a client certificate (see listeners.admin.tokens)"
	msgTokenRequired       = "this node requires an admin token (see natstomp admin-token --show-generated, or listeners.admin.tokens); " +
		"pass one with --admin-token-file or $NATSTOMP_ADMIN_TOKEN, " +
		"or run the command on the node's machine as the user that runs the node"
	msgLoginRequired = "this node requires a login or a token: pass --admin-user and --admin-password-file, or --admin-token-file"
	msgInvalidToken  = "invalid admin token"
	msgReadOnlyToken = "this admin token is read-only"
	msgReadOnlyLogin = "this user has read-only access"
)

// anonymous is the Caller of a public request without credentials.
var anonymous = adminapi.Caller{ReadOnly: true}

// Handler wraps next with access control. The health probes need no credentials.
//
// The handler also protects against malicious web pages that make a browser send requests. It responds with 403 in
// these cases:
//   - The listener has a loopback address and the Host header is not trusted. That indicates DNS rebinding.
//   - The request changes state, and comes from a page of another site, or from a page with an untrusted host name
//     that does not send an admin token as a Bearer token.
func (g AccessGuard) Handler(next http.Handler) http.Handler {
	csrfProtection := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isProbe(r) {
			next.ServeHTTP(w, r)
			return
		}
		if reason := g.checkHostAndOrigin(csrfProtection, r); reason != "" {
			writeError(w, r, &StatusError{http.StatusForbidden, reason})
			return
		}
		caller, statusErr := g.authorize(r)
		r = r.WithContext(context.WithValue(r.Context(), callerKey{}, caller))
		if statusErr != nil {
			if statusErr.Status == http.StatusUnauthorized {
				w.Header().Set("WWW-Authenticate", `Bearer realm="natstomp"`)
				// A challenge for Basic credentials would make a browser open its own dialog over the web UI.
				w.Header().Set("Natstomp-Accepts-Logins", strconv.FormatBool(g.LogIn != nil))
			}
			writeError(w, r, statusErr)
			return
		}
		if caller.Caller != anonymous {
			// The caller has logged in, so a flood of other connections must not end a long request such as a tail.
			socket := listen.TicketFromContext(r.Context())
			socket.Hold()
			defer socket.Release()
		}
		next.ServeHTTP(w, r)
	})
}

func isProbe(r *http.Request) bool {
	return r.URL.Path == "/livez" || r.URL.Path == "/readyz" || r.URL.Path == "/startupz"
}

// RequireTrustedHost wraps a handler that needs no credentials. It refuses the requests that a foreign page could send
// through DNS rebinding, except for the health probes and the metrics.
func (g AccessGuard) RequireTrustedHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isFromNetwork := r.Context().Value(http.LocalAddrContextKey) != nil
		if isFromNetwork && !isProbe(r) && r.URL.Path != "/metrics" && !g.isTrustedHost(r.Host) {
			writeError(w, r, &StatusError{http.StatusForbidden, msgUntrustedHostHeader})
			return
		}
		next.ServeHTTP(w, r)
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
		return msgUntrustedOrigin
	}
	return ""
}

// dependsOnBearerToken reports whether authorize admits r only if its Bearer token is valid. A browser sends client
// certificates and Basic credentials automatically, but never a Bearer token. A JWT does not count, because a proxy may
// have added it in exchange for a cookie.
func (g AccessGuard) dependsOnBearerToken(r *http.Request) bool {
	_, _, isBasic := r.BasicAuth()
	_, isLogin := g.loginOf(r)
	return g.Authenticate != nil && !hasClientCertificate(r) && !isBasic && !isLogin && tokenOf(r) != ""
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
func (g AccessGuard) authorize(r *http.Request) (caller Caller, _ *StatusError) {
	switch {
	case hasClientCertificate(r):
		caller.Name = r.TLS.VerifiedChains[0][0].Subject.CommonName
	case g.Authenticate != nil && tokenOf(r) != "":
		return g.checkCredentials(r)
	case g.Authenticate == nil && isLocal(r):
		caller.Name = r.RemoteAddr
	case g.isPublic(r):
		caller.Caller = anonymous
	case g.LogIn != nil:
		return caller, &StatusError{http.StatusUnauthorized, msgLoginRequired}
	case g.Authenticate != nil:
		return caller, &StatusError{http.StatusUnauthorized, msgTokenRequired}
	default:
		return caller, &StatusError{http.StatusUnauthorized, msgNoCredentials}
	}
	return caller, nil
}

// checkCredentials is the part of authorize for a request with an admin token or a STOMP login.
func (g AccessGuard) checkCredentials(r *http.Request) (caller Caller, _ *StatusError) {
	// The error is ignored, because the remote address of a real TCP connection is always valid.
	clientAddr, _ := netip.ParseAddrPort(r.RemoteAddr)
	var err error
	invalidText, readOnlyText := msgInvalidToken, msgReadOnlyToken
	if login, isLogin := g.loginOf(r); isLogin {
		invalidText, readOnlyText, login.RemoteIP = auth.AuthFailedText, msgReadOnlyLogin, clientAddr.Addr()
		caller, err = g.LogIn(r.Context(), login)
	} else {
		var canWrite bool
		caller.Name, canWrite, err = g.Authenticate(r.Context(), tokenOf(r), clientAddr.Addr())
		caller.ReadOnly = !canWrite
	}
	switch {
	case auth.IsUnavailable(err):
		return caller, &StatusError{http.StatusServiceUnavailable, auth.UnavailableText}
	case err != nil:
		select {
		case <-time.After(g.AuthFailureDelay(clientAddr.Addr())):
		case <-r.Context().Done():
		}
		statusErr, _ := errors.AsType[*StatusError](err)
		return caller, cmp.Or(statusErr, &StatusError{http.StatusUnauthorized, invalidText})
	case isMutating(r) && caller.ReadOnly:
		return caller, &StatusError{http.StatusForbidden, readOnlyText}
	}
	return caller, nil
}

// loginOf returns the STOMP login of a request: a JWT, or Basic credentials whose name is not that of an admin token.
// An admin token is thus never sent to a directory. The result never lacks both the login and the passcode, which would
// select auth.default_user.
func (g AccessGuard) loginOf(r *http.Request) (_ auth.Credentials, isLogin bool) {
	if g.LogIn == nil {
		return auth.Credentials{}, false
	}
	if name, password, _ := r.BasicAuth(); name != "" {
		return auth.Credentials{Login: name, Passcode: password}, !g.IsTokenName(name)
	}
	token := tokenOf(r)
	return auth.Credentials{Passcode: token}, auth.LooksLikeJWT(token)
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

// isTrustedHost reports whether host is an IP address, localhost or a configured name. Any port is ignored. These hosts
// are safe from DNS rebinding, because an attacker does not control how they resolve.
func (g AccessGuard) isTrustedHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.TrimSuffix(strings.Trim(host, "[]"), ".")
	isHost := func(name string) bool { return name != "" && strings.EqualFold(host, name) }
	return listen.IsSafeFromRebinding(host) || isHost(g.ListenerHost) || slices.ContainsFunc(g.Hostnames, isHost)
}

// isLoopback reports whether an ip:port address is a loopback address.
func isLoopback(address string) bool {
	addrPort, err := netip.ParseAddrPort(address)
	return err == nil && addrPort.Addr().Unmap().IsLoopback()
}
