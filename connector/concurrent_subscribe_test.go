package connector_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// TestConcurrentSubscribersSeeOwnMessages has several clients subscribe to a new topic at the same time and immediately
// send a message to it. It checks that each client receives its own message. The clients share one NATS subscription,
// so the server must wait for that subscription to exist before it publishes any of the messages.
func TestConcurrentSubscribersSeeOwnMessages(t *testing.T) {
	t.Parallel()
	const roundCount = 100
	srv := startNode(t, nil)
	clients := []*client{srv.dial(), srv.dial(), srv.dial()}
	for round := range roundCount {
		topic, id := fmt.Sprint("/topic/own/", round), fmt.Sprint(round)
		var wg sync.WaitGroup
		for i, c := range clients {
			wg.Go(func() {
				ownBody := fmt.Sprint(round, " of ", i)
				encodedFrames := stompclient.New("SUBSCRIBE", "id", id, "destination", topic).Encode("1.2")
				encodedFrames = append(encodedFrames, stompclient.New("SEND", "destination", topic).WithBody([]byte(ownBody)).Encode("1.2")...)
				if err := c.Write(encodedFrames); err != nil {
					t.Errorf("client %d: %v", i, err)
					return
				}
				for {
					f, err := c.Read(poll.Timeout)
					if err != nil {
						t.Errorf("client %d, round %d: its own message did not arrive: %v", i, round, err)
						return
					}
					if string(f.Body) == ownBody {
						return
					}
				}
			})
		}
		wg.Wait()
		if t.Failed() {
			return
		}
		for _, c := range clients {
			c.SendCommand("UNSUBSCRIBE", "id", id)
		}
	}
}
