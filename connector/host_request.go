package connector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// Request and Respond use package rpc directly instead of an in-process session. A session is closed by an invalid
// reply or by a full buffer, so any client that may send requests could end the host application's responder.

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
	var reply Message
	if err == nil {
		reply, err = s.sendRequest(ctx, destination, f)
	}
	if err == nil && reply.Headers["x-error"] != "" {
		err = &ResponderError{Code: reply.Headers["x-error-code"], Text: reply.Headers["x-error-text"]}
	}
	if err != nil {
		return Message{}, fmt.Errorf("requesting %s: %w", destination, err)
	}
	return reply, nil
}

// messageFrameStart turns the frame tails of package rpc into complete frames.
const messageFrameStart = "MESSAGE\n"

// sendRequest sends the headers and the body of f to destination, and returns the reply. If the responder has
// failed, the reply has an x-error header.
func (s *Server) sendRequest(ctx context.Context, destination string, f *frame.Frame) (Message, error) {
	if ctx.Err() != nil {
		return Message{}, requestContextError(ctx)
	}
	req, err := s.newRequest(ctx, destination, f)
	if err != nil {
		return Message{}, err
	}
	var encodedReply []byte
	done := make(chan rpc.Outcome, 1)
	req.Done = func(response rpc.Response) {
		encodedReply = append([]byte(messageFrameStart), response.FrameTail...)
		done <- response.Outcome
	}
	pending, err := s.bridge.RPC.Request(req)
	if err != nil {
		return Message{}, clienterr.ForHostApp(err)
	}
	defer pending.Cancel()
	select {
	case <-ctx.Done():
		return Message{}, requestContextError(ctx)
	case <-s.stopping:
		return Message{}, ErrStopped
	case outcome := <-done:
		switch outcome {
		case rpc.NoResponder:
			return Message{}, ErrNoResponder
		case rpc.TimedOut:
			return Message{}, ErrRequestTimeout
		}
		return decodeMessage(encodedReply)
	}
}

// newRequest validates a request and determines its timeout.
func (s *Server) newRequest(ctx context.Context, destination string, f *frame.Frame) (req rpc.Request, err error) {
	req = rpc.Request{Headers: f.Headers, Body: f.Body}
	if req.Route, req.DeliveryOptions, err = s.resolveRPCDestination(destination, router.Send); err != nil {
		return req, err
	}
	if _, ok := f.Lookup("reply-to"); ok {
		return req, errors.New("header reply-to is reserved and cannot be set")
	}
	if req.Timeout, req.CorrelationID, err = headers.RequestOptions(f, s.env.RPC.Timeout); err != nil {
		return req, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		req.Timeout = min(req.Timeout, max(time.Until(deadline), time.Millisecond))
	}
	return req, headers.Check(f, compat.SendRequest, func(*compat.Rule, []byte) {})
}

// resolveRPCDestination checks that the server is available and that destination is a command or a query. It returns
// the route and the options for encoding the messages that the host application receives.
func (s *Server) resolveRPCDestination(destination string, use router.Use) (route router.Route, opts message.DeliveryOptions, err error) {
	if err := s.env.CheckAvailable(); errors.Is(err, clienterr.ErrStopping) {
		return route, opts, ErrStopped
	} else if err != nil {
		return route, opts, clienterr.ForHostApp(err)
	}
	if route, err = s.env.Router.Parse(destination, use); err != nil {
		return route, opts, clienterr.ForHostApp(err)
	}
	if route.Pattern != router.Commands && route.Pattern != router.Queries {
		return route, opts, clienterr.Newf("destination %s must start with /command/ or /query/", clienterr.Sanitize(destination))
	}
	opts.Version, opts.Destination, opts.Defaults = frame.V12, route.MessageDestination(destination), s.env.MessageDefaults
	return route, opts, nil
}

// requestContextError returns the error of a request whose context is done.
func requestContextError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ErrRequestTimeout
	}
	return ctx.Err()
}

// messageDecoder is a decoder for frames that are already in memory.
type messageDecoder struct {
	*frame.Decoder
	input bytes.Reader
}

// messageDecoders holds values of type *messageDecoder, whose buffers cost more than decoding a small message.
var messageDecoders = sync.Pool{New: func() any {
	d := new(messageDecoder)
	d.Decoder = frame.NewDecoder(&d.input, frame.Limits{})
	d.SetVersion(frame.V12)
	return d
}}

// decodeMessage decodes one complete MESSAGE frame.
func decodeMessage(encoded []byte) (Message, error) {
	d := messageDecoders.Get().(*messageDecoder)
	d.input.Reset(encoded)
	var f frame.Frame
	if err := d.Decode(&f); err != nil {
		return Message{}, err // The decoder is not reused, because it would repeat the error.
	}
	defer messageDecoders.Put(d)
	d.input.Reset(nil)
	return messageFromFrame(&f), nil
}
