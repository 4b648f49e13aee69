package session

import (
	"bytes"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// goroutineCount returns the number of goroutines that belong to any onDemandWorker. Its callers must not run in
// parallel.
func goroutineCount() int {
	stacks := make([]byte, 1<<20)
	return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("(*Worker).loop("))
}

func TestWorkerHasAGoroutineOnlyWhileItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w onDemandWorker
		w.Wake() // This has no effect before Start.
		results := make(chan bool)
		expectGoroutines := func(when string, want int) {
			t.Helper()
			synctest.Wait()
			if got := goroutineCount(); got != want {
				t.Fatalf("%s: got %d goroutines, want %d", when, got, want)
			}
		}
		w.Start(func() bool { return <-results })
		expectGoroutines("after Start", 1)
		results <- false
		expectGoroutines("at rest", 0)
		w.Wake()
		expectGoroutines("after Wake", 1)
		w.Wake()
		w.Wake()
		expectGoroutines("after Wake during a run", 1)
		results <- false
		results <- false // The two calls during the first run share a second run.
		expectGoroutines("at rest again", 0)
		w.Wake()
		results <- true
		w.Wait()
		w.Wake()
		expectGoroutines("after the task has finished", 0)
	})
}

func TestWakeAfterReplacesTheEarlierSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w onDemandWorker
		start, runCount := time.Now(), 0
		w.Start(func() bool {
			w.WakeAfter(time.Minute)
			runCount++
			return runCount == 3
		})
		time.Sleep(time.Second)
		w.Wake()
		w.Wait()
		if got, want := time.Since(start), time.Minute+time.Second; got != want {
			t.Errorf("the third run came after %v, want %v", got, want)
		}
	})
}

// TestNoWakeUpIsLost lets each producer wait until the task has seen its item. A lost wake-up is a deadlock, which
// synctest reports.
func TestNoWakeUpIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const producerCount, itemsEach = 3, 10_000
		var w onDemandWorker
		var isRunning atomic.Bool
		items, handledCount := make(chan chan struct{}, producerCount), 0
		w.Start(func() bool {
			if isRunning.Swap(true) {
				t.Error("the task runs twice at once")
			}
			defer isRunning.Store(false)
			for ; len(items) > 0; handledCount++ {
				close(<-items)
			}
			return handledCount == producerCount*itemsEach
		})
		var producers sync.WaitGroup
		for range producerCount {
			producers.Go(func() {
				for range itemsEach {
					handled := make(chan struct{})
					items <- handled
					w.Wake()
					<-handled
				}
			})
		}
		producers.Wait()
		w.Wait()
	})
}
