package operate_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// expectLength checks the number of messages in a queue.
func (n *apiNode) expectLength(queue string, want int) {
	n.t.Helper()
	var list struct{ Messages []any }
	if err := json.Unmarshal([]byte(n.call("GET", "queues/"+queue+"/messages?limit=1000", "", 200, "")), &list); err != nil || len(list.Messages) != want {
		n.t.Errorf("queue %s: got %d messages, %v; want %d", queue, len(list.Messages), err, want)
	}
}

// expectSettings checks some of a queue's settings. Each is given as "name value source".
func (n *apiNode) expectSettings(queue string, want ...string) {
	n.t.Helper()
	var q struct {
		Settings []struct{ Name, Value, Source string }
	}
	if err := json.Unmarshal([]byte(n.call("GET", "queues/"+queue, "", 200, "")), &q); err != nil {
		n.t.Fatal(err)
	}
	for _, setting := range want {
		if got := fmt.Sprint(q.Settings); !strings.Contains(got, "{"+setting+"}") {
			n.t.Errorf("queue %s: got %s, want %s", queue, got, setting)
		}
	}
}

// fill sends count messages of one byte to a queue.
func (n *apiNode) fill(queue string, count int, headerPairs ...string) {
	n.t.Helper()
	c := n.connect()
	for i := range count {
		c.SendFrameWithReceipt(rig.Send("/queue/"+queue, fmt.Sprint(i%10), headerPairs...))
	}
}

// startAPINodes starts two nodes that share an external NATS server.
func startAPINodes(t *testing.T, configure func(*connector.Config)) (first, second *apiNode) {
	t.Helper()
	url := natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true}).ClientURL()
	start := func() *apiNode {
		return startAPINode(t, func(c *connector.Config) {
			c.NATS = connector.DefaultConfig().NATS
			c.NATS.URL = url
			if configure != nil {
				configure(c)
			}
		})
	}
	first, second = start(), start()
	for _, n := range []*apiNode{first, second} {
		poll.True(t, "the nodes know each other", func() bool {
			users, err := n.Presence(t.Context())
			return err == nil && len(users) == 2
		})
	}
	return first, second
}

func TestSettingsNameTheirSource(t *testing.T) {
	t.Parallel()
	n := startAPINode(t, func(c *connector.Config) {
		c.Queues.MaxDeliveries = 3
		c.Queues.Settings = []config.QueueSetting{{Queue: "q", MaxAge: 2 * time.Hour, MaxBytes: 2 << 30}}
	})
	n.fill("q", 1, "x-max-length", "5", "x-overflow", "reject-publish", "x-message-ttl", "60000", "auto-delete", "true")
	inherited := []string{
		"max_length 5 creator", "max_length_bytes none default", "overflow reject-publish creator", "max_age 2h configuration",
		"max_bytes 2GiB configuration", "expires none default", "auto_delete true creator", "ack_timeout 10m default",
		"max_deliveries 3 configuration", "dead_letter_queue dlq.q default",
	}
	n.expectSettings("q", inherited...)
	n.call("PATCH", "queues/q", `{"max_length":"none","max_length_bytes":"1MiB","max_age":"90m","max_bytes":3221225472,"expires":0}`,
		200, `{"name":"max_length","value":"none","source":"operator","inherited":"5","changeable":true}`)
	n.expectSettings("q", "max_length none operator", "max_length_bytes 1MiB operator", "overflow reject-publish creator",
		"max_age 1h30m operator", "max_bytes 3GiB operator", "expires none operator", "auto_delete false operator")
	n.call("PATCH", "queues/q", `{"max_length":null,"max_length_bytes":null,"max_age":null,"max_bytes":null,"expires":null}`, 200, "limits.queues")
	n.expectSettings("q", inherited...)
}

func TestInvalidQueueChangesAreRefused(t *testing.T) {
	t.Parallel()
	n := startAPINode(t, func(c *connector.Config) {
		c.Queues.Declare, c.Queues.Sessions = []string{"declared"}, []string{"session-*"}
		c.Queues.Settings = []config.QueueSetting{{Queue: "declared", MaxAge: time.Hour}}
		c.Destinations.Bindings = []config.Binding{{Destination: "/queue/bound", Stream: "THEIRS", Consumer: "theirs"}}
	})
	for body, want := range map[string]string{
		`{}`: "no setting", `{"ack_timeout":"1s"}`: "ack_timeout", `{"max_length":-1}`: "invalid max_length", `{"max_length":1.5}`: "invalid max_length",
		`{"max_length":""}`: "invalid max_length", `{"max_length":[]}`: "invalid max_length", `{"max_length_bytes":"1GB"}`: "invalid max_length_bytes",
		`{"max_bytes":"auto"}`: "invalid max_bytes", `{"max_bytes":1000}`: "limits.body", `{"overflow":"none"}`: "invalid overflow",
		`{"max_age":60}`: "invalid max_age", `{"max_age":"-1s"}`: "invalid max_age", `{"expires":"1ms"}`: "invalid expires",
	} {
		n.call("PATCH", "queues/declared", body, 400, want)
	}
	n.call("PATCH", "queues/declared", `{"max_length":1,"expires":"1h"}`, 409, "never expires")
	n.call("PATCH", "queues/declared", `{"max_length":1,"max_age":"2h"}`, 409, "max_age cannot be longer")
	n.call("PATCH", "queues/missing", `{"max_length":1}`, 404, "not found")
	n.call("PUT", "queues/declared", `{"max_length":1}`, 409, "already exists")
	n.call("PUT", "queues/a.*", ``, 400, "")
	for _, method := range []string{"PUT", "PATCH"} {
		n.call(method, "queues/session-1", `{"max_length":1}`, 409, "session queue")
		n.call(method, "queues/bound", `{"max_length":1}`, 409, "bound to stream THEIRS")
		n.call(method, "queues/Consumer.a.VirtualTopic.b", `{"max_length":1}`, 400, "virtual topic")
	}
	n.expectSettings("declared", "max_length none default")
	n.expectSettings("session-1", "max_length 10000 default")
	n.call("PATCH", "queues/declared", `{"max_length":1,"overflow":"reject-publish"}`, 200, "")
	n.publish("/queue/declared", 200, "")
	n.publish("/queue/declared", 409, "queue full")
}

func TestLoweringLimitDropsOnlyAfterConfirmation(t *testing.T) {
	t.Parallel()
	n := startAPINode(t, nil)
	for queue, limit := range map[string]string{"count": `{"max_length":2}`, "dlq.bytes": `{"max_length_bytes":2}`} {
		n.fill(queue, 5)
		n.call("PATCH", "queues/"+queue, limit, 428, "would drop the oldest messages")
		n.expectLength(queue, 5)
		n.call("PATCH", "queues/"+queue+"?allow_drop=true", limit, 200, "are being dropped")
		n.expectLength(queue, 2)
		n.call("GET", "queues/"+queue+"/messages?limit=1", "", 200, `"body":"3"`)
	}
	// A change of the policy alone, or going back to an inherited limit, can also drop messages.
	n.fill("inherited", 1, "x-max-length", "2")
	n.call("PATCH", "queues/inherited", `{"max_length":"none"}`, 200, "")
	n.fill("inherited", 3)
	n.call("PATCH", "queues/inherited", `{"max_length":null}`, 428, "2 more than max_length")
	n.call("PATCH", "queues/inherited", `{"max_length":null,"overflow":"reject-publish"}`, 200, "No message was dropped")
	n.call("PATCH", "queues/inherited", `{"overflow":null}`, 428, "2 more than max_length")
	n.expectLength("inherited", 4)
	n.expectLogged(`"drops_messages":true`, 2)
}

// TestChangedLimitsSurviveRestart also checks that neither the change nor the restart deletes the messages above a
// reject-publish limit or above max_bytes.
func TestChangedLimitsSurviveRestart(t *testing.T) {
	t.Parallel()
	storeDir := natstest.StoreDir(t)
	configure := func(c *connector.Config) {
		c.NATS.Embedded.StoreDir, c.Limits.Body = storeDir, 1024
		c.Queues.Settings = []config.QueueSetting{{Queue: "q", MaxLength: 100}, {Queue: "small", MaxBytes: 1024}, {Queue: "raised", MaxBytes: 1024}}
	}
	n := startAPINode(t, configure)
	n.fill("q", 5)
	n.call("PATCH", "queues/q", `{"max_length":3,"overflow":"reject-publish"}`, 200, "No message was dropped")
	n.call("PUT", "queues/small", `{"max_bytes":"1MiB"}`, 200, "")
	n.fill("small", 50)
	n.call("PATCH", "queues/small", `{"max_bytes":null}`, 200, "")
	n.call("PUT", "queues/raised", `{"max_bytes":"1MiB"}`, 200, "")
	n.fill("raised", 50)
	n.Stop()

	n = startAPINode(t, configure)
	n.expectSettings("q", "max_length 3 operator", "overflow reject-publish operator")
	n.publish("/queue/q", 409, "queue full")
	n.publish("/queue/raised", 200, "")
	n.publish("/queue/small", 409, "queue full")
	n.expectLength("small", 50)
	c := n.connect()
	c.Subscribe("1", "/queue/q", "ack", "client-individual")
	var ackIDs []string
	for i := range 5 {
		ackIDs = append(ackIDs, c.ExpectMessage(fmt.Sprint(i)).Get("ack"))
	}
	for _, id := range ackIDs[:3] {
		c.SendWithReceipt("ACK", "id", id)
	}
	poll.True(t, "the acked messages are removed", func() bool { return !strings.Contains(n.call("GET", "queues/q/messages", "", 200, ""), `"body":"2"`) })
	n.publish("/queue/q", 200, "")
	n.publish("/queue/q", 409, "queue full")
}

func TestChangeAppliesOnOtherNodeAtOnce(t *testing.T) {
	t.Parallel()
	first, second := startAPINodes(t, nil)
	oldArguments := []string{"x-max-length", "1", "x-overflow", "reject-publish"}
	second.fill("q", 1, oldArguments...)
	first.call("PATCH", "queues/q", `{"max_length":100,"max_age":"1h"}`, 200, `"silent_nodes":[]`)
	second.fill("q", 3, oldArguments...)
	if got := strings.Count(second.call("GET", "queues/q/messages", "", 200, ""), `"expires"`); got != 3 {
		t.Errorf("got %d messages with an expiry, want the 3 new ones", got)
	}
	// The second node has just learned that the queue has plenty of room.
	first.call("PATCH", "queues/q", `{"max_length":6}`, 200, "")
	second.publish("/queue/q", 200, "")
	first.publish("/queue/q", 200, "")
	second.publish("/queue/q", 409, "queue full")
	first.publish("/queue/q", 409, "queue full")
	first.expectLength("q", 6)
}

func TestConcurrentChangesAreAllKept(t *testing.T) {
	t.Parallel()
	first, second := startAPINodes(t, nil)
	first.call("PUT", "queues/q", "", 200, "")
	var wg sync.WaitGroup
	for i, body := range []string{`{"max_length":7}`, `{"max_length_bytes":"1KiB"}`, `{"overflow":"reject-publish"}`, `{"max_age":"1h"}`, `{"expires":"2h"}`} {
		wg.Go(func() { []*apiNode{first, second}[i%2].call("PATCH", "queues/q", body, 200, "") })
	}
	wg.Wait()
	second.expectSettings("q", "max_length 7 operator", "max_length_bytes 1KiB operator", "overflow reject-publish operator",
		"max_age 1h operator", "expires 2h operator")
}

func TestOperatorsQueuesAreNotEvicted(t *testing.T) {
	t.Parallel()
	first, second := startAPINodes(t, func(c *connector.Config) { c.Limits.Queues = 2 })
	first.call("PUT", "queues/created", "", 200, "")
	first.publish("/queue/changed", 200, "")
	first.call("PATCH", "queues/changed", `{"max_length":5}`, 200, "drops its oldest messages")
	first.call("POST", "queues/changed/purge", "", 200, "")
	second.publish("/queue/third", 409, "limits.queues")
	first.call("PUT", "queues/third", "", 409, "limits.queues")
	first.call("DELETE", "queues/created", "", 200, "")
	first.publish("/queue/created", 200, "")
	second.expectSettings("created", "expires none default")
}

func TestOperatorDecidesOnExpiry(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startAPINode(t, func(c *connector.Config) { c.Queues.Expires = time.Second })
		n.call("PUT", "queues/created", "", 200, `"notes":[]`)
		n.call("PUT", "queues/shortened", `{"expires":"1h"}`, 200, "it expires")
		n.call("PUT", "queues/reset", "", 200, "")
		n.call("PATCH", "queues/shortened", `{"expires":"1s"}`, 200, "")
		n.call("PATCH", "queues/reset", `{"expires":null}`, 200, "it expires")
		time.Sleep(2 * time.Second) // The server looks for expired queues once a second.
		bubble.Settle()
		n.expectLength("created", 0)
		n.call("GET", "queues/shortened/messages", "", 404, "")
		n.call("GET", "queues/reset/messages", "", 404, "")
	})
}

func TestCreateAndSetCommands(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	expectOutput := func(want string, args ...string) {
		t.Helper()
		if got := strings.Join(strings.Fields(secondNode.run(args...)), " "); !strings.Contains(got, want) {
			t.Errorf("%v: got %s, want %s", args, got, want)
		}
	}
	expectOutput("Created queue edited. SETTING VALUE SOURCE max_length 5 operator (instead of none)", "queues", "create", "edited", "--max-length", "5")
	defer firstNode.run("queues", "delete", "edited", "--yes")
	c := rig.Connect(t, firstNode.TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/queue/edited", "1"))
	c.SendFrameWithReceipt(rig.Send("/queue/edited", "2"))
	secondNode.expectFailure("1 more than max_length, and overflow is drop-head\nDrop the messages? [y/N]", "queues", "set", "edited", "--max-length", "1")
	expectOutput("are being dropped", "queues", "set", "edited", "--max-length", "1", "--yes")
	expectOutput("max_length none default max_length_bytes none default overflow drop-head default max_age 1h operator",
		"queues", "set", "edited", "--reset", "all", "--max-age", "1h")
	secondNode.expectFailure("cannot both set and reset", "queues", "set", "edited", "--reset", "max-age", "--max-age", "1h")
}
