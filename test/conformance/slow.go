package conformance

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// maxUnmarkedWait is the longest total time that a script may wait without being marked slow.
const maxUnmarkedWait = 500 * time.Millisecond

// checkSlowMark returns an error if the script visibly depends on real time or needs its own server, but is not marked
// slow. It cannot see other dependencies on time, such as a short expiry in a header.
func (s *Script) checkSlowMark() error {
	switch {
	case s.Slow:
		return nil
	case s.Alone:
		return errors.New("a script with its own server must be marked slow")
	case s.TotalWait > maxUnmarkedWait:
		return fmt.Errorf("a script that waits for %v (more than %v) must be marked slow", s.TotalWait, maxUnmarkedWait)
	case containsStep(s.steps, func(st step) bool { return st.maxElapsed != 0 }):
		return errors.New("a script with a time window must be marked slow")
	}
	return nil
}

// totalWait adds up the time that steps spend in wait, <none and beat, and the lower bounds of their time windows. It
// ignores malformed numbers, which fail when the step runs.
func totalWait(steps []step) time.Duration {
	var total time.Duration
	for _, st := range steps {
		switch st.verb {
		case "wait", "<none":
			d, _ := time.ParseDuration(st.words[0])
			total += d
		case "beat":
			interval, _ := time.ParseDuration(st.words[0])
			count, _ := strconv.Atoi(st.words[1])
			total += time.Duration(count) * interval
		case "repeat":
			count, _ := strconv.Atoi(st.words[0])
			total += time.Duration(count) * totalWait(st.block)
		default:
			total += st.minElapsed
		}
	}
	return total
}

// containsStep reports whether match returns true for any of steps, including those inside repeat blocks.
func containsStep(steps []step, match func(step) bool) bool {
	return slices.ContainsFunc(steps, func(st step) bool { return match(st) || containsStep(st.block, match) })
}
