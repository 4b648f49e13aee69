package clienterr

import (
	"errors"
	"io"
	"testing"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

func TestWebSocketCloseCode(t *testing.T) {
	for want, causes := range map[int][]error{
		0:    {ErrDisconnect, io.EOF},
		1001: {ErrStopping, stream.ErrStopped},
		1008: {ErrReadTimeout, ErrAborted, io.ErrUnexpectedEOF, stream.ErrQueueFull, ErrTokenExpired, Newf("bad")},
		1011: {
			errors.New("bug"), broker.ErrStoreUnavailable, broker.ErrNotReady, broker.ErrNoMajority,
			stream.ErrTimeout, stream.ErrNoStream, stream.ErrNoStorage,
		},
	} {
		for _, cause := range causes {
			if got, _ := wsCloseReason(cause); got != want {
				t.Errorf("%v: got %d, want %d", cause, got, want)
			}
		}
	}
}
