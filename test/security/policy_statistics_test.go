package security_test

import (
	"context"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const statisticsPolicy = `p, root, *, >, *, allow
p, ann, queues, ann.>, read, allow
p, ann, queues, ann.secret, read, deny
p, ann, queues, bob, write, allow
p, ann, events, replies, write, allow
`

func statisticsRequest(names, replyTo string, headerPairs ...string) stompclient.Frame {
	return rig.Send("/queue/ActiveMQ.Statistics.Destination."+names, "", append(headerPairs, "reply-to", replyTo)...)
}

// TestStatisticsRevealOnlyReadableQueues checks that a client learns nothing about a queue that the policy or the Allow
// hook hides from it, not even whether the queue exists.
func TestStatisticsRevealOnlyReadableQueues(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, statisticsPolicy, func(cfg *connector.Config) {
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, r connector.Access) error {
			if r.Action == connector.Read && r.Destination == "/queue/ann/hooked" {
				return connector.Refuse("access denied by the hook")
			}
			return nil
		}
	})
	root := s.loginAs("root")
	root.PublishWithReceipt("ann.jobs,ann.secret,ann.hooked,bob", "x")
	root.Subscribe("1", "/queue/Consumer.bob.VirtualTopic.a")
	for _, names := range []string{"bob", "unknown", "ann.secret", "ann.hooked", "ann.jobs,bob", "Consumer.bob.VirtualTopic.a"} {
		s.loginAs("ann").ExpectRefusal(statisticsRequest(names, "/temp-queue/r"), "access denied")
	}
	for _, names := range []string{">", "*.*", "ann.>,bob.>"} {
		ann := s.loginAs("ann")
		ann.SendFrame(statisticsRequest(names, "/temp-queue/r"))
		ann.Publish("/temp-queue/r", "end")
		if reply := ann.ExpectFrame("MESSAGE"); !strings.Contains(string(reply.Body), "queue://ann.jobs<") {
			t.Errorf("%s: got %s, want the statistics of ann.jobs", names, reply)
		}
		ann.ExpectMessage("end")
	}
}

func TestStatisticsReplyNeedsWritePermission(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, statisticsPolicy+"p, ann, events, stomp.exchange.pair.x, write, allow\n", configureExchanges)
	root := s.loginAs("root")
	root.PublishWithReceipt("/queue/ann.jobs", "x")
	root.Subscribe("topics", "/topic/>")
	root.Subscribe("queue", "/queue/ann.replies")
	for _, replyTo := range []string{"/topic/a", "/queue/ann.replies", "/exchange/pair/x"} {
		s.loginAs("ann").ExpectRefusal(statisticsRequest("ann.jobs", replyTo), "access denied")
	}
	s.loginAs("ann").ExpectRefusal(statisticsRequest("ann.jobs", "/topic/replies,/topic/a"), "destination")
	s.loginAs("ann").SendFrameWithReceipt(statisticsRequest("ann.jobs", "/topic/replies"))
	if got := root.ExpectFrame("MESSAGE").Get("destination"); got != "/topic/replies" {
		t.Errorf("got a message to %s, want only the one to /topic/replies", got)
	}
	root.ExpectIdle()
}

// TestStatisticsRepliesAreLimited checks that a request cannot multiply its correlation-id without a limit.
func TestStatisticsRepliesAreLimited(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, statisticsPolicy, func(cfg *connector.Config) {
		cfg.Limits.Body, cfg.Limits.HeaderBytes, cfg.Limits.HeaderLine, cfg.Limits.PendingBytes = 1<<10, 16<<10, 16<<10, 64<<10
	})
	root := s.loginAs("root")
	root.PublishWithReceipt("ann.1,ann.2,ann.3,ann.4,ann.5", "x")
	root.Subscribe("1", "/topic/replies")
	request := statisticsRequest(">", "/topic/replies", "correlation-id", strings.Repeat("x", 15<<10))
	s.loginAs("ann").ExpectRefusal(request, "limits.pending_bytes")
	root.ExpectIdle()
}
