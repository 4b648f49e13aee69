package interop_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// sampleMessages returns test messages with a variety of bodies. It includes only the headers that pass unchanged
// between the two libraries at the given STOMP versions.
func sampleMessages(sender clientLibrary, senderVersion string, receiver clientLibrary, receiverVersion string) []outgoingMessage {
	allBytes := make([]byte, 256)
	for i := range allBytes {
		allBytes[i] = byte(i)
	}
	headers := []headerPair{
		{"content-type", "application/x-sample;v=1"},
		{"x-colon", "a:b"},
		{"x-backslash", `c\d\n`},
		{"x-newline", "e\nf"},
		{"x-utf8", "Grüße 世界"},
		{"x-blanks", " both "},
		{"x-empty", ""},
		{"X-MixedCase", "kept"},
		{"correlation-id", "17"},
		{"reply-address", "/queue/answers"},
	}
	headers = slices.DeleteFunc(headers, func(h headerPair) bool {
		got, ok := expectedHeader(sender, senderVersion, receiver, receiverVersion, h)
		return !canSendHeader(sender, senderVersion, h) || !ok || got != h
	})
	out := []outgoingMessage{
		{Body: allBytes, Headers: headers},
		{Body: []byte{}, Headers: headers},
		{Body: bytes.Repeat([]byte("1 MiB \x00 of it\n"), 1<<20/16), Headers: headers},
	}
	for n := range 100 {
		out = append(out, outgoingMessage{Body: fmt.Append(nil, n), Headers: []headerPair{{"x-number", fmt.Sprint(n)}}})
	}
	return out
}

// checkSampleMessages checks that the sent messages arrived in order, with their bodies and headers intact.
func checkSampleMessages(t *testing.T, messages eventList, sentMessages []outgoingMessage, destination string) {
	t.Helper()
	if len(messages) != len(sentMessages) {
		t.Fatalf("%d messages, want %d", len(messages), len(sentMessages))
	}
	for i, m := range messages {
		if !bytes.Equal(m.Body, sentMessages[i].Body) {
			t.Fatalf("message %d has %d bytes %.40q, want %d %.40q",
				i, len(m.Body), m.Body, len(sentMessages[i].Body), sentMessages[i].Body)
		}
		if got := m.Headers["destination"]; got != destination {
			t.Errorf("message %d: destination is %q, want %q", i, got, destination)
		}
		for _, h := range sentMessages[i].Headers {
			if got, found := m.Headers[h[0]]; !found || got != h[1] {
				t.Errorf("message %d: header %s is %q (present: %v), want %q", i, h[0], got, found, h[1])
			}
		}
	}
}

// TestMixed checks that messages published with one library arrive intact at a consumer that uses another library.
func TestMixed(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	clientPairs := [][2]clientLibrary{
		{stompPyClient{}, goStompClient{}},
		{goStompClient{}, stompPyClient{}},
		{goStompClient{}, stompitClient},
		{stompitClient, chromium},
		{chromium, stompPyClient{}},
		{stompPyClient{}, stompJSClient},
		{stompJSClient, goStompClient{}},
	}
	for _, p := range clientPairs {
		for patternIndex, pattern := range []string{"topic", "queue"} {
			for i, version := range stompVersions[1:] {
				if i != patternIndex && !tier.IsLong() {
					continue
				}
				// If the publisher uses STOMP 1.1, the consumer uses 1.2, and vice versa.
				consumerVersion := stompVersions[1:][1-i]
				name := fmt.Sprintf("%s %s to %s %s/%s", p[0], version, p[1], consumerVersion, pattern)
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					ch := strings.ReplaceAll(uniqueChannel(t), "_", "-")
					destination := "/" + pattern + "/" + ch
					sentMessages := sampleMessages(p[0], version, p[1], consumerVersion)
					ack := map[string]string{"topic": "auto", "queue": "client-individual"}[pattern]
					consumer := p[1].start(t, srv, "consume", scenarioOptions{
						Version: consumerVersion, Destination: destination, AckMode: ack, MessageCount: len(sentMessages),
					})
					consumer.waitForEvents(t, "ready", 1)
					p[0].start(t, srv, "publish", scenarioOptions{
						Version: version, Destination: destination, Messages: sentMessages,
					}).waitUntilFinished(t)
					checkSampleMessages(t, consumer.waitUntilFinished(t).filter("message", "consumer"), sentMessages, destination)
				})
			}
		}
	}
}

// TestMixedCompeting checks that consumers of all libraries can share one queue without losing or duplicating messages.
func TestMixedCompeting(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	const messagesPerConsumer = 50
	ch := uniqueChannel(t)
	var consumerSessions []*scenarioSession
	for _, c := range allClients {
		s := c.start(t, srv, "consume", scenarioOptions{
			Destination: "/queue/" + ch, AckMode: "client-individual", MessageCount: messagesPerConsumer,
			Headers: []headerPair{{"prefetch-count", "1"}},
		})
		s.waitForEvents(t, "ready", 1)
		consumerSessions = append(consumerSessions, s)
	}
	var messages []outgoingMessage
	for n := range len(allClients) * messagesPerConsumer {
		messages = append(messages, outgoingMessage{Body: fmt.Append(nil, n)})
	}
	goStompClient{}.start(t, srv, "publish", scenarioOptions{Destination: "/queue/" + ch, Messages: messages}).waitUntilFinished(t)
	counter := newDeliveryCounter()
	for _, s := range consumerSessions {
		got := s.waitUntilFinished(t).filter("message", "consumer")
		for _, m := range got {
			counter.add(m.Body, m.Headers["redelivered"] != "true")
		}
	}
	counter.checkAllDelivered(t, len(allClients)*messagesPerConsumer)
}

// TestLostConsumer checks that the unacked messages of a consumer that crashes or hangs are redelivered to another
// consumer.
func TestLostConsumer(t *testing.T) {
	t.Parallel()
	const messageCount = 20
	sendSignal := func(sig syscall.Signal) func(s *scenarioSession) error {
		return func(s *scenarioSession) error { return s.process.Signal(sig) }
	}
	closePage := func(s *scenarioSession) error { s.kill(); return nil }
	for _, tt := range []struct {
		name          string
		consumer      clientLibrary
		breakConsumer func(s *scenarioSession) error
		consumerHangs bool // The consumer stops responding, but its connection stays open.
	}{
		{"stomppy killed", stompPyClient{}, sendSignal(syscall.SIGKILL), false},
		{"stomppy stopped", stompPyClient{}, sendSignal(syscall.SIGSTOP), true},
		{"stompit killed", stompitClient, sendSignal(syscall.SIGKILL), false},
		{"stompit stopped", stompitClient, sendSignal(syscall.SIGSTOP), true},
		{"stompjs killed", stompJSClient, sendSignal(syscall.SIGKILL), false},
		{"stompjs stopped", stompJSClient, sendSignal(syscall.SIGSTOP), true},
		{"chromium page closed", chromium, closePage, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			heartBeat := "1h" // The server must notice a crash without heart-beats.
			if tt.consumerHangs {
				heartBeat = "3s"
			}
			srv := testserver.Start(t, "--limits-heartbeat", heartBeat)
			ch := uniqueChannel(t)
			var messages []outgoingMessage
			for n := range messageCount {
				messages = append(messages, outgoingMessage{Body: fmt.Append(nil, n)})
			}
			goStompClient{}.start(t, srv, "publish", scenarioOptions{Destination: "/queue/" + ch, Messages: messages}).waitUntilFinished(t)
			lostConsumer := tt.consumer.start(t, srv, "hold", scenarioOptions{Channel: ch, MessageCount: messageCount})
			lostConsumer.waitForEvents(t, "holding", 1)
			replacementConsumer := goStompClient{}.start(t, srv, "consume", scenarioOptions{
				Destination: "/queue/" + ch, AckMode: "client-individual", MessageCount: messageCount,
			})
			replacementConsumer.waitForEvents(t, "ready", 1)
			if got := replacementConsumer.copyEvents().filter("message", ""); len(got) > 0 {
				t.Fatalf("messages that a live consumer holds:\n%s", got)
			}
			if err := tt.breakConsumer(lostConsumer); err != nil {
				t.Fatal(err)
			}
			got := replacementConsumer.waitUntilFinished(t).filter("message", "consumer")
			checkDeliveries(t, got, numberStrings(0, messageCount), repeatInt(messageCount, 2)...)
		})
	}
}
