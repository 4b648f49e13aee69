// Package fanout delivers the messages of one NATS subscription to the subscribers of a topic on this node.
//
// A [Set] encodes each message once for all subscribers that need the same frame, and evaluates each distinct selector
// once. The time that selectors take is charged to their user. If a user has used up its share, its selectors are
// evaluated on a separate goroutine, so that they do not delay the other subscribers (see package fairqueue). The
// routing key pattern of a subscription to an exchange counts as part of its selector.
//
// This package is not a supported API and may change in any release.
package fanout

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/fairqueue"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

const (
	// cpuCacheBytes is the approximate size in bytes of one core's cache.
	cpuCacheBytes = 1280 << 10
	// minSocketWriteBytes is the smallest worthwhile socket write, in bytes. Set.maybeYield does not yield the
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

// OverflowReceiver is a Receiver that can miss messages. A Receiver that is added with an account must implement it.
type OverflowReceiver interface {
	// NotifyOverflow reports that a message was dropped before the selector saw it, because the account's queue was
	// full. It must not block.
	NotifyOverflow()
}

// Set holds the receivers of one topic. The caller must serialize the calls of Add and Remove, and separately the calls
// of Dispatch. Dispatch may run at the same time as Add or Remove.
type Set struct {
	router *router.Router
	// groups is replaced by a modified copy on each change, so that Dispatch needs no lock. Groups with the same
	// encoding options are adjacent, so that Dispatch encodes each message only once for all of them.
	groups atomic.Pointer[[]*group]

	// Only Add and Remove use the following fields.
	selectorsByText map[selectorText]*sharedSelector
	lastFilterID    uint64

	// Only Dispatch uses the following fields.
	messageNumber   uint64 // number of messages dispatched so far
	bytesSinceYield int    // bytes delivered to each receiver since maybeYield last called runtime.Gosched
}

// group holds the receivers that need identical MESSAGE frames and whose selectors are charged to the same account.
// Receivers without a selector have no account.
type group struct {
	encoding *message.DeliveryOptions // has no selector and no account; groups with equal options share the pointer
	account  *fairqueue.Account
	filters  atomic.Pointer[[]filter] // ordered by id; replaced by a modified copy on each change
}

// filter holds the receivers of a group that have the same selector.
type filter struct {
	id        uint64
	selector  *sharedSelector // nil for the receivers without a selector
	receivers []Receiver
}

// sharedSelector is a selector that receivers share. It caches its result, so that each message is evaluated once.
type sharedSelector struct {
	text          selectorText
	parsed        *selector.Selector // nil if there is only a key pattern
	defaults      *message.DefaultHeaders
	receiverCount atomic.Int32

	// Only Dispatch uses the following fields.
	lastMessageNumber uint64 // number of the message for which lastResult was computed
	lastResult        bool
}

// selectorText identifies a sharedSelector. At least one of its fields is not empty.
type selectorText struct{ selector, keyPattern string }

func (s *sharedSelector) matches(m *nats.Msg, meta *message.Metadata) bool {
	return (s.text.keyPattern == "" || router.SubjectMatchesKey(s.text.keyPattern, m.Subject)) &&
		message.MatchesSelector(s.parsed, s.defaults, m, meta)
}

// Member identifies a receiver in a Set.
type Member struct {
	group    *group
	selector *sharedSelector
	receiver Receiver
}

// New returns an empty Set. r derives the destination header for wildcard subscriptions.
func New(r *router.Router) *Set {
	s := &Set{router: r}
	s.groups.Store(new([]*group))
	return s
}

// Add adds a receiver, and returns the value to pass to Remove. opts.Defaults must be the same for all receivers.
func (s *Set) Add(opts message.DeliveryOptions, r Receiver) Member {
	m := Member{receiver: r}
	var account *fairqueue.Account
	opts, keyPattern := opts.CutKeyPattern()
	if opts.Selector != nil || keyPattern != "" {
		account, m.selector = opts.Account, s.acquireSelector(&opts, keyPattern)
	}
	opts.Selector, opts.Account = nil, nil
	m.group = s.findOrAddGroup(&opts, account)
	filters := slices.Clone(*m.group.filters.Load())
	if i := slices.IndexFunc(filters, m.hasSelectorOf); i >= 0 {
		filters[i].receivers = append(slices.Clip(filters[i].receivers), r)
	} else {
		s.lastFilterID++
		filters = append(filters, filter{s.lastFilterID, m.selector, []Receiver{r}})
	}
	m.group.filters.Store(&filters)
	return m
}

// findOrAddGroup returns the group with the given encoding options and account.
func (s *Set) findOrAddGroup(encoding *message.DeliveryOptions, account *fairqueue.Account) *group {
	groups := *s.groups.Load()
	i := slices.IndexFunc(groups, func(g *group) bool { return *g.encoding == *encoding })
	if i < 0 {
		i = len(groups)
	} else {
		encoding = groups[i].encoding
	}
	for ; i < len(groups) && groups[i].encoding == encoding; i++ {
		if groups[i].account == account {
			return groups[i]
		}
	}
	g := &group{encoding: encoding, account: account}
	g.filters.Store(new([]filter))
	s.groups.Store(new(slices.Concat(groups[:i], []*group{g}, groups[i:])))
	return g
}

func (m Member) hasSelectorOf(f filter) bool { return f.selector == m.selector }

// acquireSelector returns the sharedSelector for opts.Selector and keyPattern, and counts one more receiver for it.
func (s *Set) acquireSelector(opts *message.DeliveryOptions, keyPattern string) *sharedSelector {
	text := selectorText{opts.Selector.String(), keyPattern}
	shared := s.selectorsByText[text]
	if shared == nil {
		if s.selectorsByText == nil {
			s.selectorsByText = make(map[selectorText]*sharedSelector)
		}
		shared = &sharedSelector{text: text, parsed: opts.Selector, defaults: opts.Defaults}
		s.selectorsByText[text] = shared
	}
	shared.receiverCount.Add(1)
	return shared
}

// Remove removes a receiver if it is still in the Set, and reports whether the Set is now empty. A delivery that is
// already in progress may still reach the receiver.
func (s *Set) Remove(m Member) (isEmpty bool) {
	filters := slices.Clone(*m.group.filters.Load())
	if i := slices.IndexFunc(filters, m.hasSelectorOf); i >= 0 && slices.Contains(filters[i].receivers, m.receiver) {
		if m.selector != nil && m.selector.receiverCount.Add(-1) == 0 {
			delete(s.selectorsByText, m.selector.text)
		}
		j := slices.Index(filters[i].receivers, m.receiver)
		if filters[i].receivers = slices.Delete(slices.Clone(filters[i].receivers), j, j+1); len(filters[i].receivers) == 0 {
			filters = slices.Delete(filters, i, i+1)
		}
		m.group.filters.Store(&filters)
	}
	if len(filters) == 0 {
		s.groups.Store(new(slices.DeleteFunc(slices.Clone(*s.groups.Load()), func(g *group) bool { return g == m.group })))
	}
	return len(*s.groups.Load()) == 0
}

// Dispatch delivers m to the receivers whose selector matches. Each receiver gets the messages in the order of the
// calls. The caller must not modify m afterwards.
func (s *Set) Dispatch(m *nats.Msg) {
	s.messageNumber++
	d := newDelivery(s.router, m, message.ArrivedNow())
	for _, g := range *s.groups.Load() {
		if remainingFilters := s.dispatchWithinShare(&d, g); len(remainingFilters) > 0 {
			s.enqueue(m, d.meta, g, remainingFilters)
		}
	}
	d.releaseBuffer()
	if !d.isBufferShared {
		s.maybeYield(len(d.frameTail), d.receiverCount)
	}
}

// dispatchWithinShare delivers a message to the receivers of g until the account of g has used up its share. It returns
// the filters that it has not reached.
func (s *Set) dispatchWithinShare(d *delivery, g *group) []filter {
	filters := *g.filters.Load()
	if g.account.HasBacklog() {
		return filters // The message must not overtake the queued ones.
	}
	for i, f := range filters {
		if sel := f.selector; sel != nil && sel.lastMessageNumber != s.messageNumber {
			if !g.account.TryRun(func() { sel.lastResult = sel.matches(d.msg, &d.meta) }) {
				return filters[i:]
			}
			sel.lastMessageNumber = s.messageNumber
		}
		if f.selector == nil || f.selector.lastResult {
			d.deliver(g.encoding, f.receivers)
		}
	}
	return nil
}

// enqueue leaves the delivery of m to the given filters of g to the queue of their account.
func (s *Set) enqueue(m *nats.Msg, meta message.Metadata, g *group, filters []filter) {
	// The job keeps only the range of ids. Keeping filters would also keep the memory of subscriptions that have ended.
	firstID, lastID := filters[0].id, filters[len(filters)-1].id
	if g.account.Enqueue(message.MemorySize(m), func() { s.dispatchQueued(m, meta, g, firstID, lastID) }) {
		return
	}
	for _, f := range filters {
		for _, r := range f.receivers {
			r.(OverflowReceiver).NotifyOverflow()
		}
	}
}

// dispatchQueued delivers m to the filters of g with an id from firstID to lastID. It runs in the queue of their
// account.
func (s *Set) dispatchQueued(m *nats.Msg, meta message.Metadata, g *group, firstID, lastID uint64) {
	d := newDelivery(s.router, m, meta)
	for _, f := range *g.filters.Load() {
		isInUse := f.selector.receiverCount.Load() > 0 // The subscriptions may end while this loop runs.
		if f.id >= firstID && f.id <= lastID && isInUse && f.selector.matches(m, &d.meta) {
			d.deliver(g.encoding, f.receivers)
		}
	}
	d.releaseBuffer()
}

// maybeYield calls runtime.Gosched once the data queued for all receivers is as large as the CPU cache. The
// connections' writer goroutines can then send the data while it is still cached. Without this call, the writers on a
// single core would run only when there are no more messages to dispatch.
func (s *Set) maybeYield(size, receiverCount int) {
	bytesPerReceiver := cpuCacheBytes / max(receiverCount, 1)
	if bytesPerReceiver < minSocketWriteBytes {
		return // There are so many receivers that each would get only a tiny socket write per yield.
	}
	if s.bytesSinceYield += size; s.bytesSinceYield >= bytesPerReceiver {
		s.bytesSinceYield = 0
		runtime.Gosched()
	}
}

// encodeBuffers holds buffers of type *[]byte. They are pooled so that an idle topic does not keep one.
var encodeBuffers = sync.Pool{New: func() any { return new([]byte) }}

// delivery is the state of one message while it is being delivered.
type delivery struct {
	router         *router.Router
	msg            *nats.Msg
	meta           message.Metadata
	senderConnID   string
	isBufferShared bool
	receiverCount  int                      // the number of receivers so far
	buffer         *[]byte                  // from encodeBuffers, or nil
	encoding       *message.DeliveryOptions // the options for which frameTail was encoded
	frameTail      []byte                   // nil if the message's subject has no STOMP destination
}

func newDelivery(r *router.Router, m *nats.Msg, meta message.Metadata) delivery {
	return delivery{
		router: r, msg: m, meta: meta, senderConnID: m.Header.Get(message.OriginHeader), isBufferShared: len(m.Data) >= message.MinSharedBodySize,
	}
}

// deliver passes the message to receivers, which all need the given encoding.
func (d *delivery) deliver(encoding *message.DeliveryOptions, receivers []Receiver) {
	if d.encoding != encoding {
		d.encoding, d.frameTail = encoding, d.encode(encoding)
	}
	if d.frameTail == nil {
		return
	}
	for _, r := range receivers {
		r.DeliverTopic(d.frameTail, d.isBufferShared, d.senderConnID)
	}
	d.receiverCount += len(receivers)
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
		d.buffer = encodeBuffers.Get().(*[]byte)
	}
	*d.buffer = message.AppendFrameTail((*d.buffer)[:0], opts, destination, d.msg, &d.meta)
	return *d.buffer
}

func (d *delivery) releaseBuffer() {
	if d.buffer != nil {
		encodeBuffers.Put(d.buffer)
	}
}
