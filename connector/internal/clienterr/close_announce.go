package clienterr

import (
	"errors"
	"io"
	"net"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
)

// LingerTimeout is how long a closing connection waits for the client to read the last frame.
const LingerTimeout = time.Second

// Status codes of a WebSocket close frame (RFC 6455, 7.4.1).
const (
	wsGoingAway       = 1001
	wsPolicyViolation = 1008
	wsInternalError   = 1011
)

// AnnounceClose tells the peer that the connection is ending; the caller closes conn afterwards. It half-closes the
// socket and discards incoming data until the client closes too, for at most LingerTimeout. Otherwise a TCP reset could
// keep the client from reading the last frame. A WebSocket gets a close frame with the reason. If peerGone is set,
// AnnounceClose does not wait.
func AnnounceClose(conn net.Conn, cause error, peerGone bool) {
	switch nc := conn.(type) {
	case interface{ SendCloseFrame(code int, text string) }:
		code, text := wsCloseReason(cause)
		if code == 0 {
			return // For a normal close, the caller's Close performs the WebSocket closing handshake.
		}
		nc.SendCloseFrame(code, text)
	case interface{ CloseWrite() error }:
		if !peerGone {
			_ = nc.CloseWrite() // CloseWrite fails only if the client is already gone.
		}
	}
	if peerGone {
		return
	}
	if err := conn.SetReadDeadline(time.Now().Add(LingerTimeout)); err != nil {
		return
	}
	_, _ = io.Copy(io.Discard, conn) // Discard input until the client closes or the read deadline passes.
}

// wsCloseReason returns the status code and text for a WebSocket close frame. The code is 0 for a normal close.
func wsCloseReason(cause error) (code int, text string) {
	switch {
	case errors.Is(cause, ErrDisconnect), errors.Is(cause, io.EOF), From(cause).Text == "":
		return 0, ""
	case IsShutdown(cause):
		return wsGoingAway, "server shutting down"
	case errors.Is(cause, ErrReadTimeout):
		return wsPolicyViolation, cause.Error()
	case isServerError(cause):
		return wsInternalError, "see the ERROR frame"
	}
	return wsPolicyViolation, "see the ERROR frame"
}

// isServerError reports whether cause is a failure of natstomp, a hook, the storage or NATS. A limit that a client has
// reached, such as a full queue, is not a failure.
func isServerError(cause error) bool {
	e := From(cause)
	switch Reason(e) {
	case "store", "stream_gone", "publish_timeout", "nats_unavailable":
		return true
	}
	// Exclude errors on the client's socket, which clienterr.From also treats as internal.
	return IsInternal(e) && !IsPeerGone(cause) || errors.Is(cause, stream.ErrNoStorage)
}
