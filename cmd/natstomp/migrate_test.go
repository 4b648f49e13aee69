package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestMigrateMessages moves queues between two natstomp servers, with virtual hosts, permissions and a full queue.
func TestMigrateMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		oldURL := "tcp://" + rig.Start(t, func(c *connector.Config) { c.Destinations.Hosts = []string{"shop", "hr"} }).ListenerAddr("tcp")
		newURL := "tcp://" + rig.Start(t, func(c *connector.Config) {
			c.Destinations.Hosts = []string{"shop"}
			c.Queues.Settings = []connector.QueueSetting{{Queue: "small", MaxLength: 2, Overflow: "reject-publish"}}
			c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, queues, @shop.>, *, allow\np, *, queues, small, *, allow\n"+
				"p, *, queues, Consumer.billing.>, read, allow\np, *, events, VirtualTopic.>, write, allow\n")
		}).ListenerAddr("tcp")
		definitions := rig.WriteFile(t, "definitions.json", `{"rabbit_version": "3.10.8", "queues": [
			{"vhost": "shop", "name": "orders"}, {"vhost": "/", "name": "small"}, {"vhost": "/", "name": "stomp-subscription-x"}]}`)
		pub, sub, move := "pub --url "+oldURL, "sub --timeout 1s --url "+newURL, "migrate messages --from "+oldURL+" --to "+newURL
		for _, step := range []struct {
			command        string
			code           int
			stdout, stderr string // regular expressions
		}{
			// The messages of a virtual host go to the host with the same name.
			{pub + " --host shop /queue/orders tea", 0, "", ""},
			{move + " --from-host shop orders", 0, `^@shop.orders +1 +0 +ok$`, ""},
			{sub + " --host shop /queue/orders", 0, `\Atea\n\z`, ""},
			// They do not end up in the default host if that host is missing.
			{pub + " --host hr /queue/orders raise", 0, "", ""},
			{move + " --from-host hr orders", 1, "", `has no virtual host "hr"`},
			{move + " --from-host hr --to-host shop orders", 0, `^@hr.orders +1 +0 +ok$`, ""},
			// A dry run finds a missing permission. The real run stops at it, and does not reject each message.
			{pub + " /queue/headers one", 0, "", ""},
			{move + " --dry-run headers", 1, `^headers +1 +server error: access denied`, ""},
			{move + " headers", 1, `^headers +0 +0 +sending: server error: access denied`, ""},
			// A full queue stops the move, so that the next run continues in order.
			{pub + " /queue/small 1", 0, "", ""},
			{pub + " /queue/small 2", 0, "", ""},
			{pub + " /queue/small 3", 0, "", ""},
			{move + " small", 1, `^small +2 +0 +sending: server error: queue full`, ""},
			{sub + " /queue/small", 0, `\A1\n2\n\z`, ""},
			{move + " small", 0, "", ""},
			{sub + " /queue/small", 0, `\A3\n\z`, ""},
			// The backlog of a virtual topic's queue is stored, although no consumer has subscribed on the new broker.
			{"sub --url " + oldURL + " /queue/Consumer.billing.VirtualTopic.sales --timeout 1ms", 0, "", ""},
			{pub + " /topic/VirtualTopic.sales sale", 0, "", ""},
			{move + " Consumer.billing.VirtualTopic.sales=/topic/VirtualTopic.sales", 0, "", ""},
			{sub + " /queue/Consumer.billing.VirtualTopic.sales", 0, `\Asale\n\z`, ""},
			{move + " small=/topic/VirtualTopic.sales", 2, "", "the target of a queue must be a queue"},
			// --all takes the queues from a file. An empty queue is then no error. A subscription's queue is skipped.
			{pub + " --host shop /queue/orders coffee", 0, "", ""},
			{move + " --all --definitions " + definitions, 0, `^@shop.orders +1 +0 +ok\nsmall +0 +0 +no messages\nstomp-subscription-x +0 +0 +skipped`, ""},
			{move + " --idle-timeout 100ms small", 1, "no messages; check the name", ""},
			{move + " --all", 1, "", "listing the queues: .* name them, or use --definitions"},
			{move + " /topic/a", 2, "", "requires --follow"},
			{move + " --to " + oldURL + " orders", 2, "", "name the same broker"},
		} {
			c := startCommand(nil, nil, strings.Fields(step.command)...)
			code, stdout, stderr := c.wait(t), c.stdout.String(), c.stderr.String()
			if code != step.code || !regexp.MustCompile("(?m)"+step.stdout).MatchString(stdout) || !regexp.MustCompile(step.stderr).MatchString(stderr) {
				t.Fatalf("got code %d, stdout %q and stderr %q, want %+v", code, stdout, stderr, step)
			}
		}
	})
}

// TestMigrateInactiveHeaders moves dead letters whose headers would configure a queue or discard them if they were
// sent again. The messages must arrive and stay.
func TestMigrateInactiveHeaders(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		oldAddr := rig.Start(t, func(c *connector.Config) { c.Queues.DeadLetterQueue = "dead" }).ListenerAddr("tcp")
		newAddr := rig.Start(t, func(*connector.Config) {}).ListenerAddr("tcp")
		oldClient, newClient := rig.Connect(t, oldAddr), rig.Connect(t, newAddr)
		sources := []string{"/queue/a", "/queue/b"}
		for _, source := range sources {
			oldClient.Subscribe(source, source, "ack", "client")
		}
		for _, headers := range [][]string{
			{"x-message-ttl", "1000"},
			{"x-expires", "1000"},
			{"x-max-length", "1"},
			{"expiration", "1000"},
			{"x-dedup-id", "1"},
			{"_AMQ_DUPL_ID", "2"},
		} {
			for _, source := range sources {
				oldClient.Publish(source, "job", headers...)
				oldClient.SendWithReceipt("NACK", "id", oldClient.ExpectMessage("job").Get("ack"), "requeue", "false")
			}
			name, value := headers[0], headers[1] // The new queue has the name of the header.
			c := startCommand(nil, nil, "migrate", "messages", "--from", "tcp://"+oldAddr, "--to", "tcp://"+newAddr, "dead="+name)
			if code := c.wait(t); code != 0 {
				t.Fatalf("%s: got code %d and stderr %q", name, code, c.stderr.String())
			}
			time.Sleep(10 * time.Second)
			newClient.Subscribe(name, "/queue/"+name)
			for range sources {
				if m := newClient.ExpectMessage("job"); m.Get(name) != "" || m.Get("original-"+name) != value {
					t.Errorf("got %s, want the header %s renamed", m, name)
				}
			}
			if !strings.Contains(c.stderr.String(), "original-") {
				t.Errorf("%s: got stderr %q, want a notice", name, c.stderr.String())
			}
		}
	})
}

// TestMigrateRetryQueue moves a message that must be dead-lettered when it expires. It stays on the old broker as long
// as the new queue has no target.
func TestMigrateRetryQueue(t *testing.T) {
	t.Parallel()
	for name, definitions := range map[string]string{
		"argument": `"queues": [{"name": "retry", "arguments": {"x-dead-letter-exchange": ""}}]`,
		"policy":   `"queues": [{"name": "retry"}], "policies": [{"pattern": "^re", "definition": {"dead-letter-exchange": "x"}}]`,
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			addTarget := func(c *connector.Config) {
				c.Queues.Settings = []connector.QueueSetting{{Queue: "retry", DeadLetterQueue: "work"}}
			}
			oldAddr, newAddr := rig.Start(t, addTarget).ListenerAddr("tcp"), rig.Start(t, addTarget).ListenerAddr("tcp")
			rig.Connect(t, oldAddr).PublishWithReceipt("/queue/retry", "job", "expiration", "20000")
			move := []string{
				"migrate", "messages", "--from", "tcp://" + oldAddr, "--to", "tcp://" + newAddr,
				"--definitions", rig.WriteFile(t, "definitions.json", `{"rabbit_version": "3.10.8", `+definitions+"}"),
			}
			c := startCommand(nil, nil, append(move, "retry=plain")...)
			if code := c.wait(t); code != 1 || !strings.Contains(c.stdout.String(), "dead_letter_queue") {
				t.Fatalf("got code %d, stdout %q and stderr %q, want a refusal", code, c.stdout.String(), c.stderr.String())
			}
			if c = startCommand(nil, nil, append(move, "--all")...); c.wait(t) != 0 {
				t.Fatalf("got stdout %q and stderr %q", c.stdout.String(), c.stderr.String())
			}
			time.Sleep(20 * time.Second)
			worker := rig.Connect(t, newAddr)
			worker.Subscribe("1", "/queue/work")
			if m := worker.ExpectMessage("job"); m.Get("x-require-dead-letter") != "" {
				t.Errorf("got %s, want no x-require-dead-letter", m)
			}
		}))
	}
}
