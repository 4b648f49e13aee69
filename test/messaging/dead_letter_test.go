package messaging_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// runWithSettings runs test on the fake clock, with a single node that has the given entries in queues.settings.
func runWithSettings(t *testing.T, settings []connector.QueueSetting, test func(*testing.T, *node)) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		test(t, deploy(t, single, func(c *connector.Config) { c.Queues.Settings = settings }).nodes[0])
	})
}

// createQueue creates a queue with the given arguments, and leaves it without a consumer.
func (n *node) createQueue(queue string, headerPairs ...string) {
	n.t.Helper()
	c := n.connect()
	c.Subscribe("s", queue, headerPairs...)
	c.SendWithReceipt("DISCONNECT")
}

// reject takes the only message of a queue, and answers it with requeue:false.
func (n *node) reject(queue, body string) {
	n.t.Helper()
	c := n.connect()
	c.Subscribe("s", queue, "ack", "client")
	c.SendWithReceipt("NACK", "id", c.ExpectMessage(body).Get("ack"), "requeue", "false")
	c.SendWithReceipt("DISCONNECT")
}

// TestDeadLetterQueueAsRetryQueue checks that a dead-letter queue uses a target of its own, from a setting or from an
// argument, and that a cycle through it ends.
func TestDeadLetterQueueAsRetryQueue(t *testing.T) {
	settings := []connector.QueueSetting{
		{Queue: "dlq.configured", MaxAge: 500 * time.Millisecond, DeadLetterQueue: "configured"},
		{Queue: "dlq.cycle", MaxAge: time.Millisecond, DeadLetterQueue: "cycle"},
		{Queue: "cycle", MaxAge: time.Millisecond, DeadLetterQueue: "dlq.cycle"},
	}
	runWithSettings(t, settings, func(_ *testing.T, n *node) {
		n.createQueue("/queue/dlq.chosen", targetHeaders("chosen", "x-message-ttl", "500")...)
		for _, queue := range []string{"/queue/configured", "/queue/chosen"} {
			n.send(queue, "job")
			n.reject(queue, "job")
			n.expectQueue(queue, "job")
		}
		n.send("/queue/cycle", "job")
		n.expectQueue("/queue/dlq.dlq.cycle", "job")
	})
}

// TestPatternDoesNotExpireDeadLetters checks the queues that a pattern matches, but cannot give its target.
func TestPatternDoesNotExpireDeadLetters(t *testing.T) {
	runWithSettings(t, []connector.QueueSetting{{Queue: ">", MaxAge: time.Second, DeadLetterQueue: "dead"}}, func(_ *testing.T, n *node) {
		n.send("/queue/orders", "order")
		time.Sleep(5 * time.Second)
		n.reject("/queue/dead", "order")
		time.Sleep(5 * time.Second)
		n.expectQueue("/queue/dlq.dead", "order")
	})
}

// TestTargetIsOrdinaryQueue checks that the target of a delay queue redelivers and dead-letters like any other queue.
func TestTargetIsOrdinaryQueue(t *testing.T) {
	runWithSettings(t, []connector.QueueSetting{{Queue: "delay", MaxAge: time.Second, DeadLetterQueue: "jobs"}}, func(t *testing.T, n *node) {
		n.send("/queue/delay", "job")
		c := n.connect()
		c.Subscribe("s", "/queue/jobs", "ack", "client")
		c.SendWithReceipt("NACK", "id", c.ExpectMessage("job").Get("ack"))
		nackedAt := time.Now()
		c.SendWithReceipt("NACK", "id", c.ExpectMessage("job").Get("ack"), "requeue", "false")
		if delay := time.Since(nackedAt).Round(time.Second); delay != n.cfg.Queues.RedeliveryDelay {
			t.Errorf("the job came back after %v, want queues.redelivery_delay", delay)
		}
		n.expectQueue("/queue/dlq.jobs", "job")
	})
}

// TestConfiguredTargetTakesArguments builds one half of a retry loop with a setting, and the other with arguments.
func TestConfiguredTargetTakesArguments(t *testing.T) {
	runWithSettings(t, []connector.QueueSetting{{Queue: "jobs", DeadLetterQueue: "retry"}}, func(_ *testing.T, n *node) {
		n.createQueue("/queue/retry", targetHeaders("jobs", "x-message-ttl", "500")...)
		n.send("/queue/jobs", "job")
		n.reject("/queue/jobs", "job")
		n.expectQueue("/queue/jobs", "job")
	})
}

// TestRedriveOfSharedTarget checks that one request returns the dead letters of several queues.
func TestRedriveOfSharedTarget(t *testing.T) {
	runWithSettings(t, []connector.QueueSetting{{Queue: "orders.*", DeadLetterQueue: "dlq.all"}}, func(_ *testing.T, n *node) {
		queues := []string{"/queue/orders.eu", "/queue/orders.us"}
		for _, queue := range queues {
			n.send(queue, queue)
			n.reject(queue, queue)
		}
		n.callAdminAPI(http.MethodPost, "queues/dlq.all/redrive", new(any))
		for _, queue := range queues {
			n.expectQueue(queue, queue)
		}
	})
}

// TestMakingRoomKeepsRetryQueues checks that neither a target nor its source loses its arguments at limits.queues.
func TestMakingRoomKeepsRetryQueues(t *testing.T) {
	t.Parallel()
	runOn(t, []deploymentKind{single, twoNodes}, fakeClock, func(c *connector.Config) { c.Limits.Queues = 6 }, func(d *deployment) {
		n := d.node(0)
		n.createQueue("/queue/jobs.retry", targetHeaders("jobs", "x-message-ttl", "1000")...)
		n.createQueue("/queue/jobs", targetHeaders("jobs.retry")...)
		n.createQueue("/queue/mail", "x-max-length", "1", "x-overflow", "reject-publish")
		n.createQueue("/queue/delay", targetHeaders("mail")...)
		bubble.Settle()
		for i := range 6 {
			d.node(1).createQueue(fmt.Sprint("/queue/other", i))
		}
		c := n.connect()
		c.PublishWithReceipt("/queue/delay", "mail", "expiration", "100")
		n.send("/queue/jobs", "job")
		n.reject("/queue/jobs", "job")
		n.expectQueue("/queue/jobs", "job")
		c.ExpectRefusal(rig.Send("/queue/mail", "second"), "queue full")
	})
}

// TestTargetDoesNotExpire checks that a queue outlasts its x-expires for as long as another queue has it as its target.
func TestTargetDoesNotExpire(t *testing.T) {
	runWithSettings(t, nil, func(_ *testing.T, n *node) {
		n.createQueue("/queue/source", targetHeaders("target", "x-expires", "10000")...)
		n.createQueue("/queue/target", "x-expires", "1000")
		n.send("/queue/target", "kept")
		time.Sleep(5 * time.Second)
		n.expectQueue("/queue/target", "kept")
		n.send("/queue/target", "deleted")
		time.Sleep(15 * time.Second)
		n.expectQueue("/queue/target")
	})
}

// TestSendToRetryQueueWithoutTTL checks that a SEND fails if its message would never leave the retry queue, unless an
// operator has removed the TTL.
func TestSendToRetryQueueWithoutTTL(t *testing.T) {
	runWithSettings(t, nil, func(t *testing.T, n *node) {
		n.createQueue("/queue/plain")
		n.createQueue("/queue/retry", targetHeaders("jobs")...)
		arguments := targetHeaders("jobs", "x-message-ttl", "1000")
		for _, queue := range []string{"/queue/plain", "/queue/retry"} {
			n.connect().ExpectRefusal(rig.Send(queue, "job", arguments...), "without x-message-ttl")
		}
		callAdminAPI(t, n.ListenerAddr("admin"), http.MethodPatch, "queues/retry", `{"max_age": "none"}`, new(any))
		n.connect().PublishWithReceipt("/queue/retry", "job", arguments...)
		n.expectQueue("/queue/retry", "job")
	})
}

func TestZeroExpirationInRetryQueue(t *testing.T) {
	runWithSettings(t, nil, func(_ *testing.T, n *node) {
		c := n.connect()
		for _, ttl := range []string{"0", "500"} {
			c.PublishWithReceipt("/queue/retry", ttl, targetHeaders("jobs", "expiration", ttl)...)
		}
		n.expectQueue("/queue/jobs", "0", "500")
	})
}

// TestFullTargetDoesNotStallConsumer lets a consumer reach expired messages for which the target has no room, and their
// own dead-letter queue only at first.
func TestFullTargetDoesNotStallConsumer(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := deploy(t, single, func(c *connector.Config) { c.Queues.RedeliveryDelay, c.Queues.RedeliveryDelayMax = 0, 0 }).nodes[0]
		n.createQueue("/queue/dlq.source", "x-max-length", "2", "x-overflow", "reject-publish")
		c := n.connect()
		c.PublishWithReceipt("/queue/target", "full", "x-max-length", "1", "x-overflow", "reject-publish")
		sendExpiring(c, 3, time.Now())
		c.Subscribe("s", "/queue/source")
		c.ExpectMessage("live")
		time.Sleep(8 * time.Second)
		if got := strings.Count(n.Log.String(), "failed to move message"); got != 4 {
			t.Errorf("got %d failed moves, want those after 0, 1, 3 and 6 s", got)
		}
		n.expectQueue("/queue/dlq.source", "0", "1", "2")
	})
}

// TestLaterSettingsKeepMessages changes the settings of queues that exist. No change asks for a deletion.
func TestLaterSettingsKeepMessages(t *testing.T) {
	t.Parallel()
	configure := func(c *connector.Config) {
		c.Queues.AutoDelete = []string{"auto"}
		c.Queues.Settings = []connector.QueueSetting{{Queue: "aged", MaxAge: time.Second}}
	}
	runOn(t, []deploymentKind{single, external}, fakeClock, configure, func(d *deployment) {
		n := d.node(0)
		n.createQueue("/queue/auto")
		n.createQueue("/queue/aged")
		n.createQueue("/queue/delay", targetHeaders("delay.dead")...)
		n.createQueue("/queue/long", targetHeaders("dead")...)
		n.createQueue("/queue/short", "x-max-length", "1")
		n.send("/queue/long", "1", "2", "3")
		n.createQueue("/queue/large", "x-max-length-bytes", "3000")
		n.send("/queue/large", strings.Repeat("1", 1500), strings.Repeat("2", 1500))
		n.cfg.Queues.AutoDelete, n.cfg.Limits.Body = nil, 2000
		n.cfg.Queues.Settings = []connector.QueueSetting{
			{Queue: "aged", MaxAge: 2 * time.Second, DeadLetterQueue: "aged.dead"},
			{Queue: "delay", MaxAge: time.Second},
			{Queue: "long", MaxLength: 2},
			{Queue: "short", DeadLetterQueue: "dead"},
			{Queue: "large", MaxBytes: 2000},
		}
		n.restart()
		for _, queue := range []string{"auto", "aged", "delay", "short"} {
			n.send("/queue/"+queue, "1")
		}
		for _, queue := range []string{"long", "short"} {
			n.connect().ExpectRefusal(rig.Send("/queue/"+queue, "refused"), "queue full")
		}
		time.Sleep(70 * time.Second)
		for queue, want := range map[string]uint64{"auto": 1, "aged.dead": 1, "delay.dead": 1, "long": 3, "short": 1, "large": 2} {
			if got := rig.QueueLength(d, n.js, queue); got != want {
				d.Errorf("%s has %d messages, want %d", queue, got, want)
			}
		}
	})
}

// TestRemovedTargetDropsNothing checks that a limit which an operator has set below the backlog keeps rejecting.
func TestRemovedTargetDropsNothing(t *testing.T) {
	runWithSettings(t, nil, func(t *testing.T, n *node) {
		n.createQueue("/queue/jobs", targetHeaders("dead")...)
		n.send("/queue/jobs", "1", "2", "3")
		callAdminAPI(t, n.ListenerAddr("admin"), http.MethodPatch, "queues/jobs", `{"max_length": "1"}`, new(any))
		n.cfg.Queues.Declare = []string{"jobs"}
		n.restart()
		if got := rig.QueueLength(t, n.js, "jobs"); got != 3 || !strings.Contains(n.Log.String(), "ignores the dead-letter target") {
			t.Errorf("got %d messages, want 3 and a warning", got)
		}
	})
}

// TestLoweredBodyLimit checks that a stored message still moves and is dispatched if it exceeds a new limits.body.
func TestLoweredBodyLimit(t *testing.T) {
	runWithSettings(t, []connector.QueueSetting{{Queue: "retry", MaxAge: 5 * time.Second, DeadLetterQueue: "jobs"}}, func(t *testing.T, n *node) {
		large := strings.Repeat("x", 1100<<10)
		n.send("/queue/retry", large, "small")
		n.cfg.Limits.Body, n.cfg.Limits.PendingBytes = 1<<10, 1<<20
		n.restart()
		c := n.connect()
		c.Subscribe("s", "/queue/jobs", "selector", "color IS NULL")
		c.ExpectMessage(large)
		c.ExpectMessage("small")

		// Native clients can publish such messages too. That does not make a subscriber a slow consumer.
		c.Subscribe("t", "/topic/news")
		bubble.Settle()
		if err := n.js.Conn().Publish("news", []byte(large)); err != nil {
			t.Fatal(err)
		}
		c.ExpectMessage(large)
	})
}
