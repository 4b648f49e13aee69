package clienterr

import (
	"errors"
	"io"
	"net"
	"os"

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
