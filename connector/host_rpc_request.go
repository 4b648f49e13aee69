package connector

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// messageFrameStart turns the frame tails of package rpc into complete frames.
const messageFrameStart = "MESSAGE\n"

// hostRPC sends and serves the host application's requests. Its methods are safe for concurrent use.
//
// It uses package rpc directly instead of an in-process session. A session is closed by an invalid reply or by a full
// buffer, so any client that may send requests could end the host application's responder.
type hostRPC struct {
	env      *session.Env
	node     *rpc.Node
	stopping <-chan struct{}
}

// newHostRPC returns a hostRPC. When stopping is closed, the calls that are waiting return clienterr.ErrStopped.
func newHostRPC(env *session.Env, node *rpc.Node, stopping <-chan struct{}) *hostRPC {
	return &hostRPC{env: env, node: node, stopping: stopping}
}

// Request sends the headers and the body of f to destination, and returns the reply as a MESSAGE frame. If the
// responder has failed, that frame has an x-error header.
func (c *hostRPC) Request(ctx context.Context, destination string, f *frame.Frame) (*frame.Frame, error) {
	if ctx.Err() != nil {
		return nil, requestContextError(ctx)
	}
	req, err := c.newRequest(ctx, destination, f)
	if err != nil {
		return nil, err
	}
	var encodedReply []byte
	done := make(chan rpc.Outcome, 1)
	req.Done = func(response rpc.Response) {
		encodedReply = append([]byte(messageFrameStart), response.FrameTail...)
		done <- response.Outcome
	}
	pending, err := c.node.Request(req)
	if err != nil {
		return nil, clienterr.ForHostApp(err)
	}
	defer pending.Cancel()
	select {
	case <-ctx.Done():
		return nil, requestContextError(ctx)
	case <-c.stopping:
		return nil, clienterr.ErrStopped
	case outcome := <-done:
		switch outcome {
		case rpc.NoResponder:
			return nil, ErrNoResponder
		case rpc.TimedOut:
			return nil, ErrRequestTimeout
		}
		return decodeMessageFrame(encodedReply)
	}
}

// newRequest validates a request and determines its timeout.
func (c *hostRPC) newRequest(ctx context.Context, destination string, f *frame.Frame) (req rpc.Request, err error) {
	req = rpc.Request{Headers: f.Headers, Body: f.Body}
	if req.Route, req.DeliveryOptions, err = c.resolve(destination, router.Send); err != nil {
		return req, err
	}
	if _, ok := f.Lookup("reply-to"); ok {
		return req, errors.New("header reply-to is reserved and cannot be set")
	}
	if req.Timeout, req.CorrelationID, err = headers.RequestOptions(f, c.env.RPC.Timeout); err != nil {
		return req, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		req.Timeout = min(req.Timeout, max(time.Until(deadline), time.Millisecond))
	}
	return req, headers.Check(f, compat.SendRequest, func(*compat.Rule, []byte) {})
}

// resolve checks that the server is available and that destination is a command or a query. It returns the route and
// the options for encoding the messages that the host application receives.
func (c *hostRPC) resolve(destination string, use router.Use) (route router.Route, opts message.DeliveryOptions, err error) {
	if err := c.env.CheckAvailable(); errors.Is(err, clienterr.ErrStopping) {
		return route, opts, clienterr.ErrStopped
	} else if err != nil {
		return route, opts, clienterr.ForHostApp(err)
	}
	if route, err = c.env.Router.Parse(destination, use); err != nil {
		return route, opts, clienterr.ForHostApp(err)
	}
	if route.Pattern != router.Commands && route.Pattern != router.Queries {
		return route, opts, clienterr.Newf("destination %s must start with /command/ or /query/", clienterr.Sanitize(destination))
	}
	opts.Version, opts.Destination, opts.Defaults = frame.V12, route.MessageDestination(destination), c.env.MessageDefaults
	return route, opts, nil
}

// requestContextError returns the error of a request whose context is done.
func requestContextError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ErrRequestTimeout
	}
	return ctx.Err()
}

func decodeMessageFrame(encoded []byte) (*frame.Frame, error) {
	dec, f := frame.NewDecoder(bytes.NewReader(encoded), frame.Limits{}), new(frame.Frame)
	dec.SetVersion(frame.V12)
	return f, dec.Decode(f)
}
