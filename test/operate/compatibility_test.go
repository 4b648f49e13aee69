package operate_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestCompatibilityWarnings checks that a warning appears in the log, the metrics and the status of another node,
// without the header's value and without raising an alarm.
func TestCompatibilityWarnings(t *testing.T) {
	t.Parallel()
	firstNode := &node{testserver.Start(t), t}
	secondNode := &node{testserver.Start(t, "--nats-url", firstNode.NATSURL), t}
	const series = `natstomp_compatibility_warnings_total{kind="any other header"}`
	if got := rig.Metric(t, firstNode.AdminAddr, series); got != "0" {
		t.Errorf("got %s warnings at startup, want 0", got)
	}
	c := rig.Connect(t, firstNode.TCPAddr, "login", "billing")
	c.Subscribe("1", "/topic/a", "x-first", "s3cret")
	c.Subscribe("2", "/topic/b", "x-second\x1b", "s3cret")
	c.Subscribe("3", "/topic/b", "x-second\x1b", "s3cret")

	secondNode.waitForOutput("status", `ready +yes`, ` 2 +billing +127.0.0.1 +x-second\? +/topic/b +the header has no effect.*\nand 1 more `)
	firstNode.run("health")
	list := rig.HTTPGet(t, "http://"+secondNode.AdminAddr+"/api/v1/compatibility-warnings")
	if !strings.Contains(list, `"header":"x-first","destination":"/topic/a"`) {
		t.Errorf("the first warning is not in the list: %s", list)
	}
	if got := rig.Metric(t, firstNode.AdminAddr, series); got != "3" {
		t.Errorf("got %s warnings, want 3", got)
	}
	if got := rig.HTTPGet(t, "http://"+firstNode.AdminAddr+"/api/v1/overview"); !strings.Contains(got, `"warnings":[]`) {
		t.Errorf("the node has a warning: %s", got)
	}
	log := firstNode.WaitForLog(t, "compatibility warning")
	if strings.Count(log, "compatibility warning") != 1 || strings.Contains(log+list, "s3cret") {
		t.Errorf("want one log line and no header value, got:\n%s\n%s", log, list)
	}
}

// TestHostWarning checks which host headers cause a warning on a node without virtual hosts.
func TestHostWarning(t *testing.T) {
	t.Parallel()
	for profile, wantCount := range map[string]string{"activemq": "0", "default": "1"} {
		srv := testserver.Start(t, "--profile", profile)
		for _, host := range []string{"/", "127.0.0.1", "::1", "localhost", "mq.example.com", "production", "staging"} {
			rig.Connect(t, srv.TCPAddr, "host", host).ExpectIdle()
		}
		if got := rig.Metric(t, srv.AdminAddr, `natstomp_compatibility_warnings_total{kind="host"}`); got != wantCount {
			t.Errorf("profile %s: got %s warnings, want %s", profile, got, wantCount)
		}
	}
}
