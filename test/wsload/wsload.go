// Package wsload is the WebSocket client of the benchmarks. Unlike the one in package stompclient, it does not check
// the server's messages, needs no goroutine and reads many messages at once, so that it keeps up with the server.
package wsload

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/gobwas/ws"
)

// A conn presents a WebSocket as a stream of STOMP frames.
type conn struct {
	net.Conn
	reader       *bufio.Reader
	headerBuffer [ws.MaxHeaderSize]byte
	unreadLength int // the bytes of the current WebSocket frame's payload that Read has not returned yet
	writeBuffer  bytes.Buffer
}

// Dial connects to a ws or wss URL without sending CONNECT. config is needed only for wss, and readBufferSize is in
// bytes. Each Write on the connection must hold complete STOMP frames without a NUL in their bodies. One goroutine may
// read while another writes.
func Dial(ctx context.Context, url string, config *tls.Config, readBufferSize int) (net.Conn, error) {
	nc, earlyData, _, err := ws.Dialer{Protocols: []string{"v12.stomp"}, TLSConfig: config}.Dial(ctx, url)
	if err != nil {
		return nil, err
	}
	if earlyData != nil {
		return nil, errors.Join(errors.New("the server sent data before CONNECT"), nc.Close())
	}
	return &conn{Conn: nc, reader: bufio.NewReaderSize(nc, readBufferSize)}, nil
}

// Read returns the payloads of as many WebSocket frames as have arrived and fit in p. A control frame is an error.
func (c *conn) Read(p []byte) (n int, err error) {
	for n < len(p) && (n == 0 || c.reader.Buffered() > 0) {
		if c.unreadLength == 0 {
			header, err := ws.ReadHeaderBuffer(c.reader, c.headerBuffer[:])
			if err != nil {
				return n, err
			}
			if header.OpCode.IsControl() {
				return n, fmt.Errorf("unexpected WebSocket frame with the opcode %d", header.OpCode)
			}
			c.unreadLength = int(header.Length)
			continue
		}
		count, err := c.reader.Read(p[n:min(len(p), n+c.unreadLength)])
		n, c.unreadLength = n+count, c.unreadLength-count
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// Write sends each STOMP frame in p as a text message of its own, as a browser does, but all of them in one write.
func (c *conn) Write(p []byte) (int, error) {
	c.writeBuffer.Reset()
	for frame := range bytes.SplitAfterSeq(p, []byte{0}) {
		if len(frame) == 0 {
			continue
		}
		if err := ws.WriteFrame(&c.writeBuffer, ws.MaskFrame(ws.NewTextFrame(frame))); err != nil {
			return 0, err
		}
	}
	if _, err := c.Conn.Write(c.writeBuffer.Bytes()); err != nil {
		return 0, err
	}
	return len(p), nil
}
