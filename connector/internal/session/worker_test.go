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
	return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("(*onDemandWorker).loop("))
}

func TestWorkerHasAGoroutineOnlyWhileItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w onDemandWorker
		w.wake() // This has no effect before start.
		results := make(chan bool)
		expectGoroutines := func(when string, want int) {
			t.Helper()
			synctest.Wait()
			if got := goroutineCount(); got != want {
				t.Fatalf("%s: got %d goroutines, want %d", when, got, want)
			}
		}
		w.start(func() bool { return <-results })
		expectGoroutines("after Start", 1)
		results <- false
		expectGoroutines("at rest", 0)
		w.wake()
		expectGoroutines("after Wake", 1)
		w.wake()
		w.wake()
		expectGoroutines("after Wake during a run", 1)
		results <- false
		results <- false // The two calls during the first run share a second run.
		expectGoroutines("at rest again", 0)
		w.wake()
		results <- true
		w.wait()
		w.wake()
		expectGoroutines("after the task has finished", 0)
	})
}

func TestWakeAfterReplacesTheEarlierSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w onDemandWorker
		start, runCount := time.Now(), 0
		w.start(func() bool {
			w.wakeAfter(time.Minute)
			runCount++
			return runCount == 3
		})
		time.Sleep(time.Second)
		w.wake()
		w.wait()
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
		w.start(func() bool {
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
					w.wake()
					<-handled
				}
			})
		}
		producers.Wait()
		w.wait()
	})
}
