package stream

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestBulkReadersTakeTurns checks that readers of a backlog are admitted one at a time, in the order in which they
// asked. Each reader's turn must be followed by a pause that is as long as the turn. A turn that the reader does not
// end must expire after turnTimeout.
func TestBulkReadersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, stop := make(bulkLimiter, 1), make(chan struct{})
		var mu sync.Mutex
		var turnOrder []int // guarded by mu
		var endTurn func()  // guarded by mu; the function that AwaitTurn returned most recently
		for i := range 4 {
			go func() {
				if turn := b.AwaitTurn(stop); turn != nil {
					mu.Lock()
					turnOrder, endTurn = append(turnOrder, i), turn
					mu.Unlock()
				}
			}()
			synctest.Wait()
		}
		checkTurnOrder := func(stage string, want ...int) {
			t.Helper()
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(turnOrder, want) {
				t.Errorf("%s: got turns %v, want %v", stage, turnOrder, want)
			}
		}
		checkTurnOrder("initially", 0)
		time.Sleep(5 * time.Millisecond)
		endTurn()
		checkTurnOrder("right after the first turn", 0)
		time.Sleep(4 * time.Millisecond)
		checkTurnOrder("during the delay", 0)
		time.Sleep(2 * time.Millisecond)
		checkTurnOrder("after the delay", 0, 1)
		time.Sleep(turnTimeout + time.Millisecond)
		checkTurnOrder("after a turn timed out", 0, 1, 2)
		close(stop)
		checkTurnOrder("after stop", 0, 1, 2)
	})
}
