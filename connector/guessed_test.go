package connector_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestGuessedDestinations sends where no prefix says what is meant: the first time is a line of the log.
func TestGuessedDestinations(t *testing.T) {
	t.Parallel()
	inMemory(t, nil, func(t *testing.T, s *node) {
		lines := func(words ...string) (n int) {
			for line := range strings.Lines(s.Log.String()) {
				found := strings.Contains(line, `"level":"WARN"`) && strings.Contains(line, "destinations.default_pattern")
				for _, word := range words {
					found = found && strings.Contains(line, word)
				}
				if found {
					n++
				}
			}
			return n
		}
		for range 2 {
			c := s.dial()
			for _, to := range []string{"/foo/bar", "/foo.bar", "/topic/foo/bar", "/queue/a", "a", "/topic/a"} {
				c.SendWithReceipt("SEND", "destination", to)
			}
			c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/listened/to")
		}
		if got := lines(); got != 1 || lines(`"destination":"/foo/bar"`, `"default_pattern":"events"`) != 1 {
			t.Errorf("got %d lines, want one about /foo/bar:\n%s", got, s.Log)
		}
		// What is remembered is bounded, and the log says so.
		c := s.dial()
		for i := range 1_100 {
			c.send(fmt.Sprintf("/many/%d", i), nil)
		}
		c.SendWithReceipt("SEND", "destination", "/many/0")
		if got := lines("/many/"); got != 999 {
			t.Errorf("got %d lines, want 999", got)
		}
		if !strings.Contains(s.Log.String(), "further ones are not logged") {
			t.Error("nothing says that further ones are not logged")
		}
	})
}
