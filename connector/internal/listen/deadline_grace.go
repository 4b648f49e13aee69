package listen

import "time"

// minGrace is the shortest extension that a peer gets after its deadline.
const minGrace = 50 * time.Millisecond

// DeadlineGrace extends a peer's deadline to make up for a process pause (SIGSTOP, VM migration). After a pause, the
// peer's data may already be in the socket or about to be retransmitted, so the expired deadline is not the peer's
// doing. Use a new zero value for each wait.
type DeadlineGrace struct{ granted bool }

// Extension returns how much longer to wait after deadline has expired: the time by which this process overslept the
// deadline, and at least minGrace. It returns 0 if the peer already had an extension and the process woke up on time,
// or if deadline is zero, which means that the caller did not set the deadline that expired.
func (g *DeadlineGrace) Extension(deadline time.Time) time.Duration {
	if deadline.IsZero() {
		return 0
	}
	missed := time.Since(deadline)
	if missed < minGrace {
		if g.granted {
			return 0
		}
		missed = minGrace
	}
	g.granted = true
	return missed
}
