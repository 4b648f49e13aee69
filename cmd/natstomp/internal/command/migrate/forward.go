package migrate

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

const (
	// These limit the messages of one route that wait for their RECEIPT. An interruption can duplicate those.
	maxInFlight, maxInFlightBytes = 256, 8 << 20
	// maxListedRejections is the number of rejected messages per route that are reported one by one.
	maxListedRejections = 10
	maxReconnectDelay   = 5 * time.Second
	// stopTimeout is how long the messages in flight may take after a signal.
	stopTimeout = 5 * time.Second
)

// deliveryHeaders matches the headers that describe one SEND or one delivery and not the message. They include those
// of a delay, which has already passed.
var deliveryHeaders = regexp.MustCompile(`^(ack|content-length|destination|message-id|receipt|redelivered|subscription|` +
	`transaction|x-delivery-count|x-seq|JMSXGroupFirstForConsumer|x-delay|AMQ_SCHEDULED_.*)$`)

// errPrefetchUsedUp means that the rejected messages, which stay unacknowledged, may be why no more arrive.
var errPrefetchUsedUp = errors.New("too many rejected messages for the prefetch")

// forwarder moves the messages of one route. It has its own connections, because brokers close a connection after an
// error that concerns only one queue.
type forwarder struct {
	*migration
	route          *route
	source, target *connection
	prefetch       int
	inFlight       []pendingMessage // in the order of delivery
	inFlightBytes  int
	deliveries     int  // the number of messages that source has delivered
	useExisting    bool // The target is a RabbitMQ queue that exists with arguments.
	expectsClose   bool // The latest error was no failure of the target, which may close the connection nevertheless.
	retries        *backoff.ExponentialBackOff
	lastNotice     string
}

type pendingMessage struct {
	*frame.Frame
	position int // counts the deliveries from 1, and serves as the receipt
}

// forward moves the messages of r until ctx is done. Without --follow, it also returns after an error or when the queue
// is idle. It leaves the outcome in r.
func (m *migration) forward(ctx context.Context, r *route) {
	// The connections outlive ctx a little, so that the messages in flight can be acknowledged.
	connCtx, closeConnections := context.WithCancel(context.WithoutCancel(ctx))
	defer closeConnections()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopTimeout, closeConnections) })()
	defer m.progress.show(r)()

	f := &forwarder{migration: m, route: r, prefetch: maxInFlight, retries: backoff.NewExponentialBackOff()}
	f.retries.MaxInterval = maxReconnectDelay
	for {
		r.err = f.connectAndRun(ctx, connCtx)
		if errors.Is(r.err, errPrefetchUsedUp) {
			f.prefetch *= 4
		} else if r.err == nil || !f.waitToRetry(ctx, r.err) {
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
	f.inFlight, f.inFlightBytes = nil, 0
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

func (f *forwarder) run(ctx, connCtx context.Context) error {
	for timeout := time.NewTimer(responseTimeout); ; {
		isIdle := len(f.inFlight) == 0
		messages, stopped := f.source.incoming, ctx.Done()
		switch {
		case isIdle && ctx.Err() != nil:
			return nil
		case isIdle:
			timeout.Reset(f.idleTimeout)
		case ctx.Err() != nil || len(f.inFlight) >= maxInFlight || f.inFlightBytes >= maxInFlightBytes:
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
			case f.route.isQueue() && f.route.rejected >= f.prefetch/2:
				return errPrefetchUsedUp
			case !f.follow:
				return nil
			}
		case <-stopped:
			if !isIdle {
				return fmt.Errorf("sending: no response within %v of the signal", stopTimeout)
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
	m := pendingMessage{in, f.deliveries}
	_, isBytes := in.Lookup("content-length")
	switch {
	case f.source.product != activeMQ:
	case strings.HasPrefix(in.Get("destination"), "/topic/ActiveMQ.Advisory."):
		return
	// ActiveMQ drops the content of JMS map, object and stream messages for STOMP clients. The messages of STOMP
	// producers have no such content, and have the session number -1 in their IDs.
	case !isBytes && len(in.Body) == 0 && !f.moveEmpty && !strings.Contains(in.Get("message-id"), ":-1:"):
		f.reject(m, "it has no body, so it may be a JMS map, object or stream message (see --move-empty)")
		return
	}
	f.inFlight = append(f.inFlight, m)
	f.inFlightBytes += len(m.Body)
	f.send(m)
}

func (f *forwarder) send(m pendingMessage) {
	destination := f.route.destination(f.source.product, m.Get("destination"))
	if f.useExisting {
		destination = existingQueuePrefix + strings.TrimPrefix(destination, queuePrefix)
	}
	// The receipt is the first header, so that an ERROR about the other headers can name it.
	out := frame.Frame{Command: frame.Send, Body: m.Body, Headers: []frame.Header{
		client.Header("receipt", strconv.Itoa(m.position)), client.Header("destination", destination),
	}}
	for _, h := range m.Headers {
		if !deliveryHeaders.Match(h.Name) {
			out.Headers = append(out.Headers, h)
		}
	}
	if _, isBytes := m.Lookup("content-length"); isBytes {
		_ = f.target.Send(out)
	} else {
		_ = f.target.SendText(out)
	}
}

// handleResponse handles a frame from the target. It returns an error if the connection cannot be used any longer.
func (f *forwarder) handleResponse(in incoming) error {
	if in.err == nil {
		if m, ok := f.takeInFlight(in.Get("receipt-id")); ok {
			if f.route.isQueue() {
				_ = f.source.Send(client.AckFrame(m.Frame, "1"))
			}
			f.route.moved.Add(1)
			f.retries.Reset()
			if f.follow {
				f.notifyOnce("forwarding")
			}
		}
		return nil
	}
	e, ok := errors.AsType[*client.ServerError](in.err)
	switch {
	case !ok:
	case f.target.product == rabbitMQ && strings.Contains(e.Body, "inequivalent arg") && !f.useExisting:
		// RabbitMQ discards a message to a missing queue under existingQueuePrefix. This error proves that it exists.
		f.useExisting, f.expectsClose = true, true
	case blamesMessage(e.Message) || !f.route.isQueue():
		if m, ok := f.takeInFlight(e.ReceiptID); ok {
			f.reject(m, e.Message)
			f.expectsClose = true
			return nil
		}
		fallthrough
	default:
		f.expectsClose = false
	}
	return in.err
}

// blamesMessage reports whether the text of an ERROR is about a message's headers or size. Other errors, such as a full
// queue, would also hit the next messages, or let them overtake this one.
func blamesMessage(text string) bool {
	return !strings.HasPrefix(text, "access denied") &&
		(strings.Contains(text, "header") || strings.Contains(text, "too large") || strings.Contains(text, "the message"))
}

// takeInFlight removes the message with the given receipt from inFlight, and returns it.
func (f *forwarder) takeInFlight(receipt string) (pendingMessage, bool) {
	position, _ := strconv.Atoi(receipt)
	i := slices.IndexFunc(f.inFlight, func(m pendingMessage) bool { return m.position == position })
	if i < 0 {
		return pendingMessage{}, false
	}
	m := f.inFlight[i]
	f.inFlight = slices.Delete(f.inFlight, i, i+1)
	f.inFlightBytes -= len(m.Body)
	return m, true
}

// reject reports a message that is not moved. It stays unacknowledged, so a queue keeps it.
func (f *forwarder) reject(m pendingMessage, reason string) {
	f.route.rejected++
	if f.route.rejected > f.route.listed && f.route.listed < maxListedRejections {
		f.route.listed++
		f.progress.noticef("%s: rejected message %d (%s, %d bytes): %s", f.route, m.position, m.Get("message-id"), len(m.Body), reason)
	}
}

// reconnectTarget replaces the connection to the target after cause, and sends the messages in flight again. A queue
// stays subscribed meanwhile, because redeliveries count toward the source's delivery limit. A topic does not, because
// the source would have to buffer its messages.
func (f *forwarder) reconnectTarget(ctx, connCtx context.Context, cause error) error {
	f.target.close()
	for cause = fmt.Errorf("sending: %w", cause); ; {
		if !f.expectsClose && (!f.route.isQueue() || !f.waitToRetry(ctx, cause)) {
			return cause
		}
		f.expectsClose = false
		var target *connection
		if target, cause = dial(connCtx, f.targetOf(f.route.host), maxInFlight); cause == nil {
			f.target = target
			break
		}
	}
	for _, m := range f.inFlight {
		f.send(m)
	}
	return nil
}
