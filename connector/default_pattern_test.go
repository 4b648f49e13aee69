package connector_test

import (
	"strings"
	"testing"
)

// TestDefaultPatternWarning checks that a connection's first SEND to a destination without a known prefix causes a
// compatibility warning that names the setting.
func TestDefaultPatternWarning(t *testing.T) {
	t.Parallel()
	srv := startNode(t, nil)
	for range 2 {
		c := srv.dial()
		for _, to := range []string{"/foo/bar", "/foo/bar", "/topic/foo/bar", "/queue/a", "a", "/topic/a"} {
			c.SendWithReceipt("SEND", "destination", to)
		}
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/listened/to")
	}
	if got := srv.metricValue(`natstomp_compatibility_warnings_total{kind="unknown prefix"}`); got != 2 {
		t.Errorf("got %d warnings, want 2", got)
	}
	log := srv.Log.String()
	if strings.Count(log, "destinations.default_pattern") != 1 || !strings.Contains(log, `"destination":"/foo/bar"`) {
		t.Errorf("want one line about /foo/bar, got:\n%s", log)
	}
}
