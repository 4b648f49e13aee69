package topic

import (
	"runtime"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/bufferpool"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

// This file delivers the messages of one NATS subscription to the subscribers of a topic on this node.
//
// A fanout encodes each message once for all subscribers that need the same frame, and evaluates each distinct selector
// once. The time that selectors take is charged to their user. If a user has used up its share, its selectors are
// evaluated on a separate goroutine, so that they do not delay the other subscribers (see share.Scheduler). The
// routing key pattern of a subscription to an exchange counts as part of its selector.

const (
	// cpuCacheBytes is the approximate size in bytes of one core's cache.
	cpuCacheBytes = 1280 << 10
	// minSocketWriteBytes is the smallest worthwhile socket write, in bytes. maybeYield does not yield the
	// processor to the connections' writer goroutines if each receiver would have less than this to write.
	minSocketWriteBytes = 8 << 10
)

// Receiver receives the messages of one topic subscription.
type Receiver interface {
	// DeliverTopic delivers a message. It must not block, and returns false if the receiver is closed.
	//
	// frameTail is the encoded MESSAGE frame from the destination header onwards. DeliverTopic must not modify
	// frameTail, and may retain it only if isBufferShared is true. senderConnID identifies the sending connection and
	// may be empty.
	DeliverTopic(frameTail []byte, isBufferShared bool, senderConnID string) (accepted bool)
}

// ExpiryReceiver is a Receiver that learns when its messages expire.
type ExpiryReceiver interface {
	// DeliverExpiring replaces DeliverTopic for a message that expires. See message.Metadata.LiveExpiresAtMillis.
	DeliverExpiring(frameTail []byte, isBufferShared bool, senderConnID string, expiresAtMillis int64) (accepted bool)
}

// deliverTo calls DeliverExpiring if the message expires and r is an ExpiryReceiver, and otherwise DeliverTopic.
func deliverTo(r Receiver, frameTail []byte, isBufferShared bool, senderConnID string, expiresAtMillis int64) bool {
	if expiresAtMillis > 0 {
		if r, ok := r.(ExpiryReceiver); ok {
			return r.DeliverExpiring(frameTail, isBufferShared, senderConnID, expiresAtMillis)
		}
	}
	return r.DeliverTopic(frameTail, isBufferShared, senderConnID)
}

// GapReceiver is a Receiver that learns when it has missed messages.
type GapReceiver interface {
	// NotifyGap reports that count messages were dropped before a selector saw them. It is called before any later
	// message is delivered, and must not block.
	NotifyGap(count int, cause GapCause)
}

// GapCause says why a receiver has missed messages.
type GapCause uint8

// The causes of a gap.
const (
	AccountQueueFull GapCause = iota // The queue of the receiver's account was full; see share.Account.Enqueue.
	FanoutBehind                     // More than broker.MaxPendingBytes waited for the topic's fanout.
)

// notifyGap calls NotifyGap if r is a GapReceiver.
func notifyGap(r Receiver, count int, cause GapCause) {
	if r, ok := r.(GapReceiver); ok {
		r.NotifyGap(count, cause)
	}
}

// fanout holds the receivers of one topic. The caller must serialize the calls of add and remove, and separately the
// calls of dispatch. dispatch may run at the same time as add or remove.
type fanout struct {
	router *router.Router
	// audiences is the root of a tree of lists, which dispatch reads without a lock.
	audiences list[audience]

	// Only add and remove use the following field. It is nil until a receiver has a selector.
	index *selectorIndex

	// Only dispatch uses the following fields.
	messageNumber   uint64 // number of messages dispatched so far
	bytesSinceYield int    // bytes delivered to each receiver since maybeYield last called runtime.Gosched
}

// audience holds the receivers that need identical MESSAGE frames.
type audience struct {
	encoding   message.DeliveryOptions // has no selector and no account
	unfiltered list[Receiver]          // the receivers without a selector
	groups     list[accountGroup]
}

// accountGroup holds the receivers of an audience whose selectors are charged to the same account.
type accountGroup struct {
	accountGroupKey
	filters      list[filter] // ordered by id
	lastFilterID atomic.Uint64
}

type accountGroupKey struct {
	audience *audience
	account  *share.Account
}

// filter holds the receivers of a group that have the same selector.
type filter struct {
	filterKey
	id        uint64
	receivers list[Receiver]
}

type filterKey struct {
	group    *element[accountGroup]
	selector *sharedSelector
}

// selectorIndex finds the place of a receiver with a selector, without searching the lists.
type selectorIndex struct {
	selectors map[selectorText]*sharedSelector
	groups    map[accountGroupKey]*element[accountGroup]
	filters   map[filterKey]*element[filter]
}

// sharedSelector is a selector that receivers share. It caches its result, so that each message is evaluated once.
type sharedSelector struct {
	text          selectorText
	parsed        *selector.Selector // nil if there is only a key pattern
	defaults      *message.DefaultHeaders
	receiverCount atomic.Int32

	// Only dispatch uses the following fields.
	lastMessageNumber uint64 // number of the message for which lastResult was computed
	lastResult        bool
}

// selectorText identifies a sharedSelector. At least one of its fields is not empty.
type selectorText struct{ selector, keyPattern string }

func (s *sharedSelector) matches(m *nats.Msg, meta *message.Metadata) bool {
	return (s.text.keyPattern == "" || router.SubjectMatchesKey(s.text.keyPattern, m.Subject)) &&
		message.MatchesSelector(s.parsed, s.defaults, m, meta)
}

// fanoutMember identifies a receiver in a fanout.
type fanoutMember struct {
	audience *element[audience]
	filter   *element[filter] // nil if the receiver has no selector
	receiver *element[Receiver]
}

// newFanout returns an empty fanout. r derives the destination header for wildcard subscriptions.
func newFanout(r *router.Router) *fanout { return &fanout{router: r} }

// add adds a receiver, and returns the value to pass to remove. opts.Defaults must be the same for all receivers. The
// average time of add and remove does not depend on the number of receivers.
func (s *fanout) add(opts message.DeliveryOptions, r Receiver) fanoutMember {
	opts, keyPattern := opts.CutKeyPattern()
	encoding := opts
	encoding.Selector, encoding.Account = nil, nil
	m := fanoutMember{audience: s.findOrAddAudience(&encoding), receiver: &element[Receiver]{value: r}}
	if opts.Selector == nil && keyPattern == "" {
		m.audience.value.unfiltered.add(m.receiver)
		return m
	}
	if s.index == nil {
		s.index = &selectorIndex{
			selectors: make(map[selectorText]*sharedSelector),
			groups:    make(map[accountGroupKey]*element[accountGroup]),
			filters:   make(map[filterKey]*element[filter]),
		}
	}
	g := s.index.findOrAddGroup(accountGroupKey{&m.audience.value, opts.Account})
	m.filter = s.index.findOrAddFilter(filterKey{g, s.index.acquireSelector(&opts, keyPattern)})
	m.filter.value.receivers.add(m.receiver)
	return m
}

// findOrAddAudience returns the audience with the given encoding options. A topic has only a few audiences.
func (s *fanout) findOrAddAudience(encoding *message.DeliveryOptions) *element[audience] {
	slots := s.audiences.loadSlots()
	for i := range slots {
		if a := slots[i].Load(); a != nil && a.value.encoding == *encoding {
			return a
		}
	}
	return s.audiences.add(&element[audience]{value: audience{encoding: *encoding}})
}

func (x *selectorIndex) findOrAddGroup(key accountGroupKey) *element[accountGroup] {
	if x.groups[key] == nil {
		x.groups[key] = key.audience.groups.add(&element[accountGroup]{value: accountGroup{accountGroupKey: key}})
	}
	return x.groups[key]
}

func (x *selectorIndex) findOrAddFilter(key filterKey) *element[filter] {
	if x.filters[key] == nil {
		g := &key.group.value
		x.filters[key] = g.filters.add(&element[filter]{value: filter{filterKey: key, id: g.lastFilterID.Add(1)}})
	}
	return x.filters[key]
}

// acquireSelector returns the sharedSelector for opts.Selector and keyPattern, and counts one more receiver for it.
func (x *selectorIndex) acquireSelector(opts *message.DeliveryOptions, keyPattern string) *sharedSelector {
	text := selectorText{opts.Selector.String(), keyPattern}
	shared := x.selectors[text]
	if shared == nil {
		shared = &sharedSelector{text: text, parsed: opts.Selector, defaults: opts.Defaults}
		x.selectors[text] = shared
	}
	shared.receiverCount.Add(1)
	return shared
}

// remove removes a receiver if it is still in the fanout, and reports whether the fanout is now empty. A delivery that
// is already in progress may still reach the receiver.
func (s *fanout) remove(m fanoutMember) (isEmpty bool) {
	if m.receiver.index < 0 {
		return s.audiences.isEmpty()
	}
	a := &m.audience.value
	if m.filter == nil {
		a.unfiltered.remove(m.receiver)
	} else {
		s.index.remove(m)
	}
	if a.unfiltered.isEmpty() && a.groups.isEmpty() {
		s.audiences.remove(m.audience)
	}
	return s.audiences.isEmpty()
}

// remove removes a receiver with a selector. It also removes the selector, the filter and the group if no other
// receiver uses them.
func (x *selectorIndex) remove(m fanoutMember) {
	f := &m.filter.value
	g := &f.group.value
	if f.selector.receiverCount.Add(-1) == 0 {
		delete(x.selectors, f.selector.text)
	}
	f.receivers.remove(m.receiver)
	if f.receivers.isEmpty() {
		g.filters.remove(m.filter)
		delete(x.filters, f.filterKey)
	}
	if g.filters.isEmpty() {
		g.audience.groups.remove(f.group)
		delete(x.groups, g.accountGroupKey)
	}
}

// dispatch delivers m to the receivers whose selector matches. Each receiver gets the messages in the order of the
// calls. The caller must not modify m afterwards.
func (s *fanout) dispatch(m *nats.Msg) {
	s.messageNumber++
	d := newDelivery(s.router, m, message.ArrivedNow())
	for a := range s.audiences.all {
		d.deliver(&a.encoding, &a.unfiltered)
		for g := range a.groups.all {
			s.dispatchToGroup(&d, g)
		}
	}
	d.releaseBuffer()
	if !d.isBufferShared {
		s.maybeYield(len(d.frameTail), d.receiverCount)
	}
}

// dispatchToGroup delivers a message to the receivers of g until the account of g has used up its share. It leaves the
// remaining filters to the account's queue.
func (s *fanout) dispatchToGroup(d *delivery, g *accountGroup) {
	if g.account.HasBacklog() {
		s.enqueue(d.msg, d.meta, g, 0) // The message must not overtake the queued ones.
		return
	}
	for f := range g.filters.all {
		sel := f.selector
		if sel.lastMessageNumber != s.messageNumber {
			if !g.account.TryRun(func() { sel.lastResult = sel.matches(d.msg, &d.meta) }) {
				s.enqueue(d.msg, d.meta, g, f.id)
				return
			}
			sel.lastMessageNumber = s.messageNumber
		}
		if sel.lastResult {
			d.deliver(&g.audience.encoding, &f.receivers)
		}
	}
}

// enqueue adds a job to the queue of g's account. The job delivers m to the current filters whose id is at least
// firstID.
func (s *fanout) enqueue(m *nats.Msg, meta message.Metadata, g *accountGroup, firstID uint64) {
	// The job keeps only the range of ids. Keeping filters would also keep the memory of subscriptions that have ended.
	lastID := g.lastFilterID.Load()
	if g.account.Enqueue(message.MemorySize(m), func() { s.dispatchQueued(m, meta, g, firstID, lastID) }) {
		return
	}
	g.notifyGap(firstID, 1, AccountQueueFull)
}

// notifyGap reports a gap to the receivers of the filters whose id is at least firstID.
func (g *accountGroup) notifyGap(firstID uint64, count int, cause GapCause) {
	for f := range g.filters.all {
		if f.id < firstID {
			continue
		}
		for r := range f.receivers.all {
			notifyGap(*r, count, cause)
		}
	}
}

// notifyBehind tells all receivers that count messages were dropped on their way to the fanout.
func (s *fanout) notifyBehind(count int) {
	for a := range s.audiences.all {
		for r := range a.unfiltered.all {
			notifyGap(*r, count, FanoutBehind)
		}
		for g := range a.groups.all {
			g.notifyGap(0, count, FanoutBehind)
		}
	}
}

// dispatchQueued delivers m to the filters of g with an id from firstID to lastID. It runs in the queue of their
// account.
func (s *fanout) dispatchQueued(m *nats.Msg, meta message.Metadata, g *accountGroup, firstID, lastID uint64) {
	d := newDelivery(s.router, m, meta)
	for f := range g.filters.all {
		isInUse := f.selector.receiverCount.Load() > 0 // The subscriptions may end while this loop runs.
		if f.id >= firstID && f.id <= lastID && isInUse && f.selector.matches(m, &d.meta) {
			d.deliver(&g.audience.encoding, &f.receivers)
		}
	}
	d.releaseBuffer()
}

// maybeYield calls runtime.Gosched once the data queued for all receivers is as large as the CPU cache. The
// connections' writer goroutines can then send the data while it is still cached. Without this call, the writers on a
// single core would run only when there are no more messages to dispatch.
func (s *fanout) maybeYield(size, receiverCount int) {
	bytesPerReceiver := cpuCacheBytes / max(receiverCount, 1)
	if bytesPerReceiver < minSocketWriteBytes {
		return // There are so many receivers that each would get only a tiny socket write per yield.
	}
	if s.bytesSinceYield += size; s.bytesSinceYield >= bytesPerReceiver {
		s.bytesSinceYield = 0
		runtime.Gosched()
	}
}

// delivery is the state of one message while it is being delivered.
type delivery struct {
	router          *router.Router
	msg             *nats.Msg
	meta            message.Metadata
	senderConnID    string
	expiresAtMillis int64
	isBufferShared  bool                     // receivers may retain frameTail
	receiverCount   int                      // the number of receivers so far
	buffer          *[]byte                  // from bufferpool, or nil
	encoding        *message.DeliveryOptions // the options for which frameTail was encoded
	frameTail       []byte                   // nil if the message's subject has no STOMP destination
}

func newDelivery(r *router.Router, m *nats.Msg, meta message.Metadata) delivery {
	return delivery{
		router: r, msg: m, meta: meta, senderConnID: m.Header.Get(message.OriginHeader), expiresAtMillis: meta.LiveExpiresAtMillis(m.Header),
	}
}

// deliver passes the message to receivers, which all need the given encoding.
func (d *delivery) deliver(encoding *message.DeliveryOptions, receivers *list[Receiver]) {
	for r := range receivers.all {
		// The first receiver copies even a large message, which is cheaper than allocating a buffer to share.
		if d.receiverCount == 1 && len(d.msg.Data) >= message.MinSharedBodySize && !d.isBufferShared {
			d.isBufferShared, d.encoding = true, nil
		}
		if d.encoding != encoding {
			d.encoding, d.frameTail = encoding, d.encode(encoding)
		}
		if d.frameTail == nil {
			return
		}
		deliverTo(*r, d.frameTail, d.isBufferShared, d.senderConnID, d.expiresAtMillis)
		d.receiverCount++
	}
}

// encode returns the MESSAGE frame from the destination header onwards, or nil if the message's subject has no STOMP
// destination. Unless d.isBufferShared is set, the result is valid only until the next call.
func (d *delivery) encode(opts *message.DeliveryOptions) []byte {
	destination, ok := opts.DestinationFor(d.router, d.msg.Subject)
	switch {
	case !ok:
		return nil
	case d.isBufferShared:
		return message.AppendFrameTail(make([]byte, 0, len(d.msg.Data)+1024), opts, destination, d.msg, &d.meta)
	case d.buffer == nil:
		d.buffer = bufferpool.Get()
	}
	*d.buffer = message.AppendFrameTail((*d.buffer)[:0], opts, destination, d.msg, &d.meta)
	return *d.buffer
}

func (d *delivery) releaseBuffer() {
	if d.buffer != nil {
		bufferpool.Put(d.buffer)
	}
}
