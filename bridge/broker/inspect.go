package broker

import "github.com/nats-io/nats-server/v2/server"

// EmbeddedServer returns the embedded server so that the caller can read its state, or nil for an external server.
func (b *Broker) EmbeddedServer() *server.Server { return b.srv }

// DiskSpace returns the free and the total bytes of the disk that holds the embedded server's store directory. Both
// are math.MaxInt64 if there is no known limit.
func (b *Broker) DiskSpace() (freeBytes, totalBytes int64, err error) { return diskSpace(b.storeDir) }
