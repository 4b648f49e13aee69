package listen

import (
	"container/heap"
	"container/list"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/natstomp/natstomp/connector/internal/ipgroup"
)

// This file limits the connections that have not logged in: sockets that wait for a PROXY header, TLS handshakes,
// HTTP sockets, and STOMP sessions before CONNECTED on any transport.
//
// Each of them has a Ticket in the server's one PendingPool. A full pool never refuses a new connection, because an
// attacker could then lock everyone out by staying idle. It closes an old connection instead. A real client logs in
// quickly, so an old connection is the least likely to belong to one.
//
// The pool also bounds memory. A connection that holds a lot of memory counts as several connections.

const (
	// minPendingLimit is the smallest result of PendingLimit if the process may open enough files.
	minPendingLimit = 8_192
	// ordinaryCount is the number of pending connections that is normal for one address. A full PendingPool first
	// closes connections of addresses that have more. A browser needs several at once.
	ordinaryCount = 16
	// pendingBaseBytes is the memory of an idle connection. Further memory is counted in steps of the same size.
	pendingBaseBytes = 16 << 10
	// A connection takes one place in the PendingPool, and another for every placeBytes of further memory.
	placeBytes = 64 << 10
	// httpExpansion is how much memory net/http can need for each byte of a request header with very short lines.
	httpExpansion = 16
	// maxExtraBytes is the memory of the largest request header. Further bytes from a client are not retained.
	maxExtraBytes = 72 << 10 * httpExpansion
)

// PendingLimit returns the size of the PendingPool for a server whose limits.connections is maxConnections. The result
// is the larger of maxConnections and 8,192, but at most a quarter of the process's open-file limit.
func PendingLimit(maxConnections int) int {
	return int(min(uint64(max(maxConnections, minPendingLimit)), openFileLimit()/4)) // Both values fit.
}

// PendingPool counts pending connections by client address. IPv6 addresses are grouped by their /64, because one host
// usually controls a whole /64.
//
// One address may use half of the PendingPool; beyond that, its oldest connection is closed. When the whole PendingPool
// is out of places or memory, the address with the most connections loses its oldest one. If no address has more than
// ordinaryCount, the oldest connection of all is closed.
//
// A PendingPool and its Tickets are safe for concurrent use.
type PendingPool struct {
	limit    int
	maxBytes int64
	onEvict  func(client netip.Addr)

	mu       sync.Mutex
	count    int                           // guarded by mu; the places that all sources take
	bytes    int64                         // guarded by mu; the memory of all Tickets
	lastSeq  uint64                        // guarded by mu
	sources  map[netip.Addr]*pendingSource // guarded by mu; by network, without empty sources
	byExcess sourceHeap                    // guarded by mu; the same sources
}

// NewPendingPool returns a PendingPool for limit connections. maxBytes limits their total memory; 0 means no limit. The
// PendingPool calls onEvict, without holding a lock, for each connection that it closes.
func NewPendingPool(limit int, maxBytes int64, onEvict func(client netip.Addr)) *PendingPool {
	return &PendingPool{limit: max(limit, 2), maxBytes: maxBytes, onEvict: onEvict, sources: make(map[netip.Addr]*pendingSource)}
}

// Ticket represents one connection in a PendingPool. The methods of a nil Ticket do nothing.
type Ticket struct {
	pool *PendingPool
	// extraBytes is what AddMemory has counted since the last call of resetMemory.
	extraBytes atomic.Int64

	// Guarded by pool.mu.
	closeConn func()
	client    netip.Addr
	holdCount int
	isRemoved bool
	places    int           // the places that the Ticket takes while it is counted
	bytes     int64         // the memory that the Ticket takes while it is counted
	seq       uint64        // orders the Tickets by age
	element   *list.Element // the place in the source's list; nil while the Ticket is not counted
}

// Add counts a new connection, and closes an older one if a limit is exceeded. Connections without an IP address share
// the zero Addr. The PendingPool calls closeConn at most once, without holding a lock. closeConn must not block. The
// caller must call Remove on the Ticket.
func (p *PendingPool) Add(client netip.Addr, closeConn func()) *Ticket {
	t := &Ticket{pool: p}
	t.update(func() { t.client, t.closeConn = client, closeConn })
	return t
}

// Remove stops counting the connection for good, because it has logged in or has been closed. It may be called again.
func (t *Ticket) Remove() {
	// A socket keeps its Ticket. Drop closeConn, which refers to the HTTP context of a socket that became a WebSocket.
	t.update(func() { t.isRemoved, t.closeConn = true, nil })
}

// Hold stops counting an HTTP socket while a logged-in client uses it. Calls may nest; each needs one call of Release.
func (t *Ticket) Hold() { t.update(func() { t.holdCount++ }) }

// Release undoes one call of Hold. When no holds remain, the PendingPool treats the socket as if it had just connected.
func (t *Ticket) Release() { t.update(func() { t.holdCount-- }) }

// setClient counts the connection as a new connection of another address.
func (t *Ticket) setClient(client netip.Addr) { t.update(func() { t.client = client }) }

// AddMemory records that the connection holds n more bytes of memory. That may close connections, including this one.
// It takes a lock only once for every pendingBaseBytes.
func (t *Ticket) AddMemory(n int) {
	if t == nil || t.extraBytes.Load() >= maxExtraBytes {
		return
	}
	if total := t.extraBytes.Add(int64(n)); total/pendingBaseBytes != (total-int64(n))/pendingBaseBytes {
		t.update(func() {})
	}
}

// resetMemory undoes all calls of AddMemory.
func (t *Ticket) resetMemory() {
	if t != nil && t.extraBytes.Swap(0) >= pendingBaseBytes {
		t.update(func() {})
	}
}

// update takes t out of the PendingPool, applies change, and puts t back as the newest Ticket if it is still pending.
// It then closes the connections that have to make room, if any.
func (t *Ticket) update(change func()) {
	if t == nil {
		return
	}
	p := t.pool
	p.mu.Lock()
	p.unlink(t)
	change()
	var victims []victim
	if !t.isRemoved && t.holdCount == 0 {
		victims = p.makeRoom(p.link(t))
	}
	p.mu.Unlock()
	for _, v := range victims {
		v.closeConn()
		p.onEvict(v.client)
	}
}

// victim is a connection that has lost its Ticket and must be closed.
type victim struct {
	closeConn func()
	client    netip.Addr
}

// link counts t and returns its source. The caller holds p.mu.
func (p *PendingPool) link(t *Ticket) *pendingSource {
	p.lastSeq++
	extraBytes := min(t.extraBytes.Load(), maxExtraBytes)
	t.seq, t.places, t.bytes = p.lastSeq, min(1+int(extraBytes/placeBytes), p.limit/2), pendingBaseBytes+extraBytes
	p.count += t.places
	p.bytes += t.bytes
	network := ipgroup.Of(t.client)
	s := p.sources[network]
	if s == nil {
		s = &pendingSource{places: t.places}
		p.sources[network] = s
		t.element = s.tickets.PushBack(t)
		heap.Push(&p.byExcess, s)
	} else {
		s.places += t.places
		t.element = s.tickets.PushBack(t)
		heap.Fix(&p.byExcess, s.heapIndex)
	}
	return s
}

// makeRoom removes Tickets until the source that has grown and the PendingPool are within their limits. The caller
// holds p.mu.
func (p *PendingPool) makeRoom(grown *pendingSource) (victims []victim) {
	for {
		var t *Ticket
		switch {
		case grown.places > p.limit/2:
			t = grown.oldest()
		case p.count > p.limit, p.maxBytes > 0 && p.bytes > p.maxBytes:
			t = p.byExcess[0].oldest()
		default:
			return victims
		}
		p.unlink(t)
		t.isRemoved = true
		victims = append(victims, victim{t.closeConn, t.client})
	}
}

// unlink stops counting t, if it is counted. The caller holds p.mu.
func (p *PendingPool) unlink(t *Ticket) {
	if t.element == nil {
		return
	}
	network := ipgroup.Of(t.client)
	s := p.sources[network]
	s.tickets.Remove(t.element)
	t.element = nil
	p.count -= t.places
	p.bytes -= t.bytes
	s.places -= t.places
	if s.tickets.Len() > 0 {
		heap.Fix(&p.byExcess, s.heapIndex)
		return
	}
	heap.Remove(&p.byExcess, s.heapIndex)
	delete(p.sources, network)
}

// pendingSource holds the pending connections of one address.
type pendingSource struct {
	tickets   list.List // of *Ticket, oldest first
	places    int       // the pool capacity that this address uses: the sum of Ticket.places
	heapIndex int
}

func (s *pendingSource) oldest() *Ticket { return s.tickets.Front().Value.(*Ticket) }

// excess returns how many places the source takes beyond ordinaryCount.
func (s *pendingSource) excess() int { return max(0, s.places-ordinaryCount) }

// sourceHeap implements heap.Interface. Its first element is the source that loses a connection when the PendingPool is
// full.
type sourceHeap []*pendingSource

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
	s := x.(*pendingSource)
	s.heapIndex = len(*h)
	*h = append(*h, s)
}

func (h *sourceHeap) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return s
}
