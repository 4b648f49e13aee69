package listen

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/coder/websocket"
)

// startSockJS sends the SockJS open frame and starts two goroutines: the read loop, and a goroutine that sends
// heartbeats until the read loop ends.
func (c *webSocket) startSockJS() {
	c.sockJSDecoder = &payloadDecoder{out: c.pipeWriter}
	c.writeControlFrame(openFrame)
	readDone := make(chan struct{})
	c.wg.Go(func() {
		defer close(readDone)
		c.readLoop()
	})
	c.wg.Go(func() {
		ticker := time.NewTicker(heartbeatInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				c.writeControlFrame(heartbeatFrame)
			case <-readDone:
				return
			}
		}
	})
}

// writeControlFrame sends a SockJS open, heartbeat or close frame.
func (c *webSocket) writeControlFrame(frame string) {
	_ = c.ws.Write(context.Background(), websocket.MessageText, []byte(frame)) // Read reports a broken connection.
}

// forwardSockJSMessage decodes a SockJS message into the pipe that Read reads from. An empty message is not an error on
// a WebSocket.
func (c *webSocket) forwardSockJSMessage(message io.Reader) error {
	if err := c.sockJSDecoder.decode(message); !errors.Is(err, errNoPayload) {
		return err
	}
	return nil
}

// writeSockJSMessage sends a STOMP frame as a SockJS message.
func (c *webSocket) writeSockJSMessage(ctx context.Context, frame []byte) error {
	var w io.WriteCloser
	return encodeMessages(frame, func(chunk []byte, isLast bool) (err error) {
		if w == nil {
			if isLast {
				return c.writeMessage(ctx, websocket.MessageText, chunk)
			}
			if w, err = c.ws.Writer(ctx, websocket.MessageText); err != nil {
				return err
			}
		}
		for fragment := range slices.Chunk(chunk, cmp.Or(c.maxFrameSize, len(chunk))) {
			if _, err := w.Write(fragment); err != nil {
				return err
			}
		}
		if isLast {
			return w.Close()
		}
		return nil
	})
}
