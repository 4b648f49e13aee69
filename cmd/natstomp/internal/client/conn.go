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

	"github.com/natstomp/natstomp/connector/frame"
)

// DialTimeout bounds connecting up to CONNECTED.
const DialTimeout = 10 * time.Second

// ErrClosed says that the server ended the connection without an ERROR.
var ErrClosed = errors.New("the server closed the connection")

// serverError is the text of an ERROR.
type serverError struct{ message string }

func (e *serverError) Error() string { return "refused: " + e.message }

// Conn is a STOMP connection of a client command. A goroutine reads; another one sends heart-beats.
type Conn struct {
	Socket     net.Conn
	reader     *idleTimeoutReader
	Decoder    *frame.Decoder
	Version    frame.Version
	ServerName string // what it calls itself
	frames     chan readResult
	closed     chan struct{}
	wg         sync.WaitGroup

	mu  sync.Mutex
	buf []byte // guarded by mu
}

// readResult is a frame, or why there are no more.
type readResult struct {
	frame.Frame
	err error
}

// Dial connects to t and logs in.
func Dial(ctx context.Context, t Target, heartbeat time.Duration) (*Conn, error) {
	c, err := login(ctx, t, heartbeat)
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", t.URL, t.explainDialError(ctx, err))
	}
	return c, nil
}

func login(ctx context.Context, t Target, heartbeat time.Duration) (*Conn, error) {
	c, beats, err := connect(ctx, t, heartbeat)
	if err != nil {
		return nil, err
	}
	c.wg.Go(c.readLoop)
	if beats > 0 {
		c.wg.Go(func() { c.heartbeatLoop(beats) })
	}
	return c, nil
}

// connect is login without goroutines: the caller reads, and sends heart-beats at that interval, 0 for none.
func connect(ctx context.Context, t Target, heartbeat time.Duration) (*Conn, time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	nc, err := t.dial(ctx)
	if err != nil {
		return nil, 0, err
	}
	in := &idleTimeoutReader{conn: nc}
	c := &Conn{
		Socket: nc, reader: in, Decoder: frame.NewDecoder(in, frame.Limits{}), Version: frame.V10,
		frames: make(chan readResult), closed: make(chan struct{}),
	}
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() }) // The error shows below.
	beats, err := c.handshake(t, heartbeat)
	if !stop() {
		err = fmt.Errorf("no CONNECTED within %v", DialTimeout)
	}
	if err != nil {
		_ = nc.Close() // It may be closed already.
	}
	return c, beats, err
}

// dial makes the connection.
func (t *Target) dial(ctx context.Context) (net.Conn, error) {
	dialer := &net.Dialer{}
	switch t.URL.Scheme {
	case "tcp":
		return dialer.DialContext(ctx, "tcp", t.URL.Host)
	case "tls":
		return (&tls.Dialer{NetDialer: dialer, Config: t.tlsConfig}).DialContext(ctx, "tcp", t.URL.Host)
	}
	return dialWebSocket(ctx, t.URL.String(), t.tlsConfig)
}

// handshake is the handshake. It returns the interval of heart-beats to send, 0 for none.
func (c *Conn) handshake(t Target, heartbeat time.Duration) (time.Duration, error) {
	ms := heartbeat.Milliseconds()
	headers := []frame.Header{
		Header("accept-version", "1.0,1.1,1.2"), Header("host", cmp.Or(t.virtualHost, t.URL.Hostname())), Header("heart-beat", fmt.Sprintf("%d,%d", ms, ms)),
	}
	if t.login != "" {
		headers = append(headers, Header("login", t.login))
	}
	if t.passcode != "" {
		headers = append(headers, Header("passcode", t.passcode))
	}
	for _, h := range headers {
		if !frame.Representable(frame.V10, h.Name, h.Value) {
			return 0, fmt.Errorf("%s holds a line end or a NUL", h.Name)
		}
	}
	if err := c.Send(frame.Frame{Command: frame.Connect, Headers: headers}); err != nil {
		return 0, err
	}
	var f frame.Frame
	if err := c.Decoder.Decode(&f); err != nil {
		return 0, ReadError(err)
	}
	if f.Command != frame.Connected {
		return 0, UnexpectedFrameError(&f)
	}
	c.ServerName = f.Get("server")
	if version, ok := frame.Negotiate(f.Get("version")); ok {
		c.Version = version
	}
	c.Decoder.SetVersion(c.Version)
	offered := frame.ParseHeartbeat(f.Get("heart-beat"))
	c.reader.timeout = 2 * negotiateHeartbeat(offered.Out, heartbeat)
	return negotiateHeartbeat(offered.In, heartbeat) / 2, nil
}

// negotiateHeartbeat is the effective one of one direction (STOMP 1.2, Heart-beating).
func negotiateHeartbeat(theirs int, ours time.Duration) time.Duration {
	if theirs == 0 || ours == 0 {
		return 0
	}
	return max(time.Duration(theirs)*time.Millisecond, ours)
}

// idleTimeoutReader ends a read when the server is silent for too long.
type idleTimeoutReader struct {
	conn       net.Conn
	timeout    time.Duration // 0: no limit
	beforeRead func() error  // called before it waits for more; nil: nothing is to be done then
}

// Read implements io.Reader.
func (w *idleTimeoutReader) Read(p []byte) (int, error) {
	if w.timeout > 0 {
		if err := w.conn.SetReadDeadline(time.Now().Add(w.timeout)); err != nil {
			return 0, err
		}
	}
	if w.beforeRead != nil {
		if err := w.beforeRead(); err != nil {
			return 0, err
		}
	}
	n, err := w.conn.Read(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("the server was silent for %v", w.timeout)
	}
	return n, err
}

// readLoop hands frames over until the connection or the command ends.
func (c *Conn) readLoop() {
	for {
		var in readResult
		var f frame.Frame
		if in.err = c.Decoder.Decode(&f); in.err != nil {
			in.err = ReadError(in.err)
		} else {
			in.Frame = f.Clone()
		}
		select {
		case c.frames <- in:
		case <-c.closed:
			return
		}
		if in.err != nil {
			return
		}
	}
}

// heartbeatLoop sends an EOL at each interval.
func (c *Conn) heartbeatLoop(every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			c.mu.Lock()
			_, err := c.Socket.Write([]byte{'\n'})
			c.mu.Unlock()
			if err != nil {
				return // The reader sees it too.
			}
		case <-c.closed:
			return
		}
	}
}

// Send writes a frame.
func (c *Conn) Send(f frame.Frame) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.buf = frame.Append(c.buf[:0], c.Version, &f)
	_, err := c.Socket.Write(c.buf)
	return err
}

// Receive returns the next frame. An ERROR is an error; so is the end of ctx.
func (c *Conn) Receive(ctx context.Context) (*frame.Frame, error) {
	select {
	case in := <-c.frames:
		switch {
		case in.err != nil:
			return nil, in.err
		case in.Command == frame.Error:
			return nil, UnexpectedFrameError(&in.Frame)
		}
		return &in.Frame, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// SendWithReceipt sends a frame with a receipt and waits for that; what comes before it goes to other, if that is not nil. What
// keeps a frame from being sent is told by what the server sends.
func (c *Conn) SendWithReceipt(ctx context.Context, f frame.Frame, receipt string, other func(*frame.Frame)) error {
	f.Headers = append(f.Headers, Header("receipt", receipt))
	unsent := c.Send(f)
	for {
		got, err := c.Receive(ctx)
		switch {
		case err != nil && unsent != nil && errors.Is(err, ErrClosed):
			return unsent
		case err != nil:
			return err
		case got.Command == frame.Receipt && got.Get("receipt-id") == receipt:
			return nil
		case other != nil:
			other(got)
		}
	}
}

// Disconnect disconnects and waits until the server has done all that it was sent.
func (c *Conn) Disconnect(ctx context.Context) error {
	err := c.SendWithReceipt(ctx, frame.Frame{Command: frame.Disconnect}, "bye", nil)
	if err != nil {
		return fmt.Errorf("disconnecting: %w", err)
	}
	return nil
}

// Close ends the connection and its goroutines.
func (c *Conn) Close() {
	close(c.closed)
	_ = c.Socket.Close() // It may be closed already.
	c.wg.Wait()
}

// ReadError says in the words of a user that a connection ended.
func ReadError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) {
		return ErrClosed
	}
	return err
}

// UnexpectedFrameError is the error of a frame that is no answer.
func UnexpectedFrameError(f *frame.Frame) error {
	if f.Command == frame.Error {
		return &serverError{f.Get("message")}
	}
	return fmt.Errorf("the server sent %s", f.Command)
}

func Header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// DialUnmanaged is like Dial, but starts no goroutines and negotiates no heart-beats. The caller reads frames from
// Decoder and closes Socket. The benchmark uses this to avoid a copy and a channel operation per frame.
func DialUnmanaged(ctx context.Context, t Target) (*Conn, error) {
	c, _, err := connect(ctx, t, 0)
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", t.URL, t.explainDialError(ctx, err))
	}
	return c, nil
}

// BeforeRead registers a function that Decoder calls each time before it reads from the socket, such as a flush of
// buffered writes. It may only be used on a connection from DialUnmanaged.
func (c *Conn) BeforeRead(f func() error) { c.reader.beforeRead = f }
