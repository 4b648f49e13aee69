package share

import "errors"

var (
	// ErrQueues means that the owner already has its share of the queues or of the dead-letter queues.
	ErrQueues = errors.New("the user has reached its share of the queues")
	// ErrDurables means that the owner already has its share of the durable subscriptions of a stream.
	ErrDurables = errors.New("the user has reached its share of the durable subscriptions")
)

// Limit returns how many of total queues or durable subscriptions the owner may have: the given fraction, rounded down,
// but at least 1. It returns 0 if no share applies, because owner is empty, total is 0 (no limit), or fraction is not
// strictly between 0 and 1.
func Limit(owner string, total int, fraction float64) int {
	if owner == "" || total == 0 || fraction <= 0 || fraction >= 1 {
		return 0
	}
	const roundingError = 1e-6 // For example, 100 * 0.29 is slightly less than 29 in floating point.
	return max(int(float64(total)*fraction+roundingError), 1)
}
