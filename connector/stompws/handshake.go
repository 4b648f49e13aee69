package stompws

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/gobwas/ws"
)

// subprotocols are the supported WebSocket subprotocols, in order of preference. "stomp" is ActiveMQ's name.
var subprotocols = []string{"v12.stomp", "v11.stomp", "v10.stomp", "stomp"}

// responseTimeout is how long Upgrade may take to write its response.
const responseTimeout = 5 * time.Second

var errNotWebSocket = errors.New(`not a WebSocket handshake: the headers "Connection: Upgrade" and "Upgrade: websocket" are required`)

// Upgrade completes the server's side of a WebSocket handshake and returns the connection, which the caller must close.
// It selects the highest STOMP subprotocol that the client offers, if any, and does not check the origin. The response
// includes the headers that are set on w. On error, Upgrade has already written the response.
//
// The connection refers to neither w nor r, so everything that net/http holds is freed when the handler returns.
func Upgrade(w http.ResponseWriter, r *http.Request, opts Options) (*Conn, error) {
	if !hasToken(r.Header, "Connection", "Upgrade") || !AsksForUpgrade(r) {
		w.Header().Set("Connection", "Upgrade")
		w.Header().Set("Upgrade", "websocket")
		http.Error(w, errNotWebSocket.Error(), http.StatusUpgradeRequired)
		return nil, errNotWebSocket
	}
	upgrader := ws.HTTPUpgrader{Timeout: responseTimeout, Header: w.Header().Clone()}
	upgrader.Header.Del("Content-Type") // A successful response has no body, and the library sets the type of an error.
	// HTTPUpgrader.Protocol would select the client's first offer, not the highest.
	if subprotocol := Subprotocol(r); subprotocol != "" {
		upgrader.Header.Set("Sec-WebSocket-Protocol", subprotocol)
	}
	// The library reads only the first line of each header, but a proxy may have added more lines.
	normalized := *r
	normalized.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	for _, name := range []string{"Sec-WebSocket-Key", "Sec-WebSocket-Version"} {
		normalized.Header.Set(name, strings.Join(r.Header.Values(name), ","))
	}
	socket, buffers, _, err := upgrader.Upgrade(&normalized, w)
	if err != nil {
		if socket != nil {
			_ = socket.Close() // The handshake has failed, so an error from Close does not matter.
		}
		return nil, err
	}
	return newConn(socket, buffers.Reader, ws.StateServerSide, opts), nil
}

// Subprotocol returns the subprotocol that Upgrade selects for r, or "" if the client offers none of STOMP's.
func Subprotocol(r *http.Request) string {
	for _, subprotocol := range subprotocols {
		if hasToken(r.Header, "Sec-WebSocket-Protocol", subprotocol) {
			return subprotocol
		}
	}
	return ""
}

// AsksForUpgrade reports whether the client of r wants a WebSocket, even if its handshake is otherwise invalid.
func AsksForUpgrade(r *http.Request) bool { return hasToken(r.Header, "Upgrade", "websocket") }

// hasToken reports whether a header with a comma-separated list contains token, ignoring case.
func hasToken(h http.Header, name, token string) bool {
	for _, line := range h.Values(name) {
		for element := range strings.SplitSeq(line, ",") {
			if strings.EqualFold(strings.TrimSpace(element), token) {
				return true
			}
		}
	}
	return false
}

// Dial connects to a ws or wss URL and offers all STOMP subprotocols. It does not follow redirects. config may be nil.
// The context limits only the opening handshake. The caller must close the connection.
func Dial(ctx context.Context, url string, config *tls.Config) (*Conn, error) {
	socket, handshakeReader, _, err := ws.Dialer{Protocols: subprotocols, TLSConfig: config}.Dial(ctx, url)
	if status, ok := errors.AsType[ws.StatusError](err); ok {
		return nil, fmt.Errorf("the server rejected the WebSocket handshake: %d %s", int(status), http.StatusText(int(status)))
	}
	if err != nil {
		return nil, err
	}
	return newConn(socket, handshakeReader, ws.StateClientSide, Options{}), nil
}
