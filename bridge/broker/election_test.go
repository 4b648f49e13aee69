package broker

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestElectionTimeLeft checks that callers keep retrying quickly if an election needs more than one round.
func TestElectionTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Conn
		if got := c.ElectionTimeLeft(); got != 0 {
			t.Errorf("before a node is lost: got %v, want 0", got)
		}
		for sinceLoss, want := range map[time.Duration]time.Duration{
			time.Second:             8100 * time.Millisecond,
			9100 * time.Millisecond: 800 * time.Millisecond,
			10 * time.Second:        8200 * time.Millisecond,
			19 * time.Second:        0,
		} {
			c.nodeLostAt.Store(new(time.Now().Add(-sinceLoss)))
			if got := c.ElectionTimeLeft(); got != want {
				t.Errorf("%v after a node was lost: got %v, want %v", sinceLoss, got, want)
			}
		}
	})
}
