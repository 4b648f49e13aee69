package soak_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	wildcardMessageCount = 600
	lastMessageBody      = "end"
)

// wildcardFilters lists subscriptions whose topic name starts with a wildcard. NATS also matches such subscriptions
// against internal subjects. matchesOneToken says whether the subscription must receive messages sent to /topic/a, and
// matchesTwoTokens says the same for /topic/a/b.
var wildcardFilters = []struct {
	destination                       string
	matchesOneToken, matchesTwoTokens bool
}{
	{"/topic/>", true, true},
	{"/topic/#", true, true},
	{"/topic/**", true, true},
	{"/events/>", true, true},
	{"/topic/*", true, false},
	{"/topic/*/*", false, true},
	{"/topic/*/>", true, true},
	{"/topic/*/b", false, true},
}

// TestLeadingWildcard checks that subscriptions that start with a wildcard receive all topic messages, in order, and
// nothing else. Meanwhile queues run at full speed and a native client publishes to reserved subjects.
func TestLeadingWildcard(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	var subscriberGroup errorGroup
	for i, filter := range wildcardFilters {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("w", filter.destination))
		subscriberGroup.start(func() error {
			if err := checkWildcardMessages(c.Conn, filter.matchesOneToken, filter.matchesTwoTokens); err != nil {
				return fmt.Errorf("filter %d, %s: %w", i, filter.destination, err)
			}
			return nil
		})
	}
	var stop atomic.Bool
	queueLoadGroup := startQueueLoad(t, srv, &stop)
	queueLoadGroup.start(func() error { return publishToReservedSubjects(t, srv, &stop) })
	publisher := rig.Connect(t, srv.TCPAddr)
	nc, _ := natstest.Connect(t, srv.NATSURL)
	for n := range wildcardMessageCount {
		body := fmt.Appendf(nil, "stomp %d", n)
		publisher.SendFrame(rig.Send([]string{"/topic/a", "/topic/a/b"}[n%2], body))
		if err := nc.Publish([]string{"a", "a.b"}[n%2], fmt.Appendf(nil, "native %d", n)); err != nil {
			t.Fatal(err)
		}
		if n%10 == 9 { // After every ten messages, wait until NATS has caught up with both publishers.
			publisher.SendFrameWithReceipt(rig.Send("/topic/paced/by/this", ""))
			if err := nc.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	stop.Store(true)
	if err := queueLoadGroup.wait(); err != nil {
		t.Error(err)
	}
	// Send an end marker to a one-token topic and to a two-token topic, so that every subscriber receives one and
	// stops. All other traffic has reached NATS by now. If the server wrongly delivered an internal message, that
	// message would arrive before the markers.
	for _, destination := range []string{"/topic/" + lastMessageBody, "/topic/" + lastMessageBody + "/b"} {
		publisher.SendFrameWithReceipt(rig.Send(destination, []byte(lastMessageBody)))
	}
	if err := subscriberGroup.wait(); err != nil {
		t.Error(err)
	}
}

// checkWildcardMessages reads messages from c until the message with the body lastMessageBody arrives. It checks that c
// receives exactly the messages of the matching topics, in order for each publisher.
func checkWildcardMessages(c *stompclient.Conn, matchesOneToken, matchesTwoTokens bool) error {
	nextNumberBySource := map[string]int{"/topic/a stomp": 0, "/topic/a native": 0, "/topic/a/b stomp": 1, "/topic/a/b native": 1}
	isWantedByDestination := map[string]bool{"/topic/a": matchesOneToken, "/topic/a/b": matchesTwoTokens}
	for {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			return fmt.Errorf("after %v: %w", nextNumberBySource, err)
		}
		destination, _ := f.Lookup("destination")
		switch body := string(f.Body); {
		case body == lastMessageBody && strings.HasPrefix(destination, "/topic/"+lastMessageBody):
			if matchesTwoTokens && destination != "/topic/"+lastMessageBody+"/b" {
				// This is the marker of the one-token topic. The subscription also matches two-token topics, so wait
				// for their marker.
				continue
			}
			for stream, n := range nextNumberBySource {
				if isWanted := isWantedByDestination[strings.Fields(stream)[0]]; isWanted && n < wildcardMessageCount {
					return fmt.Errorf("of %s the messages from %d on are missing", stream, n)
				}
			}
			return nil
		case destination == "/topic/paced/by/this" && body == "" && matchesTwoTokens:
		default:
			publisher, number, _ := strings.Cut(body, " ")
			source := destination + " " + publisher
			n, isKnownSource := nextNumberBySource[source]
			if !isKnownSource || !isWantedByDestination[destination] || number != fmt.Sprint(n) {
				return fmt.Errorf("got %s, want message %d of %s", f, n, source)
			}
			nextNumberBySource[source] += 2
		}
	}
}

// publishToReservedSubjects publishes to subjects that topics may not use until stop is set.
func publishToReservedSubjects(t *testing.T, srv *testserver.Server, stop *atomic.Bool) error {
	nc, js := natstest.Connect(t, srv.NATSURL)
	subjects := []string{
		"stomp", "stomp.b", "stomp.queue.none", "stomp.store.x", "stomp.command.svc", "stomp.query.svc", "stomp.a.b.c",
		"_natstomp", "_natstomp.b", "_natstomp.once.x", "_INBOX.b", "_INBOX.x.y", "_R_", "_R_.b",
		"$", "$JS", "$JS.b", "$JS.API.NONE", "$JS.ACK.x.y.z", "$SYS.x", "$KV.bucket.key", "$O.x", "$SRV.PING", "$G.b",
	}
	for n := 0; !stop.Load(); n++ {
		m := nats.NewMsg(subjects[n%len(subjects)])
		m.Data = []byte("must not be seen")
		if err := nc.PublishMsg(m); err != nil {
			return err
		}
		if n%len(subjects) == 0 {
			if _, err := js.AccountInfo(t.Context()); err != nil { // Also generate JetStream API requests and replies.
				return err
			}
		}
	}
	return nc.Flush()
}

// startQueueLoad runs two queues at full speed until stop is set, each with one producer and two consumers. The wait
// method of the returned group returns an error if a message was not received.
func startQueueLoad(t *testing.T, srv *testserver.Server, stop *atomic.Bool) *errorGroup {
	t.Helper()
	load := &errorGroup{}
	for _, queue := range []string{"/queue/load/one", "/queue/load/two"} {
		sentCount, receivedCount := new(atomic.Int64), new(atomic.Int64)
		producer := rig.Connect(t, srv.TCPAddr)
		done := make(chan struct{})
		for _, mode := range []string{"auto", "client"} {
			consumer := rig.Connect(t, srv.TCPAddr)
			consumer.SendFrameWithReceipt(rig.Subscribe("q", queue, "ack", mode, "prefetch-count", "200"))
			load.start(func() error { return consumeLoad(consumer.Conn, receivedCount) })
			load.start(func() error {
				<-done
				return consumer.Close()
			})
		}
		load.start(func() error {
			defer close(done)
			err := produceLoad(producer.Conn, queue, stop, sentCount)
			if err == nil {
				err = waitForCount(receivedCount, sentCount)
			}
			return err
		})
	}
	return load
}
