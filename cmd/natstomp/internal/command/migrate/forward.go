package migrate

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/natstomp/natstomp/connector/frame"
)

const (
	// These limit the messages of one route that wait for their RECEIPT. An interruption can duplicate those.
	maxInFlight, maxInFlightBytes = 256, 8 << 20
	// rabbitMQPrefetch leaves room for many rejected messages. A new subscription with a larger prefetch would count
	// toward the delivery limit of a quorum queue.
	rabbitMQPrefetch = 2000
	// maxListedRejections is the number of rejected messages per route that are reported one by one.
	maxListedRejections = 10
	maxReconnectDelay   = 5 * time.Second
	// stopTimeout is how long the messages in flight may take after a signal.
	stopTimeout = 5 * time.Second
)

// errPrefetchUsedUp means that the rejected messages, which stay unacknowledged, have used up the prefetch.
var errPrefetchUsedUp = errors.New("too many rejected messages for the prefetch")

// forwarder moves the messages of one route. It has its own connections, because brokers close a connection after an
// error that concerns only one queue.
type forwarder struct {
	*migration
	route            *route
	source, target   *connection
	prefetch         int
	inFlight         []pendingMessage // in the order of delivery
	inFlightBytes    int
	unsent           int  // the number of messages at the end of inFlight that target has not been given
	isProbing        bool // An ERROR has named no receipt, so the messages in flight are sent one by one.
	deliveries       int  // the number of messages that source has delivered
	useExisting      bool // The target is a RabbitMQ queue that exists with arguments.
	expectsClose     bool // The latest error was no failure of the target, which may close the connection nevertheless.
	hasRenamedHeader bool
	retries          *backoff.ExponentialBackOff
	lastNotice       string
}

type pendingMessage struct {
	*frame.Frame
	position    int // counts the deliveries from 1, and serves as the receipt
	destination string
}

// forward moves the messages of r until ctx is done. Without --follow, it also returns after an error or when the queue
// is idle. It leaves the outcome in r.
func (m *migration) forward(ctx context.Context, r *route) {
	// The connections outlive ctx a little, so that the messages in flight can be acknowledged.
	connCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	closeConnections := func() { cancel(fmt.Errorf("no response within %v of the signal", stopTimeout)) }
	defer closeConnections()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopTimeout, closeConnections) })()
	defer m.progress.show(r)()

	f := &forwarder{migration: m, route: r, prefetch: maxInFlight, retries: backoff.NewExponentialBackOff()}
	f.retries.MaxInterval = maxReconnectDelay
	if m.sourceProduct == rabbitMQ {
		f.prefetch = rabbitMQPrefetch
	}
	for {
		switch r.err = f.connectAndRun(ctx, connCtx); {
		case errors.Is(r.err, errPrefetchUsedUp):
			f.prefetch *= 8
		case errors.As(r.err, new(*frame.SyntaxError)): // Each attempt would duplicate the messages before the bad one.
			f.notifyOnce(r.err.Error())
			return
		case r.err == nil || !f.waitToRetry(ctx, r.err):
			return
		}
	}
}

// waitToRetry reports whether the forwarder should try again after err, and waits until it is time.
func (f *forwarder) waitToRetry(ctx context.Context, err error) bool {
	if !f.follow || ctx.Err() != nil {
		return false
	}
	f.notifyOnce(fmt.Sprintf("%v; trying again", err))
	select {
	case <-time.After(f.retries.NextBackOff()):
		return true
	case <-ctx.Done():
		return false
	}
}

// notifyOnce prints a notice about the route, unless it repeats the previous one.
func (f *forwarder) notifyOnce(text string) {
	if text != f.lastNotice {
		f.lastNotice = text
		f.progress.noticef("%s: %s", f.route, text)
	}
}

// connectAndRun forwards messages for the life of one connection to the source.
func (f *forwarder) connectAndRun(ctx, connCtx context.Context) (err error) {
	f.inFlight, f.inFlightBytes, f.unsent = nil, 0, 0
	if f.target, err = dial(connCtx, f.targetOf(f.route.host), maxInFlight); err != nil {
		return err
	}
	defer func() { f.target.close() }()
	if f.route.isQueueToTopic() {
		if err := f.createConsumerQueue(connCtx); err != nil {
			return fmt.Errorf("creating the queue on the new broker: %w", err)
		}
	}
	if f.source, err = dial(connCtx, f.sourceOf(f.route.host), 0); err != nil {
		return err
	}
	defer f.source.close()

	f.deliveries = 0
	headers := []string{"id", "1", "destination", f.route.subscription(f.source.product), "receipt", "subscribed"}
	if f.route.isQueue() {
		f.route.rejected = 0 // The source delivers those messages again.
		prefetch := strconv.Itoa(f.prefetch)
		headers = append(headers, "ack", "client-individual", "prefetch-count", prefetch, "activemq.prefetchSize", prefetch)
		if f.source.product == activeMQ {
			// ActiveMQ needs a second to requeue the messages of a killed command. Later ones must not overtake them.
			headers = append(headers, "activemq.exclusive", "true")
		}
	}
	f.source.send(frame.Subscribe, headers...)
	err = f.run(ctx, connCtx)
	if _, isSourceError := errors.AsType[sourceError](err); isSourceError {
		return err
	}
	// The RECEIPT shows that the source has processed the ACKs.
	if disconnectErr := f.source.request(connCtx, frame.Disconnect); disconnectErr != nil && err == nil {
		return sourceError{disconnectErr}
	}
	return err
}

// createConsumerQueue makes sure that the target stores the messages of the route's virtual topic.
func (f *forwarder) createConsumerQueue(ctx context.Context) error {
	if f.target.product != natstomp && f.target.product != activeMQ {
		return errors.New("the broker has no virtual topics")
	}
	// The selector matches no message.
	err := f.target.request(ctx, frame.Subscribe, "id", "1", "destination", f.route.source, "ack", "client", "selector", "1 = 0")
	if err != nil {
		return err
	}
	return f.target.request(ctx, frame.Unsubscribe, "id", "1")
}

// sourceError is a failure of the connection to the source.
type sourceError struct{ error }

func (e sourceError) Error() string { return "reading: " + e.error.Error() }

func (e sourceError) Unwrap() error { return e.error }

func (f *forwarder) run(ctx, connCtx context.Context) error {
	for timeout := time.NewTimer(responseTimeout); ; {
		for ; f.unsent > 0 && (!f.isProbing || f.unsent == len(f.inFlight)); f.unsent-- {
			f.send(f.inFlight[len(f.inFlight)-f.unsent])
		}
		isIdle := len(f.inFlight) == 0
		messages, stopped := f.source.incoming, ctx.Done()
		switch {
		case isIdle && ctx.Err() != nil:
			return nil
		case isIdle:
			f.isProbing = false
			timeout.Reset(f.idleTimeout)
		case ctx.Err() != nil || f.isProbing || len(f.inFlight) >= maxInFlight || f.inFlightBytes >= maxInFlightBytes:
			messages = nil
			fallthrough
		default:
			stopped = connCtx.Done()
			timeout.Reset(responseTimeout)
		}
		var targetErr error
		select {
		case in := <-messages:
			if in.err != nil {
				return sourceError{in.err}
			}
			f.handleSourceFrame(in.Frame)
		case in := <-f.target.incoming:
			targetErr = f.handleResponse(in)
		case <-timeout.C:
			switch {
			case !isIdle:
				targetErr = errNoResponse
			case f.route.isQueue() && f.route.rejected >= f.prefetch:
				return errPrefetchUsedUp
			case !f.follow:
				return nil
			}
		case <-stopped:
			if !isIdle {
				return context.Cause(connCtx)
			}
		}
		if targetErr != nil {
			if err := f.reconnectTarget(ctx, connCtx, targetErr); err != nil {
				return err
			}
		}
	}
}

func (f *forwarder) handleSourceFrame(in *frame.Frame) {
	if in.Command != frame.Message {
		if f.follow {
			f.notifyOnce("forwarding")
		}
		return
	}
	f.deliveries++
	origin := in.Get("destination")
	m := pendingMessage{in, f.deliveries, f.route.destination(f.source.product, origin)}
	_, isBytes := in.Lookup("content-length")
	isActiveMQ := f.source.product == activeMQ
	switch {
	case isActiveMQ && !f.route.isQueue() && strings.HasPrefix(origin, "/topic/ActiveMQ.Advisory."):
	case m.destination == "":
		f.reject(m, fmt.Sprintf("its destination %q has a comma, or does not match the subscription", origin))
	// ActiveMQ drops the content of JMS map, object and stream messages for STOMP clients. The messages of STOMP
	// producers have no such content, and have the session number -1 in their IDs.
	case isActiveMQ && !isBytes && len(in.Body) == 0 && !f.moveEmpty && !strings.Contains(in.Get("message-id"), ":-1:"):
		f.reject(m, "it has no body, so it may be a JMS map, object or stream message (see --move-empty)")
	default:
		f.inFlight = append(f.inFlight, m)
		f.inFlightBytes += len(m.Body)
		f.unsent++
	}
}
