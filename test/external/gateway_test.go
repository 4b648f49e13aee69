package external_test

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestGatewayOnExternalNATS checks the NATS gateways of two nodes that share an external NATS server.
func TestGatewayOnExternalNATS(t *testing.T) {
	t.Parallel()
	args := []string{"--listeners-nats-address", "127.0.0.1:0", "--nats-url", startSingleNATS(t, "").url()}
	checkGatewayAcrossNodes(t, testserver.Start(t, args...), testserver.Start(t, args...))
}

// TestGatewayInCluster checks the NATS gateways of two nodes of an embedded cluster.
func TestGatewayInCluster(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t, "--listeners-nats-address", "127.0.0.1:0")
	checkGatewayAcrossNodes(t, nodes[0], nodes[1])
}

func checkGatewayAcrossNodes(t *testing.T, from, to *testserver.Server) {
	sender, receiver := rig.ConnectNATS(t, from.GatewayAddr), rig.ConnectNATS(t, to.GatewayAddr)
	news := receiver.Sub("news.*", "")
	sender.Pub("news.eu", "", "headline")
	receiver.Expect(news, "headline")

	replies := sender.Sub(nats.NewInbox(), "")
	for _, subject := range []string{"price", "stomp.query.price"} {
		if _, err := sender.Request(subject, nil, poll.Timeout); !errors.Is(err, nats.ErrNoResponders) {
			t.Fatalf("a request to %s returned %v, want no responders", subject, err)
		}
		requests := receiver.Sub(subject, "")
		sender.Pub(subject, replies.Subject, "request")
		receiver.Pub(receiver.Expect(requests, "request").Reply, "", "reply")
		sender.Expect(replies, "reply")
	}

	// With this prefetch, the second job arrives only if the ack of the first one has worked.
	jobs := receiver.Sub("stomp.queue.jobs", "prefetch-count=1")
	for _, body := range []string{"first", "second"} {
		if _, err := sender.JS.Publish(t.Context(), "stomp.queue.jobs", []byte(body)); err != nil {
			t.Fatal(err)
		}
		if err := receiver.Expect(jobs, body).AckSync(nats.AckWait(poll.Timeout)); err != nil {
			t.Fatal(err)
		}
	}
}
