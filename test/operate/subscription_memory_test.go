package operate_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestSubscriptionsCountTowardsMemoryLimit lets one user subscribe until it is refused. Another user must still be able
// to subscribe and publish.
func TestSubscriptionsCountTowardsMemoryLimit(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, tt := range []struct {
		name, destination, selector string // A %d in the destination makes each subscription use a different one.
		subscriptionsPerConn        int
	}{
		{"selectors", "/topic/a", "a" + strings.Repeat(" OR a LIKE '%abcdefghijklmnopqrstuvwxyz'", 100), 8},
		{"topics", "/topic/t%d", "", 256},
		{"queue", "/queue/a", "", 64},
		{"replays", "/topic-store/a", "", 64},
		{"user", "/user/queue/%d" + strings.Repeat("/xxxxxxxxxxxxxxx", 28), "", 256},
	} {
		t.Run(tt.name, func(t *testing.T) {
			srv := testserver.Start(t, "--memory-limit", "64MiB")
			ann := rig.Connect(t, srv.TCPAddr, "login", "ann")
			var eve *rig.Client
			for n := 0; ; n++ {
				if n == 100*tt.subscriptionsPerConn {
					t.Fatalf("got no ERROR for %d subscriptions", n)
				}
				if n%tt.subscriptionsPerConn == 0 {
					eve = rig.Connect(t, srv.TCPAddr, "login", "eve")
				}
				f := rig.Subscribe(strconv.Itoa(n), strings.Replace(tt.destination, "%d", strconv.Itoa(n), 1))
				if tt.selector != "" {
					f = rig.Subscribe(strconv.Itoa(n), tt.destination, "selector", fmt.Sprintf("n = %d OR %s", n, tt.selector))
				}
				if err := eve.Confirm(f, poll.Timeout); err != nil {
					if !strings.Contains(err.Error(), "(memory_limit), and the subscriptions") {
						t.Fatal(err)
					}
					t.Logf("refused after %d subscriptions, with %d MiB resident", n, srv.Memory(t, "VmRSS")>>20)
					break
				}
			}
			// These subscriptions need more memory than the refused connection has freed.
			for i := range 100 {
				ann.Subscribe("replay"+strconv.Itoa(i), "/topic-store/ann")
			}
			ann.Subscribe("queue", "/queue/ann")
			ann.Publish("/queue/ann", "hello")
			ann.ExpectMessage("hello")
		})
	}
}
