package conformance

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// maxFastScriptWait is the longest total time that a script without the "slow" setting may wait.
const maxFastScriptWait = 500 * time.Millisecond

// checkSlowSetting returns an error if the script should be marked "slow" but is not. A script must be marked if it
// needs its own server, has time bounds, or waits for longer than maxFastScriptWait. Other dependencies on real time,
// such as a short expiry in a header, are not detected.
func (s *Script) checkSlowSetting() error {
	switch {
	case s.IsSlow:
		return nil
	case s.NeedsOwnServer:
		return errors.New("a script with its own server must be marked slow")
	case s.TotalWait > maxFastScriptWait:
		return fmt.Errorf("a script that waits for %v (more than %v) must be marked slow", s.TotalWait, maxFastScriptWait)
	case containsStep(s.steps, func(st scriptStep) bool { return st.maxElapsed != 0 }):
		return errors.New("a script with a time window must be marked slow")
	}
	return nil
}

// totalWait returns the minimum time that the steps spend waiting. It adds up the durations of the "wait", "<none" and
// "beat" steps, and the lower time bounds of all other steps. Malformed numbers are ignored here; they cause an error
// when the step runs.
func totalWait(steps []scriptStep) time.Duration {
	var total time.Duration
	for _, st := range steps {
		switch st.verb {
		case "wait", "<none":
			d, _ := time.ParseDuration(st.argWords[0])
			total += d
		case "beat":
			interval, _ := time.ParseDuration(st.argWords[0])
			count, _ := strconv.Atoi(st.argWords[1])
			total += time.Duration(count) * interval
		case "repeat":
			count, _ := strconv.Atoi(st.argWords[0])
			total += time.Duration(count) * totalWait(st.repeatedSteps)
		default:
			total += st.minElapsed
		}
	}
	return total
}

// containsStep reports whether match returns true for any of steps, including those inside repeat blocks.
func containsStep(steps []scriptStep, match func(scriptStep) bool) bool {
	return slices.ContainsFunc(steps, func(st scriptStep) bool { return match(st) || containsStep(st.repeatedSteps, match) })
}
