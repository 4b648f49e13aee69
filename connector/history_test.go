package connector_test

import (
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

// checkOrderAndGetBodies returns the bodies of the messages. It checks their headers, and that their sequence numbers
// are ascending and greater than afterSeq.
func checkOrderAndGetBodies(t *testing.T, messages []connector.Message, afterSeq uint64) (bodies []string) {
	t.Helper()
	for _, m := range messages {
		seq, err := strconv.ParseUint(m.Headers["x-seq"], 10, 64)
		if err != nil || seq <= afterSeq || m.Headers["timestamp"] == "" || m.Headers["n"] != string(m.Body) {
			t.Errorf("got %+v, %v after sequence number %d", m, err, afterSeq)
		}
		afterSeq = seq
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func TestHistory(t *testing.T) {
	t.Parallel()
	cfg := embeddedConfig(t)
	cfg.Destinations.StoredTopics = []string{"/topic/kept/>"}
	s := startServer(t, cfg)
	const messageCount = 150
	for _, destination := range []string{"/queue/q", "/topic-store/s", "/topic/kept/k"} {
		for n := range messageCount {
			publish(t, s, destination, map[string]string{"n": fmt.Sprint(n), "browser": "end"}, fmt.Sprint(n))
		}
		for range 2 { // Read twice to check that History consumes no messages.
			messages, err := s.History(t.Context(), destination, connector.HistoryOptions{})
			if got := checkOrderAndGetBodies(t, messages, 0); err != nil || len(got) != messageCount || got[0] != "0" || got[messageCount-1] != fmt.Sprint(messageCount-1) {
				t.Fatalf("%s: got %v, %v", destination, got, err)
			}
			if messages[0].Destination != destination {
				t.Errorf("got destination %s, want %s", messages[0].Destination, destination)
			}
		}
		var pagedBodies []string
		afterSeq := uint64(0)
		for {
			messages, err := s.History(t.Context(), destination, connector.HistoryOptions{After: afterSeq, Limit: 70})
			if err != nil || len(messages) > 70 {
				t.Fatalf("%s: got %d messages, %v", destination, len(messages), err)
			}
			if len(messages) == 0 {
				break
			}
			pagedBodies = append(pagedBodies, checkOrderAndGetBodies(t, messages, afterSeq)...)
			afterSeq, _ = strconv.ParseUint(messages[len(messages)-1].Headers["x-seq"], 10, 64)
		}
		if len(pagedBodies) != messageCount || pagedBodies[messageCount-1] != fmt.Sprint(messageCount-1) {
			t.Errorf("%s: got %v by pages", destination, pagedBodies)
		}
	}
	if messages, err := s.History(t.Context(), "/queue/none", connector.HistoryOptions{}); err != nil || len(messages) != 0 {
		t.Errorf("nonexistent queue: got %v, %v", messages, err)
	}
	for _, destination := range []string{"/topic/live", "/query/x", "/reply/x", "no//where"} {
		var clientErr *connector.ClientError
		if messages, err := s.History(t.Context(), destination, connector.HistoryOptions{}); err == nil {
			t.Errorf("%s: got %v, want an error", destination, messages)
		} else if t.Log(err); destination == "/topic/live" && !errors.As(err, &clientErr) {
			t.Errorf("%s: got %v, want a ClientError", destination, err)
		}
	}
}
