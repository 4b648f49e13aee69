package broker

import (
	"math"

	"github.com/nats-io/nats-server/v2/server"
)

// EmbeddedServer returns the embedded server so that the caller can read its state, or nil for an external server.
func (b *Broker) EmbeddedServer() *server.Server { return b.srv }

// DiskSpace returns the free and the total bytes of the disk that holds the embedded server's store directory. Both
// are 0 if messages are not stored on a disk of known size.
func (b *Broker) DiskSpace() (freeBytes, totalBytes int64) {
	freeBytes, totalBytes, err := diskSpace(b.storeDir)
	if b.disk == nil || err != nil || totalBytes == math.MaxInt64 {
		return 0, 0
	}
	return freeBytes, totalBytes
}
