package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// Status describes the dispatcher of a queue.
type Status struct {
	IsDispatched bool `json:"dispatched"`
	// IsExclusive is true if one exclusive consumer gets all messages.
	IsExclusive bool `json:"exclusive"`
	// MaxPriority is 0 if the queue ignores message priorities.
	MaxPriority int `json:"max_priority"`
	Consumers   int `json:"consumers"`
	Groups      int `json:"groups"`
	// Waiting is the number of messages in the window. SetAside is the number of messages that no consumer wanted, and
	// that return to the window later. JetStream counts both as unacknowledged.
	Waiting  int `json:"waiting"`
	SetAside int `json:"set_aside"`
	// BacklogStart is the lowest sequence in the window that a consumer may want, or 0 if there is none.
	BacklogStart uint64 `json:"backlog_start"`
	// Node is the Config.Name of the dispatching node.
	Node string `json:"node"`
}

// Status asks the dispatcher of a JetStream consumer, on any node. It returns the zero Status if the consumer has no
// dispatcher, and an error if the dispatcher does not respond.
func (n *Node) Status(ctx context.Context, stream, consumer string) (status Status, err error) {
	err = n.call(ctx, stream, consumer, request{Kind: kindStatus}, requestTimeout, &status)
	return status, err
}

// Flush makes the dispatcher of a JetStream consumer requeue its window, and waits until JetStream has processed that.
// The dispatcher then fetches nothing during pause, or until the next Flush. A dispatcher without consumers also
// requeues the messages that it has set aside, and stops if none is left. A pause or a stop first waits up to two
// seconds for the dispatcher's pull to end. Flush does nothing if the consumer has no dispatcher.
func (n *Node) Flush(ctx context.Context, stream, consumer string, pause time.Duration) error {
	return n.call(ctx, stream, consumer, request{Kind: kindFlush, Duration: pause}, lostPullTimeout+requestTimeout, &Status{})
}

func (n *Node) call(ctx context.Context, stream, consumer string, r request, timeout time.Duration, status *Status) error {
	q := n.dispatchedQueue(stream, consumer)
	if q == nil {
		return nil
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	wg.Go(func() { // A wildcard subscriber keeps NATS from reporting that there is no dispatcher.
		for sleep(ctx, remoteStartDelay, nil) && q.hasDispatcher() {
		}
		cancel()
	})
	data, _ := json.Marshal(r) // A request can always be encoded.
	m, err := n.cfg.Broker.ControlConn.RequestWithContext(ctx, q.requestSubject, data)
	if errors.Is(err, nats.ErrNoResponders) || errors.Is(err, context.Canceled) && !q.hasDispatcher() {
		return nil
	}
	if err != nil {
		return fmt.Errorf("asking the dispatcher of stream %s: %w", stream, err)
	}
	return json.Unmarshal(m.Data, status)
}

// Stats describes the dispatchers of one node.
type Stats struct {
	// Dispatchers is the number of queues that the node dispatches, and Bytes the memory that they use.
	Dispatchers, Bytes int
	// Dispatched counts the messages passed to consumers, and SetAside those requeued because no consumer wanted them.
	Dispatched, SetAside uint64
}

// Stats returns the current values.
func (n *Node) Stats() Stats {
	return Stats{int(n.dispatcherCount.Load()), int(n.bytes.Load()), n.dispatchedCount.Load(), n.setAsideCount.Load()}
}
