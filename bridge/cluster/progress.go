package cluster

import (
	"fmt"
	"sync"
	"time"
)

const (
	// maxTimeWithoutProgress is how long the steps of a rebalance or a removal may achieve nothing.
	maxTimeWithoutProgress = 2 * time.Minute
	// maxStepGap is the time without a step after which the next one begins a new rebalance.
	maxStepGap = 30 * time.Second
	// minCopiedBytes is the growth of a node's streams that counts as progress.
	minCopiedBytes = 1 << 20
)

// step is the result of one step of a rebalance or a removal.
type step struct {
	state    string // what is left to do, or "" at the end
	hasMoved bool   // the step has started moves; the other steps wait
	err      error  // Elections cause such errors, and the next step tries again.
}

func (s step) String() string {
	if s.err != nil {
		return fmt.Sprintf("%s (will retry after the error: %v)", s.state, s.err)
	}
	return s.state
}

// progressCheck ends a rebalance that is stuck or goes round in circles. A step makes progress if it says something
// that no earlier step has said, such as a lower number of moves. A step that waits, perhaps for the copy of a large
// stream, also makes progress if a node stores more than ever. The methods are safe for concurrent use.
type progressCheck struct {
	mu                   sync.Mutex
	wasSaid              map[string]bool // nil between two rebalances
	maxBytesByNode       map[string]int64
	steppedAt, changedAt time.Time
}

// recordStep records a step that began at startedAt and has just ended. It returns an error that wraps ErrUnsafe after
// maxTimeWithoutProgress. An empty state ends the rebalance.
func (c *progressCheck) recordStep(startedAt time.Time, s step, nodes []Node) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.state == "" {
		c.wasSaid = nil
		return nil
	}
	if c.wasSaid == nil || startedAt.Sub(c.steppedAt) > maxStepGap {
		c.wasSaid = map[string]bool{}
		c.maxBytesByNode = map[string]int64{}
	}
	c.steppedAt = time.Now()
	if !c.wasSaid[s.state] {
		c.wasSaid[s.state] = true
		c.changedAt = c.steppedAt
	}
	for _, n := range nodes {
		if n.Store != nil && !s.hasMoved && n.Store.UsedBytes >= c.maxBytesByNode[n.Name]+minCopiedBytes {
			c.maxBytesByNode[n.Name] = n.Store.UsedBytes
			c.changedAt = c.steppedAt
		}
	}
	if c.steppedAt.Sub(c.changedAt) < maxTimeWithoutProgress {
		return nil
	}
	c.wasSaid = nil
	return fmt.Errorf("%w: there was no progress for %.0f minutes, and the last step was: %s; "+
		"check \"natstomp cluster status\" and the logs of the nodes, then repeat the command", ErrUnsafe, maxTimeWithoutProgress.Minutes(), s)
}
