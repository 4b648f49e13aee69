package logging

import (
	"context"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"
)

// The log messages for the start and the end of a session. A ClientLimiter writes or suppresses them as a pair.
const (
	ClientConnected    = "client.connected"
	ClientDisconnected = "client.disconnected"
)

const (
	// maxRecordsPerMinute is the number of records with the same message that one address may cause in a minute.
	maxRecordsPerMinute = 30
	// longSessionThreshold is how long a session must last for its disconnect to be logged regardless of the rate
	// limit.
	longSessionThreshold = time.Minute
)

// ClientLimiter limits the records that clients cause in one log. It allows 30 records a minute per client address and
// message, and then logs one summary a minute.
type ClientLimiter struct{ limiter *Limiter }

// NewClientLimiter returns a ClientLimiter that writes its summaries to log.
func NewClientLimiter(log *slog.Logger) *ClientLimiter {
	return &ClientLimiter{NewLimiter(maxRecordsPerMinute, func(s Summary) {
		log.Warn(s.Event, "remote", s.RemoteLogValue(), "repeated", s.SuppressedCount)
	})}
}

// Logger returns a rate-limited logger for one client's session. Call it when the session starts. For records that do
// not concern a client, pass the zero Addr. On a nil ClientLimiter, Logger returns log unchanged.
func (c *ClientLimiter) Logger(log *slog.Logger, clientAddr netip.Addr) *slog.Logger {
	if c == nil {
		return log
	}
	return slog.New(&limitingHandler{log.Handler(), &sessionLogState{limiter: c.limiter, clientAddr: clientAddr, startedAt: time.Now()}})
}

// Stop logs all pending summaries. Later records are not limited.
func (c *ClientLimiter) Stop() { c.limiter.Stop() }

// sessionLogState is the state shared by a client's logger and all loggers derived from it.
type sessionLogState struct {
	limiter       *Limiter
	clientAddr    netip.Addr
	startedAt     time.Time
	connectLogged atomic.Bool
}

// allow reports whether r should be written to the log.
//
// A session shorter than longSessionThreshold has its connect and disconnect records either both written or both
// suppressed. The pair counts as one event against the limit, at the time of the disconnect.
func (s *sessionLogState) allow(r slog.Record) bool {
	switch {
	case r.Level < slog.LevelInfo: // Debug records are never limited.
		return true
	case r.Message == ClientConnected:
		s.connectLogged.Store(!s.limiter.IsLimited(s.clientAddr, ClientConnected))
		return s.connectLogged.Load()
	case r.Message == ClientDisconnected:
		if r.Time.Sub(s.startedAt) >= longSessionThreshold {
			// Always log the end of a long session, even if short sessions from the same address have used up the
			// limit.
			return true
		}
		s.limiter.Allow(s.clientAddr, ClientConnected)
		return s.connectLogged.Load()
	}
	return s.limiter.Allow(s.clientAddr, r.Message)
}

// limitingHandler is a slog.Handler that passes on only the records that its session allows.
type limitingHandler struct {
	next slog.Handler
	*sessionLogState
}

var _ slog.Handler = (*limitingHandler)(nil)

// Enabled implements slog.Handler.
func (h *limitingHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// WithAttrs implements slog.Handler.
func (h *limitingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &limitingHandler{h.next.WithAttrs(attrs), h.sessionLogState}
}

// WithGroup implements slog.Handler.
func (h *limitingHandler) WithGroup(name string) slog.Handler {
	return &limitingHandler{h.next.WithGroup(name), h.sessionLogState}
}

// Handle implements slog.Handler.
func (h *limitingHandler) Handle(ctx context.Context, r slog.Record) error {
	if !h.allow(r) {
		return nil
	}
	return h.next.Handle(ctx, r)
}
