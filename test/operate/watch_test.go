package operate_test

import (
	"bufio"
	"context"
	"encoding/json"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// watch reads the events of a queue from the admin API.
type watch struct {
	t       *testing.T
	decoder *json.Decoder
	cancel  context.CancelFunc // ends the request
}

// watch returns once the watch has begun.
func (n *node) watch(queue, query string) *watch {
	n.t.Helper()
	ctx, cancel := context.WithCancel(n.t.Context())
	defer time.AfterFunc(poll.Timeout, cancel).Stop()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.AdminAddr+"/api/v1/queues/"+queue+"/events?"+query, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(request)
	if err != nil || response.StatusCode != http.StatusOK {
		n.t.Fatalf("got %v, %v", response, err)
	}
	n.t.Cleanup(func() { _ = response.Body.Close() })
	return &watch{n.t, json.NewDecoder(response.Body), cancel}
}

// next returns the next event. The test fails if none arrives within poll.Timeout.
func (w *watch) next() (e adminapi.QueueEvent) {
	w.t.Helper()
	defer time.AfterFunc(poll.Timeout, w.cancel).Stop()
	if err := w.decoder.Decode(&e); err != nil {
		w.t.Fatal(err)
	}
	return e
}

// expect checks the next events, each given as its kind, body, reason and target. It returns the last one.
func (w *watch) expect(wanted ...string) (e adminapi.QueueEvent) {
	w.t.Helper()
	for _, want := range wanted {
		e = w.next()
		body := ""
		if e.Message != nil {
			body = *e.Message.Body
		}
		if got := strings.Join(strings.Fields(e.Kind+" "+body+" "+e.Reason+" "+e.Target), " "); got != want {
			w.t.Fatalf("got the event %q, want %q", got, want)
		}
	}
	return e
}

func TestWatch(t *testing.T) {
	t.Parallel()
	runOnNodeAndCluster(t, map[string]func(n, other *node){
		"life cycle": checkWatchLifeCycle, "other exits": checkWatchOtherExits, "filter": checkWatchFilter, "queue kinds": checkWatchQueueKinds,
		"command": checkWatchCommand, "recreated": checkWatchRecreatedQueue,
	}, map[string]func(n, other *node){
		"burst": checkWatchBurst, "slow": checkSlowWatch,
	}, "--queues-sessions", "*-user*", "--queues-redelivery-delay", "0")
}

func checkWatchLifeCycle(n, other *node) {
	n.run("queues", "create", "life")
	w, c := n.watch("life", ""), rig.Connect(n.t, other.TCPAddr)
	c.PublishWithReceipt("/queue/life", "a")
	id := w.expect("stored a").ID
	if peeked := n.peekMessages("life"); id != peeked[0].ID {
		n.t.Errorf("the event has the ID %q, and the message is %+v", id, peeked)
	}
	subscribe := func() {
		c.Subscribe("worker", "/queue/life", "ack", "client-individual")
	}
	subscribe()
	c.SendCommand("NACK", "id", c.ExpectMessage("a").Get("ack"))
	e := w.expect("delivered a")
	if e.ID != id || e.Consumer.SubscriptionID != "worker" || e.Consumer.RemoteAddr != c.NetConn().LocalAddr().String() {
		n.t.Errorf("got %+v to %+v", e, e.Consumer)
	}
	c.ExpectMessage("a")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "worker")
	subscribe()
	c.ExpectMessage("a")
	c.SendWithReceipt("DISCONNECT")
	w.expect("nacked", "requeued nack", "delivered a", "requeued unsubscribe", "delivered a", "requeued disconnect")

	c = rig.Connect(n.t, other.TCPAddr)
	subscribe()
	c.SendWithReceipt("NACK", "id", c.ExpectMessage("a").Get("ack"), "requeue", "false")
	if e := w.expect("delivered a", "nacked", "dead-lettered a rejected dlq.life"); e.ID != id {
		n.t.Errorf("got the ID %q, want %q", e.ID, id)
	}
	n.run("queues", "redrive", "life")
	ack := c.ExpectMessage("a").Get("ack")
	c.SendCommand("BEGIN", "transaction", "t")
	c.SendCommand("ACK", "id", ack, "transaction", "t")
	c.Publish("/queue/life.next", "b", "transaction", "t")
	c.SendWithReceipt("COMMIT", "transaction", "t")
	w.expect("stored a", "delivered a", "acked")
	n.WaitForLog(n.t, "queue.watched")
}

func checkWatchOtherExits(n, other *node) {
	c := rig.Connect(n.t, other.TCPAddr)
	c.PublishWithReceipt("/queue/exits", "old", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "exits.dead")
	n.run("queues", "purge", "exits", "--yes")
	w := n.watch("exits", "")
	c.PublishWithReceipt("/queue/exits", "parked")
	other.run("queues", "move", "exits", "exits.parked")
	w.expect("stored parked", "moved parked exits.parked")
	c.PublishWithReceipt("/queue/exits", "old", "expiration", "1")
	e := w.next()
	if e.Kind == "stored" { // A message that expires this soon may have no such event.
		e = w.next()
	}
	if e.Kind != "dead-lettered" || e.Reason != "expired" || e.Target != "exits.dead" || *e.Message.Body != "old" {
		n.t.Errorf("got %+v", e)
	}
	c.Subscribe("1", "/queue/exits", "ack", "client-individual", "x-ack-wait", "1000")
	c.Publish("/queue/exits", "slow")
	w.expect("stored slow", "delivered slow", "requeued timeout")
}

// checkWatchFilter checks that the acks of matching messages are shown, even if the delivery preceded the watch.
func checkWatchFilter(n, other *node) {
	c := other.sendOrders("/queue/filtered", 2)
	c.Subscribe("1", "/queue/filtered", "ack", "client")
	c.ExpectMessage("o0;")
	ack := c.ExpectMessage("o1;").Get("ack")
	byText, bySelector := n.watch("filtered", "contains=odd"), n.watch("filtered", "selector=n=2")
	c.SendWithReceipt("ACK", "id", ack)
	byText.expect("acked")
	other.sendOrders("/queue/filtered", 3)
	c.ExpectMessage("o0;")
	c.ExpectMessage("o1;")
	c.SendWithReceipt("ACK", "id", c.ExpectMessage("o2;").Get("ack"))
	byText.expect("stored o1;", "delivered o1;", "acked")
	bySelector.expect("stored o2;", "delivered o2;", "acked")
	c.Publish("/queue/filtered", "odd end", "n", "2")
	byText.expect("stored odd end")
	bySelector.expect("stored odd end")
}

func checkWatchQueueKinds(n, other *node) {
	for queue, destination := range map[string]string{
		"kinds": "/queue/kinds", "kinds-user1": "/queue/kinds-user1", "Consumer.a.VirtualTopic.kinds": "/topic/VirtualTopic.kinds",
	} {
		c := rig.Connect(n.t, other.TCPAddr)
		c.Subscribe("1", "/queue/"+queue)
		w := n.watch(queue, "")
		c.Publish(destination, "a")
		c.ExpectMessage("a")
		w.expect("stored a", "delivered a", "acked")
	}
	if other.NATSURL != "" {
		n.run("queues", "create", "native")
		w := n.watch("native", "")
		_, js := natstest.Connect(n.t, other.NATSURL)
		if _, err := js.Publish(n.t.Context(), "stomp.queue.native", []byte("a")); err != nil {
			n.t.Fatal(err)
		}
		w.expect("stored a")
	}
	n.expectFailure("not found", "queues", "watch", "no.such.queue")
	n.expectFailure("invalid selector", "queues", "watch", "kinds", "--selector", "=")
}

func checkWatchRecreatedQueue(n, other *node) {
	c := other.sendOrders("/queue/recreated", 1)
	w := n.watch("recreated", "")
	for _, body := range []string{"a", "b", "c"} {
		if status := other.fetchHTTPStatus(http.MethodDelete, "/api/v1/queues/recreated"); status != http.StatusOK {
			n.t.Fatalf("got the status %d", status)
		}
		c.PublishWithReceipt("/queue/recreated", body)
		w.expect("stored " + body)
	}
}

// checkWatchBurst checks that each message has each event once and in order, while a consumer races with the watch.
//
// The producer waits for the consumer. A slow node could not report thousands of events within the timeout of one poll.
func checkWatchBurst(n, other *node) {
	const count, maxInFlight = 1_000, 4
	c := rig.Connect(n.t, other.TCPAddr)
	c.Subscribe("1", "/queue/burst")
	w := n.watch("burst", "")
	for range count / maxInFlight {
		for range maxInFlight {
			c.Publish("/queue/burst", "a")
		}
		for range maxInFlight {
			c.ExpectMessage("a")
		}
	}
	kindsByID := map[string]string{}
	for range 3 * count {
		e := w.next()
		if e.Kind == adminapi.EventsLost {
			n.t.Fatal("events were lost:", e.Reason)
		}
		kindsByID[e.ID] += e.Kind + " "
	}
	for id, kinds := range kindsByID {
		if kinds != "stored delivered acked " {
			n.t.Fatalf("message %q has the events %s", id, kinds)
		}
	}
}

// checkSlowWatch checks that a watch that is not read holds up no client, and reports its loss.
func checkSlowWatch(n, other *node) {
	c := rig.Connect(n.t, other.TCPAddr)
	c.Subscribe("1", "/queue/unread")
	w, body := n.watch("unread", ""), strings.Repeat("\x01", 256<<10) // JSON needs six bytes for each of these.
	// The socket buffers hold at most 50 of these messages, a blocked write 32, and the buffer of the watch 32.
	for range 160 {
		c.Publish("/queue/unread", body)
		c.ExpectMessage(body)
	}
	// The buffer may be full again when a loss is reported. The watch then loses the last message and says so.
	for e := w.next(); e.Message == nil || *e.Message.Body != "end"; e = w.next() {
		if e.Kind == adminapi.EventsLost {
			c.Publish("/queue/unread", "end")
		}
	}
}

func checkWatchCommand(n, other *node) {
	c := rig.Connect(n.t, other.TCPAddr)
	c.Subscribe("1", "/queue/command")
	binary, err := testserver.Binary()
	if err != nil {
		n.t.Fatal(err)
	}
	cmd := exec.CommandContext(n.t.Context(), binary, "queues", "watch", "command", "--contains", "b", "--admin-url", "http://"+n.AdminAddr)
	output, err := cmd.StdoutPipe()
	if cmd.Stderr = cmd.Stdout; err != nil || cmd.Start() != nil {
		n.t.Fatal("the command did not start: ", err)
	}
	n.t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test kills the command.
	lines := bufio.NewScanner(output)
	expectLine := func(pattern string) {
		if !lines.Scan() || !regexp.MustCompile(pattern).MatchString(lines.Text()) {
			n.t.Fatalf("got %q, want %s", lines.Text(), pattern)
		}
	}
	expectLine("^Watching queue command")
	c.Publish("/queue/command", "a")
	c.Publish("/queue/command", "b\x1b")
	expectLine(`^[\d:.]+  stored +\w+  b\?$`)
	expectLine(`^[\d:.]+  delivered +\w+  to .* at 127.0.0.1:\d+, connection \w+  b\?$`)
	expectLine(`^[\d:.]+  acked +\w+  by `)
}
