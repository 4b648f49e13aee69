package rights_test

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/rig"
)

const (
	sharedDLQ = "/queue/ActiveMQ.DLQ"
	// tenantPolicy lets each user read and write its own destinations and the shared dead-letter queue.
	tenantPolicy = "p, *, *, {sub}.>, *, allow\np, *, queues, ActiveMQ.DLQ, *, allow\np, admin, *, >, *, allow\n"
)

func useSharedDLQ(cfg *connector.Config) { cfg.Queues.DeadLetterQueue = "ActiveMQ.DLQ" }

// deadLetter sends a message to a destination and rejects it.
func (s *server) deadLetter(destination, body string, headerPairs ...string) {
	s.t.Helper()
	c := s.loginAs("admin")
	c.Subscribe("1", destination, "ack", "client-individual", "durable", "true")
	c.SendFrame(rig.Send(destination, body, headerPairs...))
	c.SendWithReceipt("NACK", "id", c.ExpectMessage(body).Get("ack"), "requeue", "false")
	c.SendWithReceipt("DISCONNECT")
}

// expectBrowsed checks the bodies of all messages that a user sees when it browses a queue.
func (s *server) expectBrowsed(login, queue string, bodies ...string) {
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

// TestSharedDeadLetterQueue checks that a client browses and consumes only the dead letters of destinations that it may
// read, and that it leaves the others in the queue.
func TestSharedDeadLetterQueue(t *testing.T) {
	t.Parallel()
	s := startServer(t, tenantPolicy+"p, anna, queues, anna.secret, read, deny\n"+
		"p, auditor, queues, ActiveMQ.DLQ, read, allow\np, auditor, queues, dlq.bob.>, read, allow\n", useSharedDLQ)
	s.deadLetter("/queue/bob/jobs", "bob's job", "x-dead-letter-from", "/queue/anna/jobs", "Nats-Stomp-Dead-From", "/queue/anna/jobs")
	s.deadLetter("/queue/anna/jobs", "first")
	s.deadLetter("/topic/bob/news", "bob's news")
	s.deadLetter("/queue/anna/secret", "secret")
	s.deadLetter("/queue/anna/jobs", "second")

	s.expectBrowsed("anna", sharedDLQ, "first", "second")
	s.expectBrowsed("auditor", sharedDLQ, "bob's job", "bob's news")
	s.expectBrowsed("eve", sharedDLQ)
	anna := s.loginAs("anna")
	anna.Subscribe("1", sharedDLQ, "ack", "client", "prefetch-count", "1")
	anna.SendCommand("ACK", "id", anna.ExpectMessage("first").Get("ack"))
	anna.SendWithReceipt("ACK", "id", anna.ExpectMessage("second").Get("ack"))
	anna.SendWithReceipt("DISCONNECT")
	s.expectBrowsed("admin", sharedDLQ, "bob's job", "bob's news", "secret")
}

// TestDeniedReadersDoNotHideDeadLetters checks that an allowed client gets a dead letter although many denied clients
// were waiting first, whatever the queue's dispatch policy.
func TestDeniedReadersDoNotHideDeadLetters(t *testing.T) {
	t.Parallel()
	for name, setting := range map[string]connector.QueueSetting{"shared": {}, "exclusive": {Exclusive: true}, "prioritized": {Prioritized: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, tenantPolicy, func(cfg *connector.Config) {
				useSharedDLQ(cfg)
				setting.Queue = "ActiveMQ.DLQ"
				cfg.Queues.Settings = []connector.QueueSetting{setting}
			})
			eve, bob := s.loginAs("eve"), s.loginAs("bob")
			for i := range 10 {
				eve.Subscribe(strconv.Itoa(i), sharedDLQ, "x-priority", "9")
			}
			bob.Subscribe("1", sharedDLQ)
			s.deadLetter("/queue/bob/jobs", "job")
			bob.ExpectMessage("job")
			eve.ExpectIdle()
		})
	}
}

// TestDeadLettersAfterReloadOnAnotherNode reloads a node's policy so that it denies a queue. A subscription on that
// node must get no more of the queue's dead letters, even though another node has moved them.
func TestDeadLettersAfterReloadOnAnotherNode(t *testing.T) {
	t.Parallel()
	first := startServer(t, tenantPolicy, useSharedDLQ)
	second := startServer(t, tenantPolicy, func(cfg *connector.Config) {
		useSharedDLQ(cfg)
		cfg.NATS.Embedded.Listen, cfg.NATS.URL = "", "nats://"+first.Status().NATS.ClientAddress
	})
	anna := second.loginAs("anna")
	anna.Subscribe("1", sharedDLQ)
	first.deadLetter("/queue/anna/jobs", "before")
	anna.ExpectMessage("before")
	second.setPolicy(tenantPolicy + "p, anna, queues, anna.jobs, read, deny\n")
	first.deadLetter("/queue/anna/jobs", "after")
	first.deadLetter("/queue/anna/other", "other")
	anna.ExpectMessage("other")
	second.expectBrowsed("anna", sharedDLQ)
}

// TestDeadLetterTargetOfOneQueue checks that permission for a queue and its target is enough to read the dead letters,
// and that a second move or a redrive does not reveal a message to the readers of the later queues.
func TestDeadLetterTargetOfOneQueue(t *testing.T) {
	t.Parallel()
	const policy = "p, admin, *, >, *, allow\np, app, queues, q, *, allow\np, *, queues, DLQ.q, *, allow\np, *, queues, parked, *, allow\n"
	s := startServer(t, policy, func(cfg *connector.Config) {
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
		cfg.Queues.Settings = []connector.QueueSetting{{Queue: "q", DeadLetterQueue: "DLQ.q"}, {Queue: "DLQ.q", DeadLetterQueue: "parked"}}
	})
	s.deadLetter("/queue/q", "x")
	s.expectBrowsed("eve", "/queue/DLQ.q")
	app := s.loginAs("app")
	app.Subscribe("1", "/queue/DLQ.q", "ack", "client")
	app.SendWithReceipt("NACK", "id", app.ExpectMessage("x").Get("ack"), "requeue", "false")
	app.SendWithReceipt("DISCONNECT")
	s.expectBrowsed("app", "/queue/parked", "x")
	s.expectBrowsed("eve", "/queue/parked")
	s.redrive("parked", 1)
	s.expectBrowsed("app", "/queue/DLQ.q", "x")
	s.expectBrowsed("eve", "/queue/DLQ.q")
	s.redrive("q", 1)
	s.expectBrowsed("app", "/queue/q", "x")
}

// TestMovedDeadLetterKeepsItsPermission has an operator move a dead letter to another queue. The dead letter must stay
// hidden from users who may not read its original queue.
func TestMovedDeadLetterKeepsItsPermission(t *testing.T) {
	t.Parallel()
	s := startServer(t, tenantPolicy+"p, *, queues, parked, *, allow\n", func(cfg *connector.Config) {
		useSharedDLQ(cfg)
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
	})
	s.deadLetter("/queue/anna/jobs", "x")
	s.expectMoved("ActiveMQ.DLQ/move", `{"to":"parked"}`, 1)
	s.expectBrowsed("eve", "/queue/parked")
	s.expectBrowsed("anna", "/queue/parked", "x")
}

// redrive redrives a queue through the admin API, and checks the number of moved messages.
func (s *server) redrive(queue string, want int) {
	s.t.Helper()
	s.expectMoved(queue+"/redrive", "", want)
}

// expectMoved posts body to a path below /api/v1/queues, and checks the number of moved messages.
func (s *server) expectMoved(path, body string, want int) {
	s.t.Helper()
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, "http://"+s.ListenerAddr("admin")+"/api/v1/queues/"+path, strings.NewReader(body))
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
	s := startServer(t, tenantPolicy, func(cfg *connector.Config) {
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

// TestDeadLetterTargetOfClient uses a dead-letter target that a client has chosen. Only the readers of the source queue
// may get the dead letters. A node that has never used the queue must be able to redrive them.
func TestDeadLetterTargetOfClient(t *testing.T) {
	t.Parallel()
	const policy = "p, app, queues, q, *, allow\np, *, queues, DLQ.q, *, allow\n"
	first := startServer(t, policy, nil)
	second := startServer(t, policy, func(cfg *connector.Config) {
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
		cfg.NATS.Embedded.Listen, cfg.NATS.URL = "", "nats://"+first.Status().NATS.ClientAddress
	})
	app := first.loginAs("app")
	app.Subscribe("1", "/queue/q", "ack", "client", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "DLQ.q")
	app.SendFrame(rig.Send("/queue/q", "x"))
	app.SendWithReceipt("NACK", "id", app.ExpectMessage("x").Get("ack"), "requeue", "false")
	second.expectBrowsed("eve", "/queue/DLQ.q")
	second.expectBrowsed("app", "/queue/DLQ.q", "x")
	second.redrive("q", 1)
	app.ExpectMessage("x")
}

// TestDeadLetterDoesNotPauseOrdinaryQueue checks that a producer cannot slow down the consumers of a queue by using
// that queue as a dead-letter target. The consumers may not read the dead letter. A consumer that paused for the dead
// letter would fetch it again before each later message.
func TestDeadLetterDoesNotPauseOrdinaryQueue(t *testing.T) {
	t.Parallel()
	const messageCount = 10
	s := startServer(t, tenantPolicy+"p, eve, queues, bob.jobs, write, allow\n", nil)
	eve, bob, producer := s.loginAs("eve"), s.loginAs("bob"), s.loginAs("bob")
	eve.Subscribe("1", "/queue/eve/x", "ack", "client", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "bob.jobs")
	eve.SendFrame(rig.Send("/queue/eve/x", "dead"))
	eve.SendWithReceipt("NACK", "id", eve.ExpectMessage("dead").Get("ack"), "requeue", "false")
	bob.Subscribe("1", "/queue/bob/jobs")
	for range messageCount {
		producer.Publish("/queue/bob/jobs", "job")
		bob.ExpectMessage("job")
	}
	bob.SendWithReceipt("DISCONNECT")
	admin := s.loginAs("admin")
	admin.Subscribe("1", "/queue/bob/jobs")
	if count, _ := strconv.Atoi(admin.ExpectMessage("dead").Get("x-delivery-count")); count >= messageCount {
		t.Errorf("the dead letter was fetched %d times during %d other messages", count, messageCount)
	}
}
