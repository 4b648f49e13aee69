package listen

import (
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/natstomp/natstomp/connector/stompws"
)

var errUnavailable = errors.New("server is not running")

// Upgrade checks the origin, completes a WebSocket handshake and returns a *stompws.Conn, which the caller must close.
// On error, Upgrade has already written the HTTP response.
func Upgrade(w http.ResponseWriter, r *http.Request, origins Origins, opts stompws.Options) (net.Conn, error) {
	if !origins.IsAllowed(r) {
		return nil, refuseOrigin(w, r)
	}
	return upgrade(w, r, opts)
}

// RefuseUnavailable responds with 503 and returns an error for the log.
func RefuseUnavailable(w http.ResponseWriter) error {
	http.Error(w, errUnavailable.Error(), http.StatusServiceUnavailable)
	return errUnavailable
}

// RefusePath responds with 404. If r asks for a WebSocket, it returns an error for the log.
func RefusePath(w http.ResponseWriter, r *http.Request) error {
	http.NotFound(w, r)
	return handshakeError(r, fmt.Errorf("unknown path %q", r.URL.Path))
}

// handshakeError returns err if r asks for a WebSocket, and otherwise nil.
func handshakeError(r *http.Request, err error) error {
	if !stompws.AsksForUpgrade(r) {
		return nil
	}
	return err
}

// refuseOrigin responds with 403 and returns an error for the log.
func refuseOrigin(w http.ResponseWriter, r *http.Request) error {
	const reason = "origin not allowed: to let this client connect, add its Origin header to listeners.ws.origins"
	http.Error(w, reason, http.StatusForbidden)
	return fmt.Errorf("%s (got %.100q)", reason, r.Header.Get("Origin"))
}

// upgrade is Upgrade without the origin check.
func upgrade(w http.ResponseWriter, r *http.Request, opts stompws.Options) (net.Conn, error) {
	c, err := stompws.Upgrade(w, r, opts)
	if err != nil {
		return nil, err
	}
	return c, nil
}
