package stream

import (
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/router"
)

// Config is what a Client works with. All fields are required.
type Config struct {
	// Broker has the connections to NATS, and knows what that is.
	Broker *broker.Broker
	// Router gives the destinations of messages.
	Router *router.Router
	// Logger receives faults.
	Logger *slog.Logger
	// Audit receives what was lost.
	Audit *slog.Logger
	// PublishTimeout is how long a message may wait for NATS to have it.
	PublishTimeout time.Duration
	// AfterOutage is called, not twice at a time, after Control has come back. It may block.
	AfterOutage func()
}

// Client is what the streams of one node share: connections, calls of the JetStream API, the acks, and a life. Its methods
// are safe for concurrent use.
type Client struct {
	cfg Config
	log *slog.Logger
	API string // prefix of the subjects of the JetStream API

	joined  atomic.Uint64 // see Joined
	resend  resenders     // what waits for NATS
	streams sync.Map      // those that this node has found, *Stream by name
	outages atomic.Int32  // how many are over that AfterOutage has not looked at
	marks   sync.Map      // sequences by name, of streams that this node has not used yet; see Remind

	batches numbers
	ids     numbers // of stored messages

	acks    resender // without confirmation
	delays  delays
	closing atomic.Bool // the server ends with us
	bulk
	large chan struct{} // one token for each pull without bound in octets

	wideGate sync.RWMutex // keeps wide filters from opening while a pull is ended
	opening  atomic.Int32 // wide filters that the server may not have yet

	// Counters.
	pulls   atomic.Uint64
	expired atomic.Uint64
	lost    atomic.Uint64
	retries atomic.Uint64
	drops   atomic.Uint64

	// Life cycle.
	stop    chan struct{}
	life    context.Context // ends when nobody is to wait for NATS any more, at the latest with stop
	endLife context.CancelFunc
	wg      sync.WaitGroup
	mu      sync.Mutex
	stopped bool            // guarded by mu; no goroutine is started any more
	link    context.Context // guarded by mu; ends when there is another link for Control: what was asked over this one is not answered
	endLink context.CancelFunc
}

// New returns a Client that is not started.
func New(cfg Config) *Client {
	c := &Client{cfg: cfg, log: cfg.Logger, stop: make(chan struct{}), resend: resenders{wake: make(chan struct{}, 1)}, bulk: newBulk(cfg.Broker.External()), large: make(chan struct{}, maxLarge)}
	c.life, c.endLife = context.WithCancel(context.Background())
	c.link, c.endLink = context.WithCancel(context.Background())
	cfg.Broker.Data.Accepts = isPubAck
	c.batches.prefix, c.ids.prefix = rand.Text()+"-", rand.Text()+"-"
	c.API = cfg.Broker.APIPrefix()
	c.acks.c, c.acks.conn = c, cfg.Broker.Control
	c.delays.c = c
	return c
}

// Start begins to look after what waits for NATS.
func (c *Client) Start() { c.Launch(c.tendAll) }

// Stop ends the Client after all subscriptions have ended.
func (c *Client) Stop() {
	c.delays.flush()
	c.endLife()
	close(c.stop)
	c.mu.Lock()
	c.stopped = true
	c.mu.Unlock()
	c.abandonAnswers()
	c.wg.Wait()
}

// Abandon ends all waiting for NATS: what waits fails with ErrStopped. It is for a stop while NATS is away.
func (c *Client) Abandon() {
	c.endLife()
	c.abandonAnswers()
	c.resend.hurry()
}

func (c *Client) abandonAnswers() {
	for _, conn := range []*broker.Conn{c.cfg.Broker.Data, c.cfg.Broker.Control, c.cfg.Broker.Wide} {
		conn.Abandon()
	}
}

// Closing says that the NATS server ends together with the Client, and nobody else reads from it any more.
func (c *Client) Closing() { c.closing.Store(true) }

// Joined says that everything is known that NATS had over the link that there is now: until that breaks, what consumers say of
// their deliveries is true.
func (c *Client) Joined() { c.joined.Store(c.cfg.Broker.Control.Generation()) }

// LinkUp says that a link is there again after an outage; control says that it is Control. It does not block.
func (c *Client) LinkUp(control bool) {
	if control {
		c.mu.Lock()
		c.endLink()
		c.link, c.endLink = context.WithCancel(context.Background())
		c.mu.Unlock()
		c.resend.back.Store(true)
	}
	c.resend.hurry()
}

// Launch runs f on a goroutine that Stop joins. False: the Client has stopped.
func (c *Client) Launch(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return false
	}
	c.wg.Go(f)
	return true
}

// Lifetime ends when nobody is to wait for NATS any more, at the latest with Stop.
func (c *Client) Lifetime() context.Context { return c.life }

// Within is a context that ends after a time, or with the lifetime.
func (c *Client) Within(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.life, d)
}

// Pause waits, or less if the lifetime ends.
func (c *Client) Pause(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.life.Done():
	}
}

// Ticks counts intervals, from 1, until ctx ends.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for n := 1; ; n++ {
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
			if ctx.Err() != nil || !yield(n) {
				return
			}
		}
	}
}

// ending says that nothing waits for NATS any more.
func (c *Client) ending() bool { return c.life.Err() != nil }

// FlushControl returns when the server has handled what was sent over Control.
func (c *Client) FlushControl() error { return c.cfg.Broker.Control.FlushTimeout(leaveTimeout) }

// Listens says whether NATS knows of anybody who listens to a subject, by an empty request. It does not wait for them to answer.
func (c *Client) Listens(subject string) (bool, error) {
	sub, err := c.cfg.Broker.Control.SubscribeSync(c.cfg.Broker.Control.NewInbox())
	if err != nil {
		return false, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only when the connection is gone, and then it is done
	if err = c.cfg.Broker.Control.PublishRequest(subject, sub.Subject, nil); err == nil {
		err = c.FlushControl() // That there is nobody comes before its end.
	}
	if err != nil {
		return false, err
	}
	_, err = sub.NextMsg(0)
	return !errors.Is(err, nats.ErrNoResponders), nil
}

// Known are the streams that this node has found.
func (c *Client) Known() (list []*Stream) {
	c.streams.Range(func(_, st any) bool {
		list = append(list, st.(*Stream))
		return true
	})
	return list
}

// resubscribe brings the pulls back after the control link was away.
func (c *Client) resubscribe() {
	for _, st := range c.Known() {
		st.Resubscribe()
	}
	if c.outages.Add(1) > 1 {
		return // Who is looking looks again.
	}
	c.Launch(func() {
		for seen := c.outages.Load(); seen > 0; seen = c.outages.Add(-seen) {
			c.cfg.AfterOutage()
		}
	})
}

// Stats is what a Client has counted since it was made.
type Stats struct {
	// Pulls are the requests to JetStream for messages.
	Pulls uint64
	// Expired are the messages that had expired when they were sent, or came after their time.
	Expired uint64
	// Retries are stored messages that were sent to NATS once more, each time.
	Retries uint64
	// LostStreams are the streams that somebody else has deleted, or that came back without what they had.
	LostStreams uint64
	// Drops are messages of Unstored that were dropped because NATS was away.
	Drops uint64
}

// Counts returns the counters.
func (c *Client) Counts() Stats {
	return Stats{Pulls: c.pulls.Load(), Expired: c.expired.Load(), Retries: c.retries.Load(), LostStreams: c.lost.Load(), Drops: c.drops.Load()}
}
