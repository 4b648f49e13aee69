package security_test

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

const queueArgumentsPolicy = `p, anna, *, >, *, allow
p, reader, queues, q.>, read, allow
p, writer, queues, q.>, write, allow
p, worker, queues, q.>, *, allow
p, *, queues, open, *, allow
p, *, queues, hooked, *, allow
`

func startQueueArgumentsServer(t *testing.T) *policyServer {
	return startPolicyServer(t, queueArgumentsPolicy, func(cfg *connector.Config) {
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
		cfg.Destinations.Exchanges = []config.Exchange{{Name: "dlx", Type: "fanout", Bindings: []config.ExchangeBinding{{To: []string{"/queue/open"}}}}}
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			if a.Destination == "/queue/hooked" {
				return errors.New("not this queue")
			}
			return nil
		}
	})
}

// getAdminJSON decodes the response of the admin API for a path below /api/v1/.
func (s *policyServer) getAdminJSON(path string, result any) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(rig.HTTPGet(s.t, "http://"+s.ListenerAddr("admin")+"/api/v1/"+path)), result); err != nil {
		s.t.Fatal(err)
	}
}

// argumentsByQueue returns the arguments in effect for all queues.
func (s *policyServer) argumentsByQueue() map[string]map[string]string {
	var list struct {
		Queues []struct {
			Name      string
			Arguments map[string]string
		}
	}
	s.getAdminJSON("queues", &list)
	arguments := make(map[string]map[string]string)
	for _, q := range list.Queues {
		arguments[q.Name] = q.Arguments
	}
	return arguments
}

// headersWarnedAbout returns the sorted headers that a queue's warnings name. It considers only warnings whose advice
// contains the given text.
func (s *policyServer) headersWarnedAbout(queue, advice string) (names []string) {
	var list struct {
		Warnings []struct{ Header, Destination, Advice string } `json:"compatibility_warnings"`
	}
	s.getAdminJSON("compatibility-warnings", &list)
	for _, w := range list.Warnings {
		if w.Destination == "/queue/"+queue && strings.Contains(w.Advice, advice) {
			names = append(names, w.Header)
		}
	}
	slices.Sort(names)
	return names
}

// TestDiscardingArgumentsNeedWritePermission checks that a consumer cannot make a queue discard or reject the messages
// of others, and that each argument that is not in effect causes a warning.
func TestDiscardingArgumentsNeedWritePermission(t *testing.T) {
	t.Parallel()
	s := startQueueArgumentsServer(t)
	headers := []string{
		"auto-delete", "true", "x-expires", "60000", "x-max-length", "1", "x-max-length-bytes", "9", "x-message-ttl", "60000",
		"x-overflow", "reject-publish",
	}
	names := []string{"auto-delete", "x-expires", "x-max-length", "x-max-length-bytes", "x-message-ttl", "x-overflow"}
	s.loginAs("reader").Subscribe("1", "/queue/q.denied", headers...)
	s.loginAs("writer").PublishWithReceipt("/queue/q.allowed", "x", headers...)
	s.loginAs("reader").Subscribe("1", "/queue/q.allowed", headers...)
	s.loginAs("writer").PublishWithReceipt("/queue/q.existing", "x")
	s.loginAs("writer").PublishWithReceipt("/queue/q.existing", "x", headers...)

	want := map[string]string{
		"auto_delete": "true", "expires": "1m0s", "max_length": "1", "max_length_bytes": "9", "max_age": "1m0s", "overflow": "reject-publish",
	}
	if got := s.argumentsByQueue(); len(got["q.denied"]) > 0 || len(got["q.existing"]) > 0 || !maps.Equal(got["q.allowed"], want) {
		t.Errorf("got %v, want arguments only for q.allowed", got)
	}
	for queue, advice := range map[string]string{"q.denied": "need permission", "q.existing": "has another value"} {
		if got := s.headersWarnedAbout(queue, advice); !slices.Equal(got, names) {
			t.Errorf("%s: got warnings about %v, want %v", queue, got, names)
		}
	}
	if got := s.headersWarnedAbout("q.allowed", ""); len(got) > 0 {
		t.Errorf("got warnings about %v, which are in effect", got)
	}
}

// TestDeadLetterTargetNeedsPermissions checks that a client cannot use a dead-letter target to write to another queue,
// or to read from a queue for which it has only write permission.
func TestDeadLetterTargetNeedsPermissions(t *testing.T) {
	t.Parallel()
	s := startQueueArgumentsServer(t)
	tests := []struct{ queue, login, command, exchange, key, want string }{
		{"q.a", "reader", "SUBSCRIBE", "", "open", "open"},
		{"q.b", "worker", "SEND", "", "open", "open"},
		{"q.c", "anna", "SEND", "dlx", "k", "open"},
		{"q.d", "writer", "SEND", "", "open", ""},
		{"q.e", "worker", "SUBSCRIBE", "", "secret", ""},
		{"q.f", "worker", "SEND", "dlx", "k", ""},
		{"q.g", "worker", "SEND", "", "hooked", ""},
	}
	for _, tt := range tests {
		s.loginAs(tt.login).SendWithReceipt(tt.command, "id", "1", "destination", "/queue/"+tt.queue,
			"x-dead-letter-exchange", tt.exchange, "x-dead-letter-routing-key", tt.key)
	}
	// COMMIT checks the permissions again.
	c := s.loginAs("worker")
	c.SendCommand("BEGIN", "transaction", "t")
	c.Publish("/queue/q.revoked", "x", "transaction", "t", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "open")
	s.setPolicy(queueArgumentsPolicy + "p, worker, queues, open, write, deny\n")
	c.SendWithReceipt("COMMIT", "transaction", "t")

	arguments := s.argumentsByQueue()
	for _, tt := range tests {
		isWarned := len(s.headersWarnedAbout(tt.queue, "need permission")) > 0
		if got := arguments[tt.queue]["dead_letter_queue"]; got != tt.want || isWarned != (tt.want == "") {
			t.Errorf("%+v: got the target %q, warning %t", tt, got, isWarned)
		}
	}
	if got, exists := arguments["q.revoked"]; !exists || len(got) > 0 {
		t.Errorf("got %v after the permission was revoked, want a queue without arguments", got)
	}
}

// TestClientCannotLimitDeadLetterQueues checks that a producer cannot destroy the dead letters of others by creating
// the dead-letter queue with arguments before the first dead letter arrives.
func TestClientCannotLimitDeadLetterQueues(t *testing.T) {
	t.Parallel()
	for queue, configure := range map[string]func(*connector.Config){sharedDLQ: useSharedDLQ, "/queue/dlq/bob/jobs": nil} {
		s := startPolicyServer(t, tenantPolicy+"p, eve, queues, dlq.>, write, allow\n", configure)
		s.loginAs("eve").PublishWithReceipt(queue, "eve's", "x-max-length", "1")
		s.deadLetter("/queue/bob/jobs", "first")
		s.deadLetter("/queue/bob/jobs", "second")
		s.expectBrowsed("admin", queue, "eve's", "first", "second")
	}
}

// TestConsumerQueueHeadersNeedPermissions checks that x-queue-name gives no access to the consumer queue of a virtual
// topic. It also checks that a consumer's dead-letter target needs permission and does not override queues.settings.
func TestConsumerQueueHeadersNeedPermissions(t *testing.T) {
	t.Parallel()
	policy := queueArgumentsPolicy + "p, reader, events, >, read, allow\np, worker, queues, Consumer.>, read, allow\n"
	s := startPolicyServer(t, policy, func(cfg *connector.Config) {
		cfg.Queues.Settings = []config.QueueSetting{{Queue: "*.*.*.set", DeadLetterQueue: "failed"}}
	})
	for _, tt := range []struct{ topic, target, want string }{
		{"VirtualTopic.allowed", "open", "open"},
		{"VirtualTopic.other", "secret", "dlq.Consumer.a.VirtualTopic.other"},
		{"VirtualTopic.set", "open", "failed"},
	} {
		headers := []string{
			"id", "1", "destination", "/topic/" + tt.topic, "ack", "client", "durable", "true",
			"x-queue-name", "Consumer.a." + tt.topic, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", tt.target,
		}
		if text, _ := s.ask(s.loginAs("reader"), "SUBSCRIBE", headers...); !strings.Contains(text, "denied") {
			t.Fatalf("%s: got %q for a reader of the topic, want a denial", tt.topic, text)
		}
		worker, anna := s.loginAs("worker"), s.loginAs("anna")
		worker.SendWithReceipt("SUBSCRIBE", headers...)
		anna.PublishWithReceipt("/topic/"+tt.topic, "x")
		worker.SendWithReceipt("NACK", "id", worker.ExpectMessage("x").Get("ack"), "requeue", "false")
		anna.Subscribe("1", "/queue/"+tt.want)
		anna.ExpectMessage("x")
	}
}
