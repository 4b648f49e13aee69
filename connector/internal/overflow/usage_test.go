package overflow

import (
	"testing"
	"testing/synctest"
)

// TestOnlyLargestUserIsRefused fills each limit while the Store can neither write nor evict.
func TestOnlyLargestUserIsRefused(t *testing.T) {
	const limit = 8 << 20
	for _, limits := range [][2]int{{1 << 30, limit}, {limit, 1 << 30}} {
		runWithStore(t, limits[0], limits[1], func(s *testStore) {
			s.diskMu.Lock()
			defer synctest.Wait() // The files must be written before their directory is removed.
			defer s.diskMu.Unlock()
			push := func(r *testSubscriber) bool {
				return r.Push(Message{Data: make([]byte, 1<<20-recordHeaderBytes)}, true)
			}
			reader := s.open("reader", "a", "ann")
			push(reader)
			for _, key := range []string{"b", "c", "d", "e", "f", "g", "h"} {
				push(s.open("idle", key, "eve"))
			}
			if !push(reader) {
				t.Error("the user who holds the least was refused")
			}
			if push(s.open("idle", "i", "eve")) {
				t.Error("the user who holds the most was not refused")
			}
			for _, user := range []string{"1", "2", "3", "4", "5", "6", "7", "8", "9"} {
				push(s.open("other", user, user))
			}
			if usedBytes, _ := s.Usage(); usedBytes > 2*limit {
				t.Errorf("%d bytes are in use, which is more than twice the limit", usedBytes)
			}
		})
	}
}
