package session

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// The states of an onDemandWorker. Only the change from asleep starts a goroutine. An onDemandWorker that has not been
// started, or has finished, is never asleep.
const (
	running = iota
	woken   // the task must run once more
	asleep
)

// onDemandWorker runs a task after each call of wake, never concurrently with itself. It replaces a goroutine that
// loops over a wake-up channel. The zero value ignores wake until start is called.
type onDemandWorker struct {
	state    atomic.Int32
	isUrgent atomic.Bool // the next run must not wait for more work
	finished sync.WaitGroup
	task     func() (isFinished bool)
	loopFunc func()      // w.loop, stored so that a go statement does not allocate
	timer    *time.Timer // see wakeAfter; only the worker's goroutine uses it
}

// start runs task for the first time, on a new goroutine. After task has returned true, it never runs again. start must
// be called only once.
func (w *onDemandWorker) start(task func() (isFinished bool)) {
	w.task, w.loopFunc = task, w.loop
	w.finished.Add(1)
	go w.loopFunc()
}

// wake makes the task run again, beginning after this call. Several calls may share one run. wake does not block, and
// any goroutine may call it.
func (w *onDemandWorker) wake() {
	if w.state.Swap(woken) == asleep {
		go w.loopFunc()
	}
}

// wakeAfter schedules a call of wake, in place of the one that was scheduled before. Only the task may call it.
func (w *onDemandWorker) wakeAfter(delay time.Duration) {
	if w.timer == nil {
		w.timer = time.AfterFunc(delay, w.wake)
		return
	}
	w.timer.Reset(delay)
}

// wait blocks until the task has returned true. It returns at once if start has not been called.
func (w *onDemandWorker) wait() { w.finished.Wait() }

func (w *onDemandWorker) loop() {
	for {
		// Yield so that other goroutines can add more work. One run then handles all of it.
		if !w.isUrgent.Swap(false) {
			runtime.Gosched()
		}
		w.state.Swap(running) // Unlike Store, Swap also orders the task after the calls of wake that it replaces.
		if w.task() {
			break
		}
		if w.state.CompareAndSwap(running, asleep) {
			return
		}
	}
	if w.timer != nil {
		w.timer.Stop()
	}
	w.finished.Done()
}
