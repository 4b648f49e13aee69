package migrate

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router/compat"
)

// deliveryHeaders matches the headers that describe one SEND or one delivery and not the message. They include those
// of a delay, which has already passed.
var deliveryHeaders = regexp.MustCompile(`^(ack|content-length|destination|message-id|receipt|redelivered|subscription|` +
	`transaction|x-delivery-count|x-seq|JMSXGroupFirstForConsumer|x-delay|AMQ_SCHEDULED_.*|_AMQ_SCHED_DELIVERY)$`)

// messageErrors matches the text of an ERROR about a message's headers or size. Other errors, such as a full queue,
// would also hit the next messages, or let them overtake this one.
var messageErrors = regexp.MustCompile(`header|too large|the message|user_id|message size`)

// queueErrors matches the exceptions to messageErrors.
var queueErrors = regexp.MustCompile(`^access denied|its queue exists without`)

// isInactiveHeader reports whether a header of m has no effect on the source, but could make the target configure a
// queue or discard the message.
func isInactiveHeader(sourceProduct string, m *frame.Frame, name []byte) bool {
	switch string(name) {
	case "expires":
		return sourceProduct == rabbitMQ
	case "expiration": // The other brokers add the header expires to every message that expires.
		return sourceProduct != rabbitMQ && (m.Get("expires") == "" || m.Get("expires") == "0")
	case "JMSExpiration", "x-dedup-id", "_AMQ_DUPL_ID",
		"exclusive", "x-queue-name", "x-queue-type", "x-max-age", "x-stream-max-segment-size-bytes": // These configure RabbitMQ's queues.
		return true
	}
	return compat.IsQueueArgument(name)
}

// isUnknownQueue reports whether the source is a queue of RabbitMQ that may or may not have a dead-letter target.
func (f *forwarder) isUnknownQueue() bool {
	return f.source.product == rabbitMQ && f.route.isQueue() && !f.route.isDefinitionKnown.Load()
}

// mayExpireToTarget reports whether m expires, and the source may move it to a dead-letter target then.
func (f *forwarder) mayExpireToTarget(m *frame.Frame) bool {
	isActive := func(name string) bool {
		return m.Get(name) != "" && !isInactiveHeader(f.source.product, m, []byte(name))
	}
	_, namesTarget := m.Lookup("x-dead-letter-exchange") // The file in --definitions may be out of date.
	mayHaveTarget := namesTarget && f.source.product == rabbitMQ || f.isUnknownQueue() || f.route.hasDeadLetterTarget.Load()
	return mayHaveTarget && (isActive("expiration") || isActive("expires"))
}

// send writes m to the target.
func (f *forwarder) send(m pendingMessage) {
	destination := m.destination
	if f.useExisting {
		destination = existingQueuePrefix + strings.TrimPrefix(destination, queuePrefix)
	}
	// The receipt is the first header, so that an ERROR about the other headers can name it.
	out := frame.Frame{Command: frame.Send, Body: m.Body, Headers: []frame.Header{
		client.Header("receipt", strconv.Itoa(m.position)), client.Header("destination", destination),
	}}
	if f.target.product == natstomp && f.mayExpireToTarget(m.Frame) {
		out.Headers = append(out.Headers, client.Header("x-require-dead-letter", "true"))
	}
	for _, h := range m.Headers {
		if isInactiveHeader(f.source.product, m.Frame, h.Name) {
			if !f.hasRenamedHeader {
				f.hasRenamedHeader = true
				f.progress.noticef("%s: headers such as %s are not applied, and get the prefix original-", f.route, h.Name)
			}
			h.Name = append([]byte("original-"), h.Name...)
		}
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
	case e.ReceiptID == "" && len(f.inFlight)-f.unsent > 1:
		f.isProbing, f.expectsClose = true, true
	case messageErrors.MatchString(in.err.Error()) && !queueErrors.MatchString(e.Message),
		!f.route.isQueue() && e.ReceiptID != "":
		receipt := e.ReceiptID
		if receipt == "" && len(f.inFlight) > 0 {
			receipt = strconv.Itoa(f.inFlight[0].position)
		}
		if m, ok := f.takeInFlight(receipt); ok {
			f.reject(m, in.err.Error())
			f.expectsClose = true
		}
		if e.ReceiptID != "" {
			return nil // The connection may stay open.
		}
	default:
		if f.expectsClose = false; f.isUnknownQueue() && strings.Contains(e.Message, "without a dead-letter target") {
			return fmt.Errorf("%w; if the old queue has none either, check --management-url or use --definitions", in.err)
		}
	}
	return in.err
}

// takeInFlight removes the message with the given receipt from inFlight, and returns it.
func (f *forwarder) takeInFlight(receipt string) (pendingMessage, bool) {
	position, _ := strconv.Atoi(receipt)
	i := slices.IndexFunc(f.inFlight[:len(f.inFlight)-f.unsent], func(m pendingMessage) bool { return m.position == position })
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

// reconnectTarget replaces the connection to the target after cause, so that the messages in flight are sent again. A
// queue stays subscribed meanwhile, because redeliveries count toward the source's delivery limit. A topic does not,
// because the source would have to buffer its messages.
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
	f.unsent = len(f.inFlight)
	return nil
}
