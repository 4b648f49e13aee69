package interop_test

import (
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
)

// A scenarioSession is a running scenario together with the events that it has reported.
type scenarioSession struct {
	label     string
	startTime time.Time
	kill      func()      // Stops the client immediately, without sending DISCONNECT.
	process   *os.Process // Nil unless the client runs in a child process.

	mu         sync.Mutex
	events     eventList     // Guarded by mu.
	eventAdded chan struct{} // Closed and replaced whenever an event is added. Guarded by mu.
	err        error         // The scenario's result. Valid once done is closed.

	done chan struct{}
}

func newScenarioSession(t *testing.T, label string, kill func()) *scenarioSession {
	s := &scenarioSession{
		label: label, startTime: time.Now(), kill: kill,
		eventAdded: make(chan struct{}), done: make(chan struct{}),
	}
	t.Cleanup(func() {
		s.kill()
		<-s.done
	})
	return s
}

// elapsedMS returns the milliseconds since the session started. Only go-stomp scenarios timestamp their events with
// this clock; the other clients measure time themselves.
func (s *scenarioSession) elapsedMS() float64 {
	return float64(time.Since(s.startTime).Microseconds()) / 1000
}

// add records an event.
func (s *scenarioSession) add(e scenarioEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, e)
	close(s.eventAdded)
	s.eventAdded = make(chan struct{})
}

// markDone records the scenario's result and wakes the goroutines that wait for it.
func (s *scenarioSession) markDone(err error) {
	s.err = err
	close(s.done)
}

// copyEvents returns a copy of the events reported so far.
func (s *scenarioSession) copyEvents() eventList {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.events)
}

// waitForEvents waits until at least count events of the given kind have been reported and returns them. It fails the
// test on a timeout or if the scenario exits first.
func (s *scenarioSession) waitForEvents(t *testing.T, kind string, count int) eventList {
	t.Helper()
	timeout := time.NewTimer(poll.Timeout)
	defer timeout.Stop()
	for {
		s.mu.Lock()
		matchingEvents, eventAdded := s.events.filter(kind, ""), s.eventAdded
		s.mu.Unlock()
		if len(matchingEvents) >= count {
			return matchingEvents
		}
		select {
		case <-eventAdded:
		case <-s.done:
			t.Fatalf("%s ended (%v) with %d of %d events %s; all:\n%s", s.label, s.err, len(matchingEvents), count, kind, s.copyEvents())
		case <-timeout.C:
			t.Fatalf("%s: %d of %d events %s after %v; all:\n%s", s.label, len(matchingEvents), count, kind, poll.Timeout, s.copyEvents())
		}
	}
}

// waitUntilFinished waits for the scenario to finish and returns all its events. It fails the test if the scenario
// fails or times out.
func (s *scenarioSession) waitUntilFinished(t *testing.T) eventList {
	t.Helper()
	timeout := time.NewTimer(2 * poll.Timeout)
	defer timeout.Stop()
	select {
	case <-s.done:
	case <-timeout.C:
		t.Fatalf("%s: not done after %v; so far:\n%s", s.label, 2*poll.Timeout, s.copyEvents())
	}
	if s.err != nil {
		t.Fatalf("%s: %v; seen:\n%s", s.label, s.err, s.copyEvents())
	}
	return s.copyEvents()
}
