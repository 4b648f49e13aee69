package broker_test

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
)

// TestFlushWaitsForPermissionErrors checks that CheckDenied knows of a denied publish when the following flush
// completes, although nats.go reports the error on another goroutine.
func TestFlushWaitsForPermissionErrors(t *testing.T) {
	t.Parallel()
	_, address := startNATS(t, `authorization { users: [{user: u, password: p, permissions: {publish: {deny: "secret.>"}}}] }`)
	b, err := connectExternal(t, func(c *broker.Config) { c.URL, c.User, c.Password = address, "u", "p" })
	if err != nil {
		t.Fatal(err)
	}
	for i := range 200 {
		startedAt, deniedSubject := time.Now(), "secret."+strconv.Itoa(i)
		for _, subject := range []string{"open." + strconv.Itoa(i), deniedSubject} {
			if err := b.DataConn.Publish(subject, nil); err != nil {
				t.Fatal(err)
			}
		}
		results := make(chan error, 2)
		b.DataConn.FlushAsync(func(err error) {
			results <- errors.Join(err, b.DataConn.CheckDenied(true, "open."+strconv.Itoa(i), startedAt))
			results <- b.DataConn.CheckDenied(true, deniedSubject, startedAt)
		})
		if err := <-results; err != nil {
			t.Fatalf("a permitted subject: %v", err)
		}
		if err := <-results; !errors.Is(err, broker.ErrDenied) {
			t.Fatalf("%s: got %v, want %v", deniedSubject, err, broker.ErrDenied)
		}
	}
	if err := b.ControlConn.CheckDenied(true, "secret.1", time.Time{}); err != nil {
		t.Errorf("on a connection that did not publish it: %v", err)
	}
}
