package interop_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// checkDeliveries checks the bodies and delivery counts of queue messages, in order. A message must have the header
// redelivered:true if and only if its delivery count is greater than 1.
func checkDeliveries(t *testing.T, messages eventList, bodies []string, deliveryCounts ...int) {
	t.Helper()
	checkBodies(t, messages, bodies)
	if len(messages) != len(deliveryCounts) {
		t.Fatalf("%d messages, want %d:\n%s", len(messages), len(deliveryCounts), messages)
	}
	for i, m := range messages {
		redeliveredHeader, hasRedeliveredHeader := m.Headers["redelivered"]
		if isRedelivery := deliveryCounts[i] > 1; hasRedeliveredHeader != isRedelivery || isRedelivery && redeliveredHeader != "true" {
			t.Errorf("delivery %d of %q: redelivered is %q (present: %v)", deliveryCounts[i], m.Body, redeliveredHeader, hasRedeliveredHeader)
		}
		if got, want := m.Headers["x-delivery-count"], strconv.Itoa(deliveryCounts[i]); got != want {
			t.Errorf("delivery of %q: x-delivery-count is %q, want %q", m.Body, got, want)
		}
	}
}

// deliveryCounter counts, per message body, all deliveries and those not marked as redelivered. A message can be
// delivered more than once, because the unacked messages of a consumer that disconnects are requeued.
type deliveryCounter struct{ countByBody, firstDeliveryCountByBody map[string]int }

func newDeliveryCounter() deliveryCounter {
	return deliveryCounter{make(map[string]int), make(map[string]int)}
}

func (c deliveryCounter) add(body []byte, isFirstDelivery bool) {
	c.countByBody[string(body)]++
	if isFirstDelivery {
		c.firstDeliveryCountByBody[string(body)]++
	}
}

// checkAllDelivered checks that each of count messages was delivered. At most one delivery of a message may lack the
// redelivered header. A message may also be seen only as a redelivery, because its first consumer may have disconnected
// before reading it.
func (c deliveryCounter) checkAllDelivered(t *testing.T, count int) {
	t.Helper()
	for _, body := range numberStrings(0, count) {
		if c.countByBody[body] == 0 || c.firstDeliveryCountByBody[body] > 1 {
			t.Errorf("%q was delivered %d times, %d times without redelivered:true, want once",
				body, c.countByBody[body], c.firstDeliveryCountByBody[body])
		}
	}
	if got := len(c.countByBody); got != count {
		t.Errorf("%d different messages, want %d", got, count)
	}
}

// repeatInt returns a slice with n copies of value.
func repeatInt(n, value int) []int {
	return slices.Repeat([]int{value}, n)
}

// TestAckModes checks that in each ack mode exactly the unacked messages are redelivered after a disconnect.
func TestAckModes(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, stompVersions, func(t *testing.T, c clientLibrary, version string) { testAckModes(t, srv, c, version) })
}

func testAckModes(t *testing.T, srv *testserver.Server, c clientLibrary, version string) {
	ackModes := []string{"auto", "client", "client-individual"}
	if version == "1.0" {
		ackModes = ackModes[:2]
	}
	reportedEvents := c.start(t, srv, "ack_modes", scenarioOptions{Version: version, Channel: uniqueChannel(t), AckModes: ackModes}).waitUntilFinished(t)
	requeuedBodiesByMode := map[string][]string{"client": numberStrings(5, 10), "client-individual": {"0", "2", "4", "6", "8"}}
	for _, mode := range ackModes {
		firstDeliveries := reportedEvents.filter("message", "first:"+mode)
		checkDeliveries(t, firstDeliveries, numberStrings(0, 10), repeatInt(10, 1)...)
		ids := make(map[string]bool)
		for _, m := range firstDeliveries {
			ids[m.Headers["message-id"]] = true
			ack, found := m.Headers["ack"]
			if mode == "auto" && found || mode != "auto" && ack != m.Headers["message-id"] {
				t.Errorf("%s: ack is %q (present: %v), message-id %q", mode, ack, found, m.Headers["message-id"])
			}
		}
		if len(ids) != 10 {
			t.Errorf("%s: %d different message-ids on ten messages", mode, len(ids))
		}
		checkDeliveries(t, reportedEvents.filter("message", "second:"+mode), append(slices.Clone(requeuedBodiesByMode[mode]), "end"),
			append(repeatInt(len(requeuedBodiesByMode[mode]), 2), 1)...)
	}
}

// TestCompetingConsumers checks that a queue distributes its messages among all consumers, in order and exactly once.
func TestCompetingConsumers(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	const messageCount, consumerCount = 400, 4
	forEachClient(t, []string{"1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
		reportedEvents := c.start(t, srv, "competing", scenarioOptions{
			Version: version, Channel: uniqueChannel(t), MessageCount: messageCount, ConsumerCount: consumerCount,
		}).waitUntilFinished(t)
		var allBodies []string
		for n := range consumerCount {
			got := reportedEvents.filter("message", "consumer-"+strconv.Itoa(n))
			if len(got) == 0 {
				t.Errorf("consumer %d got nothing", n)
			}
			receivedNumbers := make([]int, 0, len(got))
			for _, m := range got {
				number, err := strconv.Atoi(string(m.Body))
				if err != nil {
					t.Fatal(err)
				}
				receivedNumbers = append(receivedNumbers, number)
				if redeliveredHeader, found := m.Headers["redelivered"]; found {
					t.Errorf("%q is flagged redelivered:%s, but no message was requeued", m.Body, redeliveredHeader)
				}
			}
			if !slices.IsSorted(receivedNumbers) {
				t.Errorf("consumer %d got its share out of order: %v", n, receivedNumbers)
			}
			allBodies = append(allBodies, got.bodies()...)
		}
		want := numberStrings(0, messageCount)
		slices.Sort(allBodies)
		slices.Sort(want)
		if !slices.Equal(allBodies, want) {
			t.Errorf("%d messages in all, want each of %d once: %q", len(allBodies), messageCount, allBodies)
		}
	})
}

// TestNack checks that nacked messages are redelivered with exponential backoff, and that NACK is cumulative with
// ack:client.
func TestNack(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	// Start all scenarios at once, because they spend most of their time waiting.
	sessionsByName := make(map[string]*scenarioSession)
	for _, c := range allClients {
		for _, version := range versionsToRun(c, stompVersions[1:]) {
			name := c.String() + "/" + version
			sessionsByName[name] = c.start(t, srv, "nack", scenarioOptions{Version: version, Channel: uniqueChannel(t, name)})
		}
	}
	for name, s := range sessionsByName {
		t.Run(name, func(t *testing.T) {
			reportedEvents := s.waitUntilFinished(t)
			messages := reportedEvents.filter("message", "consumer")
			checkDeliveries(t, messages, []string{"a", "b", "a", "a"}, 1, 1, 2, 3)
			nackEvents := reportedEvents.filter("nack", "consumer")
			if len(nackEvents) != 2 {
				t.Fatalf("%d NACKs, want 2", len(nackEvents))
			}
			// queues.redelivery_delay defaults to one second and doubles with each delivery.
			for i, want := range []float64{1000, 2000} {
				if delayMS := messages[2+i].ElapsedMS - nackEvents[i].ElapsedMS; delayMS < want-20 {
					t.Errorf("redelivery %d came after %.0f ms, want at least %.0f", i+1, delayMS, want)
				}
			}

			cumulativeAckMessages := reportedEvents.filter("message", "cumulative")
			if len(cumulativeAckMessages) != 6 {
				t.Fatalf("%d messages on ack:client with one NACK of three, want 6:\n%s", len(cumulativeAckMessages), cumulativeAckMessages)
			}
			checkDeliveries(t, cumulativeAckMessages[:3], []string{"c", "d", "e"}, 1, 1, 1)
			checkDeliveries(t, cumulativeAckMessages[3:], []string{"c", "d", "e"}, 2, 2, 2)
			for _, name := range []string{"individual", "cumulative"} {
				checkDeliveries(t, reportedEvents.filter("message", "after:"+name), []string{"end"}, 1)
			}
		})
	}
}

// TestReconnectWithUnacked checks that unacked messages are redelivered after a connection reset.
func TestReconnectWithUnacked(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
		reportedEvents := c.start(t, srv, "reconnect", scenarioOptions{Version: version, Channel: uniqueChannel(t)}).waitUntilFinished(t)
		checkDeliveries(t, reportedEvents.filter("message", "first"), numberStrings(0, 10), repeatInt(10, 1)...)
		secondConnMessages := reportedEvents.filter("message", "second")
		checkDeliveries(t, secondConnMessages, append(numberStrings(3, 10), "end"), append(repeatInt(7, 2), 1)...)
	})
}

// TestTransactions checks that SEND and ACK frames in a transaction take effect on COMMIT and are discarded on ABORT.
func TestTransactions(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, stompVersions, func(t *testing.T, c clientLibrary, version string) { testTransactions(t, srv, c, version) })
}

func testTransactions(t *testing.T, srv *testserver.Server, c clientLibrary, version string) {
	unackedBodies := []string{"kept"}
	if version == "1.0" {
		unackedBodies = []string{"kept", "taken"}
	}
	ch := uniqueChannel(t)
	reportedEvents := c.start(t, srv, "transactions",
		scenarioOptions{Version: version, Channel: ch, UnackedCount: len(unackedBodies)}).waitUntilFinished(t)
	for _, destination := range []string{"/queue/" + ch + "/queue", "/topic/" + ch + "/topic"} {
		var got eventList
		for _, m := range reportedEvents.filter("message", "consumer") {
			if m.Headers["destination"] == destination {
				got = append(got, m)
			}
			if tx, found := m.Headers["transaction"]; found {
				t.Errorf("%q has a header transaction:%s", m.Body, tx)
			}
		}
		checkBodies(t, got, []string{"before", "commit-0", "commit-1", "commit-2", "end"})
	}
	checkDeliveries(t, reportedEvents.filter("message", "first"), []string{"kept", "taken"}, 1, 1)
	checkDeliveries(t, reportedEvents.filter("message", "second"), append(unackedBodies, "end"), append(repeatInt(len(unackedBodies), 2), 1)...)
}
