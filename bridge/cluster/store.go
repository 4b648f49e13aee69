package cluster

import (
	"math"

	"github.com/natstomp/natstomp/bridge/broker"
)

// Store is the state of a node's embedded NATS server.
type Store struct {
	// UsedBytes is the size of the streams on disk. FreeBytes and TotalBytes describe the disk, and are 0 if it cannot
	// be examined or has no limit.
	UsedBytes  int64 `json:"used_bytes"`
	FreeBytes  int64 `json:"free_bytes"`
	TotalBytes int64 `json:"total_bytes"`
	// StreamCount is the number of streams of which the node holds a replica, and LeadingCount the number that it
	// leads. NotCurrentCount is the number of streams whose replica, or that of a consumer, is behind or missing.
	StreamCount     int `json:"streams"`
	LeadingCount    int `json:"leading"`
	NotCurrentCount int `json:"not_current"`
}

// InspectStore returns the state of the embedded server, or nil for an external server. Its cost grows with the number
// of streams.
func InspectStore(b *broker.Broker) *Store {
	srv := b.EmbeddedServer()
	if srv == nil {
		return nil
	}
	var s Store
	if free, total, err := b.DiskSpace(); err == nil && total < math.MaxInt64 {
		s.FreeBytes, s.TotalBytes = free, total
	}
	if info, err := srv.Jsz(nil); err == nil {
		s.UsedBytes, s.StreamCount, s.LeadingCount = int64(info.Store), info.Streams, info.Streams
	}
	return &s
}
