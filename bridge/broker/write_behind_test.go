package broker

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
)

// TestWriteBehindDoesNotWaitForServer writes while nobody reads, until the buffer is full. The server must still get
// all bytes in order, although the connection is closed right after the last write.
func TestWriteBehindDoesNotWaitForServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const writeBytes = maxWriteBehindBytes / 8
		clientEnd, serverEnd := net.Pipe()
		c := newWriteBehindConn(clientEnd)
		var want []byte
		go func() {
			defer c.Close()
			for i := range byte(20) {
				p := bytes.Repeat([]byte{i}, writeBytes)
				if _, err := c.Write(p); err != nil {
					t.Error(err)
				}
				want = append(want, p...)
			}
		}()
		synctest.Wait()
		// The goroutine of the connection has taken up to one buffer.
		if len(want) <= maxWriteBehindBytes || len(want) > 2*maxWriteBehindBytes {
			t.Errorf("wrote %d bytes without a reader, want one or two buffers of %d", len(want), maxWriteBehindBytes)
		}
		if got, err := io.ReadAll(serverEnd); err != nil || len(got) != 20*writeBytes || !bytes.Equal(got, want) {
			t.Errorf("got %d bytes and %v, want the %d that were written", len(got), err, len(want))
		}
	})
}

func TestWriteBehindEndsIfServerHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		clientEnd, _ := net.Pipe()
		c := newWriteBehindConn(clientEnd)
		defer c.Close()
		if _, err := c.Write([]byte("PING\r\n")); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("Read: got %v, want a closed pipe", err)
		}
		if _, err := c.Write([]byte("PING\r\n")); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Write: got %v, want the timeout of the earlier write", err)
		}
	})
}
