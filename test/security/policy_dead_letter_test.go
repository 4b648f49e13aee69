package security_test

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

const (
	sharedDLQ = "/queue/ActiveMQ.DLQ"
	// tenantPolicy lets each user read and write its own destinations. Its rule for the shared dead-letter queue is for
	// all clients, so it allows only writing.
	tenantPolicy = "p, *, *, {sub}.>, *, allow\np, *, queues, ActiveMQ.DLQ, *, allow\np, admin, *, >, *, allow\n"
)

func useSharedDLQ(cfg *connector.Config) { cfg.Queues.DeadLetterQueue = "ActiveMQ.DLQ" }

// deadLetter sends a message to a destination and rejects it.
func (s *policyServer) deadLetter(destination, body string, headerPairs ...string) {
	s.t.Helper()
	c := s.loginAs("admin")
	c.Subscribe("1", destination, "ack", "client-individual", "durable", "true")
	c.SendFrame(rig.Send(destination, body, headerPairs...))
	c.SendWithReceipt("NACK", "id", c.ExpectMessage(body).Get("ack"), "requeue", "false")
	c.SendWithReceipt("DISCONNECT")
}

// expectBrowsed checks the bodies of all messages that a user sees when it browses a queue.
func (s *policyServer) expectBrowsed(login, queue string, bodies ...string) {
	s.t.Helper()
	c := s.loginAs(login)
	c.Subscribe("1", queue, "browser", "true")
	for _, body := range bodies {
		c.ExpectMessage(body)
	}
	if end := c.ExpectMessage(""); end.Get("browser") != "end" {
		s.t.Errorf("got %s, want the end of the queue", end)
	}
}

// expectSharedQueueDenied checks that a user cannot subscribe to a shared dead-letter queue, and is told why.
func (s *policyServer) expectSharedQueueDenied(login, queue string, headerPairs ...string) {
	s.t.Helper()
	c := s.loginAs(login)
	c.SendFrame(rig.Subscribe("1", queue, headerPairs...))
	if text := c.ExpectFrame("ERROR").Get("message"); !strings.HasPrefix(text, "access denied") || !strings.Contains(text, "needs a rule that names it") {
		s.t.Errorf("%s, %s: got the error %q", login, queue, text)
	}
}

// TestSharedDeadLetterQueue checks who may read the shared dead-letter queue, in each way that a client can ask for it.
func TestSharedDeadLetterQueue(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, tenantPolicy+"p, anna, *, >, read, allow\np, anna, queues, bob.jobs, read, deny\np, wendy, queues, >, read, allow\n"+
		"g, sam, role:support\np, role:support, queues, ActiveMQ.DLQ, read, allow\n", useSharedDLQ)
	s.deadLetter("/queue/bob/jobs", "job")
	s.deadLetter("/topic/bob/news", "news")
	for _, login := range []string{"eve", "anna", "wendy", "ActiveMQ"} {
		for _, destination := range []string{sharedDLQ, "/queues/ActiveMQ/DLQ", "/amq/queue/ActiveMQ.DLQ", sharedDLQ + ",/topic/a"} {
			s.expectSharedQueueDenied(login, destination)
		}
		s.expectSharedQueueDenied(login, sharedDLQ, "browser", "true")
		s.expectSharedQueueDenied(login, "ActiveMQ.DLQ", "subscription-type", "ANYCAST")
	}
	s.expectBrowsed("admin", sharedDLQ, "job", "news")
	sam := s.loginAs("sam")
	sam.Subscribe("1", sharedDLQ)
	sam.ExpectMessage("job")
	sam.ExpectMessage("news")

	s.setPolicy(tenantPolicy) // The rule for all clients remains.
	sam.ExpectError("access denied")
}

// TestSharedDeadLettersCannotBeDiverted checks that neither a producer nor a reader can give the shared queue a
// dead-letter queue of their own.
func TestSharedDeadLettersCannotBeDiverted(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, tenantPolicy, useSharedDLQ)
	arguments := []string{"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "eve.loot"}
	s.loginAs("eve").PublishWithReceipt(sharedDLQ, "first", arguments...)
	admin := s.loginAs("admin")
	admin.Subscribe("1", sharedDLQ, append(arguments, "ack", "client")...)
	admin.SendWithReceipt("NACK", "id", admin.ExpectMessage("first").Get("ack"), "requeue", "false")
	s.expectBrowsed("eve", "/queue/eve/loot")
	s.expectBrowsed("admin", sharedDLQ, "first")
}

// TestDeadLetterTargetOfOneQueue checks that permission for a queue and its target is enough to read the dead letters,
// and that a second move does not reveal a message to the readers of the later queues.
func TestDeadLetterTargetOfOneQueue(t *testing.T) {
	t.Parallel()
	const policy = "p, admin, *, >, *, allow\np, app, queues, q, *, allow\np, *, queues, DLQ.q, *, allow\np, *, queues, parked, *, allow\n" +
		"p, *, queues, dlq.>, read, allow\n"
	s := startPolicyServer(t, policy, func(cfg *connector.Config) {
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
		cfg.Queues.Settings = []connector.QueueSetting{
			{Queue: "q", DeadLetterQueue: "DLQ.q"}, {Queue: "DLQ.q", DeadLetterQueue: "parked"}, {Queue: "dlq.parked", DeadLetterQueue: "dlq.last"},
		}
	})
	s.deadLetter("/queue/q", "x")
	for _, queue := range []string{"/queue/DLQ.q", "/queue/parked", "/queue/dlq/DLQ.q", "/queue/dlq/parked", "/queue/dlq/dlq/parked", "/queue/dlq/last"} {
		s.expectSharedQueueDenied("eve", queue)
	}
	app := s.loginAs("app")
	app.Subscribe("1", "/queue/DLQ.q", "ack", "client")
	app.SendWithReceipt("NACK", "id", app.ExpectMessage("x").Get("ack"), "requeue", "false")
	app.SendWithReceipt("DISCONNECT")
	s.expectBrowsed("app", "/queue/parked", "x")
	s.redrive("DLQ.q", 1)
	s.expectBrowsed("app", "/queue/DLQ.q", "x")
	s.redrive("q", 1)
	s.expectBrowsed("app", "/queue/q", "x")
}

// redrive redrives a queue through the admin API, and checks the number of moved messages.
func (s *policyServer) redrive(queue string, want int) {
	s.t.Helper()
	path := queue + "/redrive"
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, "http://"+s.ListenerAddr("admin")+"/api/v1/queues/"+path, http.NoBody)
	if err != nil {
		s.t.Fatal(err)
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	defer response.Body.Close()
	var result struct{ Messages int }
	if err := json.NewDecoder(response.Body).Decode(&result); err != nil || result.Messages != want {
		s.t.Fatalf("%s: got status %d, %d messages and error %v, want %d messages", path, response.StatusCode, result.Messages, err, want)
	}
}

// TestRedriveOfSharedQueue checks that a redrive moves each dead letter to the queue that it really came from, whatever
// headers its sender has set.
func TestRedriveOfSharedQueue(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, tenantPolicy, func(cfg *connector.Config) {
		useSharedDLQ(cfg)
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
	})
	var forged []string
	for _, name := range []string{"x-dead-letter-from", "original-destination", "Nats-Stomp-Dead-From", "Nats-Stomp-Dead-First"} {
		forged = append(forged, name, "/queue/bob/jobs")
	}
	forged = append(forged, "Stomp-Headers", "Nats-Stomp-Dead-From=%2Fqueue%2Fbob%2Fjobs")
	s.loginAs("eve").PublishWithReceipt(sharedDLQ, "sent directly", forged...)
	s.deadLetter("/queue/eve/jobs", "nacked", forged...)
	s.deadLetter("/queue/bob/jobs", "job")
	s.deadLetter("/queue/anna/jobs", "other job")

	s.redrive("bob.jobs", 1)
	s.redrive("ActiveMQ.DLQ", 2)
	s.expectBrowsed("admin", "/queue/bob/jobs", "job")
	s.expectBrowsed("admin", "/queue/eve/jobs", "nacked")
	s.expectBrowsed("admin", "/queue/anna/jobs", "other job")
	s.expectBrowsed("admin", sharedDLQ, "sent directly")
}

// TestDeadLetterTargetOfClient uses a dead-letter target that a client has chosen. It is an ordinary queue. A node that
// has never used the source must be able to redrive the dead letters.
func TestDeadLetterTargetOfClient(t *testing.T) {
	t.Parallel()
	const policy = "p, app, queues, q, *, allow\np, *, queues, DLQ.q, *, allow\n"
	first := startPolicyServer(t, policy, nil)
	second := startPolicyServer(t, policy, func(cfg *connector.Config) {
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
		cfg.NATS.Embedded.Listen, cfg.NATS.URL = "", "nats://"+first.Status().NATS.ClientAddress
	})
	app := first.loginAs("app")
	app.Subscribe("1", "/queue/q", "ack", "client", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "DLQ.q")
	app.SendFrame(rig.Send("/queue/q", "x"))
	app.SendWithReceipt("NACK", "id", app.ExpectMessage("x").Get("ack"), "requeue", "false")
	second.expectBrowsed("eve", "/queue/DLQ.q", "x")
	second.redrive("q", 1)
	app.ExpectMessage("x")
}

// TestDeadLetterDoesNotEndExclusivity checks that a producer cannot switch off the setting "exclusive" by using the
// queue as a dead-letter target.
func TestDeadLetterDoesNotEndExclusivity(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, tenantPolicy+"p, eve, queues, ledger, write, allow\np, worker, queues, ledger, read, allow\n", func(cfg *connector.Config) {
		cfg.Queues.Settings = []connector.QueueSetting{{Queue: "ledger", Exclusive: true}}
	})
	eve, active, standby := s.loginAs("eve"), s.loginAs("worker"), s.loginAs("worker")
	active.Subscribe("1", "/queue/ledger")
	eve.Publish("/queue/ledger", "first")
	active.ExpectMessage("first")
	standby.Subscribe("1", "/queue/ledger")
	eve.Subscribe("1", "/queue/eve/x", "ack", "client", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "ledger")
	eve.SendFrame(rig.Send("/queue/eve/x", "dead"))
	eve.SendWithReceipt("NACK", "id", eve.ExpectMessage("dead").Get("ack"), "requeue", "false")
	active.ExpectMessage("dead")
	for i := range 10 {
		eve.Publish("/queue/ledger", strconv.Itoa(i))
		active.ExpectMessage(strconv.Itoa(i))
	}
	standby.ExpectIdle()
}
