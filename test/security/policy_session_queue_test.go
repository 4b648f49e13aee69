package security_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func configureSessionQueues(cfg *connector.Config) { cfg.Queues.Sessions = []string{"*-user*"} }

// TestSessionQueuePermissions checks that the policy knows a session queue as a queue of the same name. A denied client
// must not learn whether the queue has a subscriber, and must not reach it through its NATS subjects.
func TestSessionQueuePermissions(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, app, queues, >, write, allow\np, ann, queues, inbox-user1, read, allow\n"+
		"p, mallory, queues, inbox-user2, *, allow\np, mallory, events, >, *, allow\n", configureSessionQueues)
	const inbox = "/queue/inbox-user1"
	ann, eavesdropper := s.loginAs("ann"), s.loginAs("mallory")
	ann.Subscribe("s", inbox)
	eavesdropper.Subscribe("s", "/topic/>")

	for _, tt := range []struct {
		user, action string
		frame        []string
	}{
		{"mallory", "read", []string{"SUBSCRIBE", "id", "s", "destination", inbox}},
		{"mallory", "read", []string{"SUBSCRIBE", "id", "s", "destination", inbox, "browser", "true"}},
		{"mallory", "write", []string{"SEND", "destination", inbox}},
		{"mallory", "write", []string{"SEND", "destination", "/queue/inbox-user2," + inbox}},
		{"ann", "write", []string{"SEND", "destination", inbox}},
		{"app", "read", []string{"SUBSCRIBE", "id", "s", "destination", inbox}},
	} {
		c := s.loginAs(tt.user)
		c.SendCommand(tt.frame[0], tt.frame[1:]...)
		c.ExpectDenied(tt.action, inbox)
	}
	for _, topic := range []string{"/topic/stomp.session.inbox-user1", "/topic/_natstomp.session_queue.copy.inbox-user1"} {
		for _, command := range []string{"SEND", "SUBSCRIBE"} {
			c := s.loginAs("mallory")
			c.SendCommand(command, "id", "s", "destination", topic)
			c.ExpectError("reserved")
		}
	}

	s.loginAs("app").SendFrameWithReceipt(rig.Send(inbox, "private"))
	ann.ExpectMessage("private")
	eavesdropper.SendFrame(rig.Send("/topic/a", "public"))
	eavesdropper.ExpectMessage("public")
}

// TestRevocationFreesSessionQueue revokes the permission of a session queue's subscriber, which also has an open
// transaction. The next subscriber must get the unacked message, and nothing from the transaction.
func TestRevocationFreesSessionQueue(t *testing.T) {
	t.Parallel()
	const rootPolicy, inbox = "p, root, *, >, *, allow\n", "/queue/inbox-user1"
	s := startPolicyServer(t, rootPolicy+"p, mallory, queues, inbox-user1, *, allow\n", configureSessionQueues)
	root, c := s.loginAs("root"), s.loginAs("mallory")
	c.Subscribe("s", inbox, "ack", "client")
	root.SendFrameWithReceipt(rig.Send(inbox, "unacked"))
	m := c.ExpectMessage("unacked")
	c.SendCommand("BEGIN", "transaction", "t")
	c.SendCommand("ACK", "id", m.Get("ack"), "transaction", "t")
	c.SendFrameWithReceipt(rig.Send(inbox, "uncommitted", "transaction", "t"))

	s.setPolicy(rootPolicy)
	c.ExpectDenied("read", inbox)
	root.Subscribe("s", inbox)
	root.ExpectMessage("unacked")
	root.SendFrame(rig.Send(inbox, "new"))
	root.ExpectMessage("new")
}
