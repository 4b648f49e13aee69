package security_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestRetryQueueNeedsPermissions checks that a client cannot use expiry to write to another queue, or to read from a
// queue for which it has only write permission.
func TestRetryQueueNeedsPermissions(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startQueueArgumentsServer(t)
		for _, tt := range []struct{ login, exchange, key string }{
			{"writer", "", "open"}, {"worker", "", "secret"}, {"worker", "dlx", "k"}, {"worker", "", "hooked"},
		} {
			for _, expiry := range []string{"x-message-ttl", "expiration", "expires"} {
				c := s.loginAs(tt.login)
				c.Publish("/queue/q.retry", "denied", expiry, "1", "x-dead-letter-exchange", tt.exchange, "x-dead-letter-routing-key", tt.key)
				c.ExpectError("needs permission to read the queue and to write to the target")
			}
		}
		if got := s.argumentsByQueue(); len(got) > 0 {
			t.Errorf("the denied frames have created the queues %v", got)
		}

		// Once the retry queue exists, a producer only needs to write to it.
		s.loginAs("worker").PublishWithReceipt("/queue/q.retry", "one", "x-message-ttl", "1", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q.jobs")
		s.loginAs("writer").PublishWithReceipt("/queue/q.retry", "two")
		reader := s.loginAs("reader")
		reader.Subscribe("1", "/queue/q.jobs")
		reader.ExpectMessage("one")
		reader.ExpectMessage("two")
	})
}

// TestExpiredMessagesCannotBeDiverted checks that a producer cannot redirect the expired messages of an existing queue,
// and that they are protected like other dead letters.
func TestExpiredMessagesCannotBeDiverted(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, tenantPolicy+"p, eve, queues, bob.jobs, write, allow\n", func(cfg *connector.Config) {
		useSharedDLQ(cfg)
		cfg.Queues.DeadLetterExpired = true
	})
	s.loginAs("eve").PublishWithReceipt("/queue/bob/jobs", "eve's", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "eve.loot")
	bob, admin := s.loginAs("bob"), s.loginAs("admin")
	bob.Subscribe("1", "/queue/bob/jobs")
	bob.ExpectMessage("eve's")
	bob.Publish("/queue/bob/jobs", "secret", "persistent", "true", "expires", "1")
	admin.Subscribe("1", sharedDLQ)
	admin.ExpectMessage("secret")
	s.expectBrowsed("eve", "/queue/eve/loot")
	s.expectSharedQueueDenied("eve", sharedDLQ)
}

// TestDurableTargetNeedsPermission checks that a durable subscription cannot write to a queue through its dead letters.
func TestDurableTargetNeedsPermission(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, tenantPolicy, nil)
	for _, target := range []string{"bob.jobs", "eve.dead"} {
		eve := s.loginAs("eve")
		eve.Subscribe(target, "/topic/eve/"+target, "ack", "client", "durable", "true", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", target)
		eve.SendFrame(rig.Send("/topic/eve/"+target, "for "+target))
		eve.SendWithReceipt("NACK", "id", eve.ExpectMessage("for "+target).Get("ack"), "requeue", "false")
	}
	s.expectBrowsed("admin", "/queue/bob/jobs")
	s.expectBrowsed("admin", "/queue/dlq/eve/bob/jobs", "for bob.jobs")
	s.expectBrowsed("admin", "/queue/eve/dead", "for eve.dead")
}
