package connector

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// refusedCode is the error code if the handler refuses a request. internalErrorCode is for any other failure.
const refusedCode, internalErrorCode = "400", "500"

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
	responder, err := s.newRPCResponder(ctx, destination, handle)
	if err != nil {
		return nil, fmt.Errorf("responding to %s: %w", destination, err)
	}
	sub := &Subscription{server: s, destination: destination, responder: responder, done: make(chan struct{})}
	sub.ctx, sub.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if !sub.start(func() error { responder.run(sub.ctx); return nil }) {
		responder.stop()
		return nil, ErrStopped
	}
	return sub, nil
}

// rpcHandler is the handler of Server.Respond. The requester sees the text of an error only if it wraps a
// *clienterr.Error.
type rpcHandler func(ctx context.Context, request Message) (Message, error)

// rpcResponder queues the requests to one destination for a handler. The queue is bounded by limits.rpc_pending and
// limits.pending_bytes. Its methods are safe for concurrent use.
type rpcResponder struct {
	server      *Server
	destination string
	handle      rpcHandler
	sub         *rpc.ResponderSubscription

	// mu guards the fields in this group.
	mu          sync.Mutex
	changed     sync.Cond // signaled when a request is queued or isStopped is set
	queue       []queuedRequest
	queuedBytes int
	isStopped   bool
}

type queuedRequest struct {
	encoded      []byte // a MESSAGE frame
	replySubject string // empty if the sender expects no reply
	deadline     time.Time
}

// newRPCResponder returns a responder for destination once NATS has registered it. The caller must call stop.
func (s *Server) newRPCResponder(ctx context.Context, destination string, handle rpcHandler) (*rpcResponder, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	route, opts, err := s.resolveRPCDestination(destination, router.Subscribe)
	if err != nil {
		return nil, err
	}
	r, ready := &rpcResponder{server: s, destination: destination, handle: handle}, make(chan error, 1)
	r.changed.L = &r.mu
	r.sub = s.bridge.RPC.Serve(route, opts, r, func(err error) { ready <- err })
	select {
	case err = <-ready:
	case <-ctx.Done():
		err = ctx.Err()
	case <-s.stopping:
		err = ErrStopped
	}
	if err != nil {
		r.stop()
		return nil, err
	}
	return r, nil
}

// DeliverRequest implements rpc.Responder.
func (r *rpcResponder) DeliverRequest(req *rpc.IncomingRequest) (rejectReason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isStopped {
		return rpc.ResponderLeft
	}
	env := r.server.env
	if len(r.queue) >= env.Limits.RPCPending || len(r.queue) > 0 && r.queuedBytes+req.Size() > int(env.Limits.PendingBytes) {
		env.Stats.SlowConsumerEvents.Add(1)
		return rpc.ResponderBusy
	}
	encoded := req.AppendFrameTail([]byte(messageFrameStart), "")
	r.queue = append(r.queue, queuedRequest{encoded, req.ReplySubject, req.Deadline})
	r.queuedBytes += len(encoded)
	r.changed.Signal()
	return ""
}

// stop unsubscribes and rejects the queued requests. It does not wait for a running handler.
func (r *rpcResponder) stop() {
	r.sub.Close()
	r.mu.Lock()
	queue := r.queue
	r.queue, r.isStopped = nil, true
	r.mu.Unlock()
	for _, req := range queue {
		if req.replySubject != "" {
			_ = r.server.bridge.RPC.Reject(req.replySubject, rpc.ResponderLeft) // On failure, the requester times out.
		}
	}
	r.changed.Signal()
}

// run calls the handler for one request at a time, until stop is called. The handler's context is derived from ctx.
func (r *rpcResponder) run(ctx context.Context) {
	for req, ok := r.next(); ok; req, ok = r.next() {
		if err := r.serve(ctx, req); err != nil {
			r.reportError(req, err)
		}
	}
}

// next waits for a request. It returns false after stop.
func (r *rpcResponder) next() (req queuedRequest, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.queue) == 0 {
		if r.isStopped {
			return req, false
		}
		r.changed.Wait()
	}
	req, r.queue[0] = r.queue[0], queuedRequest{}
	r.queue = r.queue[1:]
	r.queuedBytes -= len(req.encoded)
	return req, true
}

// serve calls the handler and sends its reply. It skips a request whose requester has stopped waiting.
func (r *rpcResponder) serve(ctx context.Context, req queuedRequest) error {
	if req.replySubject != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, req.deadline)
		defer cancel()
	}
	if ctx.Err() != nil {
		return nil
	}
	request, err := decodeMessage(req.encoded)
	if err != nil {
		return err
	}
	delete(request.Headers, "reply-to")
	reply, err := r.callHandler(ctx, request)
	if err != nil || !r.checkReplyDeadline(req) {
		return err
	}
	return r.server.bridge.RPC.Reply(req.replySubject, reply.Headers, reply.Body)
}

// callHandler returns the handler's reply as a frame. It turns a panic into an error.
func (r *rpcResponder) callHandler(ctx context.Context, request Message) (f *frame.Frame, err error) {
	defer r.server.recoverAsError("panic in request handler", &err)
	reply, err := r.handle(ctx, request)
	if err != nil {
		return nil, err
	}
	if f, err = r.server.newSendFrame(reply.Headers, reply.Body); err != nil {
		return nil, errors.New("invalid reply: " + err.Error()) // Not wrapped, because it is an internal error.
	}
	return f, nil
}

// checkReplyDeadline reports whether the requester is waiting for a reply. It increments LateReplies if an expected
// reply has missed its deadline.
func (r *rpcResponder) checkReplyDeadline(req queuedRequest) bool {
	if req.replySubject != "" && !time.Now().Before(req.deadline) {
		r.server.env.Stats.LateReplies.Add(1)
		return false
	}
	return req.replySubject != ""
}

// reportError tells the requester that its request has failed. The details of an internal error go only to the log.
func (r *rpcResponder) reportError(req queuedRequest, err error) {
	code, text := internalErrorCode, "internal error"
	var clientErr *clienterr.Error
	if errors.As(err, &clientErr) && clientErr != nil {
		code, text = refusedCode, clienterr.Printable(clientErr.Text)
	} else {
		logs := &r.server.env.Logs // Clients can cause these errors, so the rate is limited.
		logs.LogLimiter.Logger(logs.Log, netip.Addr{}).Warn("request handler failed", "destination", r.destination, "err", err)
	}
	if r.checkReplyDeadline(req) {
		_ = r.server.bridge.RPC.ReplyWithError(req.replySubject, code, text) // On failure, the requester times out.
	}
}
