package broker

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// RespondToNodes passes the requests that other nodes send with AskNodes to handle, which must not block. It is a no-op
// unless the embedded server is part of a cluster. The subject is in the system account, which clients cannot reach.
func (b *Broker) RespondToNodes(subject string, handle nats.MsgHandler) {
	if b.IsCluster() {
		_, _ = b.SystemConn.Subscribe(subject+"."+b.srv.Node(), handle) // This fails only during shutdown.
	}
}

// AskNodes sends a request to the other members of the embedded cluster, and returns the responses that arrive within
// timeout. It does not wait for a member that is down or does not know the subject. Without a cluster, it returns nil.
func (b *Broker) AskNodes(subject string, request []byte, timeout time.Duration) (responses [][]byte) {
	if !b.IsCluster() {
		return nil
	}
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	members := b.Members()
	for _, id := range members.IDs {
		if id == members.SelfID {
			continue
		}
		wg.Go(func() {
			if m, err := b.SystemConn.Request(subject+"."+id, request, timeout); err == nil {
				mu.Lock()
				defer mu.Unlock()
				responses = append(responses, m.Data)
			}
		})
	}
	wg.Wait()
	return responses
}
