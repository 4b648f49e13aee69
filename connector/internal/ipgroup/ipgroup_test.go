package ipgroup_test

import (
	"net/netip"
	"testing"

	"github.com/natstomp/natstomp/connector/internal/ipgroup"
)

func TestOf(t *testing.T) {
	for addr, want := range map[string]string{
		"192.0.2.1": "192.0.2.1", "::ffff:192.0.2.1": "192.0.2.1",
		"2001:db8:1:2:3:4:5:6": "2001:db8:1:2::", "fe80::1%eth0": "fe80::",
	} {
		if got := ipgroup.Of(netip.MustParseAddr(addr)); got != netip.MustParseAddr(want) {
			t.Errorf("Of(%s): got %s, want %s", addr, got, want)
		}
	}
	if got := ipgroup.Of(netip.Addr{}); got.IsValid() {
		t.Errorf("got %s for the zero Addr, want the zero Addr", got)
	}
}
