package connector

import (
	"context"
	"errors"
	"fmt"

	"github.com/natstomp/natstomp/connector/frame"
)

// ErrNoResponder is returned by [Server.Request] if the destination has no responder. The request was not executed.
var ErrNoResponder = errors.New("no responder")

// ErrRequestTimeout is returned by [Server.Request] if no reply arrived in time. The request may have been executed.
// The error wraps [context.DeadlineExceeded].
var ErrRequestTimeout = fmt.Errorf("no reply in time: %w", context.DeadlineExceeded)

// ResponderError is returned by [Server.Request] if the responder reported a failure.
type ResponderError struct {
	// Code is "400" if a handler of [Server.Respond] refused the request, "500" if it failed, and "503" if the
	// responder was overloaded or has left. A NATS micro service chooses its own codes.
	Code string
	// Text describes the failure.
	Text string
}

// Error returns a message with the code and the text.
func (e *ResponderError) Error() string { return "responder error " + e.Code + ": " + e.Text }

// Request sends a request to a /command or /query destination and returns the reply. The responder can be a handler of
// [Server.Respond], a STOMP client or a native NATS client, on any node. Request waits until ctx is done, but at most
// for rpc.timeout (30 s by default). Shutdown ends the wait with [ErrStopped].
//
// Headers and errors are as for [Server.Publish], and reply-to is reserved too. The error can also wrap
// [ErrNoResponder], [ErrRequestTimeout] or a [*ResponderError].
func (s *Server) Request(ctx context.Context, destination string, headers map[string]string, body []byte) (Message, error) {
	if !s.isRunning() {
		return Message{}, ErrStopped
	}
	f, err := s.newSendFrame(headers, body)
	if err == nil {
		f, err = s.hostRPC.Request(ctx, destination, f)
	}
	if err == nil && f.Get("x-error") != "" {
		err = &ResponderError{Code: f.Get("x-error-code"), Text: f.Get("x-error-text")}
	}
	if err != nil {
		return Message{}, fmt.Errorf("requesting %s: %w", destination, err)
	}
	return messageFromFrame(f), nil
}

// Respond calls handle for the requests to a /command or /query destination, and replies with the Headers and the Body
// of the result. It does not need rpc.stomp_responders. Each request goes to one of the destination's responders on any
// node. Canceling ctx only aborts the Respond call; the subscription lasts until Close or Shutdown is called.
//
// A STOMP client makes a request by sending to the destination with a header such as reply-to:/temp-queue/r. It needs
// no subscription. The reply arrives as a MESSAGE with the request's correlation-id, if there was one. After a failure,
// that MESSAGE has an x-error header, and the text is in x-error-text.
//
// If handle returns a [*ClientError] (see [Refuse]), the requester receives its text. Any other error, a panic or an
// invalid reply is logged, and the requester receives only "internal error". See [ResponderError] for the codes.
//
// The handler runs on a single goroutine, and its context ends when the request times out. To handle requests in
// parallel, call Respond several times. Requests beyond limits.rpc_pending or limits.pending_bytes are rejected.
// Message.Session is nil; to identify the requester, set a header in the Send hook.
func (s *Server) Respond(
	ctx context.Context, destination string, handle func(ctx context.Context, request Message) (Message, error),
) (*Subscription, error) {
	if !s.isRunning() {
		return nil, ErrStopped
	}
	responder, err := s.hostRPC.Subscribe(ctx, destination)
	if err != nil {
		return nil, fmt.Errorf("responding to %s: %w", destination, err)
	}
	handleFrame := func(ctx context.Context, f *frame.Frame) (_ *frame.Frame, err error) {
		defer s.recoverAsError("panic in request handler", &err)
		reply, err := handle(ctx, messageFromFrame(f))
		if err != nil {
			return nil, err
		}
		if f, err = s.newSendFrame(reply.Headers, reply.Body); err != nil {
			return nil, errors.New("invalid reply: " + err.Error()) // Not wrapped, because it is an internal error.
		}
		return f, nil
	}
	sub := &Subscription{server: s, destination: destination, responder: responder, done: make(chan struct{})}
	sub.ctx, sub.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if !sub.start(func() error { responder.Run(sub.ctx, handleFrame); return nil }) {
		responder.Stop()
		return nil, ErrStopped
	}
	return sub, nil
}
