package broker

import "time"

// processPauseThreshold is the largest timer delay that counts as normal scheduling rather than as a process pause.
const processPauseThreshold = 500 * time.Millisecond

// PauseDetector detects that the process was paused, for example by SIGSTOP or a VM migration. Right after a pause,
// responses that arrived in time may still be unread. Callers should therefore skip their timeout checks at the first
// tick after a pause. The zero value is ready to use.
type PauseDetector struct{ lastTick time.Time }

// DetectPause reports whether the process was paused since the previous call. Call it at every tick of a ticker with
// the given interval.
func (d *PauseDetector) DetectPause(now time.Time, interval time.Duration) bool {
	paused := !d.lastTick.IsZero() && now.Sub(d.lastTick) > interval+processPauseThreshold
	d.lastTick = now
	return paused
}

// WasPaused reports whether a timer that was due at the given time is so late that the process must have been paused.
func WasPaused(due time.Time) bool { return time.Since(due) > processPauseThreshold }
