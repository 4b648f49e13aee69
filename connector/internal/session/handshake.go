package session

import (
	"context"
	"net"
	"net/http"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

// Handshake holds the parts of the HTTP request of a WebSocket or SockJS connection that the login needs. It is not
// safe for concurrent use.
type Handshake struct {
	Request *http.Request // nil unless the connection has a request and NewHandshake was asked to keep it

	token       string // the bearer token, or empty
	tokenCookie string
	keepRequest bool
}

// NewHandshake extracts the login data from r, which may be nil. tokenCookie names the cookie that can hold a token,
// or is empty. Set keepRequest if a Login hook needs the whole request.
func NewHandshake(r *http.Request, tokenCookie string, keepRequest bool) Handshake {
	h := Handshake{tokenCookie: tokenCookie, keepRequest: keepRequest}
	h.read(r)
	return h
}

// read replaces the login data with that of r, unless r is nil.
func (h *Handshake) read(r *http.Request) {
	if r == nil {
		return
	}
	h.token = auth.BearerToken(r, h.tokenCookie)
	if h.keepRequest {
		// Detach the request from its cancellation, but keep the values that HTTP middleware has put into its context.
		h.Request = r.WithContext(context.WithoutCancel(r.Context()))
	}
}

// Credentials returns everything that the client of nc has presented, up to its CONNECT frame f. If a SockJS client
// sent the frame in a separate HTTP request, that request replaces the one that opened the connection.
func (h *Handshake) Credentials(f *frame.Frame, nc net.Conn) auth.Credentials {
	h.read(listen.TakeFirstSendRequest(nc))
	return auth.Credentials{
		ClientID: f.Get("client-id"), Login: f.Get("login"), Passcode: f.Get("passcode"),
		Token: h.token, Certificate: listen.PeerCertificate(nc), RemoteIP: socket.RemoteIP(nc),
	}
}

// Clear drops the token and the request, which are not needed after the login.
func (h *Handshake) Clear() { *h = Handshake{} }
