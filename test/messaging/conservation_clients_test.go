package messaging_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// refusals lists the parts of the ERROR messages with which the server may refuse a frame. Other errors fail the test.
var refusals = []string{
	"store.max_bytes", "queue full", "limits.queues", "x-dead-letter-exchange", "its queue exists without",
	"already exists with a different selector", "max_age", "would delete messages that this header keeps",
}

// requeueDelay is long enough for a requeue, which can wait 20 ms for a lingering pull.
const requeueDelay = 50 * time.Millisecond

// peer is a connection with at most one subscription.
type peer struct {
	*stompclient.Conn
	host, destination string
	patterns          []string // the subscribed queues
	backlog           *backlog
	transaction       *openTransaction
	replies, messages chan stompclient.Frame
}

func (s *scenario) connect(host string, headers ...string) *peer {
	conn, err := rig.Open(s.server.Status().Listeners[0].Address, append(headers, "host", host)...)
	s.must(err)
	p := &peer{Conn: conn, host: host, replies: make(chan stompclient.Frame, 2), messages: make(chan stompclient.Frame, 1000)}
	go func() {
		defer close(p.replies)
		for {
			f, err := p.Read(time.Hour)
			if err != nil {
				return
			} else if f.Command == "MESSAGE" {
				sequence, _ := strconv.ParseUint(f.Get("x-seq"), 10, 64)
				s.deliveries <- delivery{f.Body, address{host, queueNameOf(f.Get("destination"))}, p.backlog, time.Now(), sequence}
				p.messages <- f
			} else {
				p.replies <- f
			}
		}
	}()
	return p
}

// request sends a frame, and reports whether it got a RECEIPT. After a refusal, it closes the connection.
func (s *scenario) request(p *peer, f stompclient.Frame, subject string) bool {
	_ = p.Write(s.encodeRequest(p, f, subject)) // The server may refuse a large frame before it is complete.
	isReceipt := s.checkReply(s.awaitReply(p, subject), f.Command, subject)
	if !isReceipt {
		s.drop(p)
	}
	return isReceipt
}

func (s *scenario) encodeRequest(p *peer, f stompclient.Frame, subject string) []byte {
	s.record(f.Command, subject, "in host", p.host, f.Headers)
	f.Headers = append(f.Headers, stompclient.Header{Name: "receipt", Value: "r"})
	return f.Encode(p.Version())
}

// awaitReply returns the next RECEIPT or ERROR, or an empty frame if the connection has closed.
func (s *scenario) awaitReply(p *peer, subject string) (reply stompclient.Frame) {
	select {
	case reply = <-p.replies:
	case <-time.After(poll.Timeout):
		s.failf(subject, "got no response")
	}
	return reply
}

// checkReply reports whether reply is a RECEIPT. Otherwise it must be one of the refusals.
func (s *scenario) checkReply(reply stompclient.Frame, command, subject string) bool {
	if reply.Command == "RECEIPT" {
		return true
	}
	i := slices.IndexFunc(refusals, func(text string) bool { return strings.Contains(reply.Get("message"), text) })
	if i < 0 || !slices.Contains([]string{"SEND", "SUBSCRIBE", "COMMIT"}, command) {
		s.failf(subject, "got %s in response to %s", reply, command)
	}
	s.record("refused with "+refusals[i], subject, reply.Get("message"))
	return false
}

func (s *scenario) drop(p *peer) {
	if _ = p.Close(); p.transaction != nil {
		s.record("closed in a transaction", p.destination)
		p.transaction = nil
	}
	s.consumers = slices.DeleteFunc(s.consumers, func(other *peer) bool { return other == p })
}

// sendMessage sends a random message. The second result is false if the server has refused it.
func (s *scenario) sendMessage(p *peer, prefix string, to address, size int, headers ...string) (*trackedMessage, bool) {
	m, headers := s.newMessage(prefix, to, size, headers)
	return m, s.request(p, rig.Send(prefix+to.name, m.body(), headers...), m.id)
}

// newMessage returns a random message, and adds its headers.
func (s *scenario) newMessage(prefix string, to address, size int, headers []string) (*trackedMessage, []string) {
	m := &trackedMessage{
		id: fmt.Sprint("m", len(s.messages)), destination: to, size: size, sentAt: time.Now(), expiration: -1,
		isPersistent: pick(s.rand, true, false), namesTarget: slices.Contains(headers, "x-dead-letter-routing-key"),
		color: s.randomColor(), owedTo: map[*backlog]bool{}, removedFrom: map[*backlog]time.Time{},
	}
	s.messages[m.id] = m
	if prefix == "/queue/" {
		m.delay = sometimes(s.rand, 15, 300*time.Millisecond, 2*time.Second, 10*time.Second, time.Minute)
	}
	headers = append(headers, nonZero("color", m.color, "persistent", m.isPersistent, "x-delay", m.delay.Milliseconds())...)
	if s.rand.IntN(100) < 20 {
		m.expiration = pick(s.rand, 0, 500*time.Millisecond, 3*time.Second, 40*time.Second, time.Hour)
		headers = append(headers, "expiration", fmt.Sprint(m.expiration.Milliseconds()))
	}
	return m, headers
}

// randomSizes returns the body sizes of a burst of messages.
func (s *scenario) randomSizes() []int {
	if s.settings.bodyBytes == 0 && s.rand.IntN(100) < 8 {
		return []int{hugeBodyBytes}
	}
	return slices.Repeat([]int{pick(s.rand, 10, mediumBodyBytes)}, pick(s.rand, 1, 2, 3, 6))
}

func (s *scenario) randomQueue() address {
	return address{pick(s.rand, s.hosts...), pick(s.rand, s.names...)}
}

func (s *scenario) randomTopicName() string {
	return pick(s.rand, "mail", "mail.eu", "VirtualTopic.orders")
}

func (s *scenario) randomColor() string { return pick(s.rand, "red", "blue") }

// declare returns the argument headers for the next frame. Most clients of a queue agree on them.
func (s *scenario) declare(queue address) []string {
	usual := s.arguments[queue.name]
	arguments := pick(s.rand, usual, usual, usual, queueOptions{}, randomOptions(s.rand, queue.name, s.names))
	s.declared = map[address]queueOptions{queue: arguments}
	return arguments.headers()
}

func (s *scenario) sendToQueue() {
	queue := s.randomQueue()
	p, arguments := s.connect(queue.host), s.declare(queue)
	defer s.drop(p)
	for _, size := range s.randomSizes() {
		m, ok := s.sendMessage(p, "/queue/", queue, size, arguments...)
		if !ok {
			return
		}
		s.noteQueueSend(m)
	}
}

// sendInARow sends messages to several queues without waiting for their RECEIPTs, so that they share transactions. The
// ledger can follow a message in only one queue, so its second destination is a stored topic. A message without a
// RECEIPT must not be stored.
func (s *scenario) sendInARow() {
	p, declared := s.connect(pick(s.rand, s.hosts...)), map[address]queueOptions{}
	defer s.drop(p)
	var messages []*trackedMessage
	var data []byte
	for range pick(s.rand, 3, 8) {
		queue := address{p.host, pick(s.rand, s.names...)}
		if _, ok := declared[queue]; !ok {
			s.declare(queue)
			maps.Copy(declared, s.declared)
		}
		m, headers := s.newMessage("/topic-store/", queue, pick(s.rand, 10, mediumBodyBytes), declared[queue].headers())
		m.isUncommitted, messages = true, append(messages, m)
		data = append(data, s.encodeRequest(p, rig.Send("/queue/"+queue.name+",/topic-store/copies", m.body(), headers...), m.id)...)
	}
	s.declared = declared
	_ = p.Write(data) // The server may refuse a frame before the last is complete.
	wasRefused := false
	for _, m := range messages {
		switch reply := s.awaitReply(p, m.id); {
		case wasRefused && reply.Command == "":
			return
		case s.checkReply(reply, "SEND", m.id):
			m.isUncommitted = false
			s.record("sent in a row", m.id)
			s.noteQueueSend(m)
		default:
			wasRefused = true
			s.record("refused in a row", m.id)
		}
	}
}

func (s *scenario) noteQueueSend(m *trackedMessage) {
	m.isOwed = true
	s.sent = append(s.sent, &stay{trackedMessage: m, queue: m.destination, storedAt: m.sentAt})
}

func (s *scenario) sendToTopic() {
	topic := address{pick(s.rand, s.hosts...), s.randomTopicName()}
	p := s.connect(topic.host)
	defer s.drop(p)
	for _, size := range s.randomSizes() {
		m, ok := s.sendMessage(p, "/topic/", topic, size)
		if !ok {
			return
		}
		s.noteTopicSend(m)
	}
}

func (s *scenario) noteTopicSend(m *trackedMessage) {
	for _, b := range s.backlogs {
		if b.exists && b.covers(m.destination) && (b.color == "" || b.color == m.color) {
			m.owedTo[b] = true
		}
	}
}

// subscribe makes p a consumer of the messages that have the color, or of all messages if color is empty.
func (s *scenario) subscribe(p *peer, destination, color string, headers ...string) bool {
	if color != "" {
		headers = append(headers, "selector", "color = '"+color+"'")
	}
	p.destination, s.consumers = destination, append(s.consumers, p)
	return s.request(p, rig.Subscribe("s", destination, append(headers, "ack", "client-individual")...), destination)
}

func (s *scenario) subscribeToQueues(host string, patterns []string, color string, headers ...string) *peer {
	p := s.connect(host)
	p.patterns = patterns
	s.subscribe(p, "/queue/"+strings.Join(patterns, ",/queue/"), color, headers...)
	return p
}

func (s *scenario) joinQueue() {
	queue := s.randomQueue()
	headers := nonZero("prefetch-count", pick(s.rand, 0, 1, 3))
	patterns := sometimes(s.rand, 30, []string{"jobs.>"}, []string{">"}, []string{"jobs.>", "dlq." + queue.name})
	if patterns == nil {
		patterns, headers = []string{queue.name}, append(headers, s.declare(queue)...)
	}
	s.subscribeToQueues(queue.host, patterns, sometimes(s.rand, 25, s.randomColor()), headers...)
}

// createQueue subscribes and leaves. At limits.queues, the server has to make room.
func (s *scenario) createQueue() {
	queue := s.randomQueue()
	queue.name = pick(s.rand, queue.name, fmt.Sprint("other.", s.rand.IntN(4)))
	p := s.subscribeToQueues(queue.host, []string{queue.name}, "", s.declare(queue)...)
	s.observe()
	s.drop(p)
}

func (s *scenario) isConsumed(b *backlog) bool {
	return slices.ContainsFunc(s.consumers, func(p *peer) bool { return p.backlog == b })
}

// resume subscribes to a backlog. On the queue of a virtual topic, color selects only for this consumer.
func (s *scenario) resume(b *backlog, color string) (ok bool) {
	p := s.connect(b.host, "client-id", b.name)
	p.backlog = b
	if b.isVirtual() {
		ok = s.subscribe(p, "/queue/"+b.name, color)
	} else {
		headers := queueOptions{expires: b.expires, target: b.target}.headers()
		ok = s.subscribe(p, "/topic/"+b.topic, b.color, append(headers, "activemq.subscriptionName", b.name)...)
	}
	b.exists = b.exists || ok
	return ok
}

func (s *scenario) joinBacklog() {
	if b := pick(s.rand, s.backlogs...); !s.isConsumed(b) {
		s.resume(b, sometimes(s.rand, 40, s.randomColor()))
	}
}

// discardBacklog deletes a durable subscription, or replaces it with one that has another selector.
func (s *scenario) discardBacklog() {
	b := pick(s.rand, s.backlogs...)
	if !b.exists || b.isVirtual() || s.isConsumed(b) {
		return
	}
	oldColor := b.color
	if b.color = pick(s.rand, oldColor, s.randomColor()); b.color == oldColor {
		p := s.connect(b.host, "client-id", b.name)
		s.request(p, rig.Frame("UNSUBSCRIBE", "id", "s", "activemq.subscriptionName", b.name), b.name)
		s.drop(p)
		s.release(b, "subscription deleted")
	} else if s.resume(b, "") {
		s.release(b, "subscription replaced")
		b.exists = true
	} else {
		b.color = oldColor
	}
}

// leave ends a consumer, which may hold messages.
func (s *scenario) leave() {
	if len(s.consumers) == 0 {
		return
	}
	p := pick(s.rand, s.consumers...)
	if pick(s.rand, true, false) {
		s.request(p, rig.Frame("DISCONNECT"), "")
	}
	s.record("leave", p.host, p.destination)
	s.drop(p)
}

// work lets each consumer ack, nack or reject some of the messages that it holds.
func (s *scenario) work() {
	var held []int // A message that arrives during this step waits until the ledger has seen where it is.
	for _, p := range s.consumers {
		held = append(held, len(p.messages))
	}
	for i, p := range s.consumers {
		for range min(held[i], pick(s.rand, 0, 2, 6)) {
			if f := <-p.messages; s.rand.IntN(100) < 40 {
				s.ack(p, f)
			} else {
				s.nack(p, f, pick(s.rand, "", "true", "false", "false"))
			}
		}
	}
	time.Sleep(requeueDelay)
}

func (s *scenario) ack(p *peer, f stompclient.Frame) {
	s.request(p, rig.Frame("ACK", "id", f.Get("ack")), s.messageOf(f.Body).id)
	s.noteAck(p, f)
}

func (s *scenario) noteAck(p *peer, f stompclient.Frame) {
	if m := s.messageOf(f.Body); p.backlog != nil {
		s.record("consumed from a subscription", m.id, p.backlog.address)
		m.removedFrom[p.backlog] = time.Now()
		delete(m.owedTo, p.backlog)
	} else {
		s.record("consumed", m.id, f.Get("destination"))
		m.isOwed, m.ackedAt = false, time.Now()
	}
}

func (s *scenario) nack(p *peer, f stompclient.Frame, requeue string) {
	if !s.canFollowNack(p, f) {
		s.ack(p, f)
		return
	}
	s.noteNack(p, f, requeue)
	s.request(p, nackFrame(f, requeue), s.messageOf(f.Body).id)
}

func nackFrame(f stompclient.Frame, requeue string, headers ...string) stompclient.Frame {
	if requeue != "" {
		headers = append(headers, "requeue", requeue)
	}
	return rig.Frame("NACK", append(headers, "id", f.Get("ack"))...)
}

// findHeld returns the stay of a message that p has received, or nil if it is not in a queue.
func (s *scenario) findHeld(p *peer, f stompclient.Frame) *stay {
	return findStay(s.queues[address{p.host, queueNameOf(f.Get("destination"))}].stays, s.messageOf(f.Body))
}

// canFollowNack reports whether the ledger could follow the dead letter that a NACK may cause.
func (s *scenario) canFollowNack(p *peer, f stompclient.Frame) bool {
	m := s.messageOf(f.Body)
	return s.findHeld(p, f) != nil || m.owedTo[p.backlog] && (m.nackedIn == nil || m.nackedIn == p.backlog)
}

func (s *scenario) noteNack(p *peer, f stompclient.Frame, requeue string) {
	if held := s.findHeld(p, f); held != nil {
		held.isNacked, held.isRejected = true, requeue == "false"
	} else {
		s.messageOf(f.Body).nackedIn = p.backlog
	}
}
