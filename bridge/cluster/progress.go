package cluster

import (
	"fmt"
	"strings"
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
	// movingPrefix begins the progress of a step that has started moves. The other steps wait.
	movingPrefix = "moving "
)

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
// maxTimeWithoutProgress. An empty progress ends the rebalance.
func (c *progressCheck) recordStep(startedAt time.Time, progress string, nodes []Node) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if progress == "" {
		c.wasSaid = nil
		return nil
	}
	if c.wasSaid == nil || startedAt.Sub(c.steppedAt) > maxStepGap {
		c.wasSaid = map[string]bool{}
		c.maxBytesByNode = map[string]int64{}
	}
	c.steppedAt = time.Now()
	state, _, _ := strings.Cut(progress, retryNote)
	if !c.wasSaid[state] {
		c.wasSaid[state] = true
		c.changedAt = c.steppedAt
	}
	for _, n := range nodes {
		if n.Store != nil && !strings.HasPrefix(state, movingPrefix) && n.Store.UsedBytes >= c.maxBytesByNode[n.Name]+minCopiedBytes {
			c.maxBytesByNode[n.Name] = n.Store.UsedBytes
			c.changedAt = c.steppedAt
		}
	}
	if c.steppedAt.Sub(c.changedAt) < maxTimeWithoutProgress {
		return nil
	}
	c.wasSaid = nil
	return fmt.Errorf("%w: there was no progress for %.0f minutes, and the last step was: %s; "+
		"check \"natstomp cluster status\" and the logs of the nodes, then repeat the command", ErrUnsafe, maxTimeWithoutProgress.Minutes(), progress)
}
