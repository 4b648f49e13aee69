package operate_test

import (
	"bufio"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestOperateVirtualHosts uses the same names in the default host and in the host shop.
func TestOperateVirtualHosts(t *testing.T) {
	t.Parallel()
	policy := rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow\np, *, *, @*.>, *, allow\np, *, *, secret, *, deny\n")
	srv := testserver.Start(t, "--authz-policy", policy, "--config", rig.WriteFile(t, "natstomp.yaml", `
destinations: {hosts: [shop, hr], stored_topics: ["/topic/@shop.news.>"]}
queues: {sessions: ["*-user*"], settings: [{queue: "shared.*", dead_letter_queue: dlq.all}]}
`))
	for _, check := range []func(*node){checkHostQueues, checkHostDeadLetters, checkHostSubscriptions, checkHostConnections, checkHostTail, checkHostBackup} {
		check(&node{srv, t})
	}
}

// connectTo connects to a virtual host.
func (n *node) connectTo(host string) *rig.Client {
	return rig.Connect(n.t, n.TCPAddr, "host", host, "client-id", "app")
}

// expectInResponse checks that a response of the admin listener contains all of the texts.
func (n *node) expectInResponse(path string, texts ...string) {
	n.t.Helper()
	body := rig.HTTPGet(n.t, "http://"+n.AdminAddr+path)
	for _, text := range texts {
		if !strings.Contains(body, text) {
			n.t.Errorf("GET %s: got %s, want %s", path, body, text)
		}
	}
}

func checkHostQueues(n *node) {
	n.publish("/queue/orders", "order-1")
	if out, err := n.Command("pub", "--url", "tcp://"+n.TCPAddr, "--host", "shop", "/queue/orders", "order-2"); err != nil {
		n.t.Fatal(err, out)
	}
	n.expectMatch(`^QUEUE.*\n@shop\.orders +1 .*no consumers\n$`, "queues", "ls", "--host", "shop")
	n.expectMatch(`^QUEUE.*\norders +1 .*\n$`, "top", "queues", "--host", "/")
	n.expectFound("order-2 order-1", "queues", "search", "--contains", "order-", "--output", "json")
	n.expectFound("order-1", "queues", "search", "--contains", "order-", "--output", "json", "--host", "/", "--count", "1")
	n.expectMatch(`"destination":"/queue/@shop/orders".*"order-2"`, "queues", "peek", "/queue/@shop/orders")
	n.expectInResponse("/metrics/per-object", `natstomp_queue_messages{host="shop",queue="@shop.orders"} 1`)
	for _, args := range [][]string{{"queues", "move", "orders", "@typo.a"}, {"queues", "create", "@typo.a"}} {
		n.expectFailure("destinations.hosts", args...)
	}
	if status, text := n.tryPublish("/queue/@typo.a", "a"); !strings.Contains(string(text), "destinations.hosts") {
		n.t.Errorf("publishing to an unknown host: got %d %s", status, text)
	}

	n.run("queues", "pause", "@shop.orders")
	n.run("queues", "set", "@shop.orders", "--max-length", "7")
	n.expectMatch(`(?s)paused.*max_length +7 `, "queues", "show", "@shop.orders")
	n.run("queues", "resume", "@shop.orders")
	w := n.watch("@shop.orders", "")
	n.run("queues", "move", "orders", "@shop.orders")
	w.expect("stored order-1")
	c := n.connectTo("shop")
	c.Subscribe("1", "/queue/orders", "ack", "client")
	c.ExpectMessage("order-2")
	if got := c.ExpectMessage("order-1").Get("destination"); got != "/queue/orders" {
		n.t.Errorf("the client got the destination %q", got)
	}
	n.expectFailure("has consumers", "queues", "delete", "@shop.orders", "--yes")
	c.PublishWithReceipt("/queue/a-user1", "session")
	n.expectFound("session", "queues", "peek", "@shop.a-user1")
	n.expectFound("", "queues", "peek", "a-user1")
	c.SendWithReceipt("DISCONNECT")
	n.expectMatch("2 messages", "queues", "purge", "@shop.orders", "--yes")
	n.run("queues", "delete", "@shop.orders", "--yes")
	n.expectQueues("orders")
}

func checkHostDeadLetters(n *node) {
	for _, host := range []string{"/", "shop"} {
		c := n.connectTo(host)
		for _, queue := range []string{"/queue/own", "/queue/shared.a", "/queue/shared.b"} {
			c.PublishWithReceipt(queue, host)
			c.Subscribe(queue, queue, "ack", "client")
			c.SendWithReceipt("NACK", "id", c.ExpectMessage(host).Get("ack"), "requeue", "false")
		}
		c.SendWithReceipt("DISCONNECT")
	}
	n.expectMatch(`@shop\.dlq\.all +2 .* dead letters\n@shop\.dlq\.own +1 .* dead letters\n@shop\.own .* 1 +-\n@shop\.shared\.a .* shared `, "queues", "ls")
	n.expectMatch(`dead letters +1\nJetStream(?s:.*)dead_letter_queue +@shop\.dlq\.own `, "queues", "show", "@shop.own")
	n.expectMatch(`dead_letter_queue +@shop\.dlq\.all `, "queues", "show", "@shop.shared.a")
	for _, name := range []string{"@shop.dlq.own", "@shop.shared.a", "@shop.dlq.all"} {
		n.expectMatch("Matched 1 message.\nMoved 1 dead letter", "queues", "redrive", name, "--contains", "shop")
	}
	n.expectMatch(`^@shop\.own .*\n@shop\.shared\.a .*\n@shop\.shared\.b .*\n$`, "queues", "search", "--contains", "shop")
	n.expectFound("/ /", "queues", "peek", "dlq.all")
}

func checkHostSubscriptions(n *node) {
	for _, host := range []string{"/", "shop"} {
		c := n.connectTo(host)
		c.Subscribe("audit", "/topic/prices.*", "durable", "true")
		c.Subscribe("billing", "/queue/Consumer.billing.VirtualTopic.sales")
		c.SendWithReceipt("DISCONNECT")
	}
	const virtualQueue = "@shop.Consumer.billing.VirtualTopic.sales"
	n.publish("/topic/@shop.prices.eur", "price")
	n.publish("/topic/@shop.VirtualTopic.sales", "sale")
	n.expectMatch(`^ID.*\n.* /queue/`+virtualQueue+` +1 .*\n.* /topic/@shop\.prices\.\* +1 .*\n$`, "subscriptions", "ls", "--host", "shop")
	n.expectMatch(`Showing 1 of 2 subscriptions`, "subscriptions", "ls", "--host", "/", "--limit", "1")
	id := n.waitForSubscription("audit", 1, false).ID
	n.expectMatch(`"destination":"/topic/@shop.prices.eur"`, "subscriptions", "peek", id)
	n.expectInResponse("/metrics/per-object", `host="shop",id="`+id)
	n.expectFound("sale", "queues", "search", "--contains", "sale", "--output", "json", "--host", "shop")
	n.expectFailure("no message matches", "queues", "search", "--contains", "sale", "--host", "/")
	n.run("queues", "pause", virtualQueue)
	n.expectMatch("paused", "subscriptions", "show", virtualQueue)
	n.expectMatch("1 message", "subscriptions", "purge", virtualQueue, "--yes")
	n.expectMatch("1 message", "subscriptions", "delete", id, "--yes")
}

func checkHostConnections(n *node) {
	for _, host := range []string{"/", "hr"} {
		c := n.connectTo(host)
		c.Subscribe("1", "/topic/t/>")
		c.Subscribe("2", "/exchange/logs/a.#")
		c = n.connectTo(host)
		c.ExpectRefusal(rig.Send("/queue/secret", ""), "denied")
		c.Close()
	}
	poll.True(n.t, "both refusals are listed", func() bool { return strings.Count(n.run("status"), "access denied") == 2 })
	n.expectMatch(`HOST +ERROR\n(.* (hr|/) +access denied.*\n){2}`, "status")
	n.expectMatch(`^ID.*HOST +NODE\n.* hr +\S+\n$`, "connections", "ls", "--cluster", "--host", "hr", "--search", "/topic/t")
	n.expectInResponse("/api/v1/refusals?host=hr", `"host":"hr"`, `"destination":"/queue/@hr/secret"`)
	n.expectInResponse("/api/v1/refusals?host=shop", `"refusals":[]`)
	n.expectInResponse("/api/v1/topics?host=hr", `"total":2`, `"destination":"/topic/@hr.t.`, `"destination":"/exchange/@hr.logs/a.#"`)
}

func checkHostTail(n *node) {
	for pattern, destination := range map[string]string{
		"/topic/@shop.>": "/topic/@shop.a.b", "/topic/@shop/a/*": "/topic/@shop/a/b", "/topic/@shop.news.*": "/topic/@shop.news.a",
		"/exchange/@shop.logs/#": "/exchange/@shop.logs/a.b",
	} {
		response, err := (&http.Client{Timeout: poll.Timeout}).Get("http://" + n.AdminAddr + "/api/v1/tail?destination=" + url.QueryEscape(pattern))
		if err != nil {
			n.t.Fatal(err)
		}
		lines := bufio.NewScanner(response.Body)
		lines.Scan() // The empty line says that the tail has begun.
		n.publish(destination, "tailed")
		if lines.Scan(); !strings.Contains(lines.Text(), `"destination":"`+destination+`"`) {
			n.t.Errorf("the tail of %s has %q, want the destination %s", pattern, lines.Text(), destination)
		}
		_ = response.Body.Close()
	}
}

func checkHostBackup(n *node) {
	file := filepath.Join(n.t.TempDir(), "backup")
	n.run("backup", file)
	n.run("queues", "delete", "@shop.own", "--yes")
	n.expectFailure("/queue/@shop", "restore", file)
	n.run("restore", file, "--replace")
	n.expectFound("shop", "queues", "peek", "@shop.own")
	n.expectMatch("paused", "subscriptions", "ls", "--host", "shop")
}
