package connector

import (
	"context"
	"os"
	"path/filepath"

	"github.com/natstomp/natstomp/connector/internal/overflow"
)

const (
	// overflowDir is the directory of the overflow files, within the data directory.
	overflowDir = "topic-overflow"
	// The overflow may keep twice limits.pending_bytes in memory while it waits for the disk, and at least this much.
	minUnwrittenOverflowBytes = 64 << 20
	// A connection's topic messages may go to the overflow from 1/overflowMemoryDivisor of memory_limit on. A few slow
	// subscribers could otherwise use up the limit, and make all publishers wait.
	overflowMemoryDivisor = 64
)

// overflowThresholdBytes returns session.Settings.OverflowThresholdBytes.
func (c *Config) overflowThresholdBytes() int {
	if c.MemoryLimit == 0 {
		return int(c.Limits.PendingBytes)
	}
	return int(min(c.Limits.PendingBytes, c.MemoryLimit/overflowMemoryDivisor))
}

// newOverflowStore returns the store for the topic messages of slow subscribers, or nil if the node has none.
func (s *Server) newOverflowStore() *overflow.Store {
	limits := &s.cfg.Limits
	if limits.OverflowBytes == 0 || limits.SlowConsumer == "drop" || s.cfg.NATS.External() {
		return nil
	}
	return overflow.New(overflow.Config{
		MaxBytes: int(limits.OverflowBytes), MaxUnwrittenBytes: max(minUnwrittenOverflowBytes, 2*int(limits.PendingBytes)),
		FreeDiskBytes: func() int64 { return s.broker.SpareDiskBytes() }, Logger: s.log,
	})
}

// startOverflow runs the overflow store until ctx is done. The embedded server must have locked the data directory.
func (s *Server) startOverflow(ctx context.Context) {
	s.deleteOverflowFiles() // A crash may have left some.
	if store := s.env.Overflow; store != nil {
		store.MakeRoom(0)
		s.broker.OnDiskFull(store.MakeRoom)
		s.wg.Go(func() { store.Run(ctx, filepath.Join(s.broker.StoreDir(), overflowDir)) })
	}
}

// deleteOverflowFiles may be called only while there are no connections.
func (s *Server) deleteOverflowFiles() {
	if s.broker.IsExternal() {
		return
	}
	if err := os.RemoveAll(filepath.Join(s.broker.StoreDir(), overflowDir)); err != nil {
		s.log.Warn("cannot delete the overflow of topic subscribers", "err", err)
	}
}
