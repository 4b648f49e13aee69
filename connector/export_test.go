package connector

import (
	"net"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// ErrorText returns the text that a client sees for err. The second result is false for internal errors, whose details
// are only logged.
func ErrorText(err error) (text string, isKnownError bool) {
	e := clienterr.From(err)
	return e.Text, !clienterr.IsInternal(e)
}

// Admit serves a client on a connection that the test provides, such as a net.Pipe.
func (s *Server) Admit(nc net.Conn) { s.sessions.Admit(nc, session.STOMP, nil) }

// WrapBackend lets a test intercept the calls to NATS. Call it in a bubble, before the first client connects.
func (s *Server) WrapBackend(wrap func(backend.Backend) backend.Backend) {
	synctest.Wait()
	s.env.Backend = wrap(s.env.Backend)
}

// IsClosing reports whether Close or Shutdown has started to close the subscription. From then on, the handler receives
// no new messages.
func (sub *Subscription) IsClosing() bool { return sub.stopReason.Load() != nil }

// SessionCount returns the number of sessions that have not ended. Once a session has ended, its messages have been
// requeued.
func (s *Server) SessionCount() int { return len(s.sessions.Conns()) }

// TakeStarvedFlag reports whether any subscription has been starved since the previous call of TakeStarvedFlag. A
// subscription is starved when it cannot receive messages because its connection has reached the limit on unacked
// messages or pending bytes.
func (s *Server) TakeStarvedFlag() (wasStarved bool) {
	for _, c := range s.sessions.Conns() {
		wasStarved = c.ResetPullBlocked() || wasStarved
	}
	return wasStarved
}

// MaxUnacked returns the largest number and the largest total size of unacked messages on any one connection.
func (s *Server) MaxUnacked() (messageCount, byteCount int) {
	for _, c := range s.sessions.Conns() {
		n, size := c.Unacked()
		messageCount, byteCount = max(messageCount, n), max(byteCount, size)
	}
	return messageCount, byteCount
}

// LateAckCount returns the number of ACKs for messages that had already been requeued.
func (s *Server) LateAckCount() uint64 { return s.sessions.Sample().LateAcks }

// FireExpiryTimers fires the credential expiry timer of every session early, as if the wall clock had been set back.
func (s *Server) FireExpiryTimers() { s.FireExpiryTimersWithRemaining(0) }

// FireExpiryTimersWithRemaining is like FireExpiryTimers, but first changes each session's credentials to expire after
// the given duration.
func (s *Server) FireExpiryTimersWithRemaining(remainingLifetime time.Duration) {
	for _, c := range s.sessions.Conns() {
		c.FireExpiryTimer(remainingLifetime)
	}
}

// LeakMemory reserves size bytes of the memory budget, and never releases them.
func (s *Server) LeakMemory(size int) { s.env.MemoryBudget.Add(size) }
