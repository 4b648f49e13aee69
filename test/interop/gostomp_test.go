package interop_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-stomp/stomp/v3"
	"github.com/go-stomp/stomp/v3/frame"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// goStompClient runs scenarios with go-stomp, using a separate goroutine for each scenario.
type goStompClient struct{}

func (goStompClient) String() string { return "gostomp" }

// goStompScenarios maps scenario names to their go-stomp implementations. They mirror testdata/stomp_client.py.
var goStompScenarios = map[string]func(*goStompRunner) error{
	"connect": goConnectScenario, "fan_out": goFanOutScenario, "ack_modes": goAckModesScenario, "competing": goCompetingConsumersScenario, "nack": goNackScenario,
	"reconnect": goReconnectScenario, "receipts": goReceiptsScenario, "publish_after_subscribe": goPublishAfterSubscribeScenario, "transactions": goTransactionsScenario,
	"bodies": goBodiesScenario, "headers": goHeadersScenario, "heart_beat": goHeartBeatScenario, "errors": goErrorsScenario,
	"publish": goPublishScenario, "consume": goConsumeScenario, "request": goRequestScenario, "respond": goRespondScenario,
}

func (goStompClient) start(t *testing.T, srv *testserver.Server, scenario string, o scenarioOptions) *scenarioSession {
	t.Helper()
	run, ok := goStompScenarios[scenario]
	if !ok {
		t.Fatalf("no scenario %q", scenario)
	}
	r := &goStompRunner{
		scenarioOptions: o, addr: srv.TCPAddr, testEnded: t.Context().Done(),
		queue: "/queue/" + o.Channel, topic: "/topic/" + o.Channel,
	}
	r.session = newScenarioSession(t, "go-stomp "+scenario, r.closeAll)
	go func() {
		err := run(r)
		r.closeAll()
		r.messageForwarders.Wait()
		r.session.markDone(err)
	}()
	return r.session
}

// goStompRunner holds the state of a running go-stomp scenario: its options, its connections and the session to which
// it reports events.
type goStompRunner struct {
	scenarioOptions

	session           *scenarioSession
	addr              string
	queue, topic      string
	messageForwarders sync.WaitGroup
	testEnded         <-chan struct{}

	mu    sync.Mutex
	conns []*countingConn // Guarded by mu.
}

// reportEvent adds an event with the given text to the session.
func (r *goStompRunner) reportEvent(kind, connName, text string) {
	r.session.add(scenarioEvent{Kind: kind, ConnName: connName, ElapsedMS: r.elapsedMS(), Text: text})
}

// reportFrame adds an event for a received frame. If a header is repeated, the first value wins.
func (r *goStompRunner) reportFrame(kind, connName string, header *frame.Header, body []byte) {
	headers := make(map[string]string)
	for i := range header.Len() {
		name, value := header.GetAt(i)
		if _, isRepeated := headers[name]; !isRepeated {
			headers[name] = value
		}
	}
	r.session.add(scenarioEvent{Kind: kind, ConnName: connName, ElapsedMS: r.elapsedMS(), Headers: headers, Body: body})
}

func (r *goStompRunner) elapsedMS() float64 { return r.session.elapsedMS() }

// closeAll closes every socket, which stops go-stomp's goroutines.
func (r *goStompRunner) closeAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		_ = c.Close()
	}
}

// countingConn counts the bytes read from and written to a socket, so that a scenario can count heart-beats.
type countingConn struct {
	*net.TCPConn

	bytesRead, bytesWritten atomic.Int64
}

func (c *countingConn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	c.bytesRead.Add(int64(n))
	return n, err
}

func (c *countingConn) Write(p []byte) (int, error) {
	n, err := c.TCPConn.Write(p)
	c.bytesWritten.Add(int64(n))
	return n, err
}

// goStompConn is a named go-stomp connection that reports events to its runner.
type goStompConn struct {
	*stomp.Conn

	runner *goStompRunner
	name   string
	socket *countingConn
}

// dial connects with the STOMP version in the scenario's options, or with 1.2 if none is set.
func (r *goStompRunner) dial(connName string, opts ...func(*stomp.Conn) error) (*goStompConn, error) {
	version := r.Version
	if version == "" {
		version = "1.2"
	}
	return r.dialVersion(connName, version, opts...)
}

// dialVersion connects with the given STOMP version. If version is empty, it offers all versions that go-stomp
// supports.
func (r *goStompRunner) dialVersion(connName, version string, opts ...func(*stomp.Conn) error) (*goStompConn, error) {
	raw, err := net.Dial("tcp", r.addr)
	if err != nil {
		return nil, err
	}
	socket := &countingConn{TCPConn: raw.(*net.TCPConn)}
	r.mu.Lock()
	r.conns = append(r.conns, socket)
	r.mu.Unlock()

	opts = append(opts,
		stomp.ConnOpt.Logger(discardLogger{}),
		stomp.ConnOpt.RcvReceiptTimeout(poll.Timeout),
		stomp.ConnOpt.DisconnectReceiptTimeout(poll.Timeout),
		stomp.ConnOpt.UnsubscribeReceiptTimeout(time.Second),
		stomp.ConnOpt.ResponseHeaders(func(h *frame.Header) { r.reportFrame("connected", connName, h, nil) }),
	)
	if version != "" {
		opts = append(opts, stomp.ConnOpt.AcceptVersion(stomp.Version(version)))
	}
	ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
	defer cancel()
	c, err := stomp.ConnectWithContext(ctx, socket, opts...)
	if err != nil {
		return nil, fmt.Errorf("%s: connecting: %w", connName, err)
	}
	return &goStompConn{Conn: c, runner: r, name: connName, socket: socket}, nil
}

// discardLogger keeps go-stomp from logging to the test's standard error.
type discardLogger struct{}

func (discardLogger) Debugf(string, ...any)   {}
func (discardLogger) Infof(string, ...any)    {}
func (discardLogger) Warningf(string, ...any) {}
func (discardLogger) Errorf(string, ...any)   {}
func (discardLogger) Debug(string)            {}
func (discardLogger) Info(string)             {}
func (discardLogger) Warning(string)          {}
func (discardLogger) Error(string)            {}

// close sends DISCONNECT and waits for the receipt.
func (c *goStompConn) close() error {
	if err := c.Disconnect(); err != nil {
		return fmt.Errorf("%s: disconnecting: %w", c.name, err)
	}
	c.runner.reportEvent("disconnected", c.name, "")
	return nil
}

// closeWithTCPReset closes the socket with a TCP reset to simulate a client crash.
func (c *goStompConn) closeWithTCPReset() error {
	if err := c.socket.SetLinger(0); err != nil {
		return err
	}
	return c.socket.Close()
}

// send sends a message without requesting a receipt.
func (c *goStompConn) send(destination, body string, headers ...headerPair) error {
	return c.Send(destination, "", []byte(body), headerOptions(headers)...)
}

// sendWithReceipt sends a message and waits for the receipt.
func (c *goStompConn) sendWithReceipt(destination, body string, headers ...headerPair) error {
	opts := append(headerOptions(headers), stomp.SendOpt.Receipt)
	if err := c.Send(destination, "", []byte(body), opts...); err != nil {
		return fmt.Errorf("%s: sending %.20q to %s: %w", c.name, body, destination, err)
	}
	return nil
}

func headerOptions(headers []headerPair) []func(*frame.Frame) error {
	opts := make([]func(*frame.Frame) error, 0, len(headers)+1)
	for _, h := range headers {
		opts = append(opts, stomp.SendOpt.Header(h[0], h[1]))
	}
	return opts
}

// goStompSubscription is a go-stomp subscription with a large message buffer. go-stomp's own buffer holds 16 messages;
// when that is full, go-stomp stops reading the socket and therefore misses receipts.
type goStompSubscription struct {
	*stomp.Subscription

	conn          *goStompConn
	messages      chan *stomp.Message
	earlyMessages []*stomp.Message // Messages that arrived while subscribe waited for the subscription to become active.
}

// probeBodyPrefix starts the body of a probe, a message that is sent only to confirm that a subscription is active.
const probeBodyPrefix = "probe "

// subscribeAsync subscribes without waiting for confirmation. go-stomp cannot request a receipt for SUBSCRIBE, because
// it interprets the RECEIPT as the end of the subscription.
func (c *goStompConn) subscribeAsync(destination, ackMode string, headers ...headerPair) (*goStompSubscription, error) {
	mode := map[string]stomp.AckMode{
		"auto": stomp.AckAuto, "client": stomp.AckClient, "client-individual": stomp.AckClientIndividual,
	}[ackMode]
	var opts []func(*frame.Frame) error
	for _, h := range headers {
		opts = append(opts, stomp.SubscribeOpt.Header(h[0], h[1]))
	}
	sub, err := c.Subscribe(destination, mode, opts...)
	if err != nil {
		return nil, fmt.Errorf("%s: subscribing: %w", c.name, err)
	}
	s := &goStompSubscription{Subscription: sub, conn: c, messages: make(chan *stomp.Message, 4096)}
	c.runner.messageForwarders.Go(s.forwardMessages)
	return s, nil
}

// subscribe subscribes to the destination, and waits until the subscription is active.
func (c *goStompConn) subscribe(destination, ackMode string, headers ...headerPair) (*goStompSubscription, error) {
	s, err := c.subscribeAsync(destination, ackMode, headers...)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(destination, "/topic/") {
		// The receipt of a later frame proves that the server has processed the SUBSCRIBE.
		return s, c.Begin().AbortWithReceipt()
	}
	// Send a probe message to the topic; its arrival proves that the subscription is active. A SEND cannot contain
	// wildcards, so replace each wildcard in the destination with the word "probe".
	if err := c.sendWithReceipt(strings.NewReplacer("*", "probe", ">", "probe").Replace(destination), probeBodyPrefix+c.name); err != nil {
		return nil, err
	}
	var backlog []*stomp.Message
	for {
		m, err := s.nextMessageOrProbe()
		if err != nil {
			return nil, fmt.Errorf("after a receipted SEND to its own subscription: %w", err)
		}
		if string(m.Body) == probeBodyPrefix+c.name {
			s.earlyMessages = backlog
			return s, nil
		}
		backlog = append(backlog, m)
	}
}

// forwardMessages reports each delivery as an event and copies it to s.messages, until the subscription is closed.
func (s *goStompSubscription) forwardMessages() {
	defer close(s.messages)
	for {
		var m *stomp.Message
		select {
		case m = <-s.C:
		case <-s.conn.runner.testEnded: // go-stomp never closes C if the socket closes before it has sent SUBSCRIBE.
		}
		var stompErr *stomp.Error
		switch {
		case m == nil:
			return
		case errors.As(m.Err, &stompErr) && stompErr.Frame != nil && stompErr.Frame.Header.Get(frame.ContentType) != "":
			s.conn.runner.reportFrame("error", s.conn.name, stompErr.Frame.Header, stompErr.Frame.Body)
		case m.Err != nil:
			s.conn.runner.reportEvent("ended", s.conn.name, m.Err.Error())
		default:
			if !strings.HasPrefix(string(m.Body), probeBodyPrefix) {
				s.conn.runner.reportFrame("message", s.conn.name, m.Header, m.Body)
			}
			s.messages <- m
		}
	}
}

// nextMessage returns the next message. It skips the probe messages that subscribe sends to confirm a subscription.
func (s *goStompSubscription) nextMessage() (*stomp.Message, error) {
	for {
		m, err := s.nextMessageOrProbe()
		if err != nil || !strings.HasPrefix(string(m.Body), probeBodyPrefix) {
			return m, err
		}
	}
}

func (s *goStompSubscription) nextMessageOrProbe() (*stomp.Message, error) {
	if len(s.earlyMessages) > 0 {
		m := s.earlyMessages[0]
		s.earlyMessages = s.earlyMessages[1:]
		return m, nil
	}
	timeout := time.NewTimer(poll.Timeout)
	defer timeout.Stop()
	select {
	case m, ok := <-s.messages:
		if !ok {
			return nil, fmt.Errorf("%s: subscription closed before the next message", s.conn.name)
		}
		return m, nil
	case <-timeout.C:
		return nil, fmt.Errorf("%s: timed out waiting for a message", s.conn.name)
	}
}

// receive returns the next count messages.
func (s *goStompSubscription) receive(count int) ([]*stomp.Message, error) {
	out := make([]*stomp.Message, 0, count)
	for range count {
		m, err := s.nextMessage()
		if err != nil {
			return nil, fmt.Errorf("after %d of %d: %w", len(out), count, err)
		}
		out = append(out, m)
	}
	return out, nil
}

// receiveAndAck receives count messages and acks each of them.
func (s *goStompSubscription) receiveAndAck(count int) error {
	for range count {
		m, err := s.nextMessage()
		if err != nil {
			return err
		}
		if err := s.conn.Ack(m); err != nil {
			return err
		}
	}
	return nil
}
