package interop_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// publishedJSON has values that JSON.parse would change, and a string that looks like HTML and JSON. formattedJSON is
// how the web UI must show it.
const (
	publishedJSON = `{"id":12345678901234567890123,"2":1.50,"1":[1e400,{},[]],"id":"\u00e9\",{<img src=x onerror=pwned=1>\\"}`
	formattedJSON = `{
  "id": 12345678901234567890123,
  "2": 1.50,
  "1": [
    1e400,
    {},
    []
  ],
  "id": "\u00e9\",{<img src=x onerror=pwned=1>\\"
}`
)

// TestWebUIActions creates a queue, changes limits, and publishes, moves, deletes and redrives messages in Chromium. It
// also purges and deletes subscriptions. STOMP clients then check the effect of each action.
func TestWebUIActions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	srv := testserver.Start(t, "--config", rig.WriteFile(t, "natstomp.yaml", "listeners:\n  admin:\n    tokens: ["+adminTokenSetting(t, "acts", "operate")+"]\n"))
	injection := htmlInjectionTexts[1]
	durableHeaders := []string{"durable-subscription-name", injection}
	abandoning := rig.Connect(t, srv.TCPAddr, "client-id", "shop")
	abandoning.Subscribe("1", "/topic/prices", durableHeaders...)
	abandoning.Subscribe("2", "/queue/Consumer.audit.VirtualTopic.orders")
	abandoning.SendWithReceipt("DISCONNECT")

	c := rig.Connect(t, srv.TCPAddr)
	for destination, bodies := range map[string]string{
		"/queue/source": "s1 s2 s3 s4 s5 s6 s7 s8", "/queue/failed": "f1 f2 f3", "/topic/prices": "p1 p2", "/topic/VirtualTopic.orders": "v1",
	} {
		for body := range strings.FieldsSeq(bodies) {
			c.SendFrameWithReceipt(rig.Send(destination, body))
		}
	}
	rejecting := rig.Connect(t, srv.TCPAddr)
	rejecting.Subscribe("1", "/queue/failed", "ack", "client-individual", "prefetch-count", "1")
	for _, body := range []string{"f1", "f2", "f3"} {
		rejecting.SendCommand("NACK", "id", rejecting.ExpectMessage(body).Get("ack"), "requeue", "false")
	}
	c.Subscribe("binary", "/topic/binary")

	runWebUIScript(t, "webui_actions.mjs", srv, map[string]any{"json": publishedJSON, "formattedJSON": formattedJSON, "injection": injection})

	c.ExpectMessage("\x00\xff")
	rejecting.ExpectMessage("f2")
	c.Subscribe("created", "/queue/created/eu")
	if got := c.ExpectMessage(publishedJSON).Get("__proto__"); got != injection {
		t.Errorf("got the header %q, want %q", got, injection)
	}
	for destination, bodies := range map[string]string{"/queue/target": "s5 s1 s3", "/queue/source": "s7 s8"} {
		c.Subscribe(destination, destination)
		for body := range strings.FieldsSeq(bodies) {
			c.ExpectMessage(body)
		}
	}
	// The purged subscription still exists, and starts after the purged messages.
	c.SendFrameWithReceipt(rig.Send("/topic/prices", "p3"))
	returning := rig.Connect(t, srv.TCPAddr, "client-id", "shop")
	returning.Subscribe("1", "/topic/prices", durableHeaders...)
	returning.ExpectMessage("p3")
}

// TestWebUICluster checks the nodes view and the header in Chromium while the nodes of a cluster fail one by one, and
// replaces a node.
func TestWebUICluster(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	addresses := testnet.FreeAddresses(t, 4)
	nodes := testserver.StartClusterAt(t, addresses[:3])
	rig.Connect(t, nodes[0].TCPAddr).SendFrameWithReceipt(rig.Send("/queue/replicated", "x"))
	mux := http.NewServeMux()
	addKillHandler := func(name string, node *testserver.Server) {
		mux.HandleFunc("POST /kill/"+name, func(http.ResponseWriter, *http.Request) { node.Kill() })
	}
	for i, node := range nodes {
		addKillHandler(fmt.Sprint("node-", i+1), node)
	}
	mux.HandleFunc("POST /start/node-4", func(http.ResponseWriter, *http.Request) {
		node := testserver.StartClusterNode(t, "node-4", addresses[3], addresses[:2])
		testserver.WaitUntilReady(t, node)
		addKillHandler("node-4", node)
	})
	control := httptest.NewServer(mux)
	defer control.Close()
	runWebUIScript(t, "webui_cluster.mjs", nodes[0], map[string]any{"controlURL": control.URL})
}

// TestWebUIQueueState checks in Chromium how full and dropping queues are shown, and pauses and resumes queues.
func TestWebUIQueueState(t *testing.T) {
	t.Parallel()
	config := rig.WriteFile(t, "natstomp.yaml", "listeners:\n  admin:\n    tokens: ["+adminTokenSetting(t, "acts", "operate")+"]\n")
	srv := testserver.Start(t, "--config", config, "--queues-dead-letter-queue", "dead")
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/Consumer.a.VirtualTopic.t")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	c.PublishWithReceipt("/topic/VirtualTopic.t", "v")
	for i := range 5 {
		c.PublishWithReceipt("/queue/drops", "x", "x-max-length", "2")
		c.PublishWithReceipt(fmt.Sprint("/queue/waiting", i%4), "x")
	}
	for range 2 {
		c.PublishWithReceipt("/queue/rejects", "x", "x-max-length", "2", "x-overflow", "reject-publish")
	}
	c.Publish("/queue/rejects", "x")
	c.ExpectError("queue full")

	runWebUIScript(t, "webui_queue_state.mjs", srv, map[string]any{})

	c = rig.Connect(t, srv.TCPAddr)
	c.Subscribe("paused", "/queue/rejects")
	c.Subscribe("resumed", "/queue/Consumer.a.VirtualTopic.t")
	c.ExpectMessage("v")
	c.ExpectIdle()
}
