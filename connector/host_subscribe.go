package connector

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
)

// Message is a message as the host application sees it: in a [Handler], in the Send hook, in an exchange function, or
// in the result of [Server.History]. The receiver owns the message, including Headers and Body.
type Message struct {
	// Destination is the destination to which the message was sent.
	Destination string
	// Headers contains the message headers, except for destination and the protocol headers subscription, message-id,
	// ack and content-length.
	Headers map[string]string
	// Body is the message body, or nil if the body is empty.
	Body []byte
	// Transaction is the name of the transaction that a client's SEND belongs to, or empty if there is none. It is set
	// only in the Send hook and in exchange functions. The client may still abort the transaction.
	Transaction string
	// Session is the session of the client that sent the message. It is nil if the sender is the host application, a
	// native NATS client, a client of another node or a client that has disconnected, for messages read from a
	// stored topic, and for requests and their replies.
	Session *Session
}

// JSON decodes the message body as JSON into the value that v points to.
func (m Message) JSON(v any) error { return json.Unmarshal(m.Body, v) }

// Handler processes the messages of a [Subscription], one at a time. Returning nil acknowledges the message. An error
// is logged and acts as a NACK, so a queue message is redelivered later. A panic is treated as an error.
//
// The context is canceled when the session is aborted, for example when Shutdown runs out of time. The return value
// then has no effect.
type Handler func(ctx context.Context, m Message) error

// Subscription is a subscription of the host application, created by [Server.Subscribe] or [Server.Respond]. Its
// methods are safe for concurrent use.
type Subscription struct {
	server      *Server
	destination string
	client      *pipeClient   // nil for Respond
	responder   *rpcResponder // nil for Subscribe
	handler     Handler
	ctx         context.Context // passed to the handler
	cancel      context.CancelFunc
	stopReason  atomic.Pointer[error] // set by stop; points to nil for Close, and to ErrStopped for Shutdown
	// writeMu guards acks. It is held from the start of a handler call until acks has the message's ACK or NACK.
	writeMu sync.Mutex
	acks    ackWriter
	done    chan struct{} // closed when the subscription has ended
	err     error         // why the subscription ended; set before done is closed
}

// Subscribe subscribes to a destination as a client would and calls handle for each message. A topic or a queue may
// contain wildcards. The messages of a queue are shared with its other consumers. The subscription is active when
// Subscribe returns, so it does not miss messages published after that. Permissions are not checked.
//
// The headers have the same meaning as on a SUBSCRIBE frame (for example x-group, prefetch-count or x-ack-wait) and may
// be nil. The headers destination, id, receipt, transaction, ack and content-length are reserved and cause an error.
// All subscriptions have the same id, so durable:true alone names one durable subscription for each destination.
//
// Canceling ctx only aborts the Subscribe call. The subscription lasts until Close or Shutdown is called, or until the
// server closes it, for example as a slow consumer; see [Subscription.Done] and [Subscription.Err].
//
// The handler runs on a single goroutine. To process messages of a queue in parallel, subscribe several times.
func (s *Server) Subscribe(
	ctx context.Context, destination string, headers map[string]string, handle Handler,
) (*Subscription, error) {
	return s.subscribeAs(ctx, nil, destination, headers, handle)
}

// subscribeAs is like Subscribe, but has only the permissions of user unless that is nil.
func (s *Server) subscribeAs(
	ctx context.Context, user *auth.Identity, destination string, headers map[string]string, handle Handler,
) (*Subscription, error) {
	sub := &Subscription{server: s, destination: destination, handler: handle, done: make(chan struct{})}
	sub.ctx, sub.cancel = context.WithCancel(context.WithoutCancel(ctx))
	s.env.InProcessSubscriptionCount.Add(1)
	if err := sub.open(ctx, user, headers); err != nil {
		s.env.InProcessSubscriptionCount.Add(-1)
		sub.cancel()
		return nil, fmt.Errorf("subscribing to %s: %w", destination, s.mapShutdownError(err))
	}
	if !sub.start(sub.receiveLoop) {
		s.env.InProcessSubscriptionCount.Add(-1)
		sub.client.close()
		return nil, ErrStopped
	}
	return sub, nil
}

// start registers the subscription and runs loop on a new goroutine. It returns false if the Server is stopping.
func (sub *Subscription) start(loop func() error) bool {
	sub.server.mu.Lock()
	defer sub.server.mu.Unlock()
	if sub.server.env.Stopping.Load() {
		sub.cancel()
		return false
	}
	sub.server.subscriptions[sub] = struct{}{}
	go sub.run(loop)
	return true
}

// open connects a pipeClient, sends SUBSCRIBE and waits for the RECEIPT.
func (sub *Subscription) open(ctx context.Context, user *auth.Identity, headers map[string]string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	fixedHeaders := []frame.Header{
		newHeader("destination", sub.destination), newHeader("id", "1"),
		newHeader("ack", "client-individual"), newHeader("receipt", "open"),
	}
	f, err := newInProcessFrame(frame.Subscribe, fixedHeaders, headers, nil)
	if err != nil {
		return err
	}
	if sub.client, err = sub.server.dialPipeClient(user); err != nil {
		return err
	}
	sub.acks.pipe = sub.client.writePipe
	stopCloseOnCancel := context.AfterFunc(ctx, sub.client.close)
	err = sub.client.roundTrip(f, frame.Receipt)
	if !stopCloseOnCancel() {
		err = ctx.Err()
	}
	if err != nil {
		sub.client.close()
	}
	return err
}

// Close ends the subscription. It waits until a running handler call has returned and its acknowledgement has been
// sent. Queue messages that were not handled are requeued. If the subscription had already ended, Close returns the
// same error as [Subscription.Err].
//
// Calling Close from the handler deadlocks.
func (sub *Subscription) Close() error {
	sub.stop(nil)
	<-sub.done
	return sub.err
}

// Done returns a channel that is closed when the subscription has ended, for any reason.
func (sub *Subscription) Done() <-chan struct{} { return sub.done }

// Err returns the reason why the subscription ended. It returns nil while the subscription is active and after Close,
// [ErrStopped] if Shutdown ended it, and a [*ClientError] with the text of the ERROR frame if the server
// closed the session because of an error.
func (sub *Subscription) Err() error {
	select {
	case <-sub.done:
		return sub.err
	default:
		return nil
	}
}

// waitOrCancel waits until the subscription has ended. If ctx is done first, it cancels the handler's context and
// returns the error of ctx.
func (sub *Subscription) waitOrCancel(ctx context.Context) error {
	select {
	case <-sub.done:
		return nil
	case <-ctx.Done():
		sub.cancel()
		return ctx.Err()
	}
}

// stop sends UNSUBSCRIBE once the current handler call has finished. The run goroutine exits when the RECEIPT arrives.
func (sub *Subscription) stop(reason error) {
	if !sub.stopReason.CompareAndSwap(nil, &reason) {
		return
	}
	if sub.responder != nil {
		sub.responder.stop()
		return
	}
	sub.writeMu.Lock()
	defer sub.writeMu.Unlock()
	unsubscribeFrame := frame.Frame{Command: frame.Unsubscribe, Headers: []frame.Header{
		newHeader("id", "1"), newHeader("receipt", "close"),
	}}
	sub.acks.send(&unsubscribeFrame)
	sub.acks.wait()
}

// run calls loop, which handles messages until the subscription ends. It then unregisters the subscription.
func (sub *Subscription) run(loop func() error) {
	err := sub.server.mapShutdownError(loop())
	sub.cancel()
	sub.server.mu.Lock()
	delete(sub.server.subscriptions, sub)
	sub.server.mu.Unlock()
	if err != nil {
		sub.server.log.Warn("host application subscription closed", "destination", sub.destination, "err", err)
	}
	if reason := sub.stopReason.Load(); reason != nil {
		err = cmp.Or(err, *reason)
	}
	sub.err = err
	close(sub.done)
}

// receiveLoop handles messages until the RECEIPT for UNSUBSCRIBE arrives or the session fails.
func (sub *Subscription) receiveLoop() error {
	defer sub.server.env.InProcessSubscriptionCount.Add(-1)
	defer func() {
		sub.client.close()
		sub.writeMu.Lock()
		defer sub.writeMu.Unlock()
		sub.acks.wait()
	}()
	for {
		f, err := sub.client.receive(frame.Message, frame.Receipt)
		switch {
		case err != nil:
			return err
		case f.Command == frame.Receipt:
			return nil // The RECEIPT confirms UNSUBSCRIBE.
		}
		sub.handleMessage(f)
	}
}

// handleMessage calls the handler for a MESSAGE frame and sends ACK or NACK. It ignores the frame if the subscription
// is closing. An ignored queue message stays unacked, and the server requeues it.
func (sub *Subscription) handleMessage(f *frame.Frame) {
	sub.writeMu.Lock()
	defer sub.writeMu.Unlock()
	if sub.stopReason.Load() != nil {
		return
	}
	id, _ := f.Lookup("ack")
	ackOrNack := frame.Frame{Command: frame.Ack, Headers: []frame.Header{{Name: []byte("id"), Value: id}}}
	m := messageFromFrame(f)
	if connID := f.Get(message.SenderConnHeader); connID != "" {
		m.Session = sessionOf(sub.server.sessions.Lookup(connID))
	}
	if err := sub.callHandler(m); err != nil {
		sub.server.log.Warn("message handler returned an error", "destination", sub.destination, "err", err)
		ackOrNack.Command = frame.Nack
	}
	sub.acks.send(&ackOrNack)
}

// callHandler calls the handler and converts a panic to an error.
func (sub *Subscription) callHandler(m Message) (err error) {
	defer sub.server.recoverAsError("panic in message handler", &err)
	return sub.handler(sub.ctx, m)
}

// recoverAsError logs a panic of the host application and stores it in *err. It must be deferred.
func (s *Server) recoverAsError(logMessage string, err *error) {
	if p := recover(); p != nil {
		s.log.Error(logMessage, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		*err = fmt.Errorf("panic: %v", p)
	}
}

// messageFromFrame copies a MESSAGE frame into a Message. The server never repeats a header in a MESSAGE frame, so the
// map loses no values.
func messageFromFrame(f *frame.Frame) Message {
	m := Message{Headers: make(map[string]string, len(f.Headers))}
	for _, h := range f.Headers {
		switch string(h.Name) {
		case "destination":
			m.Destination = string(h.Value)
		case "subscription", "message-id", "ack", "content-length", message.SenderConnHeader:
		default:
			m.Headers[string(h.Name)] = string(h.Value)
		}
	}
	if len(f.Body) > 0 {
		m.Body = append([]byte(nil), f.Body...)
	}
	return m
}
