package session

import "testing"

func keyOf(n int) messageKey { return messageKey{storedAt: int64(n)} }

func checkCount(t *testing.T, got, want int) {
	t.Helper()
	if got != want {
		t.Errorf("got %d, want %d", got, want)
	}
}

func TestFailuresOfAllUsersAddUp(t *testing.T) {
	t.Parallel()
	var c failureCounter
	checkCount(t, c.get(keyOf(1)), 0)
	checkCount(t, c.increment(keyOf(1), "alice"), 1)
	checkCount(t, c.increment(keyOf(1), "bob"), 2)
	checkCount(t, c.get(keyOf(1)), 2)
	c.forget(keyOf(1))
	checkCount(t, c.get(keyOf(1)), 0)
	if !c.isEmpty() || len(c.usersByName) != 0 || len(c.bySize) != 0 {
		t.Errorf("an empty counter has %d entries and %d and %d users", len(c.entries), len(c.usersByName), len(c.bySize))
	}
}

func TestFullCounterDropsOldestCountOfLargestUser(t *testing.T) {
	t.Parallel()
	var c failureCounter
	c.increment(keyOf(-1), "alice")
	for n := range maxFailureCounts + 100 {
		c.increment(keyOf(n), "eve")
		if n == maxFailureCounts/2 {
			c.increment(keyOf(0), "eve")
		}
	}
	c.increment(keyOf(-2), "alice")
	for n, want := range map[int]int{-2: 1, -1: 1, 0: 2, 1: 0, maxFailureCounts: 1} {
		checkCount(t, c.get(keyOf(n)), want)
	}
	checkCount(t, len(c.entries), maxFailureCounts)
}
