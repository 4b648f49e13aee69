package clienterr

import (
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
)

// This file defines the errors that end a connection without being a client's mistake, and translates the
// cause of a close for the audit log, for the host application and for the peer.

// ErrDisconnect means that the client sent DISCONNECT.
var ErrDisconnect = errors.New("disconnected")

// ErrReadTimeout means that the client sent no data for too long.
var ErrReadTimeout = errors.New("the client sent no data")

// ErrStopping means that the server is shutting down. A connection that ends with it gets no ERROR frame.
var ErrStopping = errors.New("the server is shutting down")

// ErrAborted means that the server closed the socket without an ERROR frame, for example because the client did not
// read.
var ErrAborted = errors.New("the connection was aborted")

// ErrStopped means that the server is not running. Package connector exports it.
var ErrStopped = errors.New("the server is not running")

// IsShutdown reports whether err means that the server is stopping. The client gets no ERROR in that case.
func IsShutdown(err error) bool {
	return errors.Is(err, ErrStopping) || errors.Is(err, stream.ErrStopped)
}

// IsPeerGone reports whether err means that the client can no longer read an ERROR frame.
func IsPeerGone(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, ErrReadTimeout) || errors.Is(err, ErrAborted) || errors.Is(err, os.ErrDeadlineExceeded) || isNetError(err)
}

func isNetError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op)
}

// ReasonClosed means that the client closed the socket without DISCONNECT, possibly in the middle of a frame.
const ReasonClosed = "closed"

// AuditReason returns the reason that the audit log gives for a closed connection. If the connection ended with an
// ERROR frame, the result is the same word that the metrics use for that error, such as "slow_consumer".
func AuditReason(cause error) string {
	switch {
	case errors.Is(cause, ErrDisconnect):
		return "disconnect"
	case errors.Is(cause, io.EOF), errors.Is(cause, io.ErrUnexpectedEOF):
		return ReasonClosed
	case errors.Is(cause, ErrReadTimeout):
		return "silent"
	case errors.Is(cause, ErrAborted):
		return "cut"
	case IsShutdown(cause):
		return "stopping"
	case isNetError(cause):
		return "lost"
	}
	return Reason(From(cause))
}

// CauseForHook converts the cause of a close into the error for the Disconnected hook. It is nil after
// DISCONNECT.
func CauseForHook(cause error) error {
	switch {
	case errors.Is(cause, ErrDisconnect):
		return nil
	case IsShutdown(cause):
		return ErrStopped
	case IsPeerGone(cause):
		return cause
	}
	return ForHostApp(cause)
}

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
	// Exclude errors on the client's socket, which From also treats as internal.
	return IsInternal(e) && !IsPeerGone(cause) || errors.Is(cause, stream.ErrNoStorage)
}
