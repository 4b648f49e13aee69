package session

import (
	"errors"
	"io"
	"net"
	"os"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// The fixed texts of DESIGN section 3.
var (
	errConnectionLimit = clienterr.New("connection_limit", "connection limit reached")
	errRPCSubscribe    = &clienterr.Error{Text: "cannot subscribe to RPC destinations"}
	errLateCommit      = &clienterr.Error{Text: "COMMIT refused, nothing happened; a message that it acknowledges has gone back and is with another consumer"}
	errSlowConsumer    = clienterr.New("slow_consumer", "slow consumer")
)

var (
	// errDisconnect ends a session after DISCONNECT.
	errDisconnect = errors.New("disconnected")
	// errFailed ends reading because an ERROR is already on its way.
	errFailed = errors.New("failed")
	// errTimeout ends a session whose peer was silent for too long.
	errTimeout = errors.New("the client was silent")
)

// stops says that a session ends because the server does. Its client gets no ERROR.
func stops(err error) bool { return errors.Is(err, ErrStopping) || errors.Is(err, stream.ErrStopped) }

// silent says that nobody is there to read an ERROR about err.
func silent(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, errTimeout) || errors.Is(err, ErrAborted) || errors.Is(err, os.ErrDeadlineExceeded) || isNetError(err)
}

func isNetError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op)
}

// ErrStopping means that the server is shutting down. A connection that ends with it gets no ERROR frame.
var ErrStopping = errors.New("stopping")

// ErrAborted says that a session was ended without a word, such as that of a client that does not read.
var ErrAborted = errors.New("the session was cut")

// ErrStopped means that the server is not running. Package connector exports it.
var ErrStopped = errors.New("the server does not run")

// ErrHandled is returned by Hooks.Send when the host application has dealt with the message itself. Package connector
// exports it.
var ErrHandled = errors.New("handled by the program")
