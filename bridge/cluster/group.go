package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/natstomp/natstomp/bridge/broker"
)

// This file lets the natstomp nodes that share a NATS server discover each other and send requests to all nodes. It
// uses core NATS only and stores no data in JetStream.

const (
	// groupSubjectPrefix is the prefix of all subjects that nodes use to communicate.
	groupSubjectPrefix = "_natstomp.nodes."
	// Each node publishes a heartbeat on heartbeatSubject periodically, and a message on leaveSubject when it stops.
	heartbeatSubject, leaveSubject = groupSubjectPrefix + "here", groupSubjectPrefix + "left"
	// requestSubjectPrefix is the prefix of the subjects for requests to all nodes.
	requestSubjectPrefix = groupSubjectPrefix + "ask."
	// probeSubjectPrefix is used to probe whether a node is still connected. Each node subscribes to probeSubjectPrefix
	// plus its own name. Once the node has disconnected, NATS answers a request to that subject with "no responders",
	// unless a wildcard subscription such as /topic/> matches it.
	probeSubjectPrefix = groupSubjectPrefix + "name."

	probeReplySubjectInfix = ".ended."           // precedes the node's name in the reply subject of a probe
	nodeNameHeader         = "Natstomp-Node"     // the name of the sending node
	moreChunksHeader       = "Natstomp-More"     // set on every message of a split response except the last
	announceHeader         = "Natstomp-Announce" // set on a heartbeat that asks all nodes for their heartbeats

	defaultHeartbeatInterval = 10 * time.Second
	// maxMissedHeartbeats is the number of intervals without a heartbeat after which a node is forgotten.
	maxMissedHeartbeats = 3
	// defaultResponseTimeout is how long a known node may take to respond.
	defaultResponseTimeout = 2 * time.Second
	// maxResponseChunkBytes is the maximum size in bytes of one message of a response. A larger response is split into
	// several messages. The server's max_payload may lower the limit.
	maxResponseChunkBytes = 256 << 10
	// maxBufferedResponseChunks is how many received response messages may wait to be read.
	maxBufferedResponseChunks = 4_096
)

// Handler returns the response to a request from any node, including this node. If it returns nil, no response is sent.
// It must not retain the request, and must not block, because requests are handled one at a time.
type Handler func(request []byte) []byte

// Group tracks all natstomp nodes that share this node's NATS server. Its methods are safe for concurrent use.
type Group struct {
	conn     *broker.Conn
	log      *slog.Logger
	nodeName string
	handlers map[string]Handler
	service  micro.Service // nil before Register
	stop     chan struct{}
	wg       sync.WaitGroup

	responseTimeout   time.Duration // defaultResponseTimeout, except in tests
	heartbeatInterval time.Duration // defaultHeartbeatInterval, except in tests

	mu                     sync.Mutex
	missedHeartbeatsByNode map[string]int // guarded by mu; for each known node, the intervals since its last heartbeat
}

// Response is the response of one node.
type Response struct {
	Node string
	Data []byte
}

// NewGroup returns a Group. Call Start before using it. name is the name of this node. If it is empty, the name is the
// host name and four random characters. handlers maps request names, which must be valid subject tokens, to their
// handlers.
func NewGroup(conn *broker.Conn, name string, log *slog.Logger, handlers map[string]Handler) *Group {
	if name == "" {
		hostname, err := os.Hostname()
		if err != nil {
			hostname = "natstomp"
		}
		name = hostname + "-" + strings.ToLower(rand.Text()[:4]) // The suffix distinguishes nodes on the same host.
	}
	return &Group{
		conn: conn, log: log, nodeName: name, handlers: handlers, stop: make(chan struct{}),
		responseTimeout: defaultResponseTimeout, heartbeatInterval: defaultHeartbeatInterval,
		missedHeartbeatsByNode: map[string]int{name: 0},
	}
}

// Name returns the name of this node. Only the nodes of a cluster keep their names across restarts.
func (g *Group) Name() string { return g.nodeName }

// Start starts handling requests and announces this node to the others. If NATS is unavailable, both take effect after
// the reconnect.
func (g *Group) Start() error {
	for subject, handler := range map[string]nats.MsgHandler{
		heartbeatSubject: g.handleHeartbeat, leaveSubject: g.handleLeave, requestSubjectPrefix + "*": g.handleRequest, probeSubjectPrefix + g.nodeName: func(*nats.Msg) {},
	} {
		if _, err := g.conn.Subscribe(subject, handler); err != nil {
			return fmt.Errorf("subscribing to messages from other nodes: %w", err)
		}
	}
	g.Announce()
	g.wg.Go(g.runHeartbeats)
	return nil
}

// Announce sends a heartbeat to the other nodes and asks for theirs. Call it after a reconnect. It does not block.
func (g *Group) Announce() {
	g.publish(heartbeatSubject, nats.Header{nodeNameHeader: {g.nodeName}, announceHeader: {"1"}})
}

// Stop notifies the other nodes that this node is stopping. The subscriptions remain until the connection is closed.
// Stop may be called without Start, but only once.
func (g *Group) Stop() {
	close(g.stop)
	g.wg.Wait()
	if g.service != nil {
		if err := g.service.Stop(); err != nil {
			g.log.Debug("failed to stop the NATS micro service", "err", err)
		}
	}
	g.publishNodeName(leaveSubject)
}

// runHeartbeats sends heartbeats and forgets the nodes that have stopped sending theirs. It counts ticks instead of
// measuring elapsed time. If this process is suspended for a while, it therefore does not forget all other nodes when
// it resumes.
func (g *Group) runHeartbeats() {
	ticker := time.NewTicker(g.heartbeatInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-g.stop:
			return
		}
		g.mu.Lock()
		for name := range g.missedHeartbeatsByNode {
			g.missedHeartbeatsByNode[name]++
		}
		g.missedHeartbeatsByNode[g.nodeName] = 0
		maps.DeleteFunc(g.missedHeartbeatsByNode, func(_ string, missedCount int) bool { return missedCount > maxMissedHeartbeats })
		g.mu.Unlock()
		g.publishNodeName(heartbeatSubject)
	}
}

func (g *Group) publishNodeName(subject string) {
	g.publish(subject, nats.Header{nodeNameHeader: {g.nodeName}})
}

func (g *Group) publish(subject string, header nats.Header) {
	if err := g.conn.PublishMsg(&nats.Msg{Subject: subject, Header: header}); err != nil {
		g.log.Debug("failed to notify other nodes", "subject", subject, "err", err)
	}
}

// handleHeartbeat records that the sending node is alive. A sender that is new, has restarted or has reconnected may
// not know this node, so this node then sends its own heartbeat at once.
func (g *Group) handleHeartbeat(m *nats.Msg) {
	if wasKnown := g.addNode(m.Header.Get(nodeNameHeader)); !wasKnown || m.Header.Get(announceHeader) != "" {
		g.publishNodeName(heartbeatSubject)
	}
}

// addNode records that a node is alive.
func (g *Group) addNode(name string) (wasKnown bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, wasKnown = g.missedHeartbeatsByNode[name]
	g.missedHeartbeatsByNode[name] = 0
	return wasKnown
}

func (g *Group) handleLeave(m *nats.Msg) { g.removeNode(m.Header.Get(nodeNameHeader)) }

func (g *Group) removeNode(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.missedHeartbeatsByNode, name)
}

// handleRequest runs the handler for a request and publishes the response in chunks that fit the server's max_payload.
func (g *Group) handleRequest(m *nats.Msg) {
	handler := g.handlers[strings.TrimPrefix(m.Subject, requestSubjectPrefix)]
	// A node with another natstomp version may send an unknown request. A message without a reply subject is not from a
	// node: any NATS client can make JetStream send a PubAck here, by naming this subject as its reply subject.
	if handler == nil || m.Reply == "" {
		return
	}
	response := handler(m.Data)
	if response == nil {
		return
	}
	chunkSize := maxResponseChunkBytes
	if maxPayload := int(g.conn.MaxPayload()); maxPayload > 0 {
		chunkSize = min(chunkSize, maxPayload/2)
	}
	for hasMoreChunks := true; hasMoreChunks; {
		chunk := &nats.Msg{Subject: m.Reply, Header: nats.Header{nodeNameHeader: {g.nodeName}}}
		if hasMoreChunks = len(response) > chunkSize; hasMoreChunks {
			chunk.Header.Set(moreChunksHeader, "1")
		}
		chunk.Data, response = response[:min(chunkSize, len(response))], response[min(chunkSize, len(response)):]
		if err := g.conn.PublishMsg(chunk); err != nil {
			g.log.Debug("failed to send a response to another node", "err", err)
			return
		}
	}
}

// RequestAll sends a request to all nodes, including this node. It waits until every known node has responded, except
// for those that NATS reports as disconnected. The wait ends after 2 seconds at the latest, or when ctx is done.
//
// unresponsiveNodes lists the nodes that did not respond, for example because they are paused or unreachable. While a
// wildcard subscription matches the probes, it also lists a crashed node until that node is forgotten. Both lists are
// sorted by node name. An error means that the request could not be sent or that ctx was canceled.
func (g *Group) RequestAll(ctx context.Context, requestName string, request []byte) (responses []Response, unresponsiveNodes []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, g.responseTimeout)
	defer cancel()
	inbox := g.conn.NewInbox()
	inboxMessages := make(chan *nats.Msg, maxBufferedResponseChunks)
	sub, err := g.conn.ChanSubscribe(inbox+".>", inboxMessages)
	if err != nil {
		return nil, nil, fmt.Errorf("querying all nodes: %w", err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // Fails only if the connection is closed.
	g.mu.Lock()
	awaitedNodes := maps.Clone(g.missedHeartbeatsByNode)
	g.mu.Unlock()
	err = g.conn.PublishRequest(requestSubjectPrefix+requestName, inbox+".answer", request)
	for name := range awaitedNodes {
		err = cmp.Or(err, g.conn.PublishRequest(probeSubjectPrefix+name, inbox+probeReplySubjectInfix+name, nil))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("querying all nodes: %w", err)
	}
	responseBytesByNode := make(map[string][]byte)
	for len(awaitedNodes) > 0 {
		var m *nats.Msg
		select {
		case m = <-inboxMessages:
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return sortByNode(responses), slices.Sorted(maps.Keys(awaitedNodes)), nil
			}
			return nil, nil, fmt.Errorf("querying all nodes: %w", ctx.Err())
		}
		if name, isNodeDisconnected := strings.CutPrefix(m.Subject, inbox+probeReplySubjectInfix); isNodeDisconnected {
			// NATS has reported "no responders" for the subject that only the named node subscribes to. That node has
			// disconnected, so stop waiting for its response.
			delete(awaitedNodes, name)
			g.removeNode(name)
			continue
		}
		nodeName := m.Header.Get(nodeNameHeader)
		responseBytesByNode[nodeName] = append(responseBytesByNode[nodeName], m.Data...)
		if m.Header.Get(moreChunksHeader) == "" {
			responses = append(responses, Response{nodeName, responseBytesByNode[nodeName]})
			if _, isAwaited := awaitedNodes[nodeName]; !isAwaited && nodeName != "" {
				g.handleHeartbeat(m) // The response proves that the node is alive, so later requests wait for it.
			}
			delete(awaitedNodes, nodeName)
		}
	}
	return sortByNode(responses), nil, nil
}

func sortByNode(responses []Response) []Response {
	slices.SortFunc(responses, func(a, b Response) int { return cmp.Compare(a.Node, b.Node) })
	return responses
}
