package bridge_test

import (
	"errors"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// idle is a responder that refuses.
type idle struct{}

func (idle) DeliverRequest(*rpc.Incoming) string { return rpc.ResponderBusy }

// TestDeniedSubscriptionsAreNotLive subscribes where NATS does not let natstomp's login do so: no SUBSCRIBE may be confirmed, and
// nobody else is.
func TestDeniedSubscriptionsAreNotLive(t *testing.T) {
	deny := &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{"secret.>", "*.secret", "stomp.command.secret"}}}
	n := newRemote(t, runNATS(t, server.Options{
		Host: "127.0.0.1", Port: -1, NoAuthUser: "u", Users: []*server.User{{Username: "u", Password: "p", Permissions: deny}},
	}), nil)
	view := message.View{Version: frame.V12}
	topic := func(destination, group string) func(live func(error)) (end func()) {
		return func(live func(error)) func() {
			c := &counter{got: map[string]int{}}
			return n.SubscribeTopic(n.route(destination, router.Subscribe), group, view, c, live).Close
		}
	}
	command := func(destination string) func(live func(error)) (end func()) {
		return func(live func(error)) func() {
			return n.RPC.Serve(n.route(destination, router.Subscribe), view, idle{}, live).Close
		}
	}
	for name, tt := range map[string]struct {
		subscribe func(live func(error)) (end func())
		want      error
	}{
		"a topic":                {topic("/topic/secret/a", ""), broker.ErrDenied},
		"the same again":         {topic("/topic/secret/a", ""), broker.ErrDenied},
		"topics":                 {topic("/topic/*/secret", ""), broker.ErrDenied},
		"a group":                {topic("/topic/secret/a", "g"), broker.ErrDenied},
		"a group of topics":      {topic("/topic/*/secret", "g"), broker.ErrDenied},
		"requests":               {command("/command/secret"), broker.ErrDenied},
		"another topic":          {topic("/topic/open", ""), nil},
		"a group of another one": {topic("/topic/open", "g"), nil},
		"other requests":         {command("/command/open"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			live := make(chan error, 1)
			end := tt.subscribe(func(err error) { live <- err })
			defer end()
			if err := outcome(t, "SUBSCRIBE", live); !errors.Is(err, tt.want) {
				t.Errorf("got %v, want %v", err, tt.want)
			}
		})
	}
}
