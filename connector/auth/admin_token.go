package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
)

// The token file lets the natstomp command use the admin API of a node on the same machine when admin tokens are
// required. The node creates a random token at each start and writes it to a file that only its own user can read.
//
// The command must not send that token to any other server, and the address alone does not identify the node. The file
// may be left over from a crash, and another program may listen on the same port of another local address. The command
// therefore sends a random challenge first. The node responds with an HMAC of the challenge and of the address at which
// the node was reached. The token is the HMAC key. A server that only relays the challenge has a different address.

const (
	challengeHeader = "Natstomp-Challenge"
	proofHeader     = "Natstomp-Proof"
	// challengePath is the endpoint to which the command sends its challenge. It needs no credentials.
	challengePath = "/livez"
)

// AdminToken is the secret in a token file, or the generated token of admin_token_stored.go. Its methods are safe for
// concurrent use.
type AdminToken string

// NewAdminToken returns a random AdminToken.
func NewAdminToken() AdminToken { return AdminToken(rand.Text()) }

// Matches reports, in constant time, whether text is the token.
func (t AdminToken) Matches(text string) bool { return hmac.Equal([]byte(t), []byte(text)) }

// AnswerChallenges returns a handler that adds the proof to the response to a challenge, and passes every request on
// to next.
func (t AdminToken) AnswerChallenges(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if challenge := r.Header.Get(challengeHeader); challenge != "" && r.URL.Path == challengePath {
			localAddr, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
			w.Header().Set(proofHeader, t.proof(challenge, addrPortOf(localAddr)))
		}
		next.ServeHTTP(w, r)
	})
}

// proof returns the response to a challenge that reached the node at serverAddr.
func (t AdminToken) proof(challenge string, serverAddr netip.AddrPort) string {
	mac := hmac.New(sha256.New, []byte(t))
	_, _ = fmt.Fprintf(mac, "%s %s", serverAddr, challenge) // Writing to a hash never fails.
	return fmt.Sprintf("%x", mac.Sum(nil))
}

// addrPortOf returns a TCP address in a form that is the same at both ends of a connection.
func addrPortOf(addr net.Addr) netip.AddrPort {
	tcpAddr, _ := addr.(*net.TCPAddr) // AddrPort accepts a nil address.
	addrPort := tcpAddr.AddrPort()
	return netip.AddrPortFrom(addrPort.Addr().Unmap().WithZone(""), addrPort.Port())
}

// AddAdminToken asks the target server of r to prove that it wrote one of the token files in dirs. If the proof is
// valid, AddAdminToken adds that token to r. It then also replaces the host of r's URL with the server's IP address, so
// that a second lookup of the host name cannot lead elsewhere. In all other cases, including errors, r stays unchanged.
//
// Call AddAdminToken for each request, because the node may have restarted. transport carries the challenge, and must
// not use a proxy.
func AddAdminToken(r *http.Request, transport http.RoundTripper, dirs []string) {
	tokens := readTokenFiles(dirs, portOf(r))
	if len(tokens) == 0 {
		return
	}
	var serverAddr netip.AddrPort
	ctx := httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { serverAddr = addrPortOf(info.Conn.RemoteAddr()) },
	})
	probe, err := http.NewRequestWithContext(ctx, http.MethodHead, r.URL.Scheme+"://"+r.URL.Host+challengePath, nil)
	if err != nil {
		return
	}
	challenge := rand.Text()
	probe.Header.Set(challengeHeader, challenge)
	response, err := transport.RoundTrip(probe)
	if err != nil {
		return
	}
	_ = response.Body.Close() // The response to HEAD has no body.
	for _, t := range tokens {
		if hmac.Equal([]byte(response.Header.Get(proofHeader)), []byte(t.proof(challenge, serverAddr))) {
			r.URL.Host = serverAddr.String()
			r.Header.Set("Authorization", "Bearer "+string(t))
			return
		}
	}
}

// portOf returns the port that r is addressed to.
func portOf(r *http.Request) string {
	switch port := r.URL.Port(); {
	case port != "":
		return port
	case r.URL.Scheme == "https":
		return "443"
	}
	return "80"
}
