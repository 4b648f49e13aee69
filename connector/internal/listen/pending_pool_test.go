package listen

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
)

// recordingPool is a PendingPool that records the names of the connections that it closes.
type recordingPool struct {
	*PendingPool
	t      *testing.T
	closed []string
}

func newRecordingPool(t *testing.T, limit int) *recordingPool {
	return &recordingPool{PendingPool: NewPendingPool(limit, 0, func(netip.Addr) {}), t: t}
}

func (p *recordingPool) add(name, client string) *Ticket {
	return p.Add(netip.MustParseAddr(client), func() { p.closed = append(p.closed, name) })
}

func (p *recordingPool) expectClosed(want ...string) {
	p.t.Helper()
	if !slices.Equal(p.closed, want) {
		p.t.Fatalf("closed %q, want %q", p.closed, want)
	}
	p.closed = nil
}

func TestAddressLosesItsOwnOldestConnection(t *testing.T) {
	for _, clients := range [][4]string{
		{"10.0.0.2", "10.0.0.1", "::ffff:10.0.0.1", "10.0.0.1"},
		{"2001:db8:0:1::1", "2001:db8::1", "2001:db8::2%eth0", "2001:db8::ffff:3"},
	} {
		p := newRecordingPool(t, 4)
		p.add("neighbor", clients[0])
		p.add("first", clients[1])
		p.add("second", clients[2])
		p.expectClosed()
		p.add("third", clients[3])
		p.expectClosed("first")
	}
}

func TestFullPoolTakesFromTheLargestAddress(t *testing.T) {
	p := newRecordingPool(t, 100)
	for i := range 10 {
		p.add("browser", "10.0.0.1")
		p.add("single", fmt.Sprint("10.0.1.", i))
	}
	for i := range 80 {
		p.add(fmt.Sprint("flood ", i), fmt.Sprint("10.0.2.", min(i/30, 1)))
	}
	p.expectClosed()
	p.add("new", "10.0.0.1")
	p.expectClosed("flood 30")
}

// TestFloodFromManyAddresses floods the PendingPool with one connection per attacking address. A browser with several
// connections must not be the first to lose a connection.
func TestFloodFromManyAddresses(t *testing.T) {
	p := newRecordingPool(t, 100)
	for i := range 100 {
		p.add(fmt.Sprint(i), fmt.Sprint("10.0.1.", i))
	}
	for range 3 {
		p.add("browser", "10.0.0.1")
	}
	p.add("100", "10.0.1.100")
	p.expectClosed("0", "1", "2", "3")
}

func TestLargeConnectionsTakeSeveralPlaces(t *testing.T) {
	p := newRecordingPool(t, 40)
	for i := range 20 {
		p.add(fmt.Sprint("small ", i), fmt.Sprint("10.0.1.", i))
	}
	p.add("first", "10.0.0.1")
	p.add("second", "10.0.0.1")
	large := p.add("large", "10.0.0.1")
	large.AddMemory(18*placeBytes - 1)
	p.expectClosed()
	p.add("new", "10.0.2.1")
	p.expectClosed("first")

	large.resetMemory()
	large.AddMemory(1 << 30)
	p.expectClosed("second")
	if large.Remove(); p.count != 21 {
		t.Errorf("%d places are taken, want 21", p.count)
	}
}

func TestPoolStaysWithinItsMemory(t *testing.T) {
	p := newRecordingPool(t, 1_000)
	p.maxBytes = 30 * pendingBaseBytes
	p.add("bystander", "10.0.0.1")
	var last *Ticket
	for i := range 29 {
		last = p.add(fmt.Sprint(i), "10.0.0.2")
	}
	p.expectClosed()
	last.AddMemory(2 * pendingBaseBytes)
	p.expectClosed("0", "1")
}

func TestTicketLifecycle(t *testing.T) {
	p := newRecordingPool(t, 2)
	shared := p.add("shared", "10.0.0.1")
	shared.Hold()
	shared.Hold()
	shared.Release()
	p.add("logged in", "10.0.0.1").Remove()
	proxied := p.add("proxied", "10.0.0.1")
	proxied.setClient(netip.MustParseAddr("192.0.2.1"))
	idle := p.add("idle", "10.0.0.1")
	p.expectClosed()
	shared.Release()
	p.expectClosed("idle")

	idle.Hold()
	idle.Release()
	for _, ticket := range []*Ticket{shared, proxied, proxied, nil} {
		ticket.Remove()
	}
	p.expectClosed()
	if p.count != 0 || len(p.sources) != 0 || len(p.byExcess) != 0 {
		t.Errorf("an empty pool has %d tickets and %d and %d sources", p.count, len(p.sources), len(p.byExcess))
	}
}
