package external_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	queuesPerSession = 20
	// sessionSendInterval is the time between two SENDs of a producer.
	sessionSendInterval = 5 * time.Millisecond
)

// sessionLoad runs producers that send to the queues of all sessions in turn, and checks what the sessions receive.
//
// A producer has fewer SENDs in flight than there are queues. It therefore sends to a queue only after the RECEIPT for
// its previous message to that queue, and not even a failure of the stream's leader may change their order.
type sessionLoad struct {
	sessions     []*loadSession // immutable once a producer has started
	stop         atomic.Bool    // tells the producers to stop
	producers    sync.WaitGroup
	receiptCount atomic.Int64

	mu       sync.Mutex
	progress map[messageSeries]*seriesProgress // guarded by mu
	errs     []error                           // guarded by mu
	// heldRedeliveryCount counts the redeliveries of messages that the session had not acked. Guarded by mu.
	heldRedeliveryCount int
	// ackedRedeliveryCount counts the redeliveries of messages that the session had already acked. Guarded by mu.
	ackedRedeliveryCount int
}

// messageSeries identifies the messages of one producer to one queue. They are numbered from 1.
type messageSeries struct{ producer, queue string }

// seriesProgress holds the highest number of a messageSeries that has reached each stage.
type seriesProgress struct{ receipted, delivered, acked int }

// loadSession is a client with queuesPerSession session queues. It can move from one connection to another.
type loadSession struct {
	queues   []string
	hasEnded atomic.Bool // the session will not subscribe again, so the producers skip it
	client   *loadClient
}

// loadClient is a connection of a sessionLoad.
type loadClient struct {
	*stompclient.Conn
	isClosing  atomic.Bool // the test is about to break the connection
	readerDone chan struct{}
}

func newSessionLoad() *sessionLoad {
	return &sessionLoad{progress: map[messageSeries]*seriesProgress{}}
}

// startClient connects to srv and passes each frame to handle, until the connection fails or handle returns an error.
// Either error fails the test, unless the client is closing.
func (l *sessionLoad) startClient(t *testing.T, srv *testserver.Server, handle func(*stompclient.Conn, stompclient.Frame) error) *loadClient {
	t.Helper()
	c := &loadClient{Conn: rig.Connect(t, srv.TCPAddr).Conn, readerDone: make(chan struct{})}
	go func() {
		defer close(c.readerDone)
		var err error
		for err == nil {
			var f stompclient.Frame
			if f, err = c.Read(3 * poll.Timeout); err == nil {
				err = handle(c.Conn, f)
			}
		}
		if !c.isClosing.Load() {
			l.recordError(err)
		}
	}()
	t.Cleanup(c.close)
	return c
}

func (c *loadClient) close() {
	c.isClosing.Store(true)
	_ = c.Close()
	<-c.readerDone
}

func (l *sessionLoad) recordError(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.errs) < 10 {
		l.errs = append(l.errs, err)
	}
}

// progressOf returns the progress of a series. The caller holds l.mu.
func (l *sessionLoad) progressOf(series messageSeries) *seriesProgress {
	if l.progress[series] == nil {
		l.progress[series] = &seriesProgress{}
	}
	return l.progress[series]
}

// ackPolicy says whether a session acks its messages.
type ackPolicy bool

const ackMessages, holdMessages ackPolicy = true, false

// startSessions starts n new sessions on srv.
func (l *sessionLoad) startSessions(t *testing.T, srv *testserver.Server, n int, policy ackPolicy) []*loadSession {
	t.Helper()
	sessions := make([]*loadSession, n)
	for i := range sessions {
		sessions[i] = &loadSession{}
		for k := range queuesPerSession {
			sessions[i].queues = append(sessions[i].queues, fmt.Sprintf("/queue/q%d-user%d", k, len(l.sessions)))
		}
		l.sessions = append(l.sessions, sessions[i])
		l.subscribe(t, sessions[i], srv, policy)
	}
	return sessions
}

// subscribe connects the session to srv and subscribes to its queues.
func (l *sessionLoad) subscribe(t *testing.T, s *loadSession, srv *testserver.Server, policy ackPolicy) {
	t.Helper()
	s.client = l.startClient(t, srv, func(c *stompclient.Conn, f stompclient.Frame) error {
		switch f.Command {
		case "RECEIPT":
			return nil
		case "ERROR":
			return fmt.Errorf("the subscriber of %s got %s", s.queues[0], f)
		}
		if err := l.recordDelivery(f, policy); err != nil {
			l.recordError(err)
		}
		if policy == holdMessages {
			return nil
		}
		return c.Send(stompclient.New("ACK", "id", f.Get("ack")))
	})
	for _, queue := range s.queues {
		if err := s.client.Send(rig.Subscribe(queue, queue, "ack", "client-individual")); err != nil {
			t.Fatal(err)
		}
	}
}

// move ends the session's connection, unless it is broken already. The session then subscribes on srv and acks its
// messages.
func (l *sessionLoad) move(t *testing.T, s *loadSession, srv *testserver.Server) {
	t.Helper()
	if !s.client.isClosing.Swap(true) {
		if err := s.client.Send(stompclient.New("DISCONNECT", "receipt", "bye")); err != nil {
			t.Fatal(err)
		}
	}
	<-s.client.readerDone
	l.subscribe(t, s, srv, ackMessages)
}

// recordDelivery returns an error if an earlier message is missing, or if f is a duplicate without redelivered:true.
func (l *sessionLoad) recordDelivery(f stompclient.Frame, policy ackPolicy) error {
	series, n, err := parseSessionBody(string(f.Body))
	if err != nil || series.queue != f.Get("subscription") {
		return fmt.Errorf("got %s, which was not sent to that queue", f)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.progressOf(series)
	isDuplicate, next := n <= p.delivered, p.delivered+1
	if n <= p.acked {
		l.ackedRedeliveryCount++
	} else if isDuplicate {
		l.heldRedeliveryCount++
	}
	p.delivered = max(p.delivered, n)
	if policy == ackMessages {
		// Messages that an earlier connection of the session has held must arrive again.
		next = p.acked + 1
		p.acked = max(p.acked, n)
	}
	switch {
	case n > next:
		return fmt.Errorf("got %s before message %d", f, next)
	case isDuplicate && f.Get("redelivered") != "true":
		return fmt.Errorf("got %s again without redelivered:true", f)
	}
	return nil
}

func parseSessionBody(body string) (series messageSeries, n int, err error) {
	_, err = fmt.Sscan(body, &series.producer, &series.queue, &n)
	return series, n, err
}

// startProducer starts a producer that sends with receipts until l.stop is set, and then waits for the remaining
// receipts.
func (l *sessionLoad) startProducer(t *testing.T, srv *testserver.Server, name string) *loadClient {
	t.Helper()
	inFlight := make(chan struct{}, maxInFlight)
	c := l.startClient(t, srv, func(_ *stompclient.Conn, f stompclient.Frame) error {
		series, n, err := parseSessionBody(f.Get("receipt-id"))
		if err != nil || f.Command != "RECEIPT" {
			return fmt.Errorf("producer %s: got %s, want a RECEIPT", name, f)
		}
		l.mu.Lock()
		l.progressOf(series).receipted = n
		l.mu.Unlock()
		l.receiptCount.Add(1)
		<-inFlight
		return nil
	})
	reserve := func() bool {
		select {
		case inFlight <- struct{}{}:
			return true
		case <-c.readerDone:
			return false
		}
	}
	l.producers.Go(func() {
		for n := 1; !l.stop.Load(); n++ {
			for _, queue := range l.liveQueues() {
				body := fmt.Sprintf("%s %s %d", name, queue, n)
				// The reader reports a broken connection.
				if !reserve() || c.Send(rig.Send(queue, body, "receipt", body)) != nil {
					return
				}
				time.Sleep(sessionSendInterval)
			}
		}
		for range maxInFlight {
			reserve()
		}
	})
	return c
}

// liveQueues returns the queues of the sessions that have not ended.
func (l *sessionLoad) liveQueues() (queues []string) {
	for _, s := range l.sessions {
		if !s.hasEnded.Load() {
			queues = append(queues, s.queues...)
		}
	}
	return queues
}

// waitUntil is like poll.Until, but fails at once if a client has reported an error. It holds l.mu during condition.
func (l *sessionLoad) waitUntil(t *testing.T, condition func() error) {
	t.Helper()
	poll.Until(t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err := errors.Join(l.errs...); err != nil {
			t.Fatal(err)
		}
		return condition()
	})
}

// waitForReceipts waits until the producers have received n more receipts.
func (l *sessionLoad) waitForReceipts(t *testing.T, n int64) {
	t.Helper()
	want := l.receiptCount.Load() + n
	l.waitUntil(t, func() error {
		if got := l.receiptCount.Load(); got < want {
			return fmt.Errorf("%d receipts, want %d", got, want)
		}
		return nil
	})
}

// finish stops the producers, and waits until the sessions that have not ended have acked every receipted message.
func (l *sessionLoad) finish(t *testing.T) {
	t.Helper()
	l.stop.Store(true)
	l.producers.Wait()
	isLive := map[string]bool{}
	for _, queue := range l.liveQueues() {
		isLive[queue] = true
	}
	l.waitUntil(t, func() error {
		for series, p := range l.progress {
			if isLive[series.queue] && p.acked < p.receipted {
				return fmt.Errorf("%v: %d of %d receipted messages have arrived", series, p.acked, p.receipted)
			}
		}
		t.Logf("%d receipted; %d held and %d acked messages were delivered again",
			l.receiptCount.Load(), l.heldRedeliveryCount, l.ackedRedeliveryCount)
		return nil
	})
}
