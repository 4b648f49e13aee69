package connector

import (
	"net"
	"time"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// ErrorText is what a client is told of a fault, and whether it is more than the log's.
func ErrorText(err error) (text string, known bool) {
	e := clienterr.From(err)
	return e.Text, !clienterr.IsInternal(e)
}

// Admit serves a client on a connection of the test's own, such as one without any buffer.
func (s *Server) Admit(nc net.Conn) { s.sessions.Admit(nc, nil) }

// Closing says whether Close or Shutdown has begun to end the subscription: no further message is handled.
func (l *Subscription) Closing() bool { return l.closing.Load() }

// Sessions returns the number of sessions that have not ended. Once a session has ended, its messages have been requeued.
func (s *Server) Sessions() int { return len(s.sessions.Conns()) }

// TakeStarved reports whether any subscription has found its connection's limits exhausted since the last call.
func (s *Server) TakeStarved() (found bool) {
	for _, c := range s.sessions.Conns() {
		found = c.TakeStarved() || found
	}
	return found
}

// Held returns the largest number and the largest total size of unacked messages on any one connection.
func (s *Server) Held() (messages, bytes int) {
	for _, c := range s.sessions.Conns() {
		n, size := c.Unacked()
		messages, bytes = max(messages, n), max(bytes, size)
	}
	return messages, bytes
}

// LateAcks returns the number of ACKs for messages that had already been requeued.
func (s *Server) LateAcks() uint64 { return s.sessions.Sample().LateAcks }

// LookAtTheClock fires the expiry timer of every session early, as if the wall clock had been set back.
func (s *Server) LookAtTheClock() { s.PutClockBack(0) }

// PutClockBack is like LookAtTheClock, but first sets all credentials to expire after the given time.
func (s *Server) PutClockBack(by time.Duration) {
	for _, c := range s.sessions.Conns() {
		c.FireExpiryTimer(by)
	}
}
