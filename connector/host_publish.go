package connector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/bufferpool"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

// maxIdlePipeClients is the maximum number of idle in-process clients that the Server retains for reuse. Each
// concurrent call of Publish needs one.
const maxIdlePipeClients = 256

// ErrStopped is returned when the [Server] is not running: before Start, and once Shutdown has begun.
var ErrStopped = clienterr.ErrStopped

// mapShutdownError returns ErrStopped if err reports a session that was aborted during Shutdown. It returns any other
// error unchanged.
func (s *Server) mapShutdownError(err error) error {
	if s.env.Stopping.Load() && errors.Is(err, clienterr.ErrAborted) {
		return ErrStopped
	}
	return err
}

// pipeClient is an in-process STOMP client that is connected to a session through pipes. Publish, Subscribe and History
// use it, so they follow the same rules as network clients. One goroutine may send while another one receives.
type pipeClient struct {
	writePipe, readPipe net.Conn
	session             *session.Conn
	dec                 *frame.Decoder
	lastFrame           frame.Frame
}

// dialPipeClient opens a new in-process session and completes the CONNECT handshake. The session has the
// permissions of user, or all permissions if user is nil.
func (s *Server) dialPipeClient(user *auth.Identity) (*pipeClient, error) {
	if !s.isRunning() {
		return nil, ErrStopped
	}
	clientOut, serverIn := net.Pipe()
	clientIn, serverOut := net.Pipe()
	client := &pipeClient{writePipe: clientOut, readPipe: clientIn, dec: frame.NewDecoder(clientIn, frame.Limits{})}
	client.session = s.sessions.Admit(socket.NewInProcessConn(serverIn, serverOut), session.STOMP, nil)
	if client.session != nil {
		client.session.ActFor(user)
	}
	connectFrame := frame.Frame{Command: frame.Connect, Headers: []frame.Header{newHeader("accept-version", "1.2")}}
	if err := client.roundTrip(&connectFrame, frame.Connected); err != nil {
		client.close()
		return nil, s.mapShutdownError(err)
	}
	client.dec.SetVersion(frame.V12)
	return client, nil
}

func newHeader(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// newInProcessFrame builds a frame from the headers that this package sets (fixedHeaders) and those that the host
// application supplied (callerHeaders). It returns an error if one of callerHeaders has a reserved name or cannot be
// encoded.
func newInProcessFrame(command frame.Command, fixedHeaders []frame.Header, callerHeaders map[string]string, body []byte) (*frame.Frame, error) {
	f := &frame.Frame{Command: command, Headers: fixedHeaders, Body: body}
	for name, value := range callerHeaders {
		switch name {
		case "destination", "id", "receipt", "transaction", "ack", "content-length":
			return nil, fmt.Errorf("header %s is reserved and cannot be set", name)
		}
		if !frame.Representable(frame.V12, name, value) {
			return nil, fmt.Errorf("header %q is invalid: it has an empty name or contains a NUL byte", name)
		}
		f.Headers = append(f.Headers, newHeader(name, value))
	}
	return f, nil
}

// newSendFrame validates a message of the host application and builds its SEND frame, without a destination header.
func (s *Server) newSendFrame(callerHeaders map[string]string, body []byte) (*frame.Frame, error) {
	if maxBodyBytes := int(s.env.MaxBodyBytes.Load()); len(body) > maxBodyBytes {
		return nil, clienterr.Newf("body too large, limits.body is %d (got %d)", maxBodyBytes, len(body))
	}
	f, err := newInProcessFrame(frame.Send, nil, callerHeaders, body)
	if err == nil && s.env.IsJMS {
		f.Headers = append(f.Headers, message.NewIDStamp())
		err = headers.ApplyJMSNames(f)
	}
	return f, err
}

// send encodes f and writes it to the session.
func (pc *pipeClient) send(f *frame.Frame) error {
	buf := bufferpool.Get()
	defer bufferpool.Put(buf)
	*buf = frame.Append(*buf, frame.V12, f)
	_, err := pc.writePipe.Write(*buf)
	return mapPipeError(err)
}

// receive reads the next frame, which must have one of the wanted commands. An ERROR frame is returned as a
// *ClientError. The frame is valid until the next call.
func (pc *pipeClient) receive(wantCommands ...frame.Command) (*frame.Frame, error) {
	f := &pc.lastFrame
	if err := pc.dec.Decode(f); err != nil {
		return nil, mapPipeError(err)
	}
	for _, command := range wantCommands {
		if f.Command == command {
			return f, nil
		}
	}
	if f.Command == frame.Error {
		return nil, &clienterr.Error{Text: f.Get("message")}
	}
	return nil, fmt.Errorf("got %s instead of %v", f.Command, wantCommands)
}

// roundTrip sends f and waits for a response with the wanted command. If sending and receiving both fail, roundTrip
// returns the receive error, because the server's ERROR frame explains why the send failed.
func (pc *pipeClient) roundTrip(f *frame.Frame, wantCommand frame.Command) error {
	sendErr := pc.send(f)
	_, err := pc.receive(wantCommand)
	if err == nil {
		err = sendErr
	}
	return err
}

// mapPipeError converts the errors of a closed pipe to clienterr.ErrAborted and returns other errors unchanged.
func mapPipeError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe) {
		return clienterr.ErrAborted
	}
	return err
}

func (pc *pipeClient) close() {
	_ = pc.writePipe.Close() // Closing a pipe cannot fail.
	_ = pc.readPipe.Close()
}

// Publish sends a message to a destination, like a SEND frame with a receipt header. It returns when a client would
// receive the RECEIPT: for a topic when the NATS server has received the message, and for a queue when the message is
// stored.
//
// The headers have the same meaning as on a SEND frame and may be nil. The headers destination, id, receipt,
// transaction, ack and content-length are reserved and cause an error. The caller may reuse headers and body after
// Publish returns. Permissions are not checked.
//
// If the server rejects the message, the error wraps a [*ClientError] with the text that a client would see. If the
// Server is not running, the error matches [ErrStopped]. If ctx is done first, the message may still have been sent.
func (s *Server) Publish(ctx context.Context, destination string, headers map[string]string, body []byte) error {
	return s.publishAs(ctx, nil, destination, headers, body)
}

// publishAs is like Publish, but has only the permissions of user unless that is nil.
func (s *Server) publishAs(ctx context.Context, user *auth.Identity, destination string, headers map[string]string, body []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	fixedHeaders := []frame.Header{newHeader("destination", destination), newHeader("receipt", "1")}
	f, err := newInProcessFrame(frame.Send, fixedHeaders, headers, body)
	if err != nil {
		return fmt.Errorf("publishing to %s: %w", destination, err)
	}
	client, err := s.acquirePipeClient(user)
	if err != nil {
		return err
	}
	stopCloseOnCancel := context.AfterFunc(ctx, client.close)
	err = client.roundTrip(f, frame.Receipt)
	switch {
	case !stopCloseOnCancel():
		client.close()
		if err != nil {
			err = ctx.Err()
		}
	case err != nil, user != nil:
		client.close()
	default:
		s.releasePipeClient(client)
	}
	if err != nil {
		return fmt.Errorf("publishing to %s: %w", destination, s.mapShutdownError(err))
	}
	return nil
}

// PublishJSON is like [Server.Publish] with the JSON encoding of v as the body. It sets the content-type header to
// application/json unless headers already contains one. It does not modify headers.
func (s *Server) PublishJSON(ctx context.Context, destination string, headers map[string]string, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("publishing to %s: %w", destination, err)
	}
	if _, hasContentType := headers["content-type"]; !hasContentType {
		headers = maps.Clone(headers)
		if headers == nil {
			headers = make(map[string]string, 1)
		}
		headers["content-type"] = "application/json"
	}
	return s.Publish(ctx, destination, headers, body)
}

// acquirePipeClient returns an idle client from the pool, or connects a new one. The pool has no clients of a user.
func (s *Server) acquirePipeClient(user *auth.Identity) (*pipeClient, error) {
	if user != nil {
		return s.dialPipeClient(user)
	}
	s.mu.Lock()
	for n := len(s.idlePipeClients); n > 0; n-- {
		client := s.idlePipeClients[n-1]
		s.idlePipeClients = s.idlePipeClients[:n-1]
		if !client.session.IsClosing() && s.backups.CheckNotRestoring() == nil {
			s.mu.Unlock()
			return client, nil
		}
		// The server closed this client's session while the client was in the pool, or it now refuses sessions.
		client.close()
	}
	s.mu.Unlock()
	return s.dialPipeClient(nil)
}

// releasePipeClient returns a client to the pool. It closes the client if the pool is full or the Server is stopping.
func (s *Server) releasePipeClient(client *pipeClient) {
	s.mu.Lock()
	canReuse := len(s.idlePipeClients) < maxIdlePipeClients && !s.env.Stopping.Load()
	if canReuse {
		s.idlePipeClients = append(s.idlePipeClients, client)
	}
	s.mu.Unlock()
	if !canReuse {
		client.close()
	}
}

// closeInProcessSessions closes the idle in-process clients and asks each Subscription to stop after its current
// message. It does not wait for the subscriptions to end. It returns them so that the caller can wait.
func (s *Server) closeInProcessSessions() []*Subscription {
	s.mu.Lock()
	idlePipeClients := s.idlePipeClients
	s.idlePipeClients = nil
	subscriptions := make([]*Subscription, 0, len(s.subscriptions))
	for sub := range s.subscriptions {
		subscriptions = append(subscriptions, sub)
	}
	s.mu.Unlock()
	for _, client := range idlePipeClients {
		client.close()
	}
	for _, sub := range subscriptions {
		go sub.stop(ErrStopped)
	}
	return subscriptions
}
