package stream

import "time"

// pullKind says how a pull request ends. A Subscription has at most one open pull, so that it knows which messages to
// requeue when it stops.
type pullKind uint8

const (
	noPull         pullKind = iota
	waitForOnePull          // a Subscription without a backlog waits for one message, for up to pullExpiry
	noWaitPull              // a Subscription takes a batch from its backlog, and does not wait for more
	lingerPull              // a Subscription that is alone takes what arrives within lingerTime; see linger.go
	largePull               // fetches one message that may exceed the byte credit; it has no byte limit
	replayPull              // an OrderedReader waits for a batch, for up to pullExpiry; these pulls may overlap
)

// pullRequest is a pull that has not been sent yet.
type pullRequest struct {
	kind            pullKind
	messages, bytes int           // the limits; 0 bytes means no limit
	expiry          time.Duration // how long the server waits for messages; may be 0
}

// openPulls counts the messages and bytes that the pulls on the current inbox may still deliver. The counts decrease
// when a message arrives, and when the server reports that a pull has ended.
type openPulls struct {
	kind                                  pullKind // noPull once no message is outstanding
	outstandingMessages, outstandingBytes int
}

// hasOpenPull reports whether a pull has yet to deliver a message, or the status that ends it.
func (o openPulls) hasOpenPull() bool { return o.outstandingMessages+o.outstandingBytes > 0 }

// isAwaitingMessages reports whether a pull may still deliver a message.
func (o openPulls) isAwaitingMessages() bool { return o.outstandingMessages > 0 }

// hasShortPull reports whether a Subscription awaits the messages of a pull that soon ends by itself.
func (o openPulls) hasShortPull() bool { return o.isAwaitingMessages() && o.kind != waitForOnePull }

// canAddPull reports whether the open pulls allow another one.
func (o openPulls) canAddPull() bool { return !o.hasOpenPull() || o.kind == replayPull }

// pullState is the part of a pullLoop that determines its next pull.
type pullState struct {
	openPulls
	isReplay               bool // the loop belongs to an OrderedReader, which never requeues messages
	maxOutstandingMessages int  // limit on the messages requested and not yet received
	maxBytesPerPull        int
	hasBacklog             bool // the server may have more messages ready for this Subscription
	mayLinger              bool // this Subscription is alone, and its messages trickle in
	minNextMessageBytes    int  // the next message did not fit into this many bytes; 0 if no pull has ended that way
	emptyLargePullCount    int  // number of large pulls that came back empty since the last message
	wasLastLargePullEmpty  bool // the last pull was a large one and returned no message
}

// choosePull returns the next pull, given the receiver's credit and the estimate of the consumer's sizeTracker. It has
// no side effects.
func (s pullState) choosePull(messageCredit, byteCredit, largestMessageBytes int) pullRequest {
	messages := min(messageCredit, s.maxOutstandingMessages-s.outstandingMessages)
	bytes := min(byteCredit-s.outstandingBytes, s.maxBytesPerPull)
	// To avoid many small pulls, a replay waits until it can ask for as much as its open pulls have yet to deliver.
	isTooEarly := s.isAwaitingMessages() && (messages < s.outstandingMessages || bytes < min(s.outstandingBytes, s.maxBytesPerPull))
	switch {
	case !s.canAddPull() || messages <= 0 || isTooEarly:
		return pullRequest{}
	case s.minNextMessageBytes > 0 && (!s.isReplay || s.minNextMessageBytes >= bytes):
		return pullRequest{largePull, 1, 0, largePullExpiry << min(s.emptyLargePullCount, maxLargePullExpiryDoublings)}
	case largestMessageBytes > bytes && !s.wasLastLargePullEmpty:
		return pullRequest{largePull, 1, 0, 0} // The message may not exist, so do not hold a slot while waiting for it.
	case bytes <= 0:
		return pullRequest{}
	case s.isReplay:
		return pullRequest{replayPull, messages, bytes, pullExpiry}
	case largestMessageBytes == 0, !s.hasBacklog && (!s.mayLinger || messages == 1):
		return pullRequest{waitForOnePull, 1, bytes, pullExpiry}
	}
	// If a requeued message does not fit into a pull's remaining bytes, JetStream moves it behind the other messages.
	// To keep the order, request only as many messages as would fit if each were as large as the largest recent one.
	messages = min(messages, max(bytes/largestMessageBytes, 1))
	if s.mayLinger {
		return pullRequest{lingerPull, messages, bytes, lingerTime}
	}
	return pullRequest{noWaitPull, messages, bytes, 0}
}
