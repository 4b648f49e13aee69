package connector_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
)

// TestOverview: what a node is and has done, and what its configuration is.
func TestOverview(t *testing.T) {
	t.Parallel()
	c := embedded(t)
	c.Version, c.Settings = "1.2.3", []connector.Setting{{Key: "limits.body", Value: "1MiB", Source: "natstomp.yaml:3"}}
	s := server(t, c)
	a := stompClient(t, s)
	exchange(t, a, rig.Frame("SUBSCRIBE", "id", "1", "destination", "/topic/t", "receipt", "1"), "RECEIPT")
	exchange(t, a, rig.Send("/topic/t", "x"), "MESSAGE")
	var o struct {
		Version    string
		NotReady   string `json:"not_ready"`
		Transports map[string]int
		NATS       struct{ Mode string }
		Samples    []struct {
			Connections, Subscriptions int
			In                         int      `json:"messages_in"`
			Memory                     int      `json:"memory_bytes"`
			NATS                       *float64 `json:"nats_seconds"`
		}
		Caller struct {
			Reads bool `json:"reads_only"`
		}
	}
	poll.True(t, "a sample has the answer of NATS", func() bool { // It waits only a second for that.
		if err := json.Unmarshal([]byte(get(t, s, "/api/v1/overview", 200)), &o); err != nil {
			t.Fatal(err)
		}
		return len(o.Samples) > 0 && o.Samples[len(o.Samples)-1].NATS != nil
	})
	if o.Version != "1.2.3" || o.NotReady != "" || o.Transports["tcp"] != 1 || o.NATS.Mode != "embedded" || !o.Caller.Reads || len(o.Samples) == 0 {
		t.Fatalf("got %+v", o)
	}
	if now := o.Samples[len(o.Samples)-1]; now.Connections != 1 || now.Subscriptions != 1 || now.In != 1 || now.Memory < 1<<20 || now.NATS == nil || *now.NATS <= 0 {
		t.Errorf("got %+v", now)
	}
	if got, want := get(t, s, "/api/v1/config", 200), `{"settings":[{"key":"limits.body","value":"1MiB","source":"natstomp.yaml:3"}]}`+"\n"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestTopics counts the subscribers of a topic, however they write it.
func TestTopics(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	for _, destination := range []string{"/topic/a/b", "/topic/a.b", "/topic/c", "/topic/a/*", "/queue/a/b"} {
		exchange(t, stompClient(t, s), rig.Frame("SUBSCRIBE", "id", "1", "destination", destination, "receipt", "1"), "RECEIPT")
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
		if err := json.Unmarshal([]byte(get(t, s, "/api/v1/topics"+query, 200)), &page); err != nil {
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
	if text := get(t, s, "/api/v1/connections?topic=a.b", 200); strings.Count(text, "remote_addr") != 2 {
		t.Errorf("got %s, want the two subscribers", text)
	}
}

// TestTail shows the messages of a topic as they come, and takes none of a queue.
func TestTail(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	admin := httptest.NewServer(s.Admin())
	t.Cleanup(admin.Close)
	client := admin.Client()
	ask := func(query string) *http.Response {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, admin.URL+"/api/v1/tail?"+query, nil)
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
		if resp := ask(query); resp.StatusCode != http.StatusBadRequest {
			t.Errorf("%s: got %s", query, resp.Status)
		}
	}
	lines := bufio.NewScanner(ask("destination=/topic/*&selector=n>1").Body)
	lines.Buffer(nil, 1<<20)
	if !lines.Scan() || lines.Text() != "" {
		t.Fatalf("got %q, want an empty line as soon as it listens", lines.Text())
	}
	c := stompClient(t, s)
	long := "x" + strings.Repeat("ä", 10_000) // A character would be cut.
	exchange(t, c, rig.Send("/topic/a", "none", "n", "1", "receipt", "1"), "RECEIPT")
	exchange(t, c, rig.Send("/topic/a", long, "n", "2", "receipt", "2"), "RECEIPT")
	exchange(t, c, rig.Send("/topic/b", "\xff", "n", "3", "receipt", "3"), "RECEIPT")
	type line struct {
		Destination, Body string
		Headers           map[string]string
		Octets            []byte `json:"body_base64"`
		Size              int
	}
	var first, second line
	for _, l := range []*line{&first, &second} {
		if !lines.Scan() {
			t.Fatal(lines.Err())
		}
		if err := json.Unmarshal(lines.Bytes(), l); err != nil {
			t.Fatal(err)
		}
	}
	if first.Destination != "/topic/a" || first.Headers["n"] != "2" || first.Size != 20_001 || first.Body != long[:16<<10-1] {
		t.Errorf("got %s with %d of %d octets", first.Destination, len(first.Body), first.Size)
	}
	if second.Destination != "/topic/b" || string(second.Octets) != "\xff" || second.Size != 1 {
		t.Errorf("got %+v", second)
	}
}
