package connector_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

// TestEveryKindOfSubscriptionAcceptsEveryAck acks and nacks a message of each kind of subscription, inside and outside
// a transaction. It then describes and closes the subscription.
func TestEveryKindOfSubscriptionAcceptsEveryAck(t *testing.T) {
	t.Parallel()
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.RPC.StompResponders = true
		cfg.Hooks.Settled = func(*connector.Session, connector.ConnectionSubscription, string, bool) {}
		cfg.Hooks.Unsubscribed = func(*connector.Session, connector.ConnectionSubscription) {}
		cfg.Hooks.Dropped = func(*connector.Session, connector.ConnectionSubscription, int) {}
	})
	// In these texts, % stands for a number that is different for each connection.
	kinds := []struct{ name, destination, headers string }{
		{"topic", "/topic/live%", ""},
		{"user", "/user/queue/u%", ""},
		{"responder", "/command/c%", ""},
		{"reply", "/temp-queue/t%", ""},
		{"replay", "/topic-store/replay%", "x-start first"},
		{"browser", "/queue/browsed%", "browser true"},
		{"queue", "/queue/q%", ""},
		{"durable", "/topic-store/durable%", "x-start first durable-subscription-name d%"},
	}
	// In each sequence of frames, @ stands for the ack header of the message.
	sequences := [][]string{
		{"ACK id @"},
		{"ACK id @ receipt ack"},
		{"NACK id @ x-delay 0"},
		{"NACK id @ requeue false receipt nack"},
		{"BEGIN transaction t", "ACK id @ transaction t", "ABORT transaction t"},
		{"BEGIN transaction t", "ACK id @ transaction t", "COMMIT transaction t"},
		{"BEGIN transaction t", "NACK id @ x-delay 0 transaction t", "COMMIT transaction t"},
		{"BEGIN transaction t", "ACK id @ transaction t", "COMMIT transaction t x-dedup-id %"},
		{"BEGIN transaction t", "NACK id @ transaction t", "COMMIT transaction t x-dedup-id %"},
	}
	for i, kind := range kinds {
		for j, sequence := range sequences {
			t.Logf("%s: %q", kind.name, sequence)
			expand := strings.NewReplacer("%", strconv.Itoa(i*len(sequences)+j)).Replace
			destination, c := expand(kind.destination), srv.openPipe()
			if _, err := c.Connect("1.2", "login", "ann", "client-id", "ann"); err != nil {
				t.Fatal(err)
			}
			if kind.name == "browser" {
				c.sendConfirmed(destination, nil)
			}
			c.subscribe(destination, "client", strings.Fields(expand(kind.headers+" activemq.prefetchSize 1"))...)
			if kind.name != "browser" {
				c.send(destination, nil, "reply-to", "/temp-queue/replies")
			}
			ackID := c.ExpectFrame("MESSAGE").Get("ack")
			for _, text := range append(sequence, "UNSUBSCRIBE id 1 receipt done") {
				srv.Connections()
				fields := strings.Fields(strings.ReplaceAll(expand(text), "@", ackID))
				c.SendCommand(fields[0], fields[1:]...)
			}
			for isDone := false; !isDone; {
				f := c.readFrameOtherThan("MESSAGE")
				if f.Command != "RECEIPT" {
					t.Fatalf("got %v, want a RECEIPT", f)
				}
				isDone = f.Get("receipt-id") == "done"
			}
			_ = c.Close() // The client has received all that it needs.
		}
	}
}
