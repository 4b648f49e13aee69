package listen

import "time"

// moment is how long a peer is waited for once more in any case.
const moment = 50 * time.Millisecond

// Overtime is for a peer whose deadline has passed. The process may have stood still, stopped by a signal or moved with its
// machine: then what the peer did meanwhile is in the socket, or is sent again soon. The zero value is for one wait.
type Overtime struct{ given bool }

// After returns for how long the peer is to be waited for once more after a deadline: as long as the process has missed of the
// time, and at least for a look at the socket. 0: it has had that, and nothing came; or the deadline is somebody else's.
func (o *Overtime) After(deadline time.Time) time.Duration {
	if deadline.IsZero() {
		return 0
	}
	missed := time.Since(deadline)
	if missed < moment {
		if o.given {
			return 0
		}
		missed = moment
	}
	o.given = true
	return missed
}
