package operate_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// subscriptionInfo has the fields of a durable subscription in the admin API that the tests check.
type subscriptionInfo struct {
	ID, Kind, Name, Owner, Destination, Stream string

	Messages int
	Attached bool
	OldestAt *time.Time `json:"oldest_at"`
}

// listSubscriptions returns the subscriptions that the admin API lists for a query string.
func (n *node) listSubscriptions(query string) []subscriptionInfo {
	n.t.Helper()
	var page struct{ Subscriptions []subscriptionInfo }
	if err := json.Unmarshal([]byte(rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/api/v1/subscriptions?"+query)), &page); err != nil {
		n.t.Fatal(err)
	}
	return page.Subscriptions
}

// waitForSubscription waits until the named subscription has the given backlog and state, and returns it.
func (n *node) waitForSubscription(name string, messages int, isAttached bool) (found subscriptionInfo) {
	n.t.Helper()
	poll.Until(n.t, func() error {
		list := n.listSubscriptions("")
		for _, found = range list {
			if found.Name == name && found.Messages == messages && found.Attached == isAttached {
				return nil
			}
		}
		return fmt.Errorf("got %+v, want %s with %d messages, attached: %v", list, name, messages, isAttached)
	})
	return found
}

// peekSubscription returns the destination and the body of each message in a backlog, as in "/topic/a=1 /topic/a=2".
func (n *node) peekSubscription(id string) string {
	n.t.Helper()
	var list struct {
		Messages []struct{ Destination, Body string }
	}
	if err := json.Unmarshal([]byte(rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/api/v1/subscriptions/"+id+"/messages")), &list); err != nil {
		n.t.Fatal(err)
	}
	var texts []string
	for _, m := range list.Messages {
		texts = append(texts, m.Destination+"="+m.Body)
	}
	return strings.Join(texts, " ")
}

// abandon creates a durable subscription as the client "app", and disconnects.
func (n *node) abandon(id, destination string, headerPairs ...string) {
	n.t.Helper()
	c := rig.Connect(n.t, n.TCPAddr, "client-id", "app")
	c.Subscribe(id, destination, headerPairs...)
	c.SendWithReceipt("DISCONNECT")
}

// publishNatively stores count messages on a subject.
func publishNatively(t *testing.T, js jetstream.JetStream, subject string, count int) {
	t.Helper()
	for i := range count {
		if _, err := js.PublishAsync(subject, []byte("x")); err != nil {
			t.Fatal(err)
		}
		if i%1_000 == 999 || i == count-1 {
			<-js.PublishAsyncComplete()
		}
	}
}

// waitForStoredMessages waits until a stream holds count messages.
func waitForStoredMessages(t *testing.T, js jetstream.JetStream, stream string, count uint64) {
	t.Helper()
	poll.Equal(t, "messages in "+stream, func() (got, want any) {
		s, err := js.Stream(t.Context(), stream)
		if err != nil {
			return err, count
		}
		return s.CachedInfo().State.Msgs, count
	})
}

// TestSubscriptionsOfEveryKind lists, peeks at, purges and deletes a subscription of each naming style and each kind of
// destination.
func TestSubscriptionsOfEveryKind(t *testing.T) {
	t.Parallel()
	file := rig.WriteFile(t, "natstomp.yaml", `destinations:
  stored_topics: [/topic/kept]
  bindings: [{destination: /topic-store/own/, subject: mine, stream: OWN}]
`)
	n := &node{testserver.Start(t, "--config", file), t}
	_, js := natstest.Connect(t, n.NATSURL)
	own, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OWN", Subjects: []string{"mine.>"}})
	if err == nil {
		_, err = own.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "d_native"}) // It must not be listed.
	}
	if err != nil {
		t.Fatal(err)
	}
	const virtualQueue = "Consumer.a.VirtualTopic.b"
	cases := []struct {
		name, destination string
		headers           []string
		stream, sendTo    string
		skippedSendTo     string // The subscription stores this message, but skips it on delivery.
	}{
		{name: virtualQueue, destination: "/queue/" + virtualQueue, stream: "DURABLE_TOPICS", sendTo: "/topic/VirtualTopic.b"},
		{name: "activemq", destination: "/topic/plain", headers: []string{"activemq.subscriptionName", "activemq"}, stream: "DURABLE_TOPICS"},
		{name: "bound", destination: "/topic-store/own.a", headers: []string{"durable", "true"}, stream: "OWN"},
		{
			name: "exchange", destination: "/exchange/logs/a.#.z", headers: []string{"durable", "true"}, stream: "DURABLE_TOPICS",
			sendTo: "/exchange/logs/a.b.z", skippedSendTo: "/exchange/logs/a.b",
		},
		{name: "queue-name", destination: "/topic/kept", headers: []string{"durable", "true", "x-queue-name", "queue-name"}, stream: "TOPICS"},
		{
			name: "selector", destination: "/topic/paint", headers: []string{"durable", "true", "selector", "color = 'red'"}, stream: "DURABLE_TOPICS",
			skippedSendTo: "/topic/paint",
		},
		{name: "store", destination: "/topic-store/s", headers: []string{"durable-subscription-name", "store"}, stream: "STORE"},
		{name: "wildcard", destination: "/topic/news.>", headers: []string{"durable", "true"}, stream: "DURABLE_TOPICS", sendTo: "/topic/news.eu"},
	}
	publisher := rig.Connect(t, n.TCPAddr)
	for _, c := range cases {
		sendTo, messages, wantDestination, wantKind, wantOwner := cmp.Or(c.sendTo, c.destination), 1, cmp.Or(c.sendTo, c.destination), "durable", "app"
		if c.name == virtualQueue {
			wantDestination, wantKind, wantOwner = c.destination, "virtual-topic-queue", ""
		}
		publisher.SendFrameWithReceipt(rig.Send(sendTo, "before", "color", "red"))
		n.abandon(c.name, c.destination, c.headers...)
		start := time.Now()
		if c.skippedSendTo != "" {
			publisher.Publish(c.skippedSendTo, "skipped")
			messages++
		}
		publisher.Publish(sendTo, "after", "color", "red")
		s := n.waitForSubscription(c.name, messages, false)
		if s.Destination != c.destination || s.Stream != c.stream || s.Kind != wantKind || s.Owner != wantOwner ||
			s.OldestAt == nil || s.OldestAt.Before(start) || !regexp.MustCompile(`^[a-z2-7]{12}$`).MatchString(s.ID) {
			t.Errorf("%s: got %+v", c.name, s)
		}
		if got, want := n.peekSubscription(s.ID), wantDestination+"=after"; got != want {
			t.Errorf("%s: peeked at %q, want %q", c.name, got, want)
		}
	}
	if page := n.listSubscriptions("sort=messages&offset=1&limit=2"); len(page) != 2 || page[0].Name != "selector" || page[1].Name != virtualQueue {
		t.Errorf("got the page %+v", page)
	}
	if found := n.listSubscriptions("search=OWN/A"); len(found) != 1 || found[0].Name != "bound" {
		t.Errorf("the search found %+v", found)
	}
	all := n.listSubscriptions("")
	if len(all) != len(cases) {
		t.Fatalf("got %+v", all)
	}
	for _, s := range all {
		path := "/api/v1/subscriptions/" + s.ID
		if status := n.fetchHTTPStatus(http.MethodPost, path+"/purge"); status != http.StatusOK {
			t.Errorf("purging %s: got status %d", s.Name, status)
		}
		if purged := n.waitForSubscription(s.Name, 0, false); purged.OldestAt != nil || n.peekSubscription(s.ID) != "" {
			t.Errorf("after the purge: got %+v and the messages %q", purged, n.peekSubscription(s.ID))
		}
		if first, second := n.fetchHTTPStatus(http.MethodDelete, path), n.fetchHTTPStatus(http.MethodDelete, path); first != 200 || second != 404 {
			t.Errorf("deleting %s twice: got the statuses %d and %d", s.Name, first, second)
		}
	}
	waitForStoredMessages(t, js, "OWN", 2) // Stored topics keep their history.
	waitForStoredMessages(t, js, "TOPICS", 2)
	poll.Equal(t, "subjects of DURABLE_TOPICS", func() (got, want any) {
		s, err := js.Stream(t.Context(), "DURABLE_TOPICS")
		if err != nil {
			return err, 1
		}
		return len(s.CachedInfo().Config.Subjects), 1
	})
}

// TestSubscriptionCommands follows an operator who finds abandoned subscriptions and removes one.
func TestSubscriptionCommands(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t, "--limits-durables", "2"), t}
	const hostileName, virtualQueue = "\x1b[2Jevil\tname", "Consumer.a.VirtualTopic.b"
	n.abandon("s", "/topic/orders", "activemq.subscriptionName", hostileName)
	n.abandon("s", "/queue/"+virtualQueue)
	publisher := rig.Connect(t, n.TCPAddr)
	for _, destination := range []string{"/topic/orders", "/topic/orders", "/topic/VirtualTopic.b"} {
		publisher.Publish(destination, "tea")
	}
	n.waitForSubscription(virtualQueue, 1, false)
	id := n.waitForSubscription(hostileName, 2, false).ID
	row := id + " ?[2Jevil?name app /topic/orders 2 "
	n.expectOutput("status", "subscriptions 2 durable, with 3 messages; 2 detached, with 3 messages", row)
	n.expectOutput("subscriptions ls --sort messages --limit 1", row, "Showing 1 of 2 subscriptions")
	n.expectOutput("subscriptions show "+strings.ToUpper(id), "name ?[2Jevil?name owner app", "warning no consumers messages 2 (0 unacked) oldest")
	n.expectOutput("subscriptions peek /queue/Consumer/a/VirtualTopic/b", `"body":"tea"`)
	n.expectOutput("queues ls", "Not listed: 1 virtual-topic queue with 1 message")
	n.expectFailure("natstomp subscriptions show "+virtualQueue, "queues", "show", virtualQueue)

	n.waitForMetrics(map[string]string{"natstomp_durable_subscriptions": "2", "natstomp_durable_subscriptions_messages": "3"})
	totals, perObject := rig.HTTPGet(t, "http://"+n.AdminAddr+"/metrics"), rig.HTTPGet(t, "http://"+n.AdminAddr+"/metrics/per-object")
	for _, name := range []string{"natstomp_durable_subscriptions_detached_seconds", "natstomp_durable_subscriptions_oldest_message_age_seconds"} {
		if metricValue(totals, name) <= 0 {
			t.Errorf("%s is not positive", name)
		}
	}
	if want := fmt.Sprintf("natstomp_durable_subscription_messages{destination=\"/topic/orders\",host=\"\",id=%q,name=\"%s\",owner=\"app\"} 2", id, hostileName); !strings.Contains(perObject, want) {
		t.Errorf("got\n%s\nwant %s", perObject, want)
	}

	description := "subscription " + id + " (?[2Jevil?name on /topic/orders, owner app)"
	n.expectFailure("Purge 2 messages from "+description+"? [y/N]", "subscriptions", "purge", id)
	n.expectFailure("Delete "+description+" and its 2 messages? [y/N]", "subscriptions", "delete", id)
	n.expectOutput("subscriptions delete --yes "+id, "Deleted "+description+" and 2 messages.")
	if line := n.WaitForLog(t, "subscription.deleted"); !strings.Contains(line, id) || !strings.Contains(line, `"messages":2`) {
		t.Errorf("got the audit record %s", line)
	}
	n.abandon("another", "/topic/orders", "durable", "true") // The deletion has made room below limits.durables.
}

// TestPurgeAttachedSubscription purges a subscription whose client is on another node and holds unacked messages.
func TestPurgeAttachedSubscription(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	other := &node{testserver.Start(t, "--nats-url", n.NATSURL), t}
	for _, c := range []struct {
		name, destination, topic string
		headers                  []string
	}{
		{"busy", "/topic/VirtualTopic.a", "/topic/VirtualTopic.a", []string{"durable", "true"}},
		// The selector makes this a dispatched queue, whose dispatcher holds the waiting messages.
		{"Consumer.busy.VirtualTopic.b", "/queue/Consumer.busy.VirtualTopic.b", "/topic/VirtualTopic.b", []string{"selector", "color IS NULL"}},
	} {
		bystander := "bystander of " + c.name
		n.abandon(bystander, c.topic, "durable", "true")
		n.abandon(c.name, c.destination, c.headers...) // The other node may attach, but may not create.
		n.waitForSubscription(c.name, 0, false)
		publisher, consumer := rig.Connect(t, n.TCPAddr), rig.Connect(t, other.TCPAddr, "client-id", "app")
		consumer.Subscribe(c.name, c.destination, slices.Concat(c.headers, []string{"ack", "client-individual", "prefetch-count", "2"})...)
		for i := range 5 {
			publisher.Publish(c.topic, fmt.Sprint(i))
		}
		consumer.ExpectMessage("0")
		held := consumer.ExpectMessage("1")
		id := n.waitForSubscription(c.name, 5, true).ID
		n.expectOutput("subscriptions show "+id, "messages 5 (2 unacked)", "active now, on ", "consumers 1", "2 client-individual")
		if status := n.fetchHTTPStatus(http.MethodDelete, "/api/v1/subscriptions/"+id); status != http.StatusConflict {
			t.Errorf("deleting %s: got status %d", c.name, status)
		}
		n.expectOutput("subscriptions purge --yes "+id, "Purged 5 messages from ")
		n.WaitForLog(t, `"subscription":"`+id)
		n.waitForSubscription(c.name, 0, true)

		publisher.Publish(c.topic, "5")
		consumer.SendCommand("NACK", "id", held.Get("ack"))
		if f := consumer.ExpectMessage("5"); f.Get("redelivered") == "true" {
			t.Errorf("got %s, want a first delivery", f)
		}
		if got := n.peekSubscription(n.waitForSubscription(bystander, 6, false).ID); strings.Count(got, "=") != 6 {
			t.Errorf("%s has the messages %s", bystander, got)
		}
	}
}

// TestPurgeKeepsLaterMessages checks that a repeated request leaves the messages that have arrived since the first.
func TestPurgeKeepsLaterMessages(t *testing.T) {
	t.Parallel()
	n := startAPINode(t, nil)
	const name = "Consumer.a.VirtualTopic.b"
	c := n.connect()
	c.Subscribe("s", "/queue/"+name)
	c.Subscribe("other", "/queue/Consumer.a.VirtualTopic.other")
	c.SendWithReceipt("DISCONNECT")
	c = n.connect()
	// The other topic leaves a gap in the sequences, so the purge cannot tell where to stop without pulling.
	for i, topic := range []string{"b", "other", "other", "b", "b"} {
		c.PublishWithReceipt("/topic/VirtualTopic."+topic, fmt.Sprint(i+1))
	}
	n.call("POST", "subscriptions/"+name+"/purge?last_seq=3", "", 200, `{"messages":1,"more":false,"last_seq":3}`)
	n.call("POST", "subscriptions/Consumer.a.VirtualTopic.other/purge", "", 200, `{"messages":2,"more":false,"last_seq":5}`)
	c.Subscribe("s", "/queue/"+name)
	c.ExpectMessage("4")
	c.ExpectMessage("5")
}

// TestReadOnlyCallerCannotChangeSubscriptions checks the read-only admin token and the handler for host applications.
func TestReadOnlyCallerCannotChangeSubscriptions(t *testing.T) {
	t.Parallel()
	n := &node{startWithAdminToken(t), t}
	const name = "Consumer.a.VirtualTopic.b"
	n.abandon("s", "/queue/"+name)
	tokenFile, handler := rig.WriteFile(t, "token", "secret"), rig.Start(t, nil).Admin()
	n.run("subscriptions", "peek", name, "--admin-token-file", tokenFile)
	for _, command := range []string{"purge", "delete"} {
		n.expectFailure("this admin token is read-only", "subscriptions", command, name, "--yes", "--admin-token-file", tokenFile)
	}
	for method, path := range map[string]string{http.MethodPost: name + "/purge", http.MethodDelete: name} {
		w := httptest.NewRecorder()
		if handler.ServeHTTP(w, httptest.NewRequest(method, "/api/v1/subscriptions/"+path, nil)); w.Code != http.StatusMethodNotAllowed {
			t.Errorf("%s %s: got status %d", method, path, w.Code)
		}
	}
}

// TestRemoveLongBacklogs purges and deletes backlogs of more than 100,000 messages.
func TestRemoveLongBacklogs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const count = 150_000
	n := &node{testserver.Start(t), t}
	_, js := natstest.Connect(t, n.NATSURL)
	for _, name := range []string{"kept", "purged", "deleted"} {
		n.abandon(name, "/topic/"+name, "durable", "true")
	}
	publishNatively(t, js, "kept", 1) // This message keeps JetStream from dropping the start of the stream.
	publishNatively(t, js, "purged", count)
	publishNatively(t, js, "deleted", count)
	start := time.Now()
	n.expectOutput("subscriptions purge --yes "+n.waitForSubscription("purged", count, false).ID, "Purged 150000 messages")
	waitForStoredMessages(t, js, "DURABLE_TOPICS", count+1)
	t.Logf("the purge took %v", time.Since(start))
	start = time.Now()
	n.expectOutput("subscriptions delete --yes "+n.waitForSubscription("deleted", count, false).ID, "150000 messages")
	waitForStoredMessages(t, js, "DURABLE_TOPICS", 1)
	t.Logf("the deletion took %v", time.Since(start))
	n.waitForSubscription("kept", 1, false)
}

// TestListManySubscriptions lists more subscriptions than JetStream returns in one response.
func TestListManySubscriptions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const count = 2_000
	n := &node{testserver.Start(t, "--limits-durables", "0", "--limits-subscriptions", "0"), t}
	_, js := natstest.Connect(t, n.NATSURL)
	c := rig.Connect(t, n.TCPAddr)
	for i := range count {
		c.Subscribe(fmt.Sprint(i), fmt.Sprint("/topic-store/many/", i), "durable", "true")
	}
	c.SendWithReceipt("DISCONNECT")
	poll.True(t, "no client is attached", func() bool { return len(n.listSubscriptions("state=attached")) == 0 })
	for i := range count {
		publishNatively(t, js, fmt.Sprint("stomp.store.many.", i), 1)
	}
	for range 2 {
		start := time.Now()
		list := n.listSubscriptions("limit=10000")
		t.Logf("listing took %v", time.Since(start))
		if len(list) != count || slices.ContainsFunc(list, func(s subscriptionInfo) bool { return s.Messages != 1 || s.OldestAt == nil }) {
			t.Fatalf("got %d subscriptions, want %d with one message each", len(list), count)
		}
	}
	n.expectOutput("subscriptions show "+n.listSubscriptions("offset=1999")[0].ID, "messages 1")
	series := parseSeries(rig.HTTPGet(t, "http://"+n.AdminAddr+"/metrics/per-object?family=subscriptions"))
	if got := len(series["natstomp_durable_subscription_messages"]); got != 1_000 {
		t.Errorf("got %d series, want 1000", got)
	}
}
