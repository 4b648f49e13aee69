package broker

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestReadAheadDeliversAllData(t *testing.T) {
	t.Parallel()
	clientEnd, serverEnd := net.Pipe()
	c := newReadAheadConn(clientEnd)
	want := make([]byte, 3<<20)
	for i := range want {
		want[i] = byte(i * 7)
	}
	go func() {
		for b := want; len(b) > 0; {
			n, err := serverEnd.Write(b[:min(len(b), 500)])
			if err != nil {
				return
			}
			b = b[n:]
		}
		_ = serverEnd.Close() // Closing a pipe cannot fail.
	}()
	got, err := io.ReadAll(c)
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes, %v, want %d", len(got), err, len(want))
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func TestReadAheadBufferIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		clientEnd, serverEnd := net.Pipe()
		c := newReadAheadConn(clientEnd)
		bytesWritten := 0
		for {
			if err := serverEnd.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
				t.Fatal(err)
			}
			n, err := serverEnd.Write(make([]byte, 16<<10))
			bytesWritten += n
			if err != nil {
				break
			}
		}
		if maxBytesWritten := maxReadAheadBytes + 3*32<<10; bytesWritten > maxBytesWritten {
			t.Errorf("%d bytes were accepted from the writer, want at most %d", bytesWritten, maxBytesWritten)
		}
		if _, err := io.ReadFull(c, make([]byte, bytesWritten)); err != nil {
			t.Error(err)
		}
		if maxCapacity := 4 * maxReadAheadBytes; cap(c.buf) > maxCapacity {
			t.Errorf("the buffer has %d bytes, want at most %d", cap(c.buf), maxCapacity)
		}
		_ = c.Close() // Closing a pipe cannot fail.
	})
}

func TestReadAheadCloseUnblocksRead(t *testing.T) {
	t.Parallel()
	clientEnd, _ := net.Pipe()
	c := newReadAheadConn(clientEnd)
	readErr := make(chan error, 1)
	go func() {
		_, err := c.Read(make([]byte, 1))
		readErr <- err
	}()
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if err := <-readErr; !errors.Is(err, net.ErrClosed) && !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("a blocked read returned %v", err)
	}
}

// TestBufferWriterKeepsOrder changes between the buffer and the pipe many times, and after a write has timed out.
func TestBufferWriterKeepsOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		serverEnd, clientEnd := net.Pipe()
		c := newReadAheadConn(clientEnd)
		defer c.Close()
		w := &bufferWriter{Conn: serverEnd, reader: c}
		want := make([]byte, 40*maxReadAheadBytes)
		for i := range want {
			want[i] = byte(i % 251)
		}
		timeoutCount := 0
		go func() {
			defer w.Close()
			for rest := want; len(rest) > 0; {
				_ = w.SetWriteDeadline(time.Now().Add(time.Second)) // It cannot fail.
				n, err := w.Write(rest[:min(512, len(rest))])
				if errors.Is(err, os.ErrDeadlineExceeded) {
					timeoutCount++
				} else if err != nil {
					return
				}
				rest = rest[n:]
			}
		}()
		time.Sleep(2500 * time.Millisecond)
		got, err := io.ReadAll(c)
		if err != nil || !bytes.Equal(got, want) || timeoutCount != 2 {
			t.Errorf("got %d bytes, the error %v and %d timeouts, want the same %d bytes and 2 timeouts", len(got), err, timeoutCount, len(want))
		}
	})
}
