package connector_test

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestLongMemoryPauseIsAWarning uses up memory that no client holds, as delayed messages do.
func TestLongMemoryPauseIsAWarning(t *testing.T) {
	t.Parallel()
	const limit = 1 << 30
	configure := func(cfg *connector.Config) { cfg.MemoryLimit, cfg.Listeners.Admin.Address = limit, "127.0.0.1:0" }
	runInBubble(t, configure, func(t *testing.T, srv *node) {
		expectAfter := func(delay time.Duration, wantsWarning bool) {
			t.Helper()
			time.Sleep(delay)
			overview := rig.HTTPGet(t, "http://"+srv.ListenerAddr("admin")+"/api/v1/overview")
			if strings.Contains(overview, "memory_exhausted") != wantsWarning || strings.Contains(overview, "delayed messages") != wantsWarning {
				t.Fatalf("got %s, want the warning to be present: %t", overview, wantsWarning)
			}
		}
		ballast := make([]byte, limit) // Its pages are never written, so it takes almost no real memory.
		expectAfter(9900*time.Millisecond, false)
		expectAfter(300*time.Millisecond, true)
		runtime.KeepAlive(ballast)
		expectAfter(time.Second, false)
		srv.dial().sendConfirmed("/queue/a", []byte("x"))
	})
}
