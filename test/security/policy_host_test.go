package security_test

import (
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestHostHeaderGrantsNothing checks that the same policy applies whichever virtual host a client names.
func TestHostHeaderGrantsNothing(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, ann, queues, orders, *, allow\n", nil)
	for _, host := range []string{"/", "ann"} {
		c := s.dial("tcp")
		c.Login("login", "eve", "host", host)
		c.SendFrame(rig.Send("/queue/orders", "x"))
		c.ExpectDenied("write", "/queue/orders")
	}
}
