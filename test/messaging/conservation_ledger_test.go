package messaging_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// address names a queue or a topic. The default host is "/".
type address struct{ host, name string }

func (a address) String() string { return strings.TrimPrefix("@"+a.host+"."+a.name, "@/.") }

// trackedMessage is a message that a client has sent. Its body starts with its ID.
type trackedMessage struct {
	id           string
	destination  address
	size         int
	color        string
	sentAt       time.Time // the time of the SEND, or of its COMMIT
	delay        time.Duration
	ackedAt      time.Time     // when a consumer of a queue acked it
	expiration   time.Duration // the header; negative if there is none
	isPersistent bool
	namesTarget  bool              // The SEND had x-dead-letter-routing-key.
	isOwed       bool              // Some queue must have the message.
	owedTo       map[*backlog]bool // These subscriptions must have the message.
	// nackedIn is the only subscription that may dead-letter the message, because two dead letters would look the same.
	nackedIn *backlog
	// removedFrom says when the message was acked or discarded in a subscription.
	removedFrom   map[*backlog]time.Time
	isUncommitted bool // Its transaction is open, or has ended without a RECEIPT for COMMIT.
	// redrivenSequences are those of the copies that a redrive has stored for nackedIn. The last may expire at
	// redrivenExpiresAt.
	redrivenSequences []uint64
	redrivenExpiresAt time.Time
}

func (m *trackedMessage) body() string { return m.id + strings.Repeat(" ", m.size-len(m.id)) }

func (m *trackedMessage) dueAt() time.Time { return m.sentAt.Add(m.delay).Truncate(time.Millisecond) }

// delivery is a MESSAGE that has reached a consumer.
type delivery struct {
	body     []byte
	queue    address
	backlog  *backlog // nil for an ordinary queue
	at       time.Time
	sequence uint64
}

// stay is the time that a message spends in one queue.
type stay struct {
	*trackedMessage
	queue                address
	sequence             uint64    // 0 if the ledger has not seen the message there
	storedAt             time.Time // If sequence is 0, this is the earliest possible time.
	isDeadLetter         bool
	isPin                bool      // It is a dead letter with the reason store_full.
	origin               string    // the queue in which a dead letter has failed; empty for that of a subscription
	movedFrom            *stay     // set if an operator has moved the message here
	expiresAt            time.Time // the expiry that the message keeps if an operator moves it
	deleteAt, moveAt     time.Time // the expiry that was asked for when the message was stored
	isNacked, isRejected bool      // isRejected means requeue:false, and lasts until the next audit.
	waitsForRoom         bool      // The message has expired, and its target may be full.
	overdueSince         time.Time
}

// storedQueue is the content of a stream, with the requests that clients have made for its queue.
type storedQueue struct {
	createdAt    time.Time
	lastSequence uint64
	recordCount  uint64 // includes the internal records of transactions
	stays        []*stay
	arguments    queueOptions
	consumedAt   time.Time // the last audit at which the queue had a consumer
	pausedAt     time.Time // zero unless the queue is paused
}

// backlog is a durable subscription, or the queue of a virtual topic.
type backlog struct {
	address                     // The name is that of the subscription or the queue.
	topic, color, target string // The topic can have a wildcard. A color stands for a selector.
	expires              time.Duration
	exists               bool
	consumedAt, pausedAt time.Time
}

func (b *backlog) isVirtual() bool { return strings.HasPrefix(b.name, "Consumer.") }

// covers reports whether the topic of b matches that of a message.
func (b *backlog) covers(topic address) bool {
	return b.host == topic.host && (matchesName(b.topic, topic.name) || b.topic == topic.name+".>")
}

// ledger records what clients and settings have asked for, and where each message is.
type ledger struct {
	t         *testing.T
	js        jetstream.JetStream
	settings  serverSettings
	startedAt time.Time
	messages  map[string]*trackedMessage
	queues    map[address]storedQueue
	topics    storedQueue // the stream of all backlogs
	backlogs  []*backlog
	counts    map[string]int
	history   []string

	// These fields describe the time since the last audit.
	auditedAt         time.Time
	inForce           []serverSettings // After a restart, it has the old and the new settings.
	sent              []*stay
	declared          map[address]queueOptions
	operator          operatorRequest
	deliveries        chan delivery
	lastTopicSequence uint64 // of topics at the last audit
}

// record adds a line to the history, and counts its event.
func (l *ledger) record(event string, details ...any) {
	l.counts[event]++
	l.history = append(l.history, time.Now().UTC().Format("Jan _2 15:04:05.000 ")+event+": "+fmt.Sprintln(details...))
}

// failf ends the test. It prints the starts of the server, the arguments of queues, and the history of subject, which
// is the ID of a message or the name of a queue.
func (l *ledger) failf(subject, format string, args ...any) {
	l.t.Helper()
	lines := slices.DeleteFunc(slices.Clone(l.history), func(line string) bool {
		return !slices.ContainsFunc(strings.Fields(line), func(word string) bool {
			return *fullHistory || word == subject || word == "start:" || word == "queue"
		})
	})
	l.t.Fatalf("%s %s at %s\n%s", subject, fmt.Sprintf(format, args...), time.Now().UTC().Format(time.StampMilli),
		strings.Join(lines, ""))
}

func (l *ledger) must(err error) {
	l.t.Helper()
	if err != nil {
		l.failf("error", "%v", err)
	}
}

func (l *ledger) messageOf(body []byte) *trackedMessage {
	id, _, _ := bytes.Cut(body, []byte(" "))
	return l.messages[string(id)]
}

// readStreams updates l.topics and returns the content of all queues. It uses a native client, because a browser hides
// expired messages. The fake clock stands still meanwhile, so the result is a consistent snapshot.
func (l *ledger) readStreams() map[address]storedQueue {
	queues := map[address]storedQueue{}
	streams := l.js.ListStreams(l.t.Context())
	for info := range streams.Info() {
		if info.Config.Name == "DURABLE_TOPICS" {
			l.topics = l.readStream(info, address{}, l.topics)
		} else if strings.HasPrefix(info.Config.Name, "Q_") {
			a := l.queueOf(&info.Config)
			queues[a] = l.readStream(info, a, l.queues[a])
		}
	}
	l.must(streams.Err())
	return queues
}

func (l *ledger) queueOf(stream *jetstream.StreamConfig) address {
	for known := range l.queues {
		if rig.QueueStream(known.String()) == stream.Name {
			return known // A queue loses its subject while the server prepares to delete it.
		}
	}
	a := address{"/", strings.TrimPrefix(stream.Subjects[0], "stomp.queue.")}
	if qualified, hasHost := strings.CutPrefix(a.name, "@"); hasHost {
		a.host, a.name, _ = strings.Cut(qualified, ".")
	}
	return a
}

// readStream returns an updated copy of q. A message that has not moved keeps its stay.
func (l *ledger) readStream(info *jetstream.StreamInfo, a address, q storedQueue) storedQueue {
	if !info.Created.Equal(q.createdAt) {
		q = storedQueue{createdAt: info.Created}
	}
	if info.State.LastSeq == q.lastSequence && info.State.Msgs == q.recordCount {
		return q
	}
	stream, err := l.js.Stream(l.t.Context(), info.Config.Name)
	l.must(err)
	if info.State.NumDeleted > 0 {
		info, err = stream.Info(l.t.Context(), jetstream.WithDeletedDetails(true))
		l.must(err)
	}
	known := q.stays
	q.stays, q.lastSequence, q.recordCount = nil, info.State.LastSeq, info.State.Msgs
	for sequence := max(info.State.FirstSeq, 1); sequence <= q.lastSequence; sequence++ {
		if slices.Contains(info.State.Deleted, sequence) {
			continue
		}
		if i := slices.IndexFunc(known, func(s *stay) bool { return s.sequence == sequence }); i >= 0 {
			q.stays = append(q.stays, known[i])
			continue
		}
		stored, err := stream.GetMsg(l.t.Context(), sequence)
		l.must(err)
		if m := l.messageOf(stored.Data); m != nil {
			from := stored.Header.Get("Nats-Stomp-Dead-From")
			s := &stay{trackedMessage: m, queue: a, sequence: sequence, storedAt: stored.Time, isDeadLetter: from != ""}
			s.isPin = stored.Header.Get("Nats-Stomp-Dead-Reason") == "store_full"
			if strings.HasPrefix(from, "/queue/") && !strings.Contains(from, "Consumer") {
				s.origin = strings.TrimPrefix(queueNameOf(from), "@"+a.host+".")
			}
			q.stays = append(q.stays, s)
		}
	}
	return q
}

func queueNameOf(destination string) string {
	return strings.ReplaceAll(strings.TrimPrefix(destination, "/queue/"), "/", ".")
}

func findStay(stays []*stay, m *trackedMessage) *stay {
	if i := slices.IndexFunc(stays, func(s *stay) bool { return s.trackedMessage == m }); i >= 0 {
		return stays[i]
	}
	return nil
}

// release records that a client or an operator has asked for the deletion of a subscription.
func (l *ledger) release(b *backlog, event string) {
	b.exists, b.pausedAt = false, time.Time{}
	l.discardMessages(b, event)
}

// discardMessages records that a subscription must not deliver its present messages any more.
func (l *ledger) discardMessages(b *backlog, event string) {
	l.record(event, b.address)
	for _, m := range l.messages {
		if m.owedTo[b] {
			m.removedFrom[b] = time.Now()
			delete(m.owedTo, b)
		}
	}
}
