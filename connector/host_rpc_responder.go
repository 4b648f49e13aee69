package connector

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// refusedCode is the error code if the handler refuses a request. internalErrorCode is for any other failure.
const refusedCode, internalErrorCode = "400", "500"

// rpcHandler returns the reply to a request. The requester sees the text of an error only if it wraps a
// *clienterr.Error.
type rpcHandler func(ctx context.Context, request *frame.Frame) (reply *frame.Frame, err error)

// rpcResponder queues the requests to one destination for a rpcHandler. The queue is bounded by limits.rpc_pending and
// limits.pending_bytes. Its methods are safe for concurrent use.
type rpcResponder struct {
	client      *hostRPC
	destination string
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

// Subscribe returns a rpcResponder for destination once NATS has registered it. The caller must call Stop.
func (c *hostRPC) Subscribe(ctx context.Context, destination string) (*rpcResponder, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	route, opts, err := c.resolve(destination, router.Subscribe)
	if err != nil {
		return nil, err
	}
	r, ready := &rpcResponder{client: c, destination: destination}, make(chan error, 1)
	r.changed.L = &r.mu
	r.sub = c.node.Serve(route, opts, r, func(err error) { ready <- err })
	select {
	case err = <-ready:
	case <-ctx.Done():
		err = ctx.Err()
	case <-c.stopping:
		err = clienterr.ErrStopped
	}
	if err != nil {
		r.Stop()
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
	env := r.client.env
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

// Stop unsubscribes and rejects the queued requests. It does not wait for a running handler.
func (r *rpcResponder) Stop() {
	r.sub.Close()
	r.mu.Lock()
	queue := r.queue
	r.queue, r.isStopped = nil, true
	r.mu.Unlock()
	for _, req := range queue {
		if req.replySubject != "" {
			_ = r.client.node.Reject(req.replySubject, rpc.ResponderLeft) // On failure, the requester times out.
		}
	}
	r.changed.Signal()
}

// Run calls handle for one request at a time, until Stop is called. The handler's context is derived from ctx.
func (r *rpcResponder) Run(ctx context.Context, handle rpcHandler) {
	for req, ok := r.next(); ok; req, ok = r.next() {
		if err := r.serve(ctx, req, handle); err != nil {
			r.reportError(req, err)
		}
	}
}

// next waits for a request. It returns false after Stop.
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

// serve calls handle and sends its reply. It skips a request whose requester has stopped waiting.
func (r *rpcResponder) serve(ctx context.Context, req queuedRequest, handle rpcHandler) error {
	if req.replySubject != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, req.deadline)
		defer cancel()
	}
	if ctx.Err() != nil {
		return nil
	}
	f, err := decodeMessageFrame(req.encoded)
	if err != nil {
		return err
	}
	f.Headers = slices.DeleteFunc(f.Headers, func(h frame.Header) bool { return string(h.Name) == "reply-to" })
	reply, err := handle(ctx, f)
	if err != nil || !r.checkReplyDeadline(req) {
		return err
	}
	return r.client.node.Reply(req.replySubject, reply.Headers, reply.Body)
}

// checkReplyDeadline reports whether the requester is waiting for a reply. It increments LateReplies if an expected
// reply has missed its deadline.
func (r *rpcResponder) checkReplyDeadline(req queuedRequest) bool {
	if req.replySubject != "" && !time.Now().Before(req.deadline) {
		r.client.env.Stats.LateReplies.Add(1)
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
		logs := &r.client.env.Logs // Clients can cause these errors, so the rate is limited.
		logs.LogLimiter.Logger(logs.Log, netip.Addr{}).Warn("request handler failed", "destination", r.destination, "err", err)
	}
	if r.checkReplyDeadline(req) {
		_ = r.client.node.ReplyWithError(req.replySubject, code, text) // On failure, the requester times out.
	}
}
