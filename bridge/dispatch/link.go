package dispatch

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/router"
)

const (
	// deliveryPrefix starts the reply subject of a delivery by a dispatcher. Three numbers follow: the consumer's count
	// of messages and of bytes so far, and the message's unseen deliveries. Then come the ack subject, a slash and the
	// message's subject. A header cannot carry all this, because the message may already be as large as NATS allows.
	deliveryPrefix = subjectPrefix + "message."
	// maxSubjectLength keeps the reply subject of a delivery within the server's max_control_line.
	maxSubjectLength = 2_048
	// maxUnreportedDeliveries is the number of deliveries after which a Link reports which messages it still holds.
	maxUnreportedDeliveries = 1_024
	// initialByteCredit is the byte credit of a consumer that has just subscribed.
	initialByteCredit = 64 << 10
	// confirmTimeout limits how long Stop and Leave wait for the dispatcher.
	confirmTimeout = time.Second
)

// Options says which messages a consumer wants. The fields mean the same as in message.DeliveryOptions.
type Options struct {
	Selector    string                   `json:"selector,omitempty"`
	Priority    int                      `json:"priority,omitempty"`
	IsExclusive bool                     `json:"exclusive,omitempty"`
	MaxPriority int                      `json:"max_priority,omitempty"`
	Hidden      router.HiddenDeadLetters `json:"hidden,omitempty"`
	// User is charged with the time that the selector takes.
	User string `json:"user,omitempty"`
}

// The kinds of request.
const (
	kindJoin      = "join"      // connect or reconnect a consumer; deliveries after Received are requeued
	kindCredit    = "credit"    // set the consumer's limits
	kindReport    = "report"    // the same, and list the messages that the consumer holds
	kindStop      = "stop"      // deliver nothing more; deliveries after Received are requeued
	kindLeave     = "leave"     // the consumer has requeued Held, and settled all its other messages
	kindStatus    = "status"    // respond with a Status
	kindFlush     = "flush"     // requeue the window, and fetch nothing for Duration
	kindPostponed = "postponed" // clients of the sending node have nacked Held with a delay that has not ended
)

// request is a message to a dispatcher. The limits are totals since the consumer subscribed or joined, so the next
// request makes up for a lost one. The reply subject of a consumer's request is its current inbox.
type request struct {
	Kind       string        `json:"kind"`
	Consumer   string        `json:"consumer,omitempty"`
	Received   uint64        `json:"received,omitempty"`
	CountLimit uint64        `json:"count_limit,omitempty"`
	ByteLimit  uint64        `json:"byte_limit,omitempty"`
	Held       []uint64      `json:"held,omitempty"`
	Options    *Options      `json:"options,omitempty"`
	Duration   time.Duration `json:"duration,omitempty"`
}

// response is a dispatcher's response to a join or a report.
type response struct {
	SentCount  uint64 `json:"sent"`
	MustRejoin bool   `json:"rejoin,omitempty"`
	MustVerify bool   `json:"verify,omitempty"` // the JetStream consumer may be gone, or may have lost its state
}

// Link connects one subscription to its queue's dispatcher. It numbers the deliveries. If one is lost or refused, the
// Link joins again with a new inbox, and the dispatcher requeues what it had sent to the old one. The consumer keeps
// its groups. A Link is not safe for concurrent use.
type Link struct {
	// Options apply from the next call of Join.
	Options Options
	// InitialCredit is the number of messages that Join asks for.
	InitialCredit int
	// Held returns the stream sequences of the messages that the client has not settled.
	Held func() []uint64
	// Verify is called if the JetStream consumer may be gone, or may have lost its state.
	Verify func()
	// Inbox receives deliveries and responses, which the caller must pass to Accept.
	Inbox chan *nats.Msg

	member       *Member
	id           string
	dispatcherID string
	sub          *nats.Subscription
	isJoined     bool
	isIdle       bool // the last request was a report without held messages
	// unansweredCount is the number of calls of Heartbeat since the last message from the dispatcher.
	unansweredCount                  int
	received, countLimit, reportedAt uint64
	receivedBytes, byteLimit         uint64
}

// NewLink returns a Link for m. Set its exported fields, then call JoinNewDispatcher.
func (m *Member) NewLink() *Link { return &Link{member: m, id: rand.Text()} }

// IsJoined reports whether the dispatcher has confirmed the latest Join.
func (l *Link) IsJoined() bool { return l.isJoined }

// JoinNewDispatcher calls Join if the queue has a new dispatcher. Call it whenever the Member is woken.
func (l *Link) JoinNewDispatcher() {
	if id := l.member.queue.dispatcherID.Load(); id != nil && *id != l.dispatcherID {
		l.dispatcherID = *id
		l.Join()
	}
}

// Join connects to the dispatcher with a new inbox.
func (l *Link) Join() {
	conn := l.member.queue.node.cfg.Broker.ControlConn
	// Both calls fail only if the connection is closed.
	_ = l.sub.Unsubscribe()
	l.sub, _ = conn.ChanSubscribe(subjectPrefix+"inbox."+rand.Text()[:12], l.Inbox)
	l.isJoined, l.unansweredCount, l.reportedAt = false, 0, l.received
	l.countLimit, l.receivedBytes, l.byteLimit = l.received+uint64(l.InitialCredit), 0, initialByteCredit
	l.send(request{Kind: kindJoin, Options: &l.Options, Held: l.Held()})
}

func (l *Link) send(r request) {
	if l.sub != nil {
		l.isIdle = r.Kind == kindReport && len(r.Held) == 0
		r.Consumer, r.Received, r.CountLimit, r.ByteLimit = l.id, l.received, l.countLimit, l.byteLimit
		l.member.queue.node.publish(l.member.queue.requestSubject, l.sub.Subject, r)
	}
}

// Outstanding returns how many more messages the dispatcher may send.
func (l *Link) Outstanding() int { return int(max(l.countLimit, l.received) - l.received) }

// Grant allows the dispatcher to send the given number of messages and bytes. The grant replaces any remaining credit.
// The last message may exceed the byte limit. Small increases are not sent, unless the consumer has a priority.
func (l *Link) Grant(count, bytes int) {
	outstanding, outstandingBytes := l.Outstanding(), int(l.byteLimit)-int(l.receivedBytes)
	needsCount := count > outstanding && (count >= 2*outstanding || l.Options.Priority != 0)
	if needsCount || count == 0 && outstanding > 0 || count > 0 && bytes > 2*outstandingBytes {
		l.countLimit, l.byteLimit = l.received+uint64(count), l.receivedBytes+uint64(bytes)
		l.send(request{Kind: kindCredit})
	}
	if l.received-l.reportedAt >= maxUnreportedDeliveries {
		l.report()
	}
}

func (l *Link) report() {
	l.reportedAt = l.received
	l.send(request{Kind: kindReport, Held: l.Held()})
}

// HeartbeatInterval returns the time between calls of Heartbeat. It can change after any other call, and whenever the
// Member is woken.
func (l *Link) HeartbeatInterval() time.Duration {
	q := l.member.queue
	if l.isIdle && l.received == l.reportedAt && l.unansweredCount == 0 && q.node.isAlone() && q.hasDispatcher() {
		return idleHeartbeatInterval
	}
	return heartbeatInterval
}

// Heartbeat must be called every HeartbeatInterval. It joins again if the dispatcher has stopped responding.
func (l *Link) Heartbeat() {
	l.unansweredCount++
	if l.unansweredCount > maxMissedHeartbeats {
		l.Verify()
		l.Join()
	} else {
		l.report()
	}
}

// Accept handles a message from the inbox. If it is the next delivery, Accept restores its subject and ack subject, and
// calls deliver with the number of its JetStream deliveries that did not reach a client. If deliver returns false, the
// dispatcher takes back this message and all later ones.
func (l *Link) Accept(m *nats.Msg, deliver func(m *nats.Msg, unseenCount uint64) bool) {
	if m.Sub != l.sub {
		return
	}
	rest, isDelivery := strings.CutPrefix(m.Reply, deliveryPrefix)
	if !isDelivery {
		l.handleResponse(m)
		return
	}
	var numbers [3]uint64
	for i := range numbers {
		var text string
		text, rest, _ = strings.Cut(rest, ".")
		numbers[i], _ = strconv.ParseUint(text, 10, 64)
	}
	m.Reply, m.Subject, _ = strings.Cut(rest, "/")
	if numbers[0] != l.received+1 || !deliver(m, numbers[2]) {
		l.Join()
		return
	}
	l.received, l.receivedBytes, l.unansweredCount = numbers[0], numbers[1], 0
}

func (l *Link) handleResponse(m *nats.Msg) {
	var r response
	if json.Unmarshal(m.Data, &r) != nil {
		return // NATS reports that there is no dispatcher. The next one announces itself.
	}
	l.isJoined, l.unansweredCount = true, 0
	if r.MustVerify {
		l.Verify()
	}
	if r.MustRejoin || r.SentCount != l.received {
		l.Join()
	}
}

// Stop ends the deliveries. The consumer keeps its groups until Leave.
func (l *Link) Stop() {
	l.send(request{Kind: kindStop})
	_ = l.sub.Unsubscribe() // This fails only if there is no subscription.
	l.waitForDispatcher()
}

// Leave frees the consumer's groups. Call it after Stop, and after requeuing the client's unacked messages. It takes
// their stream sequences, because the dispatcher may have missed [Node.NotifyRequeue] during a reconnect.
func (l *Link) Leave(requeued []uint64) {
	l.send(request{Kind: kindLeave, Held: requeued})
	l.waitForDispatcher()
}

// waitForDispatcher waits up to confirmTimeout until the dispatcher has handled the requests so far. Otherwise the
// dispatcher could still assign newly sent or requeued messages to this consumer, and other messages would overtake
// them.
func (l *Link) waitForDispatcher() {
	if q := l.member.queue; l.isJoined && q.node.cfg.Broker.ControlConn.IsConnected() {
		ctx, cancel := context.WithTimeout(q.node.ctx, confirmTimeout)
		defer cancel()
		stream, consumer, _ := strings.Cut(q.key, ".")
		_, err := q.node.Status(ctx, stream, consumer)
		l.isJoined = err == nil
	}
}

// encodeDelivery returns the reply subject with which k receives m, the message of e. See deliveryPrefix.
func encodeDelivery(k *consumer, e *entry, m *nats.Msg) string {
	reply := append(make([]byte, 0, 256), deliveryPrefix...)
	for _, n := range [...]uint64{k.sentCount, k.sentBytes, e.unseenCount} {
		reply = append(strconv.AppendUint(reply, n, 10), '.')
	}
	reply = append(append(reply, m.Reply...), '/')
	return string(append(reply, m.Subject[:min(len(m.Subject), maxSubjectLength)]...))
}
