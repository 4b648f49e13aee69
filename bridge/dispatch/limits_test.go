package dispatch

import (
	"fmt"
	"math"
	"runtime"
	"testing"
	"time"
	"weak"
)

func TestSlowSelectorKeepsNoDeliveredMessage(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("slow", 9, Options{Selector: "n > 0"})
	c.send(1, "n=1")
	f, entries := c.takeUnchecked()
	m := weak.Make(entries[0].content.Load().Msg)
	c.subscribe("fast", 9, Options{User: "other"})
	c.expect("fast1")
	if runtime.GC(); m.Value() != nil {
		t.Error("the message is still in memory")
	}
	c.setMatches(f, entries)
	c.expect("")
}

// TestSlowSelectorResumesAfterCompaction removes the only message that arrived during an evaluation.
func TestSlowSelectorResumesAfterCompaction(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("slow", 9, Options{Selector: "n > 0"})
	c.send(1, "n=1")
	f, entries := c.takeUnchecked()
	c.send(2, "n=1 priority=1")
	c.subscribe("fast", 1, Options{User: "other"})
	c.expect("fast2")
	c.compact()
	c.setMatches(f, entries)
	c.expect("slow1")
}

func TestEvaluationCountsAsMemoryUntilItEnds(t *testing.T) {
	c := newTestChooser(t)
	c.subscribe("a", 9, Options{Selector: "n > 0"})
	c.send(1, "n=0")
	f, _ := c.takeUnchecked()
	c.compact()
	if c.setMatches(f, nil); c.referenceCount != 0 {
		t.Errorf("counted %d references, want 0", c.referenceCount)
	}
}

func TestIdleGroupsAndSetAsideMessagesYieldMemory(t *testing.T) {
	const groupCount, freeBytes = 4_000, 256 << 10
	c := newTestChooser(t)
	c.subscribe("a", math.MaxInt32, Options{Selector: "n = 0"})
	for i := uint64(1); i <= groupCount; i++ {
		c.send(i, fmt.Sprintf("n=%d group=%d", i%2, i))
	}
	c.evaluate()
	c.deliveries()
	c.setHeld(c.consumers["a"], groupCount, nil)
	for _, e := range c.entries(true) {
		c.evict(e, true)
	}
	if c.prune(c.now, time.Minute, freeBytes); c.size() > freeBytes {
		t.Errorf("the chooser keeps %d bytes, want at most %d", c.size(), freeBytes)
	}
}
