package listen

import (
	"errors"
	"math"
	"net"
	"net/http"
	"time"

	"github.com/natstomp/natstomp/connector/stompws"
)

// sockJSWebSocket is a SockJS session on the websocket transport.
type sockJSWebSocket struct {
	*stompws.Conn
	heartbeatTimer *time.Timer
}

// upgradeSockJS is like upgrade, but the messages of the connection are SockJS frames.
func upgradeSockJS(w http.ResponseWriter, r *http.Request, opts stompws.Options) (net.Conn, error) {
	opts.Codec = &sockJSCodec{}
	ws, err := stompws.Upgrade(w, r, opts)
	if err != nil {
		return nil, err
	}
	ws.QueueText(openFrame)
	c := &sockJSWebSocket{Conn: ws}
	c.heartbeatTimer = time.AfterFunc(math.MaxInt64, c.sendHeartbeat) // Set the field before the timer can fire.
	c.heartbeatTimer.Reset(heartbeatInterval)
	return c, nil
}

func (c *sockJSWebSocket) sendHeartbeat() {
	if c.QueueText(heartbeatFrame) {
		c.heartbeatTimer.Reset(heartbeatInterval)
	}
}

// SendCloseFrame sends the code and the reason in a SockJS close frame, and then in a WebSocket close frame.
func (c *sockJSWebSocket) SendCloseFrame(code int, reason string) {
	c.heartbeatTimer.Stop()
	c.QueueText(closeFrame(code, reason))
	c.Conn.SendCloseFrame(code, reason)
}

// Close implements net.Conn.
func (c *sockJSWebSocket) Close() error {
	c.SendCloseFrame(closeCodeNormal, "")
	return c.Conn.Close()
}

// sockJSCodec implements stompws.Codec.
type sockJSCodec struct{ parser payloadParser }

// Decode implements stompws.Codec. An empty message is not an error on a WebSocket.
func (c *sockJSCodec) Decode(dst, part []byte, isLast bool) ([]byte, error) {
	dst, err := c.parser.parse(dst, part)
	if err != nil || !isLast {
		return dst, err
	}
	if err := c.parser.finish(); !errors.Is(err, errNoPayload) {
		return dst, err
	}
	return dst, nil
}

// Encode implements stompws.Codec.
func (*sockJSCodec) Encode(frame []byte, emit func(part []byte, isLast bool) error) error {
	return encodeMessages(frame, len(frame), emit)
}
