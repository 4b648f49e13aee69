package overflow

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// testStore is a running Store on the fake clock.
type testStore struct {
	*Store
	t       *testing.T
	dir     string
	evicted []string
}

func runWithStore(t *testing.T, maxBytes, maxUnwrittenBytes int, test func(s *testStore)) {
	synctest.Test(t, func(t *testing.T) {
		s := &testStore{t: t, dir: filepath.Join(t.TempDir(), "overflow"), Store: New(Config{
			MaxBytes: maxBytes, MaxUnwrittenBytes: maxUnwrittenBytes, Logger: slog.New(slog.DiscardHandler),
			FreeDiskBytes: func() int64 { return math.MaxInt64 },
		})}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.Run(ctx, s.dir)
		synctest.Wait()
		test(s)
	})
}

type testSubscriber struct {
	*Queue
	store      *testStore
	name       string
	stalledFor time.Duration
}

func (r *testSubscriber) StalledFor() time.Duration { return r.stalledFor }

func (r *testSubscriber) Evict() {
	r.store.evicted = append(r.store.evicted, r.name)
	r.Close()
}

func (s *testStore) open(name, logKey, user string) *testSubscriber {
	r := &testSubscriber{store: s, name: name}
	r.Queue = s.Open(logKey, user, r)
	return r
}

// push adds count records of 1 MiB to all subscribers.
func (s *testStore) push(count int, subscribers ...*testSubscriber) {
	s.t.Helper()
	for range count {
		message := make([]byte, 1<<20-recordHeaderBytes)
		for _, r := range subscribers {
			if !r.Push(Message{Data: message}, true) {
				s.t.Fatalf("no room for %s", r.name)
			}
		}
		synctest.Wait()
	}
}

func (r *testSubscriber) popAll() (all [][]byte) {
	for r.size > 0 {
		messages, err := r.Pop(math.MaxInt)
		if err != nil {
			r.store.t.Fatal(err)
		}
		for _, m := range messages {
			all = append(all, m.Data)
		}
	}
	return all
}

func TestEvictionOrder(t *testing.T) {
	runWithStore(t, 16<<20, 64<<20, func(s *testStore) {
		idle := s.open("idle", "a", "ann")
		idle.stalledFor = idleTimeout
		s.push(1, idle)
		// These have the most bytes together, but share them.
		s.push(3, s.open("browser", "b", "web"), s.open("browser", "b", "web"), s.open("browser", "b", "web"))
		s.push(4, s.open("longest", "c", "bob"))
		s.push(3, s.open("longest of eve", "d", "eve"))
		s.push(2, s.open("shortest of eve", "e", "eve"))
		time.Sleep(checkInterval)
		s.push(2, s.open("new", "f", "fay"))
		s.push(3, s.open("new", "g", "gus"))
		s.push(1, s.open("new", "h", "hal"))
		if want := []string{"idle", "longest of eve", "longest"}; !slices.Equal(s.evicted, want) {
			t.Errorf("evicted %q, want %q", s.evicted, want)
		}
	})
}

func TestEqualMessagesAreNotMerged(t *testing.T) {
	for _, isShared := range []bool{false, true} {
		runWithStore(t, 1<<30, 64<<20, func(s *testStore) {
			first, second, message := s.open("first", "a", ""), s.open("second", "a", ""), make([]byte, 100_000)
			for range 30 {
				s.diskMu.Lock() // A message in a file is not compared.
				first.Push(Message{Data: message}, isShared)
				second.Push(Message{Data: message}, isShared)
				s.diskMu.Unlock()
				synctest.Wait()
			}
			if usedBytes, _ := s.Usage(); usedBytes != first.size {
				t.Errorf("%d bytes are in use for two queues of %d", usedBytes, first.size)
			}
			if a, b := len(first.popAll()), len(second.popAll()); a != 30 || b != 30 {
				t.Errorf("got %d and %d messages, want 30 each", a, b)
			}
		})
	}
}

func TestInterleavedQueuesHaveFewRanges(t *testing.T) {
	runWithStore(t, 1<<30, 64<<20, func(s *testStore) {
		subscribers, want := []*testSubscriber{s.open("even", "a", ""), s.open("odd", "a", "")}, [2][][]byte{}
		for i := range 3 * maxSharedRanges {
			want[i%2] = append(want[i%2], fmt.Append(nil, i))
			subscribers[i%2].Push(Message{Data: fmt.Append(nil, i)}, false)
		}
		for i, r := range subscribers {
			if len(r.ranges) > maxSharedRanges+1 || !slices.EqualFunc(r.popAll(), want[i], bytes.Equal) {
				t.Errorf("%s has too many ranges, or the wrong messages", r.name)
			}
		}
	})
}

func TestFailingDiskBoundsMemoryAndIsRetried(t *testing.T) {
	runWithStore(t, 1<<30, 4<<20, func(s *testStore) {
		if err := os.WriteFile(s.dir, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		r := s.open("r", "a", "")
		s.push(4, r)
		if r.Push(Message{Data: []byte("x")}, false) || s.HasAmpleRoom(0) {
			t.Error("the Store has room beyond MaxUnwrittenBytes")
		}
		if err := os.Remove(s.dir); err != nil {
			t.Fatal(err)
		}
		time.Sleep(checkInterval)
		synctest.Wait()
		s.push(6, r)
		if got := len(r.popAll()); got != 10 || !s.HasAmpleRoom(0) {
			t.Errorf("got %d messages, want 10 and a working disk", got)
		}
	})
}
