package security_test

import (
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestSlowBrowsersDelayOnlyTheirUser gives one user browsers whose selectors need minutes for a queue. Another user
// must be able to browse in the meantime.
func TestSlowBrowsersDelayOnlyTheirUser(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, allowAllPolicy, nil)
	eve, ann := s.loginAs("eve"), s.loginAs("ann")
	for range 200 {
		eve.Publish("/queue/long", "", "text", longHeader)
	}
	eve.SendFrameWithReceipt(rig.Send("/queue/long", ""))
	for range 4 {
		browser := s.loginAs("eve")
		for i := range 16 {
			browser.Subscribe(strconv.Itoa(i), "/queue/long", "browser", "true", "selector", slowSelector(i, 100))
		}
	}
	for i := range 500 {
		ann.Publish("/queue/short", strconv.Itoa(i), "n", strconv.Itoa(i))
	}
	ann.Subscribe("1", "/queue/short", "browser", "true", "selector", "n = 499")
	ann.ExpectMessage("499")
}
