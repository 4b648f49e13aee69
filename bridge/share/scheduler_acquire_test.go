package share

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
)

func TestAccountsTakeTurnsAtSemaphore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScheduler(1<<20, slog.New(slog.DiscardHandler))
		semaphore, admitted := make(chan struct{}), make(chan string)
		for _, user := range []string{"eve", "eve", "eve", "ann"} {
			go func() {
				s.Open(user).Acquire(semaphore, nil)
				admitted <- user
			}()
			synctest.Wait()
		}
		var got []string
		for range 4 {
			<-semaphore
			got = append(got, <-admitted)
		}
		if want := []string{"eve", "ann", "eve", "eve"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
