package listen

import "time"

// minDeadlineExtension is the shortest extension that DeadlineGrace gives a peer whose deadline has expired.
const minDeadlineExtension = 50 * time.Millisecond

// DeadlineGrace extends an expired I/O deadline, in case this process was paused (by SIGSTOP or a VM migration, for
// example). During a pause, a deadline can expire although the peer is not slow. The peer's data may already be in the
// socket, or may be about to be retransmitted. Use a new zero DeadlineGrace for each wait.
type DeadlineGrace struct{ wasExtended bool }

// Extension returns how much longer to wait after deadline has expired, or 0 if the caller should give up.
//
// The time that has passed since the deadline is an estimate of how long the process was paused. If it is at least
// minDeadlineExtension, Extension returns that time. If it is shorter, Extension returns minDeadlineExtension on the
// first call and 0 on later calls.
//
// A zero deadline means that the expired deadline was not set by the caller. Extension returns 0 for it.
func (g *DeadlineGrace) Extension(deadline time.Time) time.Duration {
	if deadline.IsZero() {
		return 0
	}
	timePastDeadline := time.Since(deadline)
	if timePastDeadline < minDeadlineExtension {
		if g.wasExtended {
			return 0
		}
		timePastDeadline = minDeadlineExtension
	}
	g.wasExtended = true
	return timePastDeadline
}
