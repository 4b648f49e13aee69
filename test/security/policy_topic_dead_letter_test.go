package security_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// queuesOnlyPolicy gives eve and ann every right on queues, and none on topics.
const queuesOnlyPolicy = "p, admin, *, >, *, allow\np, svc, *, >, *, allow\np, eve, queues, >, *, allow\np, ann, queues, >, *, allow\n"

// TestQueueRightsDoNotReadDeadLettersOfTopics has the dead letters of a topic, a stored topic and a queue in one queue.
func TestQueueRightsDoNotReadDeadLettersOfTopics(t *testing.T) {
	t.Parallel()
	const dlq = "/queue/dlq/user/ann/mail"
	s := startPolicyServer(t, queuesOnlyPolicy+"p, eve, queues, dlq.user.ann.mail, read, allow\n"+
		"p, tom, queues, dlq.>, read, allow\np, tom, events, user.>, read, allow\n", func(cfg *connector.Config) {
		cfg.Listeners.NATS.Address = "127.0.0.1:0"
	})
	s.deadLetter("/topic/user/ann/mail", "topic", "color", "red")
	s.deadLetter("/topic-store/user/ann/mail", "store", "color", "red")
	s.deadLetter("/queue/user/ann/mail", "queue", "color", "red")
	s.expectBrowsed("eve", dlq, "queue")
	s.expectBrowsed("tom", dlq, "topic", "queue")

	for _, subscribe := range [][]string{{dlq}, {"/queue/other," + dlq}, {"dlq.user.ann.mail", "selector", "color = 'red'"}} {
		eve := s.loginAs("eve")
		eve.Subscribe("1", subscribe[0], append(subscribe[1:], "ack", "client")...)
		eve.ExpectMessage("queue")
		eve.ExpectIdle()
		eve.SendWithReceipt("DISCONNECT")
	}
	native := s.Gateway(nats.UserInfo("eve", ""))
	native.Expect(native.Sub("stomp.queue.dlq.user.ann.mail", ""), "queue")

	// The hidden messages wait for a reader who may read them, while eve stays subscribed.
	admin := s.loginAs("admin")
	admin.Subscribe("1", dlq)
	admin.ExpectMessage("topic")
	admin.ExpectMessage("store")
}

// TestHiddenDeadLettersOfWildcardSubscription has a subject that is not a valid name for a queue.
func TestHiddenDeadLettersOfWildcardSubscription(t *testing.T) {
	t.Parallel()
	s := startHostServer(t, nil)
	s.setPolicy("p, admin, *, @*.>, *, allow\np, eve, queues, @*.>, *, allow\n")
	admin := s.loginTo("shop", "admin")
	admin.Subscribe("1", "/topic/a/>", "ack", "client-individual", "durable", "true")
	if err := s.connectNATS().Publish("@shop.a.b*c", []byte("secret")); err != nil {
		t.Fatal(err)
	}
	admin.SendWithReceipt("NACK", "id", admin.ExpectMessage("secret").Get("ack"), "requeue", "false")
	admin.PublishWithReceipt("/queue/dlq/a/b_c", "end")
	eve := s.loginTo("shop", "eve")
	eve.Subscribe("1", "/queue/dlq/a/b_c")
	eve.ExpectMessage("end")
	admin.Subscribe("2", "/queue/dlq/a/b_c")
	admin.ExpectMessage("secret")
}

// TestDeadLettersOfTopicsCannotBeDiverted checks that only the dead letters of a queue follow the target of their
// dead-letter queue, and that a target which the topic's subscriber has chosen follows the ordinary rules.
func TestDeadLettersOfTopicsCannotBeDiverted(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, queuesOnlyPolicy+"p, tom, queues, dlq.>, read, allow\np, tom, events, *, read, allow\n", func(cfg *connector.Config) {
		cfg.Queues.Settings = []connector.QueueSetting{{Queue: "dlq.configured", DeadLetterQueue: "configured.loot"}}
	})
	s.loginAs("eve").Subscribe("1", "/queue/dlq/rejected", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "rejected.loot", "selector", "false")
	for _, name := range []string{"configured", "rejected"} {
		s.deadLetter("/topic/"+name, "secret")
		s.deadLetter("/queue/"+name, "open")
		admin := s.loginAs("admin")
		admin.Subscribe("1", "/queue/dlq/"+name, "ack", "client-individual")
		admin.SendCommand("NACK", "id", admin.ExpectMessage("secret").Get("ack"), "requeue", "false")
		admin.SendWithReceipt("NACK", "id", admin.ExpectMessage("open").Get("ack"), "requeue", "false")
		eve, tom := s.loginAs("eve"), s.loginAs("tom")
		eve.Subscribe("1", "/queue/"+name+".loot,/queue/dlq/dlq/"+name)
		eve.ExpectMessage("open")
		tom.Subscribe("1", "/queue/dlq/dlq/"+name)
		tom.ExpectMessage("secret")
		eve.ExpectIdle()
	}

	admin := s.loginAs("admin")
	admin.Subscribe("1", "/topic/b", "ack", "client", "durable", "true", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dlq.failed")
	admin.Publish("/topic/b", "chosen")
	admin.SendWithReceipt("NACK", "id", admin.ExpectMessage("chosen").Get("ack"), "requeue", "false")
	s.expectBrowsed("eve", "/queue/dlq/failed", "chosen")
}

// TestExpiredDeadLetterOfTopicIsNotDiverted gives the dead-letter queue a TTL and a target, as for a retry.
func TestExpiredDeadLetterOfTopicIsNotDiverted(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startPolicyServer(t, queuesOnlyPolicy, nil)
		eve := s.loginAs("eve")
		eve.PublishWithReceipt("/queue/dlq/a", "open", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "loot", "x-message-ttl", "1000")
		s.deadLetter("/topic/a", "secret")
		time.Sleep(time.Minute)
		s.expectBrowsed("admin", "/queue/dlq/dlq/a", "secret")
		s.expectBrowsed("eve", "/queue/dlq/dlq/a")
		s.expectBrowsed("eve", "/queue/loot", "open")
	})
}

func TestReloadRevokesDeadLettersOfTopic(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, queuesOnlyPolicy+"p, eve, events, a, read, allow\n", nil)
	eve, ann := s.loginAs("eve"), s.loginAs("ann")
	eve.Subscribe("1", "/queue/dlq/a")
	ann.Subscribe("1", "/queue/dlq/a")
	s.setPolicy(queuesOnlyPolicy)
	eve.ExpectDenied("read", "/queue/dlq/a")
	ann.ExpectIdle()
}

// TestConsoleHidesDeadLettersOfTopics tries each request that shows or moves a message.
func TestConsoleHidesDeadLettersOfTopics(t *testing.T) {
	t.Parallel()
	const queues = "/api/v1/queues/"
	s := startConsoleServer(t, queuesOnlyPolicy, nil)
	svc := s.connect("svc")
	rejectMessage(svc, "/queue/a", "of-queue")
	readWatch := s.openStream(s.newRequest("ann", "GET "+queues+"dlq.a/events", ""))
	svc.Subscribe("1", "/topic/a", "durable", "true", "ack", "client-individual")
	svc.Publish("/topic/a", "secret")
	svc.SendWithReceipt("NACK", "id", svc.ExpectMessage("secret").Get("ack"), "requeue", "false")

	for _, path := range []string{queues + "dlq.a/messages", queues + "a/dead-letters", "/api/v1/messages?contains=e"} {
		expectTexts(t, s.expectStatus(http.StatusOK, "root", "GET "+path, ""), "of-queue", "secret")
		if text := s.expectStatus(http.StatusOK, "ann", "GET "+path, ""); !strings.Contains(text, "of-queue") || strings.Contains(text, "secret") {
			t.Errorf("%s: got %s, want only the dead letter of the queue", path, text)
		}
	}
	expectTexts(t, s.expectStatus(http.StatusOK, "ann", "POST "+queues+"dlq.a/move", `{"to": "mine"}`), `"messages":1,"stayed":1`)
	expectTexts(t, s.expectStatus(http.StatusOK, "root", "GET /api/v1/policy/explain?identity=ann&action=read&destination=/queue/dlq/a", ""),
		"no dead letters of /topic/a", "no dead letters of /topic-store/a")

	svc.Subscribe("2", "/queue/dlq/a")
	svc.ExpectMessage("secret")
	svc.SendFrame(rig.Send("/queue/dlq/a", "last"))
	if events := readWatch(`"delivered"`); strings.Contains(events, "secret") || !strings.Contains(events, "last") {
		t.Errorf("got the events %s, want none for the dead letter of the topic", events)
	}
}

func TestTeamPurgeKeepsHiddenDeadLetters(t *testing.T) {
	t.Parallel()
	const dlq = "/api/v1/queues/dlq.a"
	s := startConsoleServer(t, queuesOnlyPolicy, nil)
	s.expectStatus(http.StatusNotFound, "ann", "POST "+dlq+"/purge", "")
	svc := s.connect("svc")
	rejectMessage(svc, "/queue/a", "of-queue")
	expectTexts(t, s.expectStatus(http.StatusOK, "ann", "POST "+dlq+"/purge", ""), `"messages":1`)
	expectTexts(t, s.expectStatus(http.StatusOK, "ann", "POST "+dlq+"/purge", ""), `"messages":0`)

	svc.Publish("/queue/dlq/a", "readable")
	svc.Subscribe("1", "/topic/a", "durable", "true", "ack", "client-individual")
	svc.Publish("/topic/a", "secret")
	svc.SendWithReceipt("NACK", "id", svc.ExpectMessage("secret").Get("ack"), "requeue", "false")
	svc.Publish("/queue/dlq/a", "last")
	expectTexts(t, s.expectStatus(http.StatusForbidden, "ann", "POST "+dlq+"/purge", ""), "ask an administrator")
	expectTexts(t, s.expectStatus(http.StatusOK, "root", "POST "+dlq+"/purge", ""), `"messages":3`)
}
