// Package poll waits for conditions in tests.
package poll

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"
)

const interval = 5 * time.Millisecond

// Timeout is how long a test waits for something that must happen. Only a failing test waits that long. A package that
// needs more time sets Timeout in TestMain.
//
// JetStream redelivers an unacked queue message after 30 s. Timeout is shorter, so that such a redelivery cannot hide a
// lost message.
var Timeout = 20 * time.Second

// Wait calls condition until it returns nil. After Timeout it gives up and returns the last error.
func Wait(condition func() error) error { return wait(Timeout, condition) }

func wait(timeout time.Duration, condition func() error) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for deadline := time.Now().Add(timeout); ; <-tick.C {
		err := condition()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out after %v: %w", timeout, err)
		}
	}
}

// Until is like Wait, but fails the test on a timeout.
func Until(tb testing.TB, condition func() error) {
	tb.Helper()
	if err := Wait(condition); err != nil {
		tb.Fatal(err)
	}
}

// UntilCleanedUp is like Until, for a background cleanup that natstomp postpones by up to maxDelay on a busy machine.
// Do not use it to wait for a delivery; see Timeout.
func UntilCleanedUp(tb testing.TB, maxDelay time.Duration, condition func() error) {
	tb.Helper()
	if err := wait(maxDelay+Timeout, condition); err != nil {
		tb.Fatal(err)
	}
}

// True waits until condition returns true. The description appears in the failure message.
func True(tb testing.TB, description string, condition func() bool) {
	tb.Helper()
	Until(tb, func() error {
		if !condition() {
			return errors.New(description)
		}
		return nil
	})
}

// Equal waits until getValues returns two deeply equal values. The description appears in the failure message.
func Equal(tb testing.TB, description string, getValues func() (got, want any)) {
	tb.Helper()
	Until(tb, func() error {
		if got, want := getValues(); !reflect.DeepEqual(got, want) {
			return fmt.Errorf("%s: got %v, want %v", description, got, want)
		}
		return nil
	})
}
