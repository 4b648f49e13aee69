package session

import "testing"

func checkCount(t *testing.T, got, want int) {
	t.Helper()
	if got != want {
		t.Errorf("got %d, want %d", got, want)
	}
}

func TestFailuresOfAllUsersAddUp(t *testing.T) {
	t.Parallel()
	var c failureCounter[int]
	checkCount(t, c.Get(1), 0)
	checkCount(t, c.Increment(1, "alice"), 1)
	checkCount(t, c.Increment(1, "bob"), 2)
	checkCount(t, c.Get(1), 2)
	c.Forget(1)
	checkCount(t, c.Get(1), 0)
	if !c.IsEmpty() || len(c.usersByName) != 0 || len(c.bySize) != 0 {
		t.Errorf("an empty counter has %d entries and %d and %d users", len(c.entries), len(c.usersByName), len(c.bySize))
	}
}

func TestFullCounterDropsOldestCountOfLargestUser(t *testing.T) {
	t.Parallel()
	var c failureCounter[int]
	c.Increment(-1, "alice")
	for key := range maxFailureCounts + 100 {
		c.Increment(key, "eve")
		if key == maxFailureCounts/2 {
			c.Increment(0, "eve")
		}
	}
	c.Increment(-2, "alice")
	for key, want := range map[int]int{-2: 1, -1: 1, 0: 2, 1: 0, maxFailureCounts: 1} {
		checkCount(t, c.Get(key), want)
	}
	checkCount(t, len(c.entries), maxFailureCounts)
}
