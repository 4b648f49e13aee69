package connector_test

import (
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

// bodies are those of messages, with their places checked.
func bodies(t *testing.T, list []connector.Message, after uint64) (all []string) {
	t.Helper()
	for _, m := range list {
		seq, err := strconv.ParseUint(m.Headers["x-seq"], 10, 64)
		if err != nil || seq <= after || m.Headers["timestamp"] == "" || m.Headers["n"] != string(m.Body) {
			t.Errorf("got %+v, %v behind %d", m, err, after)
		}
		after = seq
		all = append(all, string(m.Body))
	}
	return all
}

func TestHistory(t *testing.T) {
	t.Parallel()
	cfg := embedded(t)
	cfg.Destinations.StoredTopics = []string{"/topic/kept/>"}
	s := server(t, cfg)
	const messages = 150
	for _, destination := range []string{"/queue/q", "/topic-store/s", "/topic/kept/k"} {
		for n := range messages {
			publish(t, s, destination, map[string]string{"n": fmt.Sprint(n), "browser": "end"}, fmt.Sprint(n))
		}
		for range 2 { // Reading takes nothing.
			list, err := s.History(t.Context(), destination, connector.HistoryOptions{})
			if got := bodies(t, list, 0); err != nil || len(got) != messages || got[0] != "0" || got[messages-1] != fmt.Sprint(messages-1) {
				t.Fatalf("%s: got %v, %v", destination, got, err)
			}
			if list[0].Destination != destination {
				t.Errorf("got destination %s, want %s", list[0].Destination, destination)
			}
		}
		var all []string
		after := uint64(0)
		for {
			list, err := s.History(t.Context(), destination, connector.HistoryOptions{After: after, Limit: 70})
			if err != nil || len(list) > 70 {
				t.Fatalf("%s: got %d messages, %v", destination, len(list), err)
			}
			if len(list) == 0 {
				break
			}
			all = append(all, bodies(t, list, after)...)
			after, _ = strconv.ParseUint(list[len(list)-1].Headers["x-seq"], 10, 64)
		}
		if len(all) != messages || all[messages-1] != fmt.Sprint(messages-1) {
			t.Errorf("%s: got %v by pages", destination, all)
		}
	}
	if list, err := s.History(t.Context(), "/queue/none", connector.HistoryOptions{}); err != nil || len(list) != 0 {
		t.Errorf("of a queue that is not there: got %v, %v", list, err)
	}
	for _, destination := range []string{"/topic/live", "/query/x", "/reply/x", "no//where"} {
		var told *connector.ClientError
		if list, err := s.History(t.Context(), destination, connector.HistoryOptions{}); err == nil {
			t.Errorf("%s: got %v, want an error", destination, list)
		} else if t.Log(err); destination == "/topic/live" && !errors.As(err, &told) {
			t.Errorf("%s: got %v, want a ClientError", destination, err)
		}
	}
}
