package connector_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// TestDisconnectDoesNotResetConnection checks that the client receives the RECEIPT for DISCONNECT even if it sent more
// bytes afterwards, such as a heart-beat. Closing a socket with unread input causes a TCP reset, which would discard
// the RECEIPT.
func TestDisconnectDoesNotResetConnection(t *testing.T) {
	t.Parallel()
	runInBubble(t, nil, func(t *testing.T, srv *node) {
		for _, heartbeatCount := range []int{1, 256 << 10} { // The server cannot read the larger number at once.
			c := srv.dial()
			c.subscribe("/queue/bye", "auto")
			c.SendRaw("DISCONNECT\nreceipt:bye\n\n\x00" + strings.Repeat("\n", heartbeatCount))
			c.ExpectReceipt("bye")
			if f, err := c.Read(poll.Timeout); !errors.Is(err, io.EOF) {
				t.Fatalf("got %s, %v after the RECEIPT, want %v", f, err, io.EOF)
			}
			// This is more than the connection buffers, so the write succeeds only if the server still reads.
			if err := c.Write(make([]byte, 5<<20)); err != nil {
				t.Fatalf("the server closed the socket with unread input: %v", err)
			}
			_ = c.Close()
		}
	})
}

// TestHalfClosedClientGetsResponses checks that a client that has closed its sending side, as netcat does, still
// receives the responses to all its frames.
func TestHalfClosedClientGetsResponses(t *testing.T) {
	t.Parallel()
	srv := startNode(t, nil)
	for i := range 20 {
		c := srv.Dial(rig.DialOptions{})
		var encodedFrames []byte
		for _, f := range []stompclient.Frame{
			stompclient.New("CONNECT", "accept-version", "1.2", "host", "x"),
			stompclient.New("SUBSCRIBE", "id", "1", "destination", "/queue/other", "ack", "client", "receipt", "1"),
			stompclient.New("SEND", "destination", "/queue/half", "receipt", "2").WithBody([]byte(fmt.Sprint(i))),
			stompclient.New("SEND", "destination", "/topic/half", "receipt", "3"),
			stompclient.New("UNSUBSCRIBE", "id", "1", "receipt", "4"),
		} {
			encodedFrames = append(encodedFrames, f.Encode("1.2")...)
		}
		if err := c.Write(encodedFrames); err != nil {
			t.Fatal(err)
		}
		if err := c.NetConn().(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		c.ExpectFrame("CONNECTED")
		for _, id := range []string{"1", "2", "3", "4"} {
			c.ExpectReceipt(id)
		}
		if f, err := c.Read(poll.Timeout); !errors.Is(err, io.EOF) {
			t.Errorf("client %d: %s, %v after the RECEIPTs, want %v", i, f, err, io.EOF)
		}
		_ = c.Close()
	}
	consumer := srv.dial()
	consumer.subscribe("/queue/half", "auto")
	consumer.expectSequence(0, 19)
}
