package cluster_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const (
	// maxUnconfirmed limits a producer's messages that have no receipt yet.
	maxUnconfirmed       = 10
	maxUnconfirmedInRush = 50
	// reconnectDelay is how long a client waits before it tries the next node.
	reconnectDelay = 100 * time.Millisecond
	// A client gives up on a node that sends no heart-beat for heartbeatTimeout. The clients that forward messages wait
	// for patientTimeout instead, so that a paused node finds their COMMITs when it continues.
	heartbeatTimeout = 3 * time.Second
	patientTimeout   = 2 * time.Minute
	// A consumer holds one of holdOneIn messages for up to maxHoldTime, and reconnects after consumerLifetime. Every
	// fault therefore finds messages that have been delivered and must not be lost.
	holdOneIn        = 25
	maxHoldTime      = 10 * time.Second
	consumerLifetime = 20 * time.Second
)

// wildcardReaderHosts are the hosts that have a subscriber of /topic/>.
var wildcardReaderHosts = []router.Host{defaultHost, shop}

// load runs producers and consumers that fail over between the nodes, and records what they observe.
type load struct {
	*history
	addresses, gatewayAddresses []string
	permanent                   []*flow
	reportError                 func(error) // fails the test
	// producerCtx ends the producers, and consumerCtx all other clients.
	producerCtx, consumerCtx context.Context //nolint:containedctx // Clients start at any time.
	stopProducers            context.CancelFunc
	producers, consumers     sync.WaitGroup
	// creators are the clients that try to create a subscription or a queue.
	creators sync.WaitGroup
}

// startLoad creates the outputs of the permanent flows, and starts their clients.
func startLoad(t *testing.T, c *cluster, permanent []*flow) *load {
	t.Helper()
	l := &load{
		history: newHistory(), permanent: permanent, consumerCtx: t.Context(), reportError: func(err error) { t.Error(err) },
		addresses: c.addresses("tcp"), gatewayAddresses: c.addresses("nats"),
	}
	l.isSingleNode = len(c.args) == 1
	l.producerCtx, l.stopProducers = context.WithCancel(t.Context())
	t.Cleanup(func() {
		l.creators.Wait()
		l.producers.Wait()
		l.consumers.Wait()
	})
	for _, host := range wildcardReaderHosts {
		l.consumers.Go(func() { l.failOver(l.consumerCtx, host, heartbeatTimeout, 0, l.readAllTopics) })
	}
	for _, f := range l.permanent {
		l.addFlow(f)
	}
	return l
}

// addFlow creates the outputs of f, however long that takes, and then starts its clients. It does not wait.
func (l *load) addFlow(f *flow) {
	l.creators.Go(func() {
		if f.forwarder != nil {
			l.createOutput(f.forwarder)
		}
		for _, o := range f.outputs {
			o.createOnce.Do(func() { l.createOutput(o) })
		}
		l.recordFlow(f)
		if f.usesGateway {
			publish := func(nc *nats.Conn) error { return l.publishThroughGateway(nc, f) }
			l.producers.Go(func() { l.runGatewayClient(l.producerCtx, f.outputs[0], publish) })
			return
		}
		p := &producer{history: l.history, flow: f}
		l.producers.Go(func() { l.failOver(l.producerCtx, f.host, heartbeatTimeout, 0, p.produce) })
	})
}

// addOutput is like addFlow, but adds a subscription to a permanent flow.
func (l *load) addOutput(flowName string, o *output) {
	l.creators.Go(func() {
		f := l.flow(flowName)
		o.host = f.host
		l.createOutput(o)
		l.recordOutput(f, o)
	})
}

func (l *load) flow(name string) *flow {
	for _, f := range l.permanent {
		if f.String() == name {
			return f
		}
	}
	panic("no permanent flow is named " + name)
}

// createOutput subscribes to o until that succeeds, and then starts its consumers.
func (l *load) createOutput(o *output) {
	ctx, cancel := context.WithCancel(l.consumerCtx)
	defer cancel()
	l.failOver(ctx, o.host, heartbeatTimeout, 0, func(c *client) {
		if c.Confirm(o.subscribeFrame(), patientTimeout) == nil {
			l.recordCreation(o)
			cancel()
		}
	})
	for _, headers := range o.consumers {
		l.startConsumer(o, headers)
	}
}

func (l *load) startConsumer(o *output, headerPairs []string) {
	if o.usesGateway {
		w := &gatewayWorker{load: l, output: o}
		l.consumers.Go(func() { l.runGatewayClient(l.consumerCtx, o, w.work) })
		return
	}
	timeout := heartbeatTimeout
	if o.response == forward {
		timeout = patientTimeout
	}
	l.consumers.Go(func() {
		l.failOver(l.consumerCtx, o.host, timeout, o.absence, func(c *client) {
			if f := o.subscribeFrame(headerPairs...); c.Send(f) == nil {
				(&consumer{history: l.history, client: c, output: o, selector: f.Get("selector"), openCommits: map[string]*commit{}}).consume()
			}
		})
	})
}

// readAllTopics subscribes to a wildcard that also matches the subjects which natstomp uses internally.
func (l *load) readAllTopics(c *client) {
	if c.Send(rig.Subscribe("all", "/topic/>")) != nil {
		return
	}
	for f := range c.readFrames() {
		if f.Command == "MESSAGE" {
			l.recordWildcardDelivery(c.host, f)
		}
	}
}

// failOver calls use with a connection to one node after the other, until ctx is done. A connection fails when its node
// has been silent for timeout. absence is the time between two connections.
func (l *load) failOver(ctx context.Context, host router.Host, timeout, absence time.Duration, use func(*client)) {
	for node := rand.IntN(len(l.addresses)); ctx.Err() == nil; node = (node + 1) % len(l.addresses) {
		var returnAt time.Time
		if socket, err := net.DialTimeout("tcp", l.addresses[node], heartbeatTimeout); err == nil {
			conn := &heartbeatConn{Conn: socket, timeout: heartbeatTimeout}
			c := &client{Conn: stompclient.NewConn(conn), history: l.history, host: host, node: node, closed: make(chan struct{})}
			stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
			if _, err := c.Connect("1.2", "host", "/"+host.Name(), "heart-beat", "0,1000"); err == nil {
				conn.timeout, c.startedAt = timeout, time.Now()
				use(c)
				returnAt = time.Now().Add(absence)
			}
			l.update(func() { c.endedAt = time.Now() })
			stop()
			_ = socket.Close()
			close(c.closed)
			c.reader.Wait()
		}
		time.Sleep(reconnectDelay)
		for time.Now().Before(returnAt) && ctx.Err() == nil && !l.isFinishing.Load() {
			time.Sleep(reconnectDelay)
		}
	}
}

// heartbeatConn replaces the read deadlines of its caller with a limit on the time without any data.
type heartbeatConn struct {
	net.Conn
	timeout time.Duration
}

func (c *heartbeatConn) SetReadDeadline(time.Time) error { return nil }

func (c *heartbeatConn) Read(p []byte) (int, error) {
	_ = c.Conn.SetReadDeadline(time.Now().Add(c.timeout))
	return c.Conn.Read(p)
}

// client is a connection to one node.
type client struct {
	*stompclient.Conn
	host      router.Host
	node      int
	closed    chan struct{}
	reader    sync.WaitGroup
	history   *history
	startedAt time.Time
	endedAt   time.Time // guarded by the mutex of the history
}

// readFrames returns the incoming frames. The channel is closed after an ERROR, or when the connection fails.
func (c *client) readFrames() <-chan stompclient.Frame {
	frames := make(chan stompclient.Frame)
	c.reader.Go(func() {
		defer close(frames)
		for {
			f, err := c.Read(patientTimeout)
			if err != nil || f.Command == "ERROR" {
				if !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, net.ErrClosed) {
					c.history.recordDisconnect(c.node, f.Get("message"))
				}
				return
			}
			select {
			case frames <- f:
			case <-c.closed:
				return
			}
		}
	})
	return frames
}

// sendAll sends the frames in one write. It ignores errors, because they also end readFrames.
func (c *client) sendAll(frames ...stompclient.Frame) {
	var data []byte
	for _, f := range frames {
		data = append(data, f.Encode("1.2")...)
	}
	if c.Write(data) != nil {
		_ = c.Close()
	}
}

// producer sends the messages of a flow over a series of connections.
type producer struct {
	*history
	flow        *flow
	lastNumber  int
	unconfirmed []int
}

func (p *producer) produce(c *client) {
	send := func(number int) {
		p.recordSend(p.flow, number)
		c.sendAll(p.flow.frames(number)...)
	}
	sendNext := func() {
		p.lastNumber++
		p.unconfirmed = append(p.unconfirmed, p.lastNumber)
		send(p.lastNumber)
	}
	frames := c.readFrames()
	if !p.flow.hasDedupID {
		p.unconfirmed = nil
	}
	for _, number := range p.unconfirmed {
		send(number)
	}
	ticker := time.NewTicker(p.flow.interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			if len(p.unconfirmed) < maxUnconfirmed && (p.flow.hasEnded == nil || !p.flow.hasEnded.Load()) {
				sendNext()
			}
		case f, ok := <-frames:
			if !ok {
				return
			}
			if len(p.unconfirmed) == 0 || f.Get("receipt-id") != p.flow.messageID(p.unconfirmed[0]) {
				p.recordUnexpected("the producer of "+p.flow.String(), f)
				return
			}
			p.unconfirmed = p.unconfirmed[1:]
			p.recordReceipt(f.Get("receipt-id"))
		}
		for p.flow.canRush && len(p.unconfirmed) < maxUnconfirmedInRush && p.rushCount.Add(-1) >= 0 {
			sendNext()
		}
	}
}

// consumer receives the messages of an output on one connection.
type consumer struct {
	*history
	client      *client
	output      *output
	selector    string
	held        []heldMessage
	openCommits map[string]*commit // by receipt
}

type heldMessage struct {
	frame    stompclient.Frame
	delivery *delivery
	dueAt    time.Time
}

// consume responds to messages until the connection fails or consumerLifetime has passed.
func (c *consumer) consume() {
	defer func() {
		for _, open := range c.openCommits {
			c.recordCommitEnd(open, false)
		}
	}()
	frames, ticker := c.client.readFrames(), time.NewTicker(100*time.Millisecond)
	defer ticker.Stop()
	endAt := time.Now().Add(consumerLifetime/2 + rand.N(consumerLifetime/2))
	for time.Now().Before(endAt) || len(c.openCommits) > 0 {
		select {
		case f, ok := <-frames:
			switch {
			case !ok:
				return
			case f.Command == "RECEIPT":
				c.recordCommitEnd(c.openCommits[f.Get("receipt-id")], true)
				delete(c.openCommits, f.Get("receipt-id"))
			default:
				c.receive(f)
			}
		case <-ticker.C:
		}
		if time.Now().Before(endAt) {
			c.respondToDueMessages()
		}
	}
}

func (c *consumer) respondToDueMessages() {
	isDue := func(m heldMessage) bool {
		if f := c.output.pinFlow; f != nil && m.frame.Get("pin") != "" {
			return f.hasEnded.Load()
		}
		return !m.dueAt.After(time.Now()) || c.isFinishing.Load()
	}
	if c.output.isCumulative {
		if len(c.held) > 0 && isDue(c.held[0]) && rand.IntN(3) == 0 {
			c.respond(c.held...)
			c.held = nil
		}
		return
	}
	c.held = slices.DeleteFunc(c.held, func(m heldMessage) bool {
		if !isDue(m) {
			return false
		}
		c.respond(m)
		return true
	})
}

func (c *consumer) receive(f stompclient.Frame) {
	m := heldMessage{frame: f, delivery: c.recordDelivery(c.output.outputOf(f), c.client, f)}
	if strings.HasPrefix(c.selector, "parity") && c.selector != "parity = '"+f.Get("parity")+"'" {
		c.recordUnexpected(c.output.String()+" with "+c.selector, f)
	}
	// A forwarder often holds a redelivered message, because its previous consumer may still commit it.
	isContested := c.output.response == forward && m.delivery.isRedelivered && rand.IntN(2) == 0
	if len(c.output.consumers) > 0 && !c.output.isPrompt && (isContested || rand.IntN(holdOneIn) == 0) {
		m.dueAt = time.Now().Add(rand.N(maxHoldTime))
	}
	c.held = append(c.held, m)
}

// respond sends one response, which names the last of the messages.
func (c *consumer) respond(messages ...heldMessage) {
	m := messages[len(messages)-1]
	if c.output.hasNacks && rand.IntN(8) == 0 && !slices.ContainsFunc(messages, func(m heldMessage) bool { return m.delivery.isRedelivered }) {
		c.client.sendAll(stompclient.New("NACK", "id", m.frame.Get("ack"), "x-delay", strconv.Itoa(rand.IntN(20))))
		return
	}
	for _, m := range messages {
		c.recordResponse(m.delivery)
	}
	switch id := m.frame.Get("ack"); m.delivery.output.response {
	case acknowledge:
		c.client.sendAll(stompclient.New("ACK", "id", id))
	case reject:
		c.client.sendAll(stompclient.New("NACK", "id", id, "requeue", "false"))
	case forward:
		name, open := c.recordCommit()
		c.openCommits[name] = open
		c.client.sendAll(stompclient.New("BEGIN", "transaction", name), stompclient.New("ACK", "id", id, "transaction", name),
			rig.Send("/queue/outbox", m.frame.Body, "transaction", name, "commit", name),
			rig.Send("/queue/archive", m.frame.Body, "transaction", name, "commit", name),
			stompclient.New("COMMIT", "transaction", name, "receipt", name))
	}
}

// messageID returns the ID at the start of a body.
func messageID(body []byte) (id, part string) {
	id, rest, _ := strings.Cut(string(body[:min(len(body), 64)]), " ")
	part, _, _ = strings.Cut(rest, " ")
	return id, part
}
