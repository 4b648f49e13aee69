package bridge

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// usersRoot begins the subjects on which nodes that have subscriptions on a queue answer.
	usersRoot = "_natstomp.users."
	// queueRoot begins the subjects on which a node tells the others something about a queue.
	queueRoot      = "_natstomp.queue."
	noticeUsed     = "used"     // the node has had a subscription on a queue until now
	noticeDeleting = "deleting" // the node is about to delete the stream of a queue
	noticeDeleted  = "deleted"  // it has done that, or given up
	// nodeHeader names the node that says something.
	nodeHeader = "Natstomp-Node"
	// presenceTimeout is how long a node may take to say that it uses a queue, before that is deleted with what is in it, and
	// brieflyTimeout where nothing is in it, or when the nodes were asked before.
	presenceTimeout, brieflyTimeout = 3 * time.Second, 500 * time.Millisecond
)

// presence tells the nodes of one NATS which of them use a queue, and which queues are being deleted. An answer is interest
// in a subject; JetStream keeps nothing.
type presence struct {
	b    *Bridge
	node string

	questions chan *nats.Msg
	notices   *nats.Subscription // what other nodes say
	heard     atomic.Int64       // how many of those were handled

	mu       sync.Mutex
	users    map[*queue]*nats.Subscription // guarded by mu
	deleting map[string]time.Time          // guarded by mu; channels of queues that other nodes are deleting, and since when
}

func newPresence(b *Bridge) *presence {
	return &presence{
		b:         b,
		node:      nats.NewInbox()[len(nats.InboxPrefix):],
		questions: make(chan *nats.Msg, 256),
		users:     make(map[*queue]*nats.Subscription),
		deleting:  make(map[string]time.Time),
	}
}

// start begins to hear what other nodes say.
func (p *presence) start() (err error) {
	p.notices, err = p.b.cfg.Broker.Control.Subscribe(queueRoot+"*", func(m *nats.Msg) {
		if m.Header.Get(nodeHeader) != p.node {
			p.hear(strings.TrimPrefix(m.Subject, queueRoot), m.Data)
		}
		p.heard.Add(1)
	})
	return err
}

func (p *presence) hear(notice string, about []byte) {
	channel := string(about)
	switch notice {
	case noticeUsed:
		p.b.queues.usedElsewhere(channel)
	case noticeDeleting:
		p.mu.Lock()
		p.deleting[channel] = time.Now()
		p.mu.Unlock()
	case noticeDeleted:
		p.b.queues.deletedElsewhere(channel) // First: who makes it anew does not miss it.
		p.mu.Lock()
		delete(p.deleting, channel)
		p.mu.Unlock()
	}
}

// isDeleting says whether another node is deleting the queue of a channel.
func (p *presence) isDeleting(channel string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	since, ok := p.deleting[channel]
	return ok && time.Since(since) < deletionTime // Else that node died, or its last word was lost.
}

// catchUp returns when everything is heard that other nodes had said before.
func (p *presence) catchUp() error {
	err := p.b.cfg.Broker.Control.FlushTimeout(stream.APITimeout)
	for err == nil {
		waiting, _, _ := p.notices.Pending() // Delivered fails as well.
		handed, fault := p.notices.Delivered()
		if waiting == 0 && p.heard.Load() >= handed || fault != nil {
			return fault
		}
		p.b.Streams.Pause(100 * time.Microsecond)
	}
	return err
}

// run answers until the bridge stops.
func (p *presence) run() {
	for {
		select {
		case m := <-p.questions:
			_ = m.Respond([]byte("here")) // Without NATS there is nobody to answer.
		case <-p.b.Streams.Lifetime().Done():
			return
		}
	}
}

func (p *presence) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, sub := range p.users {
		_ = sub.Unsubscribe() // Fails only when the connection is gone, and then it is done.
	}
	if p.notices != nil {
		_ = p.notices.Unsubscribe() // See above.
	}
}

// update tells the other nodes whether this one has subscriptions on a queue. began: it has, and had none before.
func (p *presence) update(q *queue) (began bool, err error) {
	for {
		p.mu.Lock()
		unused := q.Window.IsUnused()
		sub := p.users[q]
		if unused {
			delete(p.users, q)
		}
		p.mu.Unlock()
		switch {
		case unused == (sub == nil):
			return began, nil
		case unused:
			if err := sub.Unsubscribe(); err != nil {
				return began, err
			}
			continue
		}
		sub, err := p.b.cfg.Broker.Control.ChanSubscribe(usersRoot+q.Name, p.questions)
		if err != nil {
			return began, err
		}
		began = true
		p.mu.Lock()
		if p.users[q] == nil {
			p.users[q], sub = sub, nil
		}
		p.mu.Unlock()
		if sub != nil {
			_ = sub.Unsubscribe() // Somebody else was quicker; one answer more does no harm.
		}
	}
}

// used says whether any node has subscriptions on a queue. Where messages would be lost, one that stands still has, until NATS
// gives up its connection. Only an answer in time counts where none would, or while somebody listens to the subjects of all queues:
// NATS does not tell that interest from a node's.
func (p *presence) used(q *queue, onlyEmpty bool, within time.Duration) bool {
	if !onlyEmpty {
		overheard, err := p.b.Streams.Listens(usersRoot + "nobody") // No queue's stream has that name.
		if err != nil {
			return true
		}
		if !overheard {
			listens, err := p.b.Streams.Listens(usersRoot + q.Name)
			return listens || err != nil
		}
	}
	_, err := p.b.cfg.Broker.Control.Request(usersRoot+q.Name, nil, within)
	return !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, nats.ErrTimeout)
}

// publish says something to the other nodes.
func (p *presence) publish(notice, about string) error {
	return p.b.cfg.Broker.Control.PublishMsg(&nats.Msg{Subject: queueRoot + notice, Header: nats.Header{nodeHeader: {p.node}}, Data: []byte(about)})
}

// say is publish, and returns when the server has it.
func (p *presence) say(notice, about string) error {
	if err := p.publish(notice, about); err != nil {
		return err
	}
	return p.b.Streams.FlushControl()
}
