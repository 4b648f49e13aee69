package connector_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestOverview checks the status, statistics and settings that the admin API reports for a node.
func TestOverview(t *testing.T) {
	t.Parallel()
	c := embeddedConfig(t)
	c.Version, c.Settings = "1.2.3", []connector.Setting{{Key: "limits.body", Value: "1MiB", Source: "natstomp.yaml:3"}}
	s := startServer(t, c)
	stompConn := connectViaServe(t, s)
	roundTrip(t, stompConn, rig.Frame("SUBSCRIBE", "id", "1", "destination", "/topic/t", "receipt", "1"), "RECEIPT")
	roundTrip(t, stompConn, rig.Send("/topic/t", "x"), "MESSAGE")
	var overview struct {
		Version                string
		NotReadyReason         string         `json:"not_ready"`
		ConnectionsByTransport map[string]int `json:"transports"`
		NATS                   struct{ Mode string }
		Samples                []struct {
			ConnectionCount      int      `json:"connections"`
			SubscriptionCount    int      `json:"subscriptions"`
			MessagesIn           int      `json:"messages_in"`
			MemoryBytes          int      `json:"memory_bytes"`
			NATSRoundTripSeconds *float64 `json:"nats_seconds"`
		}
		Caller struct {
			ReadOnly bool `json:"reads_only"`
		}
	}
	// Repeat the request until the newest statistics sample contains the NATS round-trip time. The server leaves that
	// value out of a sample if its ping to NATS times out.
	poll.True(t, "a sample has the NATS round-trip time", func() bool {
		if err := json.Unmarshal([]byte(adminGet(t, s, "/api/v1/overview", 200)), &overview); err != nil {
			t.Fatal(err)
		}
		return len(overview.Samples) > 0 && overview.Samples[len(overview.Samples)-1].NATSRoundTripSeconds != nil
	})
	if overview.Version != "1.2.3" || overview.NotReadyReason != "" || overview.ConnectionsByTransport["tcp"] != 1 || overview.NATS.Mode != "embedded" || !overview.Caller.ReadOnly || len(overview.Samples) == 0 {
		t.Fatalf("got %+v", overview)
	}
	if latestSample := overview.Samples[len(overview.Samples)-1]; latestSample.ConnectionCount != 1 || latestSample.SubscriptionCount != 1 || latestSample.MessagesIn != 1 || latestSample.MemoryBytes < 1<<20 || latestSample.NATSRoundTripSeconds == nil || *latestSample.NATSRoundTripSeconds <= 0 {
		t.Errorf("got %+v", latestSample)
	}
	if got, want := adminGet(t, s, "/api/v1/config", 200), `{"settings":[{"key":"limits.body","value":"1MiB","source":"natstomp.yaml:3"}]}`+"\n"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestTopics checks the list of topics in the admin API. Two spellings of the same topic, such as /topic/a/b and
// /topic/a.b, must appear as one entry that counts the subscribers of both.
func TestTopics(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	for _, destination := range []string{"/topic/a/b", "/topic/a.b", "/topic/c", "/topic/a/*", "/queue/a/b"} {
		roundTrip(t, connectViaServe(t, s), rig.Frame("SUBSCRIBE", "id", "1", "destination", destination, "receipt", "1"), "RECEIPT")
	}
	var page struct {
		Topics []struct {
			Destination, Channel string
			Subscribers          int
		}
		Total int
	}
	for query, want := range map[string]string{
		"": "/topic/a.b 2 /topic/a/* 1 /topic/c 1", "?sort=subscribers&limit=1": "/topic/a.b 2", "?search=TOPIC/C": "/topic/c 1", "?offset=2": "/topic/c 1", "?offset=9": "",
	} {
		if err := json.Unmarshal([]byte(adminGet(t, s, "/api/v1/topics"+query, 200)), &page); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, topic := range page.Topics {
			got = append(got, topic.Destination, string(rune('0'+topic.Subscribers)))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", query, got, want)
		}
	}
	if responseBody := adminGet(t, s, "/api/v1/connections?topic=a.b", 200); strings.Count(responseBody, "remote_addr") != 2 {
		t.Errorf("got %s, want the two subscribers", responseBody)
	}
}

// TestTail checks that the tail endpoint streams the messages of a topic, truncates long bodies, and rejects queues.
func TestTail(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	adminServer := httptest.NewServer(s.Admin())
	t.Cleanup(adminServer.Close)
	client := adminServer.Client()
	openTailStream := func(query string) *http.Response {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, adminServer.URL+"/api/v1/tail?"+query, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = resp.Body.Close() })
		return resp
	}
	for _, query := range []string{"destination=/queue/q", "destination=/topic//", "destination=/topic/t&selector=%3D", ""} {
		if resp := openTailStream(query); resp.StatusCode != http.StatusBadRequest {
			t.Errorf("%s: got %s", query, resp.Status)
		}
	}
	lineScanner := bufio.NewScanner(openTailStream("destination=/topic/*&selector=n>1").Body)
	lineScanner.Buffer(nil, 1<<20)
	if !lineScanner.Scan() || lineScanner.Text() != "" {
		t.Fatalf("got %q, want an empty line once the subscription is active", lineScanner.Text())
	}
	c := connectViaServe(t, s)
	// The tail endpoint truncates a body at 16 KiB. The leading "x" makes that cut fall in the middle of a two-byte
	// "ä".
	longBody := "x" + strings.Repeat("ä", 10_000)
	roundTrip(t, c, rig.Send("/topic/a", "none", "n", "1", "receipt", "1"), "RECEIPT")
	roundTrip(t, c, rig.Send("/topic/a", longBody, "n", "2", "receipt", "2"), "RECEIPT")
	roundTrip(t, c, rig.Send("/topic/b", "\xff", "n", "3", "receipt", "3"), "RECEIPT")
	type tailedMessage struct {
		Destination, Body string
		Headers           map[string]string
		BinaryBody        []byte `json:"body_base64"`
		Size              int
	}
	var firstMessage, secondMessage tailedMessage
	for _, l := range []*tailedMessage{&firstMessage, &secondMessage} {
		if !lineScanner.Scan() {
			t.Fatal(lineScanner.Err())
		}
		if err := json.Unmarshal(lineScanner.Bytes(), l); err != nil {
			t.Fatal(err)
		}
	}
	if firstMessage.Destination != "/topic/a" || firstMessage.Headers["n"] != "2" || firstMessage.Size != 20_001 || firstMessage.Body != longBody[:16<<10-1] {
		t.Errorf("got %s with %d of %d bytes", firstMessage.Destination, len(firstMessage.Body), firstMessage.Size)
	}
	if secondMessage.Destination != "/topic/b" || string(secondMessage.BinaryBody) != "\xff" || secondMessage.Size != 1 {
		t.Errorf("got %+v", secondMessage)
	}
}
