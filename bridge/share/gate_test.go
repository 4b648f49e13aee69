package share_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/natstomp/natstomp/bridge/share"
)

func TestLimit(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		owner    string
		total    int
		fraction float64
		want     int
	}{
		{"eve", 1_000, 0.9, 900},
		{"eve", 100, 0.29, 29},
		{"eve", 2, 0.9, 1},
		{"eve", 10, 0.001, 1},
		{"eve", 10, 1, 0},
		{"eve", 0, 0.9, 0},
		{"", 10, 0.9, 0},
	} {
		if got := share.Limit(tt.owner, tt.total, tt.fraction); got != tt.want {
			t.Errorf("Limit(%q, %d, %v) = %d, want %d", tt.owner, tt.total, tt.fraction, got, tt.want)
		}
	}
}

// quota returns a share of 10 in an empty set.
func quota(owner string) share.Quota {
	return share.Quota{Owner: owner, Limit: 10, Count: func(context.Context) (int, error) { return 0, nil }}
}

// TestGateBatchesCalls checks that a slow creation delays only its owner, and that the calls that waited for it then
// run in parallel under one lock.
func TestGateBatchesCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		locks, started, proceed := make(chan string, 10), make(chan string, 10), make(chan struct{})
		gate := share.Gate{Lock: func(_ context.Context, key string) (func(), error) {
			locks <- key
			return func() {}, nil
		}}
		create := func(owner, name string) {
			go func() {
				if err := gate.Create(t.Context(), quota(owner), name, func() error { started <- name; <-proceed; return nil }); err != nil {
					t.Error(err)
				}
			}()
			synctest.Wait()
		}
		create("eve", "first")
		create("eve", "second")
		create("eve", "third")
		if err := gate.Create(t.Context(), quota("alice"), "other", func() error { return nil }); err != nil || len(started) != 1 {
			t.Errorf("got %v and %d running calls, want nil and 1", err, len(started))
		}
		proceed <- struct{}{}
		synctest.Wait()
		if len(started) != 3 || len(locks) != 3 {
			t.Errorf("got %d started calls and %d locks, want 3 and 3", len(started), len(locks))
		}
		close(proceed)
	})
}

func TestGateFailsWithoutLock(t *testing.T) {
	t.Parallel()
	want := errors.New("no lock")
	gate := share.Gate{Lock: func(context.Context, string) (func(), error) { return nil, want }}
	for range 2 { // The failed batch must not block the next one.
		if err := gate.Create(t.Context(), quota("eve"), "q", func() error { return nil }); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
