package bridgetest

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
)

// QueueSettingsWithMaxBytes returns a settings function that limits all queues to maxBytes.
func QueueSettingsWithMaxBytes(maxBytes int64) func(string) queue.Settings {
	return func(string) queue.Settings { return queue.Settings{MaxBytes: maxBytes} }
}

// Replay starts a replay without an end.
func (node *Node) Replay(destination string, startPosition stream.StartPosition, r stream.OrderedReceiver) *stream.OrderedReader {
	node.T.Helper()
	return node.ReplayUntil(destination, startPosition, stream.StopCondition{}, r)
}

// ReplayUntil starts a replay that ends at endPosition.
func (node *Node) ReplayUntil(destination string, startPosition stream.StartPosition, endPosition stream.StopCondition, r stream.OrderedReceiver) *stream.OrderedReader {
	node.T.Helper()
	route := node.Route(destination, router.Subscribe)
	deliveryOpts := message.DeliveryOptions{Version: frame.V12}
	if !route.Wildcard {
		deliveryOpts.Destination = destination
	}
	sub, err := node.StoredTopics.Replay(storedtopic.ReplayRequest{
		Route: route, Start: startPosition, End: endPosition, DeliveryOptions: deliveryOpts, Receiver: r,
	})
	if err != nil {
		node.T.Fatal(err)
	}
	node.T.Cleanup(func() { sub.Stop(nil) })
	return sub
}

// MustSend sends the bodies in order and waits for the PubAck of each.
func (node *Node) MustSend(destination string, bodies ...string) {
	node.T.Helper()
	for _, b := range bodies {
		if err := node.Send(destination, b); err != nil {
			node.T.Fatal(err)
		}
	}
}

// NumberedBodies returns the decimal numbers from first up to, but not including, end.
func NumberedBodies(first, end int) []string {
	var bodies []string
	for i := first; i < end; i++ {
		bodies = append(bodies, fmt.Sprint(i))
	}
	return bodies
}

// CreateStream creates a stream as a native client.
func (node *Node) CreateStream(name string, subjects ...string) {
	node.T.Helper()
	if _, err := node.JS.CreateStream(node.T.Context(), jetstream.StreamConfig{Name: name, Subjects: subjects}); err != nil {
		node.T.Fatal(err)
	}
}

// WithQueueSettings gives all queues the same settings.
func WithQueueSettings(settings queue.Settings) func(*bridge.Config) {
	return func(cfg *bridge.Config) {
		cfg.QueueSettings = func(string) queue.Settings { return settings }
	}
}

// StreamMessageCount returns the number of messages in a stream, or 0 if it does not exist.
func (node *Node) StreamMessageCount(stream string) uint64 {
	node.T.Helper()
	st, err := node.JS.Stream(node.T.Context(), stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return 0
	}
	if err != nil {
		node.T.Fatal(err)
	}
	return st.CachedInfo().State.Msgs
}

// WaitForPullsSent waits until the bridge has sent n pulls in total and the server has received them.
func (node *Node) WaitForPullsSent(n uint64) {
	node.T.Helper()
	poll.True(node.T, "a pull is open", func() bool { return node.Stats().PullRequests >= n })
	if err := node.Streams.FlushControlConn(); err != nil {
		node.T.Fatal(err)
	}
}

// WaitForOpenPulls waits until the consumer of a channel's queue has at least the given number of open pulls.
func (node *Node) WaitForOpenPulls(channel string, minPulls int) {
	node.T.Helper()
	poll.True(node.T, "the pulls are open", func() bool {
		c, err := node.JS.Consumer(node.T.Context(), queue.StreamName(channel), "stomp")
		return err == nil && c.CachedInfo().NumWaiting >= minPulls
	})
}
