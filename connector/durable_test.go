package connector_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestDeletingOwnDurableKeepsConnection checks that a client is not disconnected when it deletes its own durable
// subscription. Several clients create and delete subscriptions concurrently.
func TestDeletingOwnDurableKeepsConnection(t *testing.T) {
	t.Parallel()
	const clientCount = 11
	roundCount := tier.Pick(2, 20)
	srv := startNode(t, nil)
	var wg sync.WaitGroup
	for i := range clientCount {
		c := srv.dial()
		prefix := []string{"/topic/", "/topic-store/"}[i%2]
		wg.Go(func() {
			for round := range roundCount {
				destination := fmt.Sprintf("%sown/%d/%d", prefix, i, round)
				for _, command := range []string{"SUBSCRIBE", "UNSUBSCRIBE"} {
					f := stompclient.New(command, "id", "1", "destination", destination, "activemq.subscriptionName", fmt.Sprint(i))
					if err := c.Confirm(f, poll.Timeout); err != nil {
						t.Errorf("client %d, round %d, %s: %v", i, round, command, err)
						return
					}
				}
			}
		})
	}
	wg.Wait()
}
