package bridge_test

import (
	"errors"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// busyResponder rejects every request.
type busyResponder struct{}

func (busyResponder) DeliverRequest(*rpc.IncomingRequest) string { return rpc.ResponderBusy }

// TestDeniedSubscriptionsAreNotConfirmed checks that a subscription fails if natstomp's NATS user lacks the permission,
// and that other subscriptions are unaffected.
func TestDeniedSubscriptionsAreNotConfirmed(t *testing.T) {
	t.Parallel()
	permissions := &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{"secret.>", "*.secret", "stomp.command.secret"}}}
	node := bridgetest.NewExternalNode(t, bridgetest.StartNATSWith(t, server.Options{
		Host: "127.0.0.1", Port: -1, NoAuthUser: "u", Users: []*server.User{{Username: "u", Password: "p", Permissions: permissions}},
	}), nil)
	deliveryOpts := message.DeliveryOptions{Version: frame.V12}
	topicSubscriber := func(destination, group string) func(onConfirmed func(error)) (unsubscribe func()) {
		return func(onConfirmed func(error)) func() {
			c := &bridgetest.BodyCounter{CountByBody: map[string]int{}}
			return node.Topics.Subscribe(topic.SubscribeRequest{
				Route: node.Route(destination, router.Subscribe), Group: group, DeliveryOptions: deliveryOpts, Receiver: c,
				OnSubscribed: onConfirmed,
			}).Close
		}
	}
	commandSubscriber := func(destination string) func(onConfirmed func(error)) (unsubscribe func()) {
		return func(onConfirmed func(error)) func() {
			return node.RPC.Serve(node.Route(destination, router.Subscribe), deliveryOpts, busyResponder{}, onConfirmed).Close
		}
	}
	for name, tt := range map[string]struct {
		subscribe func(onConfirmed func(error)) (unsubscribe func())
		want      error
	}{
		"denied topic":          {topicSubscriber("/topic/secret/a", ""), broker.ErrDenied},
		"denied topic again":    {topicSubscriber("/topic/secret/a", ""), broker.ErrDenied},
		"denied wildcard":       {topicSubscriber("/topic/*/secret", ""), broker.ErrDenied},
		"denied group":          {topicSubscriber("/topic/secret/a", "g"), broker.ErrDenied},
		"denied wildcard group": {topicSubscriber("/topic/*/secret", "g"), broker.ErrDenied},
		"denied command":        {commandSubscriber("/command/secret"), broker.ErrDenied},
		"allowed topic":         {topicSubscriber("/topic/open", ""), nil},
		"allowed group":         {topicSubscriber("/topic/open", "g"), nil},
		"allowed command":       {commandSubscriber("/command/open"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			subscribeResult := make(chan error, 1)
			unsubscribe := tt.subscribe(func(err error) { subscribeResult <- err })
			defer unsubscribe()
			if err := bridgetest.AwaitResult(t, "SUBSCRIBE", subscribeResult); !errors.Is(err, tt.want) {
				t.Errorf("got %v, want %v", err, tt.want)
			}
		})
	}
}
