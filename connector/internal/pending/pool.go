// Package pending limits the connections that have not logged in: sockets that wait for a PROXY header, TLS handshakes,
// HTTP sockets, and STOMP sessions before CONNECTED on any transport.
//
// Each of them has a Ticket in the server's one Pool. A full Pool never refuses a new connection, because an attacker
// could then lock everyone out by staying idle. It closes an old connection instead. A real client logs in quickly, so
// an old connection is the least likely to belong to one.
package pending

import (
	"container/heap"
	"container/list"
	"net/netip"
	"sync"
)

const (
	// minDefaultLimit is the smallest result of Limit if the process may open enough files.
	minDefaultLimit = 8_192
	// ordinaryCount is how many pending connections one address may have without being the first to lose one. A browser
	// needs several at once.
	ordinaryCount = 16
)

// Limit returns the size of the Pool for a server whose limits.connections is maxConnections. The result is the larger
// of maxConnections and 8,192, but at most a quarter of the process's open-file limit.
func Limit(maxConnections int) int {
	return int(min(uint64(max(maxConnections, minDefaultLimit)), openFileLimit()/4)) //nolint:gosec // Both values fit.
}

// Pool counts pending connections by client address. IPv6 addresses are grouped by their /64, because one host usually
// controls a whole /64.
//
// One address may use half of the Pool; beyond that, its oldest connection is closed. When the whole Pool is full, the
// address with the most connections loses its oldest one. If no address has more than ordinaryCount, the oldest
// connection of all is closed.
//
// A Pool and its Tickets are safe for concurrent use.
type Pool struct {
	limit   int
	onEvict func(client netip.Addr)

	mu       sync.Mutex
	count    int                    // guarded by mu; the number of Tickets in all sources
	lastSeq  uint64                 // guarded by mu
	sources  map[netip.Addr]*source // guarded by mu; by network, without empty sources
	byExcess sourceHeap             // guarded by mu; the same sources
}

// NewPool returns a Pool for limit connections. It calls onEvict, without holding a lock, for each connection that it
// closes.
func NewPool(limit int, onEvict func(client netip.Addr)) *Pool {
	return &Pool{limit: max(limit, 2), onEvict: onEvict, sources: make(map[netip.Addr]*source)}
}

// Ticket represents one connection in a Pool. The methods of a nil Ticket do nothing.
type Ticket struct {
	pool *Pool

	// Guarded by pool.mu.
	closeConn func()
	client    netip.Addr
	holdCount int
	isRemoved bool
	seq       uint64        // orders the Tickets by age
	element   *list.Element // the place in the source's list; nil while the Ticket is not counted
}

// Add counts a new connection, and closes an older one if a limit is exceeded. Connections without an IP address share
// the zero Addr. The Pool calls closeConn at most once, without holding a lock; it must not block. The caller must call
// Remove on the Ticket.
func (p *Pool) Add(client netip.Addr, closeConn func()) *Ticket {
	t := &Ticket{pool: p}
	t.update(func() { t.client, t.closeConn = client, closeConn })
	return t
}

// Remove stops counting the connection for good, because it has logged in or has been closed. It may be called again.
func (t *Ticket) Remove() { t.update(func() { t.isRemoved = true }) }

// Hold stops counting an HTTP socket while a logged-in client uses it. Calls may nest; each needs one call of Release.
func (t *Ticket) Hold() { t.update(func() { t.holdCount++ }) }

// Release undoes one call of Hold. After the last one, the socket counts as a new connection.
func (t *Ticket) Release() { t.update(func() { t.holdCount-- }) }

// SetClient counts the connection as a new connection of another address.
func (t *Ticket) SetClient(client netip.Addr) { t.update(func() { t.client = client }) }

// update takes t out of the Pool, applies change, and puts t back as the newest Ticket if it is still pending. It then
// closes the connection that has to make room, if any.
func (t *Ticket) update(change func()) {
	if t == nil {
		return
	}
	p := t.pool
	p.mu.Lock()
	p.unlink(t)
	change()
	var victim *Ticket
	if !t.isRemoved && t.holdCount == 0 {
		victim = p.link(t)
	}
	if victim == nil {
		p.mu.Unlock()
		return
	}
	p.unlink(victim)
	victim.isRemoved = true
	closeConn, client := victim.closeConn, victim.client
	p.mu.Unlock()
	closeConn()
	p.onEvict(client)
}

// link counts t and returns the Ticket to evict, or nil if no limit is exceeded. The caller holds p.mu.
func (p *Pool) link(t *Ticket) (victim *Ticket) {
	p.count++
	p.lastSeq++
	t.seq = p.lastSeq
	network := networkOf(t.client)
	s := p.sources[network]
	if s == nil {
		s = &source{}
		p.sources[network] = s
		t.element = s.tickets.PushBack(t)
		heap.Push(&p.byExcess, s)
	} else {
		t.element = s.tickets.PushBack(t)
		heap.Fix(&p.byExcess, s.heapIndex)
	}
	switch {
	case s.tickets.Len() > p.limit/2:
		return s.oldest()
	case p.count > p.limit:
		return p.byExcess[0].oldest()
	}
	return nil
}

// unlink stops counting t, if it is counted. The caller holds p.mu.
func (p *Pool) unlink(t *Ticket) {
	if t.element == nil {
		return
	}
	network := networkOf(t.client)
	s := p.sources[network]
	s.tickets.Remove(t.element)
	t.element = nil
	p.count--
	if s.tickets.Len() > 0 {
		heap.Fix(&p.byExcess, s.heapIndex)
		return
	}
	heap.Remove(&p.byExcess, s.heapIndex)
	delete(p.sources, network)
}

// networkOf returns an IPv4 address unchanged and the /64 network of an IPv6 address.
func networkOf(addr netip.Addr) netip.Addr {
	if addr = addr.Unmap(); !addr.Is6() {
		return addr
	}
	return netip.PrefixFrom(addr, 64).Masked().Addr()
}

// source holds the pending connections of one address.
type source struct {
	tickets   list.List // of *Ticket, oldest first
	heapIndex int
}

func (s *source) oldest() *Ticket { return s.tickets.Front().Value.(*Ticket) }

// excess returns how many connections the source has beyond ordinaryCount.
func (s *source) excess() int { return max(0, s.tickets.Len()-ordinaryCount) }

// sourceHeap implements heap.Interface. Its first element is the source that loses a connection when the Pool is full.
type sourceHeap []*source

func (h *sourceHeap) Len() int { return len(*h) }

func (h *sourceHeap) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	if a.excess() != b.excess() {
		return a.excess() > b.excess()
	}
	return a.oldest().seq < b.oldest().seq
}

func (h *sourceHeap) Swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].heapIndex, s[j].heapIndex = i, j
}

func (h *sourceHeap) Push(x any) {
	s := x.(*source)
	s.heapIndex = len(*h)
	*h = append(*h, s)
}

func (h *sourceHeap) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return s
}
