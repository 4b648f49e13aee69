package security_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestQueueListNeedsEveryPermission checks that one denied entry refuses a whole list. The queue of a virtual topic
// with a wildcard is denied if one of its topics is.
func TestQueueListNeedsEveryPermission(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, queues, >, *, allow\np, *, queues, secret, read, deny\np, *, events, VirtualTopic.secret, read, deny\n",
		func(cfg *connector.Config) { cfg.Queues.DeadLetterQueue = "shared" })
	for _, denied := range []string{
		"/queue/secret", "/queue/dlq.secret", "/queue/shared", "/queue/Consumer.a.VirtualTopic.secret",
		"/queue/Consumer.a.VirtualTopic.>", "/queue/Consumer.a.b.VirtualTopic.*",
	} {
		for _, destination := range []string{"/queue/open," + denied, denied + ",/queue/>"} {
			c := s.loginAs("anna")
			c.SendCommand("SUBSCRIBE", "id", "1", "destination", destination)
			c.ExpectDenied("read", denied)
		}
	}
}

// TestVirtualQueueWildcardParentNeedsPermission checks that the wildcard "a.>" in the queue of a virtual topic includes
// the topic "a" only for a client that may read it.
func TestVirtualQueueWildcardParentNeedsPermission(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, >, *, allow\np, *, events, VirtualTopic.a, read, deny\n", nil)
	c := s.loginAs("anna")
	c.Subscribe("1", "/queue/Consumer.x.VirtualTopic.a.>")
	c.Publish("/topic/VirtualTopic.a", "denied")
	c.Publish("/topic/VirtualTopic.a.b", "allowed")
	c.ExpectMessage("allowed")
}

// TestQueueWildcardFollowsPolicy checks that a wildcard reads only the queues that the current policy allows, whether
// they are older or newer than the subscription.
func TestQueueWildcardFollowsPolicy(t *testing.T) {
	t.Parallel()
	const rules = "p, root, *, >, *, allow\np, anna, queues, jobs.>, read, allow\np, anna, queues, dlq.>, read, allow\n" +
		"p, anna, queues, jobs.*.secret, read, deny\n"
	s := startPolicyServer(t, rules, func(cfg *connector.Config) { cfg.Queues.DeadLetterQueue = "jobs.shared" })
	root, anna := s.loginAs("root"), s.loginAs("anna")
	publish := func(age string) {
		for _, name := range []string{"jobs." + age + ".secret", "dlq.jobs." + age + ".secret", "jobs.shared", "other." + age} {
			root.PublishWithReceipt("/queue/"+name, name)
		}
		root.PublishWithReceipt("/queue/jobs."+age+".open", age)
	}
	root.PublishWithReceipt("/queue/jobs", "parent")
	publish("old")
	anna.Subscribe("1", "/queue/>,/queue/jobs.>")
	anna.ExpectMessage("old")
	publish("new")
	anna.ExpectMessage("new")
	expectEntries(t, s.Server, ">", "jobs.>", "jobs.old.open", "jobs.new.open")

	s.setPolicy(rules + "p, anna, queues, jobs, read, allow\n")
	anna.ExpectMessage("parent")
	s.setPolicy(rules + "p, anna, queues, jobs, read, allow\np, anna, queues, jobs.new.open, read, deny\n")
	anna.ExpectDenied("read", "/queue/jobs/new/open")
}

// TestQueueWildcardFollowsToken checks that the roles of a refreshed token apply to each queue of a wildcard.
func TestQueueWildcardFollowsToken(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, anna, queues, >, write, allow\np, role:reader, queues, jobs.a, read, allow\n", enableJWTLogins)
	c := s.loginWithToken("tcp", newUserToken(t, "anna"))
	c.PublishWithReceipt("/queue/jobs.a", "job")
	c.Subscribe("1", "/queue/jobs.*")
	expectEntries(t, s.Server, "jobs.*")
	c.Publish("/$auth/refresh", newUserToken(t, "anna", "reader"))
	c.ExpectMessage("job")
	c.Publish("/$auth/refresh", newUserToken(t, "anna"))
	c.ExpectDenied("read", "/queue/jobs.a")
}

// TestQueueWildcardAsksHooks checks that the hooks see each matching queue, with the headers of the SUBSCRIBE. A queue
// is skipped if the Allow hook refuses it or fails.
func TestQueueWildcardAsksHooks(t *testing.T) {
	t.Parallel()
	calls := make(chan string, 100)
	s := startHookServer(t, func(cfg *connector.Config) {
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			switch {
			case a.Action == connector.Write:
			case a.Channel == "jobs.broken":
				return errors.New("the database is down")
			case a.Overlaps("/queue/jobs.*.secret") || a.Headers["key"] != "k":
				return connector.Refuse("no")
			}
			return nil
		}
		cfg.Hooks.Subscribed = func(_ *connector.Session, sub connector.ConnectionSubscription) { calls <- "+" + sub.Channel }
		cfg.Hooks.Unsubscribed = func(_ *connector.Session, sub connector.ConnectionSubscription) { calls <- "-" + sub.Channel }
	})
	c := loginAs(t, s, "anna")
	c.PublishWithReceipt("/queue/jobs.old.secret", "denied")
	c.Subscribe("1", "/queue/jobs.>", "key", "k")
	c.Publish("/queue/jobs.new.secret", "denied")
	c.Publish("/queue/jobs.broken", "denied")
	c.Publish("/queue/jobs.open", "allowed")
	c.ExpectMessage("allowed")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	expectCalls(t, calls, "+jobs.>", "+jobs.open", "-jobs.>", "-jobs.open")
}

// TestQueueWildcardMatchesTargets checks that a producer cannot hide a queue from a wildcard by making it the
// dead-letter target of a queue of its own.
func TestQueueWildcardMatchesTargets(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, queues, {sub}.>, *, allow\np, eve, queues, anna.orders, write, allow\np, anna, queues, >, read, allow\n", nil)
	eve, anna := s.loginAs("eve"), s.loginAs("anna")
	eve.PublishWithReceipt("/queue/eve.a", "x", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "anna.orders")
	anna.PublishWithReceipt("/queue/anna.orders", "order")
	anna.Subscribe("1", "/queue/>")
	expectEntries(t, s.Server, ">", "anna.orders", "eve.a")
}

// TestQueueWildcardTakesNoSubscriberSlot checks that a client without permissions cannot use up limits.subscribers.
func TestQueueWildcardTakesNoSubscriberSlot(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, anna, queues, >, *, allow\n", func(cfg *connector.Config) { cfg.Limits.Subscribers = 1 })
	s.loginAs("eve").Subscribe("1", "/queue/jobs.*")
	anna := s.loginAs("anna")
	anna.PublishWithReceipt("/queue/jobs.a", "job")
	anna.Subscribe("1", "/queue/jobs.*")
	anna.ExpectMessage("job")
	s.loginAs("anna").ExpectRefusal(stompclient.New("SUBSCRIBE", "id", "1", "destination", "/queue/jobs.*"), "limits.subscribers")
}

// TestQueueWildcardsShareTheirLimit checks that a few small frames cannot create any number of consumers, even without
// limits.subscriptions.
func TestQueueWildcardsShareTheirLimit(t *testing.T) {
	t.Parallel()
	s := startHookServer(t, func(cfg *connector.Config) { cfg.Limits.Subscriptions, cfg.Limits.WildcardQueues = 0, 3 })
	c := loginAs(t, s, "eve")
	for _, queue := range []string{"/queue/a", "/queue/b"} {
		c.Subscribe(queue, queue)
	}
	c.Subscribe("1", "/queue/*")
	c.SendCommand("SUBSCRIBE", "id", "2", "destination", "/queue/*", "receipt", "2")
	if f := c.ExpectFrame("ERROR"); !strings.Contains(f.Get("message"), "limits.wildcard_queues") {
		t.Errorf("got %v", f)
	}
	c.Subscribe("3", "/queue/a.>") // The refused SUBSCRIBE has left room for one queue.
	c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	c.Subscribe("4", "/queue/*")
}

// TestQueueWildcardHeadersCountAsMemory checks that memory_limit covers the headers that a wildcard keeps for later
// queues. A third of the limit holds thousands of subscriptions without them.
func TestQueueWildcardHeadersCountAsMemory(t *testing.T) {
	t.Parallel()
	s := testserver.Start(t, "--memory-limit", "128MiB")
	c := rig.Connect(t, s.TCPAddr)
	padding := strings.Repeat("x", 30_000)
	for i := range 500 {
		c.SendCommand("SUBSCRIBE", "id", strconv.Itoa(i), "destination", "/queue/*", "receipt", "asked", "padding", padding)
		if text, _ := readReceiptOrError(t, c); text != "" {
			if !strings.Contains(text, "subscriptions of this user") {
				t.Error(text)
			}
			return
		}
	}
	t.Error("all subscriptions were accepted")
}

// expectEntries checks the channels of all subscriptions of the server's clients.
func expectEntries(t *testing.T, s *rig.Server, want ...string) {
	t.Helper()
	var got []string
	for _, c := range s.Connections() {
		for _, sub := range c.Subscriptions {
			got = append(got, sub.Channel)
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got subscriptions to %q, want %q", got, want)
	}
}
