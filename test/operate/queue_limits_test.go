package operate_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// queue returns the details of a queue.
func (n *apiNode) queue(name string) (q adminapi.QueueDetail) {
	n.t.Helper()
	if err := json.Unmarshal([]byte(n.call("GET", "queues/"+name, "", 200, "")), &q); err != nil {
		n.t.Fatal(err)
	}
	return q
}

// expectMetric waits until /metrics/per-object has the given line.
func (n *apiNode) expectMetric(line string) {
	n.t.Helper()
	poll.True(n.t, line, func() bool {
		return strings.Contains(rig.HTTPGet(n.t, "http://"+n.ListenerAddr("admin")+"/metrics/per-object"), line+"\n")
	})
}

// sendUntilRejected sends messages to a queue until one is rejected, and returns the header "message" and the body of
// the ERROR.
func (n *apiNode) sendUntilRejected(queue, body string) (message, detail string) {
	for c := n.connect(); ; time.Sleep(50 * time.Millisecond) { // The total of all queues is measured periodically.
		c.Publish("/queue/"+queue, body, "receipt", "r")
		if f := c.ReadAny(); f.Command == "ERROR" {
			return f.Get("message"), string(f.Body)
		}
	}
}

func TestQueueIsFullWhenItRejects(t *testing.T) {
	t.Parallel()
	for limit, settings := range map[string]string{
		"max_length":             `{"max_length":12,"max_length_bytes":"1MiB","overflow":"reject-publish"}`,
		"max_length_bytes":       `{"max_length":100,"max_length_bytes":125,"overflow":"reject-publish"}`,
		"max_bytes":              `{"max_length":1000,"max_bytes":1100}`,
		"queues.max_total_bytes": `{}`,
	} {
		t.Run(limit, bubble.Wrap(func(t *testing.T) {
			wantDetail := "queue full, " + limit + " has been reached"
			wantMessage := "queue full"
			n := startAPINode(t, func(c *connector.Config) {
				if c.Limits.Body = 1024; settings == `{}` {
					c.Queues.MaxTotalBytes, wantMessage = 2048, wantDetail
				}
			})
			n.call("PUT", "queues/q", settings, 200, "")
			// Headers do not count towards max_length_bytes.
			for c, i := n.connect(), 0; i < 3; i++ {
				c.PublishWithReceipt("/queue/q", "0123456789")
			}
			if q := n.queue("q"); q.FillRatio > 0.5 || q.Warning != "no consumers" {
				t.Errorf("with three messages: got %v and %q", q.FillRatio, q.Warning)
			}
			if message, detail := n.sendUntilRejected("q", "0123456789"); message != wantMessage || detail != wantDetail {
				t.Errorf("got the ERROR %q with the body %q", message, detail)
			}
			if q := n.queue("q"); q.FillRatio != 1 || q.FillLimit != limit || q.Warning != "full" {
				t.Errorf("got %v of %s and %q; limits: %+v", q.FillRatio, q.FillLimit, q.Warning, q.Limits)
			}
			n.expectMetric(`natstomp_queue_fill_ratio{host="",queue="q"} 1`)
			time.Sleep(2 * time.Second) // The node caches its totals.
			poll.Equal(t, "natstomp_queues_fullest_ratio", func() (got, want any) {
				return rig.Metric(t, n.ListenerAddr("admin"), "natstomp_queues_fullest_ratio"), "1"
			})
			text := "queue full: q has reached " + limit
			poll.True(t, "the ERROR is listed", func() bool { return strings.Contains(n.call("GET", "refusals", "", 200, ""), text) })
			n.expectLogged(text, 1)
		}))
	}
}

func TestCommandsNameTheLimit(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	n.run("queues", "create", "rejects", "--max-length", "2", "--overflow", "reject-publish")
	n.run("queues", "create", "drops", "--max-length", "2")
	n.run("queues", "create", "almost", "--max-length", "10", "--overflow", "reject-publish")
	n.sendNumbers("almost", 9)
	n.sendNumbers("rejects", 2)
	n.sendNumbers("drops", 3)
	for i := range 9 {
		n.sendNumbers(fmt.Sprint("longer", i), 3)
	}
	n.expectOutput("queues show rejects", "warning full (max_length)", "limit max_length: 2 of 2, now rejects new messages")
	n.expectOutput("queues show drops", "warning drops oldest", "limit max_length: 2 of 2, now drops the oldest messages")
	n.expectUnhealthy(`WARNING\nrejects .* 100% .*  full \(max_length\)\nalmost .* 90% .* nearly full \(max_length\)\ndrops .* 0% .* drops oldest\n`)
	n.expectUnhealthy(`\n10 of 12 queues with warnings`)
}
