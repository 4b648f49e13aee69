package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/network"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/stompws"
)

// DialTimeout limits the time from the start of dialing until CONNECTED arrives.
const DialTimeout = 10 * time.Second

// ErrClosed means that the server closed the connection without sending an ERROR frame.
var ErrClosed = errors.New("the server closed the connection")

// ServerError is an ERROR frame received from the server.
type ServerError struct {
	Message   string // the header "message"
	ReceiptID string // the receipt of the frame that failed, if the server names it
	Body      string
}

func (e *ServerError) Error() string { return "server error: " + e.Message }

// Conn is a STOMP client connection. Dial starts one goroutine that reads frames and, if negotiated, one that sends
// heart-beats.
type Conn struct {
	Socket      net.Conn
	reader      *idleTimeoutReader
	Decoder     *frame.Decoder
	Version     frame.Version
	ServerName  string // the server's name and version, from the "server" header of CONNECTED
	VirtualHost string // the virtual host that natstomp has confirmed in CONNECTED, or "" for the default host
	readResults chan readResult
	closed      chan struct{}
	wg          sync.WaitGroup

	mu  sync.Mutex
	buf []byte // guarded by mu
}

// readResult is a received frame, or the error that ended reading.
type readResult struct {
	frame.Frame
	err error
}

// Dial connects to t and logs in, offering the given heart-beat interval in both directions (0 for none). The caller
// must close the connection.
func Dial(ctx context.Context, t Target, offeredHeartbeat time.Duration) (*Conn, error) {
	c, heartbeatInterval, err := connect(ctx, t, offeredHeartbeat)
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", t.URL, t.explainDialError(ctx, err))
	}
	c.wg.Go(c.readLoop)
	if heartbeatInterval > 0 {
		c.wg.Go(func() { c.heartbeatLoop(heartbeatInterval) })
	}
	return c, nil
}

// connect opens the socket and performs the STOMP handshake, without starting goroutines. It returns the connection and
// the interval at which the caller must send heart-beats, or 0 for none.
func connect(ctx context.Context, t Target, offeredHeartbeat time.Duration) (*Conn, time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	socket, err := t.dial(ctx)
	if err != nil {
		return nil, 0, err
	}
	reader := &idleTimeoutReader{conn: socket}
	c := &Conn{
		Socket: socket, reader: reader, Decoder: frame.NewDecoder(reader, frame.Limits{}), Version: frame.V10,
		readResults: make(chan readResult), closed: make(chan struct{}),
	}
	cancelCloseOnTimeout := context.AfterFunc(ctx, func() { _ = socket.Close() }) // Closing the socket interrupts the handshake.
	heartbeatInterval, err := c.handshake(t, offeredHeartbeat)
	if !cancelCloseOnTimeout() {
		err = fmt.Errorf("no CONNECTED frame received within %v", DialTimeout)
	}
	if err != nil {
		// The error of Close is ignored, because the socket may already have been closed when the context expired.
		_ = socket.Close()
	}
	return c, heartbeatInterval, err
}

// dial opens the transport that the URL's scheme selects.
func (t *Target) dial(ctx context.Context) (net.Conn, error) {
	dialer := &net.Dialer{}
	switch t.URL.Scheme {
	case "tcp":
		if network.Simulated != nil {
			return network.Simulated.Dial("tcp", t.URL.Host)
		}
		return dialer.DialContext(ctx, "tcp", t.URL.Host)
	case "tls":
		return (&tls.Dialer{NetDialer: dialer, Config: t.TLSConfig}).DialContext(ctx, "tcp", t.URL.Host)
	}
	webSocket, err := stompws.Dial(ctx, t.URL.String(), t.TLSConfig)
	if err != nil {
		return nil, err
	}
	return webSocket, nil
}

// handshake sends CONNECT and reads CONNECTED. It returns the interval at which to send heart-beats, or 0 for none.
func (c *Conn) handshake(t Target, offeredHeartbeat time.Duration) (time.Duration, error) {
	ms := offeredHeartbeat.Milliseconds()
	headers := []frame.Header{
		Header("accept-version", "1.0,1.1,1.2"), Header("host", cmp.Or(t.VirtualHost, "/")), Header("heart-beat", fmt.Sprintf("%d,%d", ms, ms)),
	}
	if t.Login != "" {
		headers = append(headers, Header("login", t.Login))
	}
	if t.Passcode != "" {
		headers = append(headers, Header("passcode", t.Passcode))
	}
	for _, h := range headers {
		if !frame.Representable(frame.V10, h.Name, h.Value) {
			return 0, fmt.Errorf("%s must not contain a line break or a NUL byte", h.Name)
		}
	}
	if err := c.Send(frame.Frame{Command: frame.Connect, Headers: headers}); err != nil {
		return 0, err
	}
	var f frame.Frame
	if err := c.Decoder.Decode(&f); err != nil {
		return 0, TranslateReadError(err)
	}
	if f.Command != frame.Connected {
		return 0, UnexpectedFrameError(&f)
	}
	c.ServerName, c.VirtualHost = f.Get("server"), f.Get("x-virtual-host")
	if version, ok := frame.Negotiate(f.Get("version")); ok {
		c.Version = version
	}
	c.Decoder.SetVersion(c.Version)
	serverHeartbeat := frame.ParseHeartbeat(f.Get("heart-beat"))
	c.reader.timeout = 2 * negotiateHeartbeat(serverHeartbeat.Out, offeredHeartbeat)
	return negotiateHeartbeat(serverHeartbeat.In, offeredHeartbeat) / 2, nil
}

// negotiateHeartbeat returns the heart-beat interval for one direction, or 0 if either side has disabled it (STOMP 1.2,
// "Heart-beating").
func negotiateHeartbeat(serverIntervalMillis int, clientInterval time.Duration) time.Duration {
	if serverIntervalMillis == 0 || clientInterval == 0 {
		return 0
	}
	return max(time.Duration(serverIntervalMillis)*time.Millisecond, clientInterval)
}

// idleTimeoutReader fails a read if the server sends no data within the timeout.
type idleTimeoutReader struct {
	conn       net.Conn
	timeout    time.Duration // 0 means no timeout
	beforeRead func() error  // if set, called before each read from the socket
}

// Read implements io.Reader.
func (r *idleTimeoutReader) Read(p []byte) (int, error) {
	if r.timeout > 0 {
		if err := r.conn.SetReadDeadline(time.Now().Add(r.timeout)); err != nil {
			return 0, err
		}
	}
	if r.beforeRead != nil {
		if err := r.beforeRead(); err != nil {
			return 0, err
		}
	}
	n, err := r.conn.Read(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("no data or heart-beat received from the server for %v", r.timeout)
	}
	return n, err
}

// readLoop passes incoming frames to Receive until a read fails or Close is called.
func (c *Conn) readLoop() {
	for {
		var result readResult
		var f frame.Frame
		if result.err = c.Decoder.Decode(&f); result.err != nil {
			result.err = TranslateReadError(result.err)
		} else {
			result.Frame = f.Clone()
		}
		select {
		case c.readResults <- result:
		case <-c.closed:
			return
		}
		if result.err != nil {
			return
		}
	}
}

// heartbeatLoop sends a newline at each interval until Close is called.
func (c *Conn) heartbeatLoop(interval time.Duration) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			c.mu.Lock()
			_, err := c.Socket.Write([]byte{'\n'})
			c.mu.Unlock()
			if err != nil {
				return // The connection is broken. readLoop notices that too and reports the error.
			}
		case <-c.closed:
			return
		}
	}
}

// Send writes a frame. It is safe for concurrent use.
func (c *Conn) Send(f frame.Frame) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.buf = frame.Append(c.buf[:0], c.Version, &f)
	_, err := c.Socket.Write(c.buf)
	return err
}

// SendText is like Send, but omits the header content-length, so ActiveMQ treats the body as a text message. The body
// must not contain a NUL byte.
func (c *Conn) SendText(f frame.Frame) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.buf = fmt.Appendf(c.buf[:0], "%s\n", f.Command)
	for _, h := range f.Headers {
		c.buf = frame.AppendHeader(c.buf, c.Version, h.Name, h.Value)
	}
	c.buf = fmt.Appendf(c.buf, "\n%s\x00\n", f.Body)
	_, err := c.Socket.Write(c.buf)
	return err
}

// Receive returns the next frame. It returns an error if the next frame is an ERROR, if the connection closes, or if
// ctx is done.
func (c *Conn) Receive(ctx context.Context) (*frame.Frame, error) {
	select {
	case result := <-c.readResults:
		switch {
		case result.err != nil:
			return nil, result.err
		case result.Command == frame.Error:
			return nil, UnexpectedFrameError(&result.Frame)
		}
		return &result.Frame, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// SendWithReceipt sends f with the given receipt ID and waits for the RECEIPT. Other frames that arrive first are
// passed to onOtherFrame, unless onOtherFrame is nil. If the write fails and the server sent an ERROR frame,
// SendWithReceipt returns the server's error, which usually explains the failure.
func (c *Conn) SendWithReceipt(ctx context.Context, f frame.Frame, receiptID string, onOtherFrame func(*frame.Frame)) error {
	f.Headers = append(f.Headers, Header("receipt", receiptID))
	sendErr := c.Send(f)
	for {
		got, err := c.Receive(ctx)
		switch {
		case err != nil && sendErr != nil && errors.Is(err, ErrClosed):
			return sendErr
		case err != nil:
			return err
		case got.Command == frame.Receipt && got.Get("receipt-id") == receiptID:
			return nil
		case onOtherFrame != nil:
			onOtherFrame(got)
		}
	}
}

// Disconnect sends DISCONNECT and waits for its RECEIPT, which confirms that the server has processed all earlier
// frames.
func (c *Conn) Disconnect(ctx context.Context) error {
	err := c.SendWithReceipt(ctx, frame.Frame{Command: frame.Disconnect}, "bye", nil)
	if err != nil {
		return fmt.Errorf("disconnecting: %w", err)
	}
	return nil
}

// Close closes the socket and waits for the goroutines to exit. It must be called only once.
func (c *Conn) Close() {
	close(c.closed)
	_ = c.Socket.Close()
	c.wg.Wait()
}

// TranslateReadError returns ErrClosed if err means that the connection has ended, and err otherwise.
func TranslateReadError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) {
		return ErrClosed
	}
	return err
}

// UnexpectedFrameError returns the error for a frame that the client did not expect. For an ERROR frame it includes the
// server's message.
func UnexpectedFrameError(f *frame.Frame) error {
	if f.Command == frame.Error {
		return &ServerError{f.Get("message"), f.Get("receipt-id"), string(f.Body)}
	}
	return fmt.Errorf("unexpected %s frame from the server", f.Command)
}

// Header returns a frame header with the given name and value.
func Header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// AckFrame returns the ACK for a MESSAGE of the given subscription. It has the headers that STOMP 1.0, 1.1 and 1.2 each
// require, so it is valid in all three versions. It may share memory with message.
func AckFrame(message *frame.Frame, subscriptionID string) frame.Frame {
	headers := []frame.Header{Header("message-id", message.Get("message-id")), Header("subscription", subscriptionID)}
	if id, ok := message.Lookup("ack"); ok {
		headers = append(headers, frame.Header{Name: []byte("id"), Value: id})
	}
	return frame.Frame{Command: frame.Ack, Headers: headers}
}

// DialWithoutGoroutines is like Dial, but starts no goroutines and negotiates no heart-beats. The caller reads frames
// directly from Conn.Decoder and must close Conn.Socket. The bench command uses DialWithoutGoroutines to avoid a copy
// and a channel operation per frame.
func DialWithoutGoroutines(ctx context.Context, t Target) (*Conn, error) {
	c, _, err := connect(ctx, t, 0)
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", t.URL, t.explainDialError(ctx, err))
	}
	return c, nil
}

// SetBeforeReadHook registers a function that runs before each read from the socket, for example to flush buffered
// writes. SetBeforeReadHook may only be used on a connection from DialWithoutGoroutines.
func (c *Conn) SetBeforeReadHook(f func() error) { c.reader.beforeRead = f }
