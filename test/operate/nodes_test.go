package operate_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// getJSON decodes the response to a GET request into v.
func (n *node) getJSON(path string, v any) {
	n.t.Helper()
	text := rig.HTTPGet(n.t, "http://"+n.AdminAddr+path)
	if err := json.Unmarshal([]byte(text), v); err != nil {
		n.t.Fatalf("%s: %v: %s", path, err, text)
	}
}

// TestSingleNodeStatus checks the cluster commands and the backlog history on a node that has just started.
func TestSingleNodeStatus(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t, "--queues-declare", "jobs"), t}
	c := rig.Connect(t, n.TCPAddr)
	c.Publish("/queue/jobs", "1")
	c.Publish("/queue/jobs", "2")
	var response struct{ Backlog []struct{ Messages int } }
	poll.True(t, "the overview has the backlog", func() bool {
		n.getJSON("/api/v1/overview", &response)
		return len(response.Backlog) > 0 && response.Backlog[len(response.Backlog)-1].Messages == 2
	})
	c.PublishWithReceipt("/queue/jobs", "3")
	n.getJSON("/api/v1/queues/jobs", &response)
	if got := fmt.Sprint(response.Backlog); !strings.Contains(got, "{2} {3}") {
		t.Errorf("got the backlog %s, want the sample and then the current length", got)
	}

	if out := n.run("cluster", "status"); !regexp.MustCompile(`(?s)single node.* up +\S+ +\S+ +1 +[1-9]\S* \S*B `).MatchString(out) {
		t.Errorf("got %s", out)
	}
	n.expectFailure("not part of an embedded cluster", "cluster", "rebalance")
	n.expectFailure("not found", "cluster", "remove", "other", "--yes")
	if status := n.fetchHTTPStatus(http.MethodDelete, "/api/v1/nodes/other"); status != http.StatusConflict {
		t.Errorf("got status %d, want 409", status)
	}
	n.run("drain")
	n.expectFailure("not ready: node was drained", "health")
	n.expectFailure("draining", "cluster", "status")
}

// TestNodesOnExternalNATS checks that a node lists itself and the other node, with their NATS server.
func TestNodesOnExternalNATS(t *testing.T) {
	_, secondNode := sharedNodes(t)
	if out := secondNode.run("cluster", "status"); !strings.Contains(out, "NATS SERVER") || strings.Count(out, " up ") != 2 {
		t.Errorf("got %s", out)
	}
}

// TestTopicRates checks that a message counts once as published, and once for each subscriber on any node as delivered.
func TestTopicRates(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	var subscribers []*rig.Client
	for _, n := range []*node{firstNode, firstNode, secondNode} {
		c := rig.Connect(t, n.TCPAddr)
		c.Subscribe("busy", "/topic/rates/busy")
		c.Subscribe("idle", "/topic/rates/idle")
		subscribers = append(subscribers, c)
	}
	subscribers[0].Subscribe("group", "/topic/rates/shared", "x-group", "g")
	var page struct {
		Topics []struct {
			Channel string
			In      *float64 `json:"in_per_second"`
			Out     float64  `json:"out_per_second"`
		}
	}
	const path = "/api/v1/topics?search=rates&sort=in"
	poll.Until(t, func() error {
		subscribers[0].SendFrame(rig.Send("/topic/rates/busy", "x"))
		for _, c := range subscribers {
			c.ExpectMessage("x")
		}
		secondNode.getJSON(path, &page)
		if len(page.Topics) != 3 || page.Topics[0].In == nil || page.Topics[1].In == nil {
			t.Fatalf("got %+v", page)
		}
		// The nodes measure over slightly different periods.
		if busy := page.Topics[0]; busy.Channel != "rates.busy" || busy.Out <= 2.5**busy.In || busy.Out > 3.01**busy.In {
			return fmt.Errorf("%s: got %v in and %v out per second", busy.Channel, *busy.In, busy.Out)
		}
		return nil
	})
	if idle, shared := page.Topics[1], page.Topics[2]; *idle.In != 0 || idle.Out != 0 || shared.In != nil {
		t.Errorf("got %+v", page)
	}
}
