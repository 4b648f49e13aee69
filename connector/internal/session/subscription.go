package session

import (
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/ackwindow"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

type ackMode uint8

const (
	ackAuto ackMode = iota
	ackClient
	ackIndividual
)

var ackNames = [...]string{ackAuto: "auto", ackClient: "client", ackIndividual: "client-individual"}

func (m ackMode) String() string { return ackNames[m] }

// maxLate bounds the ids of messages that a subscription held too long and whose late ACK is still accepted.
const maxLate = 1_024

// subscription is one SUBSCRIBE. It takes messages from the bridge.
type subscription struct {
	// Immutable once the reader has made it.
	conn          *Conn
	index         uint32 // second part of its message ids
	route         router.Route
	destination   string
	mode          ackMode
	noLocal       bool
	selector      *selector.Selector // which messages it wants; only on topics
	explicit      bool               // its messages are settled on JetStream
	durable       bridge.DurableID   // what it is attached to; empty unless durable
	prefetch      int                // how many messages the client may hold; 0, where that is not explicit: any number
	ackWait       time.Duration
	maxDeliveries int    // after how many failures a message is a dead letter
	head          string // the frame up to the last part of the message id
	ackHead       string // what goes between message id and ack's last part; empty in ack:auto
	topic         backend.TopicSubscription
	parent        *parentSub      // of a wildcard tail on /topic
	rests         *router.Route   // of one on stored topics: the channel above it, if that is read too
	service       backend.Service // on /command and /query
	key           string          // in conn.subs
	asked         string          // the destination as the client wrote it, to be shown

	// Owned by the reader.
	implicit bool                 // a reply-to brought it into being
	counted  bool                 // for limits.subscribers
	address  backend.ReplyAddress // local destinations, once it is needed

	// Guarded by conn.mu.
	pull          backend.Pull
	awaitsReceipt bool   // its RECEIPT is not sent yet
	waiting       []byte // frames that came before the RECEIPT
	parked        uint32 // how many they are
	untold        int    // of those, what the host program has not heard of
	dropped       uint64 // messages for which there was no room, with limits.slow_consumer drop
	closed        bool
	heir          *subscription         // took over its local destination
	last          uint64                // last part of the newest message id
	pending       map[uint64]pendingAck // queue, client modes: what the client holds
	ackFloor      uint64                // queue, ack:client: it holds nothing up to this one
	unacked       int                   // messages delivered and not settled
	acted         time.Time             // when the client last settled one
	late          []uint64              // held too long
	size          int                   // of the largest message lately, to be expected again
	need          int                   // octets that there must be room for before more comes; 0: no need
	window        ackwindow.Window      // topic and ephemeral, client modes
}

// pendingAck is a message that a client holds.
type pendingAck struct {
	d     stream.Delivery
	since time.Time
}

var (
	_ bridge.TopicReceiver   = (*subscription)(nil)
	_ stream.Receiver        = (*subscription)(nil)
	_ stream.OrderedReceiver = (*subscription)(nil)
)

// begin prepares the part of MESSAGE that never changes.
func (s *subscription) begin() {
	b := []byte("MESSAGE\n")
	if !strings.HasPrefix(s.key, "\x00") {
		b = frame.AppendHeader(b, s.conn.version, "subscription", s.key)
	}
	s.head = string(b) + "message-id:" + s.idHead()
	if s.mode != ackAuto {
		s.ackHead = "\nack:" + s.idHead()
	}
}

// view is which messages the subscription wants, and how they are written. Where a wildcard has their destinations differ, the
// tokens are joined as those of the wildcard: clients of ActiveMQ and RabbitMQ write dots there, and look for them.
func (s *subscription) view() message.View {
	dots := s.destination == "" && s.route.Dotted(s.asked)
	return message.View{Version: s.conn.version, Destination: s.destination, Dots: dots, Selector: s.selector}
}

// choose reads the selector of a subscription to topics.
func (s *subscription) choose(f *frame.Frame) (err error) {
	text, _ := f.Lookup("selector")
	if s.selector, err = selector.Parse(string(text)); err != nil {
		return clienterr.Newf("header selector at %v", err)
	}
	return nil
}

// headRoom is the most octets that appendHead appends for a client.
func (s *subscription) headRoom() int { return len(s.head) + len(s.ackHead) + 2*20 + 1 }

// appendHead appends the headers that differ per delivery; the message-id is also the ack value. The host program hears who the message
// is from, in a header that no client can set.
func (s *subscription) appendHead(dst []byte, origin string) []byte {
	s.last++
	s.conn.traffic.Delivered[s.route.Pattern].Add(1)
	if s.awaitsReceipt {
		s.parked++
	}
	dst = append(dst, s.head...)
	dst = strconv.AppendUint(dst, s.last, 10)
	if s.ackHead != "" {
		dst = append(dst, s.ackHead...)
		dst = strconv.AppendUint(dst, s.last, 10)
	}
	if origin != "" && s.conn.via == traffic.Local {
		dst = frame.AppendHeader(append(dst, '\n'), s.conn.version, OriginHeader, origin)
		return dst
	}
	return append(dst, '\n')
}

// recovered logs a panic of a delivery and ends the one connection.
func (s *subscription) recovered() {
	if p := recover(); p != nil {
		s.conn.log.Error("panic in a delivery", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		s.conn.Abort()
	}
}

// DeliverTopic implements bridge.TopicReceiver.
func (s *subscription) DeliverTopic(tail []byte, shared bool, origin string) (taken bool) {
	defer s.recovered()
	c := s.conn
	if s.noLocal && origin == c.id {
		return true
	}
	put, dropped, wake := s.acceptTopic(tail, shared, origin)
	if wake {
		c.kick()
	}
	if put {
		c.traceDelivery(tail)
	}
	return put || dropped
}

func (s *subscription) acceptTopic(tail []byte, shared bool, origin string) (put, dropped, wake bool) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.heir != nil {
		s = s.heir
	}
	if s.closed || c.failed.Load() || c.out.Closed {
		return false, false, false
	}
	if s.crowded(len(tail)) {
		ended := s.overflow()
		return false, !ended, ended
	}
	idle := c.out.IsEmpty() // Else the writer has been woken for those, and takes all.
	s.put(tail, shared, origin)
	return true, false, idle && !s.awaitsReceipt
}

// crowded says that the connection has no room for so many octets more. conn.mu is held.
func (s *subscription) crowded(octets int) bool {
	return s.conn.out.Pending()+len(s.waiting)+octets > int(s.conn.env.Limits.PendingBytes)
}

// put appends a MESSAGE to the outbox, or to what waits for the RECEIPT. conn.mu is held.
func (s *subscription) put(tail []byte, shared bool, origin string) {
	c := s.conn
	if s.mode != ackAuto {
		s.window.Add(s.last + 1)
	}
	if s.awaitsReceipt {
		s.waiting = append(s.appendHead(s.waiting, origin), tail...)
		return
	}
	room := s.headRoom()
	if !shared {
		room += len(tail)
	}
	b := s.appendHead(c.out.Buffer(room), origin)
	if shared {
		c.out.Commit(frame.Message, 1, b)
		c.out.AppendShared(tail)
		return
	}
	c.out.Commit(frame.Message, 1, append(b, tail...))
}

// overflow is the slow-consumer policy. conn.mu is held.
func (s *subscription) overflow() (wake bool) {
	c := s.conn
	c.env.Stats.SlowConsumerEvents.Add(1)
	if c.env.Limits.SlowConsumer == "drop" {
		s.dropped++
		s.drops()
		return false
	}
	c.tooSlow()
	return true
}

// tooSlow ends a connection that does not read what is sent to it. c.mu is held.
func (c *Conn) tooSlow() {
	c.audit.Warn("client.slow", "session", c.session, "reason", "limits.pending_bytes")
	c.lost = append(c.lost, c.out.Discard()...)
	c.fail(errSlowConsumer, "")
}

// DeliverQueue implements stream.Receiver.
func (s *subscription) DeliverQueue(tail []byte, d stream.Delivery) bool {
	defer s.recovered()
	if !s.acceptQueue(tail, d) {
		return false
	}
	s.conn.kick()
	s.conn.traceDelivery(tail)
	return true
}

func (s *subscription) acceptQueue(tail []byte, d stream.Delivery) bool {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.closed || c.failed.Load() || c.out.Closed || !s.room(d.Size) {
		return false
	}
	c.out.Commit(frame.Message, 1, append(s.appendHead(c.out.Buffer(s.headRoom()+len(tail)), d.Origin), tail...))
	s.unacked++
	c.unacked++
	c.unackedBytes += d.Size
	if s.mode == ackAuto {
		c.out.AckWhenWritten(s, d)
	} else {
		s.pending[s.last] = pendingAck{d: d, since: time.Now()}
	}
	return true
}

// Ended implements stream.Receiver.
func (s *subscription) Ended() bool {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	return s.closed || c.failed.Load() || c.out.Closed
}

// Held implements stream.Receiver.
func (s *subscription) Held(now time.Time) (keep, expired []stream.Delivery) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.out.AutoAcks {
		if a.Sub == s {
			keep = append(keep, a.Delivery)
		}
	}
	for n, p := range s.pending {
		if now.Sub(p.since) < s.ackWait || now.Sub(s.acted) < s.ackWait { // Who is at work has not come to this one yet.
			keep = append(keep, p.d)
			continue
		}
		d := s.drop(n)
		s.late = append(s.late, n)
		if s.fail(d) {
			s.bury(d, redo.TimedOut, nil)
		} else {
			expired = append(expired, d)
		}
	}
	if len(s.late) > 0 && c.starved {
		c.starved = false
		c.wakeOthers(s)
	}
	if over := len(s.late) - maxLate; over > 0 {
		slices.Sort(s.late)
		s.late = append(s.late[:0], s.late[over:]...)
	}
	return keep, expired
}

// drop takes a message out of what the client holds. conn.mu is held.
func (s *subscription) drop(n uint64) stream.Delivery {
	d := s.pending[n].d
	delete(s.pending, n)
	s.unacked--
	s.conn.unacked--
	s.conn.unackedBytes -= d.Size
	return d
}

// Lost implements stream.Receiver. A subscription that has ended has nothing to lose: its client may have deleted what it
// read from.
func (s *subscription) Lost(err error) {
	s.conn.mu.Lock()
	ended := s.closed
	s.conn.mu.Unlock()
	if !ended {
		s.conn.Fail(err)
	}
}

// release lets the messages flow once the RECEIPT is in the outbox. conn.mu is held.
func (s *subscription) release() {
	s.awaitsReceipt = false
	if len(s.waiting) > 0 {
		s.conn.out.Commit(frame.Message, s.parked, append(s.conn.out.Buffer(len(s.waiting)), s.waiting...))
		s.waiting = nil
	}
	if s.pull != nil {
		s.pull.Wake()
	}
}

// close stops deliveries: none comes after it.
func (s *subscription) close() {
	c := s.conn
	c.mu.Lock()
	s.closed = true
	s.waiting = nil
	delete(c.queues, s)
	s.served()
	c.mu.Unlock()
}

// leave ends the subscription on NATS and gives back what the client holds. It waits for NATS.
func (s *subscription) leave() {
	if s.address != nil {
		s.address.Close()
	}
	if s.topic != nil {
		s.topic.Close()
	}
	if s.parent != nil {
		s.parent.topic.Close()
	}
	if s.service != nil {
		s.service.Close()
		s.refuseOpen()
	}
	if s.pull != nil { // Set by the reader, which is who leaves.
		s.pull.Stop(s.takeHeld)
		s.conn.queueSubs.Add(-1)
	}
}

// takeHeld empties what the client holds. What ack:auto has in the outbox stays: it is written, or given back when the
// session ends.
func (s *subscription) takeHeld() []stream.Delivery {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	back := make([]stream.Delivery, 0, len(s.pending))
	if c.broken {
		s.blame()
	}
	for n := range s.pending {
		back = append(back, s.drop(n))
	}
	// What is lost of this subscription goes back in one order with the rest.
	c.lost = slices.DeleteFunc(c.lost, func(a autoAck) bool {
		if a.Sub == s {
			back = append(back, a.Delivery)
		}
		return a.Sub == s
	})
	c.wakeOthers(s)
	return back
}

// blame counts a lost connection for the oldest message that the client held: it may be why. conn.mu is held.
func (s *subscription) blame() {
	if len(s.pending) == 0 || redo.IsDead(s.route) {
		return
	}
	oldest := slices.Min(slices.Collect(maps.Keys(s.pending)))
	if s.conn.env.returns.count(s.failed(s.pending[oldest].d), 1) >= s.conn.env.Queues.MaxReturns {
		s.bury(s.drop(oldest), redo.Returned, nil)
	}
}

// idHead is what all message-ids of the subscription begin with.
func (s *subscription) idHead() string {
	return headers.MessageIDPrefix(s.conn.id, s.index)
}

// OriginHeader tells the program's own sessions the connection that a message is from. It is never passed on from a SEND.
const OriginHeader = "session"
