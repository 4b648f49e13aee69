package broker

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// timeoutCheckInterval is how often pending requests are checked for timeouts.
	timeoutCheckInterval = 250 * time.Millisecond
	// maxIdleRequestSlots is the largest number of request slots that stay allocated while no request is pending.
	maxIdleRequestSlots = 1_024
)

// requestTable matches the responses in one shared inbox to pending requests. Each pending request occupies a slot in
// the table. The last token of its reply subject is the index of the slot, a dash, and a unique number.
//
// The server is slow to route a subject that it has not seen before. Therefore, after a stream has responded, the next
// request to the same stream reuses the slot's reply subject. This is safe because a stream responds only once, and
// responses that do not name the stream are ignored.
type requestTable struct {
	inboxPrefix string
	// canReuseReplySubjects allows a reply subject to be used again after its PubAck has arrived. It must be false if
	// another server or account may have a stream of the same name. A second PubAck from that stream would complete the
	// wrong request.
	canReuseReplySubjects bool

	mu                     sync.Mutex
	slots                  []requestSlot // guarded by mu
	freeSlotIndexes        []int         // guarded by mu; indexes into slots
	lastReplySubjectNumber uint64        // guarded by mu; the last number used in a reply subject
	stopped                bool          // guarded by mu; new requests fail immediately
}

type requestSlot struct {
	// replySubject is the subject on which the response arrives. When the request completes, the field is cleared
	// unless the next request in this slot may reuse the subject.
	replySubject string
	stream       string // the only stream that may respond; if empty, any response counts
	ageInTicks   int    // number of timeout checks since the request was sent
	messageCount int    // set only for a fast batch
	deferral     Deferral
	done         func(*nats.Msg, error)
	// hasOtherResponders is true if responses may follow the PubAck, so that the reply subject must not be reused.
	hasOtherResponders bool
}

// RequestAsync publishes m without modifying it, and calls done exactly once with the response or an error. done must
// not block and must not retain the response.
func (c *Conn) RequestAsync(m *nats.Msg, done func(*nats.Msg, error)) {
	c.StoreAsync("", m, Deferral{}, done)
}

// StoreAsync is like RequestAsync, but accepts only a PubAck from the named stream, or a status from the server such as
// "no responders". If stream is empty, it accepts any response.
//
// Do not use StoreAsync if another subscriber of m's subject might store a message in the same stream and forward the
// resulting PubAck. That PubAck would be mistaken for the response.
func (c *Conn) StoreAsync(stream string, m *nats.Msg, deferral Deferral, done func(*nats.Msg, error)) {
	request := *m
	request.Reply = c.requests.add(requestSlot{stream: stream, deferral: deferral, done: done})
	if err := c.PublishMsg(&request); err != nil {
		c.requests.completeRequest(request.Reply, nil, err)
	}
}

// add registers a request and returns its reply subject.
func (r *requestTable) add(request requestSlot) (replySubject string) {
	r.mu.Lock()
	if r.stopped {
		r.mu.Unlock()
		request.done(nil, ErrStopped)
		// The request has already failed. Return a reply subject that belongs to no request, so that a response is
		// ignored.
		return r.inboxPrefix + "-"
	}
	defer r.mu.Unlock()
	if len(r.freeSlotIndexes) == 0 {
		r.slots, r.freeSlotIndexes = append(r.slots, requestSlot{}), append(r.freeSlotIndexes, len(r.slots))
	}
	slotIndex := r.freeSlotIndexes[len(r.freeSlotIndexes)-1]
	r.freeSlotIndexes = r.freeSlotIndexes[:len(r.freeSlotIndexes)-1]
	if replySubject = r.slots[slotIndex].replySubject; replySubject == "" || r.slots[slotIndex].stream != request.stream {
		r.lastReplySubjectNumber++
		var buf [64]byte
		subjectPrefix := strconv.AppendInt(append(buf[:0], r.inboxPrefix...), int64(slotIndex), 36)
		replySubject = string(strconv.AppendUint(append(subjectPrefix, '-'), r.lastReplySubjectNumber, 36))
	}
	request.replySubject = replySubject
	r.slots[slotIndex] = request
	return replySubject
}

func (c *Conn) isResponse(m *nats.Msg) bool {
	return !isFastBatchReport(m) && (c.IsResponse == nil || c.IsResponse(m))
}

func (c *Conn) handleResponse(m *nats.Msg) {
	if c.forwardReply(m) || !c.isResponse(m) {
		return
	}
	if c.holdResponseUntilSynced == nil {
		c.requests.completeRequest(m.Subject, m, nil)
		return
	}
	if !IsValidName(parsePubAckStreamName(m.Data)) {
		return // This is not a PubAck. For example, a native subscriber has echoed the client's body.
	}
	c.heldResponseCount.Add(1)
	deferral := c.requests.takeDeferral(m)
	if deferral.onStored != nil {
		deferral.onStored()
	}
	c.holdResponseUntilSynced(m, deferral.ticket, func(err error) {
		c.heldResponseCount.Add(-1)
		// The slot is looked up again, because the request may have timed out during the sync.
		c.requests.completeRequest(m.Subject, m, toStoreError(err))
	})
}

// isAwaitingResponses reports whether some request is still waiting for the server's response. It ignores requests
// whose response has arrived and is only waiting for a disk sync.
func (c *Conn) isAwaitingResponses() bool {
	c.requests.mu.Lock()
	defer c.requests.mu.Unlock()
	return int64(len(c.requests.slots)-len(c.requests.freeSlotIndexes)) > c.heldResponseCount.Load()
}

// completeRequest finishes a request with a response or an error, unless the request is already finished.
func (r *requestTable) completeRequest(replySubject string, response *nats.Msg, err error) {
	r.mu.Lock()
	slotIndex, isFastBatch := r.findSlot(replySubject, response)
	if slotIndex < 0 {
		r.mu.Unlock()
		return
	}
	// A rejected fast batch gets several responses, so its reply subject must not be reused.
	done := r.releaseRequestSlot(slotIndex, err == nil && len(response.Data) > 0 && (!isFastBatch || endsFastBatch(response)))
	r.mu.Unlock()
	if err != nil {
		response = nil
	}
	done(response, err)
}

// findSlot returns the index of the pending request that response may complete, or -1. response may be nil. The caller
// must hold r.mu.
func (r *requestTable) findSlot(replySubject string, response *nats.Msg) (slotIndex int, isFastBatch bool) {
	replySubject, _, isFastBatch = strings.Cut(replySubject, fastBatchOptions)
	slotIndexText, _, _ := strings.Cut(strings.TrimPrefix(replySubject, r.inboxPrefix), "-")
	// A parse error can be ignored. A malformed subject cannot equal the slot's replySubject, so it completes no
	// request.
	i, _ := strconv.ParseUint(slotIndexText, 36, 64)
	if i >= uint64(len(r.slots)) || r.slots[i].done == nil || r.slots[i].replySubject != replySubject || !isFromStream(response, r.slots[i].stream) {
		return -1, false
	}
	return int(i), isFastBatch
}

// isFromStream reports whether response may complete a request that expects a PubAck from stream. It accepts a PubAck
// that names the stream, and a server status such as "no responders". It also accepts nil, which is passed when the
// request has failed.
func isFromStream(response *nats.Msg, stream string) bool {
	if response == nil || stream == "" || len(response.Data) == 0 {
		return true
	}
	return string(parsePubAckStreamName(response.Data)) == stream
}

// releaseRequestSlot releases the slot of a request and returns the request's callback. The caller must hold r.mu.
func (r *requestTable) releaseRequestSlot(slotIndex int, gotPubAck bool) (done func(*nats.Msg, error)) {
	request := &r.slots[slotIndex]
	if !gotPubAck || !r.canReuseReplySubjects || request.stream == "" || request.hasOtherResponders {
		request.replySubject = ""
	}
	done, request.done, request.deferral = request.done, nil, Deferral{}
	r.freeSlotIndexes = append(r.freeSlotIndexes, slotIndex)
	return done
}

// runRequestTimeoutLoop fails requests that get no response in time. It measures their age in ticks instead of reading
// the clock. A process pause then counts as a single tick and does not make all pending requests time out.
func (c *Conn) runRequestTimeoutLoop() {
	tick := time.NewTicker(timeoutCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			c.requests.expireRequests(int((c.responseTimeout+timeoutCheckInterval-1)/timeoutCheckInterval), ErrTimeout)
		case <-c.aborted:
			return
		}
	}
}

// failRequests fails all current and future requests with ErrStopped.
func (c *Conn) failRequests() {
	c.requests.mu.Lock()
	c.requests.stopped = true
	c.requests.mu.Unlock()
	c.requests.expireRequests(0, ErrStopped)
}

// expireRequests adds one tick to the age of every pending request. Requests that are then older than maxAgeInTicks are
// completed with err.
func (r *requestTable) expireRequests(maxAgeInTicks int, err error) {
	var expiredCallbacks []func(*nats.Msg, error)
	r.mu.Lock()
	for slotIndex := range r.slots {
		if request := &r.slots[slotIndex]; request.done != nil {
			if request.ageInTicks++; request.ageInTicks > maxAgeInTicks {
				expiredCallbacks = append(expiredCallbacks, r.releaseRequestSlot(slotIndex, false))
			}
		}
	}
	if len(r.slots) > maxIdleRequestSlots && len(r.freeSlotIndexes) == len(r.slots) {
		r.slots, r.freeSlotIndexes = nil, nil
	}
	r.mu.Unlock()
	for _, done := range expiredCallbacks {
		done(nil, err)
	}
}

// PublishBatchMsg is like PublishMsg, for one message of a batch. All clients share the connection, and a batch of
// large messages would occupy it and the server without a gap. After a large message, PublishBatchMsg therefore pauses
// for as long as the publish took, so that the requests of other clients can complete in between.
func (c *Conn) PublishBatchMsg(m *nats.Msg) error {
	const largeMessageBytes, maxPause = 64 << 10, 50 * time.Millisecond
	if len(m.Data) < largeMessageBytes {
		return c.PublishMsg(m)
	}
	start := time.Now()
	err := c.PublishMsg(m)
	time.Sleep(min(time.Since(start), maxPause))
	return err
}
