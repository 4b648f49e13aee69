package main

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"
)

// TestInTurns checks that the brokers alternate, and that the results omit the warm-up and unsupported workloads.
func TestInTurns(t *testing.T) {
	original := waitUntilIdle
	t.Cleanup(func() { waitUntilIdle = original })
	waitUntilIdle = func(context.Context) error { return nil }
	runNumber := 0
	got, err := inTurns(func(_ context.Context, b runningBroker, _ time.Duration) (int, error) {
		if b.name == "unsupported" {
			return 0, errors.ErrUnsupported
		}
		runNumber++
		return runNumber, nil
	})(t.Context(), []runningBroker{{name: "a"}, {name: "unsupported"}, {name: "b"}})
	if want := map[string][]int{"a": {3, 5, 7}, "b": {4, 6, 8}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
}
