package session

import (
	"errors"
	"io"
	"net"
	"os"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// Errors whose text the client receives in an ERROR frame.
var (
	errRPCSubscribe       = &clienterr.Error{Text: "cannot subscribe to RPC destinations"}
	errCommitAfterRequeue = &clienterr.Error{Text: "COMMIT failed and had no effect; " +
		"a message acknowledged in the transaction was requeued and delivered to another consumer"}
	errSlowConsumer = clienterr.New("slow_consumer", "slow consumer")
)

var (
	// errDisconnect ends the read loop after DISCONNECT.
	errDisconnect = errors.New("disconnected")
	// errAlreadyFailed ends the read loop without another ERROR frame. The connection's ERROR has already been queued,
	// or will be queued after the pending receipts.
	errAlreadyFailed = errors.New("failed")
	// errReadTimeout means that the client sent no data for too long.
	errReadTimeout = errors.New("the client sent no data")
)

// ErrStopping means that the server is shutting down. A connection that ends with it gets no ERROR frame.
var ErrStopping = errors.New("the server is shutting down")

// ErrAborted means that the server closed the socket without an ERROR frame, for example because the client did not
// read.
var ErrAborted = errors.New("the connection was aborted")

// ErrStopped means that the server is not running. Package connector exports it.
var ErrStopped = errors.New("the server is not running")

// ErrHandled is returned by Hooks.Send when the host application has dealt with the message itself. Package connector
// exports it.
var ErrHandled = errors.New("handled by the host application")

// isShutdown reports whether err means that the server is stopping. The client gets no ERROR in that case.
func isShutdown(err error) bool {
	return errors.Is(err, ErrStopping) || errors.Is(err, stream.ErrStopped)
}

// isPeerGone reports whether err means that the client can no longer read an ERROR frame.
func isPeerGone(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, errReadTimeout) || errors.Is(err, ErrAborted) || errors.Is(err, os.ErrDeadlineExceeded) || isNetError(err)
}

func isNetError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op)
}
