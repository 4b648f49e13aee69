package session

import (
	"crypto/tls"
	"net"
	"sync/atomic"

	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/socket"
	"github.com/natstomp/natstomp/router"
)

// NoVersionLabel is the version label of a connection that has not logged in yet.
const NoVersionLabel = "none"

// Stats are the counters that all connections of a server share.
type Stats struct {
	LateAcks             atomic.Uint64                         // ACKs for messages that had already been requeued
	ConnsClosedForMemory atomic.Uint64                         // connections closed because of memory_limit
	SlowConsumerEvents   atomic.Uint64                         // how often a message did not fit within limits.pending_bytes
	DeadLetters          [transaction.NumReasons]atomic.Uint64 // messages moved to a dead-letter queue, by reason
	ExpiredMessages      atomic.Uint64                         // topic messages that expired while their subscriber was behind
	LostReplies          atomic.Uint64                         // replies that arrived after their subscription had ended
	LateReplies          atomic.Uint64                         // replies that STOMP responders sent after the deadline
}

// AddToSample adds the connection's gauges to sample.
func (c *Conn) AddToSample(sample *metrics.Sample) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unregistered {
		return
	}
	labels := metrics.ConnLabels{Transport: c.transport.String(), Version: NoVersionLabel}
	if c.identity.isLoggedIn() {
		labels.Version = c.Version()
	}
	sample.Connections[labels]++
	for s := range c.subs.all() {
		sample.SubscriptionsByPattern[s.route.Pattern.String()]++
	}
	sample.PendingReceipts += c.receipts.len()
	sample.PendingBytes += c.outbox.bufferedBytes()
	sample.UnackedMessages += c.credit.unackedCount
}

const (
	numCommands = int(frame.Error) + 1
	// NumPatterns is the length of an array that is indexed by router.Pattern.
	NumPatterns = int(router.User) + 1
	// numServerCommands is the number of commands that a server sends, from CONNECTED to ERROR.
	numServerCommands = numCommands - int(frame.Connected)
)

// sentFrameCounts counts server frames by command. Index 0 is CONNECTED.
type sentFrameCounts [numServerCommands]uint32

// count adds n frames with command c.
func (s *sentFrameCounts) count(c frame.Command, n uint32) { s[c-frame.Connected] += n }

// add adds the counts of other to s.
func (s *sentFrameCounts) add(other *sentFrameCounts) {
	for i, n := range other {
		s[i] += n
	}
}

// TrafficCounters counts the traffic of one connection. Any goroutine may read it. Each counter has one writer at a
// time and is not shared between connections, so counting causes no contention.
type TrafficCounters struct {
	framesReceived    [frame.Connected]atomic.Uint64   // indexed by frame.Command
	framesSent        [numServerCommands]atomic.Uint64 // indexed by command, starting at CONNECTED
	messagesDelivered [NumPatterns]atomic.Uint64       // indexed by router.Pattern, the kind of destination
	bytesIn           atomic.Uint64
	bytesOut          atomic.Uint64
}

// countReceived counts a frame from the client. A command that only servers may send is counted as frame.Unknown.
func (t *TrafficCounters) countReceived(c frame.Command) {
	if int(c) >= len(t.framesReceived) {
		c = frame.Unknown
	}
	t.framesReceived[c].Add(1)
}

// countWritten counts the bytes and frames of a burst that has been written to the socket.
func (t *TrafficCounters) countWritten(b *burst) {
	var frames sentFrameCounts
	size := 0
	for i := range b.chunks {
		size += len(b.chunks[i].data)
		frames.add(&b.chunks[i].frames)
	}
	t.bytesOut.Add(uint64(size))
	for i, n := range frames {
		if n > 0 {
			t.framesSent[i].Add(uint64(n))
		}
	}
}

// TrafficTotals is the total traffic of several connections. It is not safe for concurrent use.
type TrafficTotals struct {
	framesReceived    [numCommands]uint64
	framesSent        [numCommands]uint64
	messagesDelivered [NumPatterns]uint64
	bytesIn           [NumTransports]uint64
	bytesOut          [NumTransports]uint64
}

// Add adds the counters of one connection.
func (s *TrafficTotals) Add(counters *TrafficCounters, transport Transport) {
	for i := range counters.framesReceived {
		s.framesReceived[i] += counters.framesReceived[i].Load()
	}
	for i := range counters.framesSent {
		s.framesSent[int(frame.Connected)+i] += counters.framesSent[i].Load()
	}
	for i := range counters.messagesDelivered {
		s.messagesDelivered[i] += counters.messagesDelivered[i].Load()
	}
	s.bytesIn[transport] += counters.bytesIn.Load()
	s.bytesOut[transport] += counters.bytesOut.Load()
}

// trafficTotal returns the sum of counters.
func trafficTotal(counters []atomic.Uint64) (n uint64) {
	for i := range counters {
		n += counters[i].Load()
	}
	return n
}

// Transport identifies how a client is connected.
type Transport uint8

// The transports. NumTransports is the number of transports.
const (
	TCP Transport = iota
	TLS
	WS
	WSS
	SockJS
	InProcess // an in-process connection of the host application
	NumTransports
)

var transportNames = [NumTransports]string{"tcp", "tls", "ws", "wss", "sockjs", "local"}

// String returns the name used in logs and metrics.
func (t Transport) String() string { return transportNames[t] }

// TransportOf returns the transport of nc. It recognizes a WebSocket by its Secure method, because package listen does
// not export the type.
func TransportOf(nc net.Conn) Transport {
	if listen.IsSockJS(nc) {
		return SockJS
	}
	switch nc := nc.(type) {
	case *tls.Conn:
		return TLS
	case *socket.InProcessConn:
		return InProcess
	case interface{ Secure() bool }:
		if nc.Secure() {
			return WSS
		}
		return WS
	}
	return TCP
}

// CopyTo stores the sums in m, keyed by the names of the commands, patterns and transports.
func (s *TrafficTotals) CopyTo(m *metrics.Sample) {
	m.FramesReceived, m.FramesSent = make(map[string]uint64), make(map[string]uint64)
	for c := range frame.Command(numCommands) {
		if c < frame.Connected {
			m.FramesReceived[c.String()] = s.framesReceived[c]
		} else {
			m.FramesSent[c.String()] = s.framesSent[c]
		}
	}
	m.DeliveriesByPattern = make(map[string]uint64)
	for p := 1; p < NumPatterns; p++ {
		m.DeliveriesByPattern[router.Pattern(p).String()] = s.messagesDelivered[p]
	}
	m.BytesReceived, m.BytesSent = make(map[string]uint64), make(map[string]uint64)
	for transport := range NumTransports {
		m.BytesReceived[transport.String()], m.BytesSent[transport.String()] = s.bytesIn[transport], s.bytesOut[transport]
	}
}
