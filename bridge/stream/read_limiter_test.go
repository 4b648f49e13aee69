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
// end must expire after backlogTurnTimeout.
func TestBulkReadersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, stop := make(readLimiter, 1), make(chan struct{})
		var mu sync.Mutex
		var admittedReaders []int // guarded by mu
		var endTurn func()        // guarded by mu; the function that awaitTurn returned most recently
		for i := range 4 {
			go func() {
				if endGrantedTurn := b.awaitTurn(nil, stop); endGrantedTurn != nil {
					mu.Lock()
					admittedReaders, endTurn = append(admittedReaders, i), endGrantedTurn
					mu.Unlock()
				}
			}()
			synctest.Wait()
		}
		checkAdmittedReaders := func(stepName string, want ...int) {
			t.Helper()
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(admittedReaders, want) {
				t.Errorf("%s: got turns %v, want %v", stepName, admittedReaders, want)
			}
		}
		checkAdmittedReaders("initially", 0)
		time.Sleep(5 * time.Millisecond)
		endTurn()
		checkAdmittedReaders("right after the first turn", 0)
		time.Sleep(4 * time.Millisecond)
		checkAdmittedReaders("during the delay", 0)
		time.Sleep(2 * time.Millisecond)
		checkAdmittedReaders("after the delay", 0, 1)
		time.Sleep(backlogTurnTimeout + time.Millisecond)
		checkAdmittedReaders("after a turn timed out", 0, 1, 2)
		close(stop)
		checkAdmittedReaders("after stop", 0, 1, 2)
	})
}
