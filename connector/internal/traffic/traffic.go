package traffic

import (
	"crypto/tls"
	"net"
	"sync/atomic"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/socket"
	"github.com/natstomp/natstomp/router"
)

const (
	commands    = int(frame.Error) + 1
	NumPatterns = int(router.User) + 1
	// sentKinds is how many commands a server sends: CONNECTED to ERROR.
	sentKinds = commands - int(frame.Connected)
)

// SentFrames counts frames of the server, by command from CONNECTED on.
type SentFrames [sentKinds]uint32

func (s *SentFrames) Count(c frame.Command, n uint32) { s[c-frame.Connected] += n }

func (s *SentFrames) Add(more SentFrames) {
	for i, n := range more {
		s[i] += n
	}
}

// Counters is what one connection has carried. Each part is written by one goroutine, or with conn.mu held, and read by
// whoever asks: the memory is the connection's own, so counting costs no contention.
type Counters struct {
	Received  [frame.Connected]atomic.Uint64 // by command
	Sent      [sentKinds]atomic.Uint64       // by command from CONNECTED on
	Delivered [NumPatterns]atomic.Uint64     // by pattern
	BytesIn   atomic.Uint64
	BytesOut  atomic.Uint64
}

// CountReceived counts a frame of the client. A command that is none of a client's counts as unknown.
func (t *Counters) CountReceived(c frame.Command) {
	if int(c) >= len(t.Received) {
		c = frame.Unknown
	}
	t.Received[c].Add(1)
}

// CountWritten counts what is in the socket.
func (t *Counters) CountWritten(octets int, frames SentFrames) {
	t.BytesOut.Add(uint64(octets))
	for i, n := range frames {
		if n > 0 {
			t.Sent[i].Add(uint64(n))
		}
	}
}

// Sums is the traffic of several connections. It is not safe for concurrent use.
type Sums struct {
	received  [commands]uint64
	sent      [commands]uint64
	delivered [NumPatterns]uint64
	octetsIn  [NumTransports]uint64
	octetsOut [NumTransports]uint64
}

func (s *Sums) Add(t *Counters, via Transport) {
	for i := range t.Received {
		s.received[i] += t.Received[i].Load()
	}
	for i := range t.Sent {
		s.sent[int(frame.Connected)+i] += t.Sent[i].Load()
	}
	for i := range t.Delivered {
		s.delivered[i] += t.Delivered[i].Load()
	}
	s.octetsIn[via] += t.BytesIn.Load()
	s.octetsOut[via] += t.BytesOut.Load()
}

// Total is the sum over an array of counters.
func Total(counters []atomic.Uint64) (n uint64) {
	for i := range counters {
		n += counters[i].Load()
	}
	return n
}

// Transport is what carries a connection.
type Transport uint8

const (
	TCP Transport = iota
	TLS
	WS
	WSS
	SockJS
	Local // Server.Subscribe and Server.Publish.
	NumTransports
)

var transportNames = [NumTransports]string{"tcp", "tls", "ws", "wss", "sockjs", "local"}

func (t Transport) String() string { return transportNames[t] }

// TransportOf tells what carries a connection. A WebSocket says it by itself, because package listen hides its type.
func TransportOf(nc net.Conn) Transport {
	if listen.IsSockJS(nc) {
		return SockJS
	}
	switch nc := nc.(type) {
	case *tls.Conn:
		return TLS
	case *socket.HostConn:
		return Local
	case interface{ Secure() bool }:
		if nc.Secure() {
			return WSS
		}
		return WS
	}
	return TCP
}

// CopyTo gives the sums their names.
func (s *Sums) CopyTo(m *metrics.Sample) {
	m.Received, m.Sent = make(map[string]uint64), make(map[string]uint64)
	for c := range frame.Command(commands) {
		if c < frame.Connected {
			m.Received[c.String()] = s.received[c]
		} else {
			m.Sent[c.String()] = s.sent[c]
		}
	}
	m.Deliveries = make(map[string]uint64)
	for p := 1; p < NumPatterns; p++ {
		m.Deliveries[router.Pattern(p).String()] = s.delivered[p]
	}
	m.OctetsReceived, m.OctetsSent = make(map[string]uint64), make(map[string]uint64)
	for via := range NumTransports {
		m.OctetsReceived[via.String()], m.OctetsSent[via.String()] = s.octetsIn[via], s.octetsOut[via]
	}
}
