package stream

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

var (
	// ErrQueueFull says that the stream refused a message for lack of room.
	ErrQueueFull = errors.New("queue full")
	// ErrTooLarge says that a message with its headers is above the server's max_payload.
	ErrTooLarge = broker.ErrTooLarge
	// ErrHeaders says that a message has more octets of headers than JetStream stores.
	ErrHeaders = errors.New("headers too large")
	// ErrDuplicate says that the stream has, or had, a message of the same id, so that nothing was stored.
	ErrDuplicate = errors.New("stored before")
	// ErrNoBatch says that a stream which is not natstomp's own takes no transactions.
	ErrNoBatch = errors.New("the stream takes no atomic batches")
	// ErrNoTTL says that a stream which is not natstomp's own takes no messages that expire.
	ErrNoTTL = errors.New("the stream takes no messages that expire")
	// ErrNotThere says that the stream or consumer that a destination is bound to does not exist. It is never made.
	ErrNotThere = errors.New("what the destination is bound to does not exist")
	// ErrNoStream says that nothing on NATS stores the subject any more.
	ErrNoStream = errors.New("the stream is gone")
)

const (
	// onceRoot begins the subjects of the markers which say that a message is in the stream already (DESIGN 4.6).
	onceRoot = "_natstomp.once."
	// Markers are those of all streams: whoever has some is a queue of natstomp's, whatever its other subjects are.
	Markers = onceRoot + ">"
	// maxBatches is how many atomic batches one stream works on at once; JetStream's own limit is 50.
	maxBatches = 16
	// chosenID begins the ids of messages that clients have named.
	chosenID = "stomp-"
	// maxTTL is from what time on a message counts as one that never expires: JetStream counts nanoseconds.
	maxTTL = 100 * 365 * 24 * time.Hour
	// storedHeaders is how many octets of headers a message may have that is stored: JetStream's limit of 64 KiB less
	// what is added behind this check, by natstomp to the parts of an atomic batch and by the server to what was delayed.
	storedHeaders = 64<<10 - 1 - 512
	// storeRoom is what natstomp itself adds to the headers of a stored message.
	storeRoom = 2 << 10
)

// Message is what is published for a SEND.
func (st *Stream) Message(subject string, headers nats.Header, body []byte) *nats.Msg {
	m := &nats.Msg{Subject: subject, Header: headers, Data: body}
	if st.Bound && st.Name != "" {
		message.Set(m, nats.ExpectedStreamHdr, st.Name)
	}
	return m
}

// Marker is the subject of the marker of an id; ">" is for all.
func (st *Stream) Marker(id string) string { return onceRoot + st.Name + "." + id }

// SetTTL makes JetStream remove m at a time in ms since the epoch, rounded up to the whole seconds that it counts.
func SetTTL(m *nats.Msg, at int64, now time.Time) {
	const limit = int64(maxTTL / time.Millisecond)
	left := at - now.UnixMilli()
	if at > math.MaxInt64/2 || left > limit {
		return
	}
	message.Set(m, jetstream.MsgTTLHeader, strconv.FormatInt(max((left+999)/1000, 1), 10))
}

// SetID gives m the id that a client has named: JetStream stores one message of an id.
func SetID(m *nats.Msg, id string) { message.Set(m, jetstream.MsgIDHeader, chosenID+id) }

// CheckMessage returns ErrTooLarge, or ErrHeaders, for a message that NATS would refuse by its size. stored: JetStream is to keep it.
func (c *Client) CheckMessage(h nats.Header, body int, stored bool) error {
	headers := headerSize(h)
	if stored && headers > storedHeaders {
		return fmt.Errorf("%w: %d octets", ErrHeaders, headers)
	}
	if int64(body+headers+storeRoom) > c.cfg.Broker.Data.MaxPayload() {
		return ErrTooLarge
	}
	return nil
}

// headerSize is the octets of a header block as NATS counts them.
func headerSize(h nats.Header) int {
	if len(h) == 0 {
		return 0
	}
	size := len("NATS/1.0\r\n\r\n")
	for name, values := range h {
		for _, v := range values {
			size += len(name) + len(v) + len(": \r\n")
		}
	}
	return size
}

// batch is what is stored as a whole: one message, or an atomic batch. It has entered its stream's window.
type batch struct {
	unacked
	to     *Stream
	msgs   []*nats.Msg
	one    [1]*nats.Msg // room for msgs
	size   int          // octets, for the window
	marked bool         // the last message is a marker, by which JetStream stores all once: they need no ids for that
	again  bool         // it was sent before: what is stored already may be of this batch
	floor  uint64       // what is stored up to there was stored before it was sent: a client may have chosen the id of another
	done   func(error)

	link atomic.Uint64 // generation of the one that carried it last, plus 1; 0: none has
}

// Publish stores messages, which have entered the window with so many octets: all of them or none. done is called once, with nil
// after the PubAck, with ErrDuplicate if they were stored before, or with the fault, at the latest when the publish timeout is over
// since then; it must not block.
func (st *Stream) Publish(since time.Time, octets int, done func(error), msgs ...*nats.Msg) {
	bt := &batch{unacked: unacked{until: since.Add(st.c.cfg.PublishTimeout)}, to: st, size: octets, done: done}
	bt.msgs = append(bt.one[:0], msgs...)
	bt.store()
}

// PublishOnce is Publish, from now on, and stores with the messages a marker for each id, which is kept for so long, in whole seconds: meanwhile
// JetStream refuses another batch with one of them, of which done is told with ErrDuplicate (DESIGN section 4.6, the primitive). There is at
// least one; they differ.
func (st *Stream) PublishOnce(ids []string, keep time.Duration, octets int, done func(error), msgs ...*nats.Msg) {
	told := func(err error) {
		if Refused(err, CodeWrongLast) {
			err = ErrDuplicate
		}
		done(err)
	}
	msgs = slices.Clip(msgs)
	for _, id := range ids {
		msgs = append(msgs, &nats.Msg{
			Subject: st.Marker(id),
			Header:  nats.Header{jetstream.ExpectedLastSubjSeqHeader: {"0"}, jetstream.MsgTTLHeader: {strconv.Itoa(int(keep / time.Second))}},
		})
	}
	until := time.Now().Add(st.c.cfg.PublishTimeout)
	(&batch{unacked: unacked{until: until}, to: st, msgs: msgs, size: octets, marked: true, done: told}).store()
}

// store publishes a batch, once. Its end comes through ended.
func (bt *batch) store() {
	for _, m := range bt.msgs {
		if size := headerSize(m.Header); size > storedHeaders {
			bt.finish(fmt.Errorf("%w: %d octets", ErrHeaders, size))
			return
		}
		if bt.to.sends.repeats && !bt.marked && len(m.Header[jetstream.MsgIDHeader]) == 0 {
			message.Set(m, jetstream.MsgIDHeader, bt.to.c.ids.next()) // JetStream stores it once then, however often it is sent.
		}
	}
	if !bt.again {
		bt.floor = bt.to.confirmed.Load()
	}
	if len(bt.msgs) > 1 {
		bt.to.batches <- struct{}{}
	}
	bt.to.sends.send(bt)
}

// transmit implements sendable.
func (bt *batch) transmit(try int, link uint64) {
	to, msgs := bt.to, bt.msgs
	if try > 1 {
		to.c.retries.Add(1)
		if to.repeated != nil && bt.link.Load() == link+1 {
			msgs = []*nats.Msg{to.repeated(msgs[0])}
		}
	}
	bt.link.Store(link + 1)
	to.publish(msgs, func(m *nats.Msg, err error) {
		if isOutage(err) {
			bt.link.Store(0) // Nobody has heard it.
		}
		if err == nil {
			err = PubAck(m)
		}
		again := transient(err)
		switch {
		case !to.sends.repeats:
			again = to.Ensure != nil && (errors.Is(err, ErrNoStream) || Refused(err, codeIncomplete))
		case err == nil:
			to.confirm(ackSequence(m))
		case errors.Is(err, ErrDuplicate) && (bt.again || try > 1) && ackSequence(m) > min(bt.floor, to.confirmed.Load()):
			err = nil // The PubAck of an earlier try got lost. A stream that was made anew has confirmed less.
		}
		bt.answered(try, err, again)
	})
}

// ended implements sendable.
func (bt *batch) ended(err error) {
	if len(bt.msgs) > 1 {
		<-bt.to.batches
	}
	if Refused(err, codeDuplicateIDs, codeInProcess) && bt.to.c.Launch(bt.dropDuplicates) {
		return
	}
	if errors.Is(err, ErrNoStream) && bt.to.Ensure == nil {
		bt.to.suspect()
		err = bt.to.lostError()
	}
	bt.finish(err)
}

// finish takes the batch out of the window and tells its sender.
func (bt *batch) finish(err error) {
	bt.to.Window.Leave(len(bt.msgs), bt.size)
	if err != nil && !errors.Is(err, ErrDuplicate) {
		err = fmt.Errorf("storing in %s: %w", bt.to.Name, err)
	}
	bt.done(err)
}

// publish publishes one message, or an atomic batch under a new id, and calls done with the answer. The messages are not
// changed.
func (st *Stream) publish(msgs []*nats.Msg, done func(*nats.Msg, error)) {
	c, only := st.c, ""
	if st.OneSubject {
		only = st.Name
	}
	if len(msgs) == 1 {
		c.cfg.Broker.Data.StoreAsync(only, msgs[0], done)
		return
	}
	id := c.batches.next()
	for i, original := range msgs {
		m := *original
		m.Header = make(nats.Header, len(original.Header)+3)
		for name, values := range original.Header {
			m.Header[name] = values
		}
		m.Header[broker.BatchIDHeader] = []string{id}
		m.Header[broker.BatchSequenceHeader] = []string{strconv.Itoa(i + 1)}
		if i == len(msgs)-1 {
			m.Header[broker.BatchCommitHeader] = []string{"1"}
			c.cfg.Broker.Data.StoreAsync(only, &m, done)
			return
		}
		if err := c.cfg.Broker.Data.PublishMsg(&m); err != nil {
			done(nil, err) // The batch stays without its commit.
			return
		}
	}
}

// numbers makes ids: a random start per process, then a counter.
type numbers struct {
	prefix string
	n      atomic.Uint64
}

func (id *numbers) next() string { return id.prefix + strconv.FormatUint(id.n.Add(1), 36) }

// How a PubAck begins, and what only a refusal or a duplicate contains.
var ackStart, ackFault, ackTwice = []byte(`{"stream":"`), []byte(`"error":`), []byte(`"duplicate":`)

// errNoAck says that an answer to a publish is not JetStream's.
var errNoAck = errors.New("not a PubAck")

// isPubAck says whether an answer to a publish is JetStream's: whoever subscribes to the subject of a queue may answer too,
// as a service does.
func isPubAck(m *nats.Msg) bool {
	return bytes.HasPrefix(m.Data, ackStart) || !errors.Is(PubAck(m), errNoAck)
}

// PubAck is the verdict of JetStream's answer to a publish.
func PubAck(m *nats.Msg) error {
	if message.NoResponders(m) {
		return ErrNoStream
	}
	if bytes.HasPrefix(m.Data, ackStart) && !bytes.Contains(m.Data, ackFault) && !bytes.Contains(m.Data, ackTwice) {
		return nil
	}
	var ack struct {
		Error     *jetstream.APIError `json:"error"`
		Stream    string              `json:"stream"`
		Duplicate bool                `json:"duplicate"`
	}
	if err := json.Unmarshal(m.Data, &ack); err != nil {
		return errNoAck
	}
	switch {
	case ack.Stream == "": // A refusal names the stream too, the error of a service does not.
		return errNoAck
	case ack.Error == nil && ack.Duplicate:
		return ErrDuplicate
	case ack.Error == nil:
		return nil
	case strings.Contains(ack.Error.Description, "maximum bytes exceeded"),
		strings.Contains(ack.Error.Description, "maximum messages exceeded"):
		return ErrQueueFull
	case ack.Error.ErrorCode == codeWrongStream:
		return ErrNotThere
	case ack.Error.ErrorCode == codeNoBatches:
		return ErrNoBatch
	case ack.Error.ErrorCode == codeNoTTL:
		return ErrNoTTL
	}
	return ack.Error
}

// ackSequence is the sequence that a PubAck tells.
func ackSequence(m *nats.Msg) uint64 {
	_, number, _ := bytes.Cut(m.Data, []byte(`"seq":`))
	number = number[:len(number)-len(bytes.TrimLeft(number, "0123456789"))]
	sequence, _ := strconv.ParseUint(string(number), 10, 64) // JetStream's own.
	return sequence
}

// transient says that trying again may help.
func transient(err error) bool {
	if err == nil || isOutage(err) || errors.Is(err, ErrNoStream) {
		return err != nil
	}
	var api *jetstream.APIError
	return errors.As(err, &api) && (api.Code == 503 || api.Code == 429 || Refused(err, codeNotLeader, codeInProcess, codeIncomplete, CodeLastInDoubt))
}

const (
	// windowMessages and windowBytes bound what waits for one stream's PubAck on this node. JetStream refuses
	// publishes above 100,000 messages or 128 MiB waiting.
	windowMessages = 4_000
	windowBytes    = 32 << 20
)

// Window bounds the messages and octets that are on their way to one stream. It is also the gate of the stream: while it
// is shut nothing enters, so that what is on the way can be waited for.
type Window struct {
	maxMessages, maxBytes int

	mu              sync.Mutex
	room            sync.Cond
	messages, bytes int  // guarded by mu; on the way
	users           int  // guarded by mu; subscriptions of this node
	isShut          bool // guarded by mu
	deleted         bool // guarded by mu; the stream was deleted by natstomp: ask for it anew
}

func newWindow(messages, bytes int) *Window {
	w := &Window{maxMessages: messages, maxBytes: bytes}
	w.room.L = &w.mu
	return w
}

// Enter blocks until there is room. Everything that entered leaves within the publish timeout. The first message always
// fits. False: the stream was deleted.
func (w *Window) Enter(messages, bytes int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.deleted && (w.isShut || w.messages > 0 && (w.messages+messages > w.maxMessages || w.bytes+bytes > w.maxBytes)) {
		w.room.Wait()
	}
	if w.deleted {
		return false
	}
	w.messages += messages
	w.bytes += bytes
	return true
}

// Leave gives the room back that Enter took.
func (w *Window) Leave(messages, bytes int) {
	w.mu.Lock()
	w.messages -= messages
	w.bytes -= bytes
	w.mu.Unlock()
	w.room.Broadcast()
}

// Join counts one more subscription. It blocks while the gate is shut. False: the stream was deleted.
func (w *Window) Join() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.isShut && !w.deleted {
		w.room.Wait()
	}
	if w.deleted {
		return false
	}
	w.users++
	return true
}

// Part counts one subscription less.
func (w *Window) Part() {
	w.mu.Lock()
	w.users--
	w.mu.Unlock()
}

// IsUnused says that this node has no subscription.
func (w *Window) IsUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.users == 0
}

// HoldUnused shuts the gate if nobody holds it and there is no subscription.
func (w *Window) HoldUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isShut || w.deleted || w.users > 0 {
		return false
	}
	w.isShut = true
	return true
}

// Drain waits until nothing is on the way. False: it took too long.
func (w *Window) Drain(limit time.Duration) bool {
	late := false
	timer := time.AfterFunc(limit, func() {
		w.mu.Lock()
		late = true
		w.mu.Unlock()
		w.room.Broadcast()
	})
	defer timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.messages > 0 && !late {
		w.room.Wait()
	}
	return w.messages == 0
}

// Open opens the gate.
func (w *Window) Open() {
	w.mu.Lock()
	w.isShut = false
	w.mu.Unlock()
	w.room.Broadcast()
}

// setDeleted tells everybody that the stream was deleted.
func (w *Window) setDeleted() {
	w.mu.Lock()
	w.deleted = true
	w.mu.Unlock()
	w.room.Broadcast()
}

// Retire tells everybody that the stream was deleted, if nobody uses it on this node. false: somebody does.
func (w *Window) Retire() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isShut || w.users > 0 || w.messages > 0 {
		return false
	}
	w.deleted = true
	return true
}
