package connector

import (
	"log/slog"
	"time"

	"github.com/natstomp/natstomp/connector/logging"
)

// logFlushTimeout is how long flushLogs waits for each log handler to process its queued records.
const logFlushTimeout = time.Second

// newQueuedLogger returns a logger that queues records for the handler of l, so that logging never blocks. If l is nil,
// the returned logger discards all records.
func (s *Server) newQueuedLogger(l *slog.Logger) *slog.Logger {
	if l == nil {
		return slog.New(slog.DiscardHandler)
	}
	h := logging.NewQueue(l.Handler())
	s.logQueues = append(s.logQueues, h)
	return slog.New(h)
}

// flushLogs waits until the queued log records have been written, at most logFlushTimeout for each queue.
func (s *Server) flushLogs() {
	for _, h := range s.logQueues {
		h.Flush(logFlushTimeout)
	}
}

// countDroppedLogRecords returns the total number of records that the log queues have dropped.
func (s *Server) countDroppedLogRecords() (n uint64) {
	for _, h := range s.logQueues {
		n += h.Dropped()
	}
	return n
}
