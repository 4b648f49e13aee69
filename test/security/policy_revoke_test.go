package security_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestReloadDuringSubscribe reloads the policy while clients are subscribing. It checks that no client keeps a
// subscription that the new policy denies.
func TestReloadDuringSubscribe(t *testing.T) {
	t.Parallel()
	const allowPolicy, denyPolicy = "p, root, *, >, *, allow\np, *, *, a, *, allow\n", "p, root, *, >, *, allow\n"
	s := startPolicyServer(t, denyPolicy, nil)
	rootClient := s.loginAs("root")
	roundCount := tier.Pick(6, 30)
	for round := range roundCount {
		s.setPolicy(allowPolicy)
		clients := make([]*rig.Client, 12)
		for i := range clients {
			clients[i] = s.loginOver(transports[i%len(transports)], "mallory")
		}
		var wg sync.WaitGroup
		wg.Go(func() {
			for i, c := range clients {
				destination := []string{"/topic/a", "/queue/a", "/topic-store/a", "/command/a"}[i%4]
				if err := c.Send(stompclient.New("SUBSCRIBE", "id", "1", "destination", destination)); err != nil {
					t.Error(err)
				}
			}
		})
		// Wait a little longer in each round, so that the policy reload hits a different moment among the SUBSCRIBEs.
		time.Sleep(1500 * time.Microsecond * time.Duration(round) / time.Duration(roundCount))
		s.setPolicy(denyPolicy)
		wg.Wait()
		for _, c := range clients {
			c.ExpectError("access denied, no permission to read /")
		}
	}
	rootClient.ExpectIdle()
}

// TestRevocationReleasesSessionState revokes the permission of a session that has unacked messages, a pending request
// and an open transaction. The messages must be requeued, and the durable subscription must keep its position. The
// requester must get an error, and the transaction must be aborted. Other sessions must not be affected.
func TestRevocationReleasesSessionState(t *testing.T) {
	t.Parallel()
	const policyAfterRevocation = "p, root, *, >, *, allow\np, *, events, open.>, *, allow\np, mallory, queues, filled, write, allow\n"
	const policyBeforeRevocation = policyAfterRevocation + "p, mallory, *, secret, *, allow\n"
	for _, transport := range transports {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			s := startPolicyServer(t, policyBeforeRevocation, nil)
			rootClient := s.loginAs("root")
			unaffectedClients := make([]*rig.Client, 20)
			for i := range unaffectedClients {
				unaffectedClients[i] = s.loginOver(transport, fmt.Sprint("other", i))
				unaffectedClients[i].SendWithReceipt("SUBSCRIBE", "id", "1", "destination", fmt.Sprintf("/topic/open/%d", i))
			}
			for i := range 4 {
				rootClient.SendWithReceipt("SEND", "destination", "/queue/secret", "body", fmt.Sprint(i))
				rootClient.SendWithReceipt("SEND", "destination", "/topic-store/secret", "body", fmt.Sprint(i))
			}
			c := s.loginOver(transport, "mallory")
			c.SendWithReceipt("SUBSCRIBE", "id", "q", "destination", "/queue/secret", "ack", "client-individual")
			for i := range 4 {
				c.ExpectMessage(fmt.Sprint(i))
			}
			c.SendWithReceipt("SUBSCRIBE", "id", "d", "destination", "/topic-store/secret", "durable-subscription-name", "d", "x-start", "first", "ack", "client-individual")
			for i := range 4 {
				f := c.ExpectMessage(fmt.Sprint(i))
				if i < 2 {
					c.SendCommand("ACK", "id", f.Get("ack"))
				}
			}
			c.SendWithReceipt("SUBSCRIBE", "id", "svc", "destination", "/query/secret")
			rootClient.SendWithReceipt("SUBSCRIBE", "id", "r", "destination", "/reply/r")
			rootClient.SendWithReceipt("SEND", "destination", "/query/secret", "reply-to", "/reply/r", "body", "asked")
			c.ExpectMessage("asked")
			c.SendWithReceipt("BEGIN", "transaction", "t")
			c.SendWithReceipt("SEND", "destination", "/queue/filled", "transaction", "t", "body", "never")

			s.setPolicy(policyAfterRevocation)
			c.ExpectError("access denied, no permission to read /")
			if f := rootClient.ExpectFrame("MESSAGE"); f.Get("x-error") == "" || f.Get("x-error") == "timeout" {
				t.Errorf("the request was answered by %s, want an error at once", f)
			}
			rootClient.SendWithReceipt("SUBSCRIBE", "id", "q", "destination", "/queue/secret", "ack", "client")
			for i := range 4 {
				if f := rootClient.ExpectMessage(fmt.Sprint(i)); f.Get("redelivered") != "true" {
					t.Errorf("got %s, want redelivered:true", f)
				}
			}
			for i, unaffectedClient := range unaffectedClients {
				rootClient.SendWithReceipt("SEND", "destination", fmt.Sprintf("/topic/open/%d", i), "body", "still there")
				if unaffectedClient.ExpectMessage("still there"); unaffectedClient.HeartbeatCount() > 0 {
					t.Errorf("a session that kept its permission got %d heart-beats", unaffectedClient.HeartbeatCount())
				}
			}
			rootClient.SendWithReceipt("SEND", "destination", "/queue/filled", "body", "first")
			rootClient.SendWithReceipt("SUBSCRIBE", "id", "f", "destination", "/queue/filled")
			rootClient.ExpectMessage("first")
			s.setPolicy(policyBeforeRevocation)
			c = s.loginOver(transport, "mallory")
			c.SendWithReceipt("SUBSCRIBE", "id", "d", "destination", "/topic-store/secret", "durable-subscription-name", "d", "ack", "client-individual")
			c.ExpectMessage("2")
			c.ExpectMessage("3")
		})
	}
}
