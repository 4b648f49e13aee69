package fsync

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestDeferredSync checks what ends the wait of a caller of NotifyEventually.
func TestDeferredSync(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name          string
		before, after func(*Syncer) // called before and after NotifyEventually; may be nil
		wantDelay     time.Duration
	}{
		{"nothing", nil, nil, maxDeferral},
		{"a later deferral", nil, func(s *Syncer) {
			time.Sleep(maxDeferral / 2)
			s.NotifyEventually("Q", s.NewTicket(), func(error) {})
		}, maxDeferral},
		{"a sync of another stream", nil, func(s *Syncer) { _ = s.waitForSync("other") }, 0},
		{"Hurry", nil, (*Syncer).Hurry, 0},
		{"Hurry before the PubAck", (*Syncer).Hurry, nil, 0},
		{"Stop", nil, func(s *Syncer) { _ = s.Stop() }, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				s := startSyncer(t.TempDir(), expectNoMorePubAcks, func(string) (StreamKind, error) { return NoStream, nil })
				if tt.name != "Stop" {
					defer s.Stop()
				}
				time.Sleep(maxDeferral / 4)
				start, ticket, delay := time.Now(), s.NewTicket(), make(chan time.Duration, 1)
				if tt.before != nil {
					tt.before(s)
				}
				s.NotifyEventually("Q", ticket, func(error) { delay <- time.Since(start) })
				if tt.after != nil {
					tt.after(s)
				}
				if got := <-delay; got != tt.wantDelay {
					t.Errorf("the sync was put off for %v, want %v", got, tt.wantDelay)
				}
			})
		})
	}
}
