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

// beginSockJS opens SockJS on a WebSocket, begins to read, and has heart-beats sent until that ends.
func (c *webSocket) beginSockJS() {
	c.sockJS = &unquoter{to: c.local}
	c.say(openFrame)
	ended := make(chan struct{})
	c.reader.Go(func() {
		defer close(ended)
		c.pump()
	})
	c.reader.Go(func() {
		beat := time.NewTicker(beatInterval)
		defer beat.Stop()
		for {
			select {
			case <-beat.C:
				c.say(beatFrame)
			case <-ended:
				return
			}
		}
	})
}

// say sends a frame of SockJS itself.
func (c *webSocket) say(frame string) {
	_ = c.ws.Write(context.Background(), websocket.MessageText, []byte(frame)) // Ends with the connection, and Read tells of that.
}

// passQuoted passes on a message of SockJS. An empty one is no fault on a WebSocket.
func (c *webSocket) passQuoted(message io.Reader) error {
	if err := c.sockJS.unquote(message); !errors.Is(err, errNoPayload) {
		return err
	}
	return nil
}

// sendQuoted sends a STOMP frame as a message of SockJS.
func (c *webSocket) sendQuoted(ctx context.Context, frame []byte) error {
	var w io.WriteCloser
	return quote(frame, func(piece []byte, last bool) (err error) {
		if w == nil {
			if last {
				return c.message(ctx, websocket.MessageText, piece)
			}
			if w, err = c.ws.Writer(ctx, websocket.MessageText); err != nil {
				return err
			}
		}
		for fragment := range slices.Chunk(piece, cmp.Or(c.maxFrame, len(piece))) {
			if _, err := w.Write(fragment); err != nil {
				return err
			}
		}
		if last {
			return w.Close()
		}
		return nil
	})
}
