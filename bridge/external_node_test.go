package bridge_test

import (
	"context"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// expectStoredInOrder checks that the stream holds exactly the numbers 0 to count-1, in order.
func expectStoredInOrder(node *bridgetest.ExternalNode, stream string, count int) {
	node.T.Helper()
	got := node.StoredBodies(stream)
	if len(got) != count {
		node.T.Errorf("%d messages stored, want %d", len(got), count)
	}
	for i, body := range got {
		if body != strconv.Itoa(i) {
			node.T.Fatalf("message %d is %s", i, body)
		}
	}
}

// TestRetryAfterLateReconnectNotification covers a call that starts after a reconnect, but before its notification.
func TestRetryAfterLateReconnectNotification(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	attemptCount := 0
	err := node.Streams.Retry(func(ctx context.Context) error {
		attemptCount++
		if attemptCount > 1 {
			return nil
		}
		node.Streams.NotifyReconnect(true)
		<-ctx.Done()
		return ctx.Err()
	})
	if err != nil || attemptCount != 2 {
		t.Errorf("got error %v after %d attempts, want success after 2", err, attemptCount)
	}
}
