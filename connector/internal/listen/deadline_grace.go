package listen

import "time"

// minGrace is the shortest extension that DeadlineGrace gives a peer whose deadline has expired.
const minGrace = 50 * time.Millisecond

// DeadlineGrace extends a peer's deadline to make up for a pause of this process (SIGSTOP, VM migration). After a
// pause, the peer's data may already be in the socket or about to be retransmitted, so an expired deadline does not
// prove that the peer is slow. Use a new zero value for each wait.
type DeadlineGrace struct{ wasExtended bool }

// Extension returns how much longer to wait after deadline has expired. The extension is the time that has passed since
// the deadline, and at least minGrace.
//
// Extension returns 0 if the peer already had an extension and less than minGrace has passed. It also returns 0 for a
// zero deadline, which means that the caller did not set the deadline that expired.
func (g *DeadlineGrace) Extension(deadline time.Time) time.Duration {
	if deadline.IsZero() {
		return 0
	}
	timePastDeadline := time.Since(deadline)
	if timePastDeadline < minGrace {
		if g.wasExtended {
			return 0
		}
		timePastDeadline = minGrace
	}
	g.wasExtended = true
	return timePastDeadline
}
