package soak_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var requestCount = flag.Int("requests", 6_000, "number of requests in TestEachRequestIsAnsweredOnce")

// requestKind describes a request and the outcomes that it may have. In addition to allowedOutcomes, the server may
// reject any request with the error "overload".
type requestKind struct {
	destination     string
	timeoutMillis   int
	allowedOutcomes []string
}

// requestKinds lists requests that together produce every possible outcome. Requests to STOMP responders allow several
// outcomes, because those responders disconnect at random.
var requestKinds = []requestKind{
	{"/query/count/ok", 30_000, []string{"reply"}},
	{"/command/count/ok", 30_000, []string{"reply"}},
	{"/query/count/race", 10, []string{"reply", "timeout"}},
	{"/query/count/double", 30_000, []string{"reply"}},
	{"/query/count/silent", 20, []string{"timeout"}},
	{"/command/count/none", 30_000, []string{"no responder"}},
	{"/command/count/service", 30_000, []string{"service 400"}},
	{"/query/count/stomp", 100, []string{"reply", "timeout", "no responder", "service 503"}},
	{"/command/count/stomp", 100, []string{"reply", "timeout", "no responder", "service 503"}},
}

// TestEachRequestIsAnsweredOnce sends requests with every outcome: normal, late and duplicate replies, timeouts,
// service errors, no responder and overload. Responders and requesters disconnect at random. Each request must get
// exactly one response, or at most one if its requester disconnected. No client may receive a response to another
// client's request.
func TestEachRequestIsAnsweredOnce(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t, "--rpc-stomp-responders", "--limits-rpc-pending", "150")
	nc, _ := natstest.Connect(t, srv.NATSURL)
	startNativeResponders(t, nc)
	ctx, cancel := context.WithCancel(t.Context())
	var responders, requesters sync.WaitGroup
	for i := range 3 {
		responders.Go(func() { runSTOMPResponders(ctx, t, srv, uint64(i)) })
	}
	totals := &requestTotals{countByOutcome: map[string]int{}}
	const workers = 4
	for w := range workers {
		requesters.Go(func() {
			r := rand.New(rand.NewPCG(7, uint64(w)))
			for sent := 0; sent < *requestCount/workers && !t.Failed(); {
				n, err := runRequester(srv, r, fmt.Sprintf("%d-%d", w, sent), totals)
				if err != nil {
					t.Errorf("worker %d: %v", w, err)
				}
				sent += n
			}
		})
	}
	requesters.Wait()
	cancel()
	responders.Wait()
	t.Logf("%d requests, %d from requesters that disconnected: %v", totals.sentRequestCount, totals.abandonedRequestCount, totals.countByOutcome)
	for _, outcome := range []string{"reply", "timeout", "no responder", "service 400", "service 503", "overload"} {
		if totals.countByOutcome[outcome] == 0 {
			t.Errorf("outcome %s: got none, want some", outcome)
		}
	}
	if totals.abandonedRequestCount == 0 {
		t.Error("requesters that disconnected: got none, want some")
	}
}

// requestTotals sums up the requests of all sessions.
type requestTotals struct {
	mu                                      sync.Mutex
	sentRequestCount, abandonedRequestCount int
	countByOutcome                          map[string]int
}

// startNativeResponders subscribes responders that use a native NATS client. The last token of each subject says how
// its responder behaves, for example "ok" or "silent".
func startNativeResponders(t *testing.T, nc *nats.Conn) {
	t.Helper()
	// The error of Respond can be ignored, because a lost reply makes the request time out, and the requester checks
	// that outcome.
	respond := func(m *nats.Msg) { _ = m.Respond(m.Data) }
	for subject, f := range map[string]nats.MsgHandler{
		"stomp.*.count.ok":       respond,
		"stomp.query.count.race": func(m *nats.Msg) { time.AfterFunc(rand.N(20*time.Millisecond), func() { respond(m) }) },
		"stomp.query.count.double": func(m *nats.Msg) {
			respond(m)
			time.AfterFunc(rand.N(5*time.Millisecond), func() { respond(m) })
		},
		"stomp.query.count.silent": func(*nats.Msg) {},
		"stomp.command.count.service": func(m *nats.Msg) {
			_ = m.RespondMsg(&nats.Msg{Header: nats.Header{
				"Nats-Service-Error-Code": {"400"}, "Nats-Service-Error": {"bad request"},
			}})
		},
	} {
		if _, err := nc.Subscribe(subject, f); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
}

// runSTOMPResponders runs one STOMP responder after another until ctx is done. Each replies to most requests, ignores
// some, and then disconnects in a random way.
func runSTOMPResponders(ctx context.Context, t *testing.T, srv *testserver.Server, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 1))
	for ctx.Err() == nil {
		c, err := rig.Open(srv.TCPAddr)
		if err != nil {
			t.Error(err)
			return
		}
		err = serveRequests(ctx, c, r)
		_ = c.Close() // The connection may already be closed.
		if err != nil {
			t.Errorf("responder: %v", err)
			return
		}
	}
}

func serveRequests(ctx context.Context, c *stompclient.Conn, r *rand.Rand) error {
	for id, destination := range map[string]string{"q": "/query/count/stomp", "c": "/command/count/stomp"} {
		if err := c.Send(rig.Subscribe(id, destination)); err != nil {
			return err
		}
	}
	for remainingRequests := 20 + r.IntN(200); remainingRequests > 0; remainingRequests-- {
		f, err := readUnlessDone(ctx, c)
		if err != nil || f.Command == "" {
			return err
		}
		if f.Command != "MESSAGE" {
			return fmt.Errorf("got %s, want a request", f)
		}
		if r.IntN(10) == 0 {
			continue // Leave one request in ten without a reply.
		}
		if err := c.Send(rig.Send(f.Get("reply-to"), f.Body)); err != nil {
			return err
		}
	}
	switch r.IntN(3) {
	case 0:
		return c.Reset()
	case 1:
		return c.Send(stompclient.New("DISCONNECT"))
	}
	return nil
}

// readUnlessDone reads one frame. It returns an empty frame and no error when ctx is done.
func readUnlessDone(ctx context.Context, c *stompclient.Conn) (stompclient.Frame, error) {
	for {
		f, err := c.Read(100 * time.Millisecond)
		if err == nil || !isTimeout(err) || ctx.Err() != nil {
			if ctx.Err() != nil {
				return stompclient.Frame{}, nil
			}
			return f, err
		}
	}
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

// runRequester opens a session and sends a burst of requests. It then either waits for all responses or, in one of six
// sessions, resets the connection.
func runRequester(srv *testserver.Server, r *rand.Rand, name string, totals *requestTotals) (sentCount int, err error) {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return 1, err
	}
	defer c.Close()
	if err := c.Send(rig.Subscribe("s", "/reply/"+name)); err != nil {
		return 1, err
	}
	sentCount = 1 + r.IntN(300)
	s := &requester{conn: c, name: name, requestKinds: make([]requestKind, sentCount), responseCounts: make([]int, sentCount), countByOutcome: map[string]int{}}
	for i := range s.requestKinds {
		s.requestKinds[i] = requestKinds[r.IntN(len(requestKinds))]
	}
	willResetConn := r.IntN(6) == 0
	readErr := make(chan error, 1)
	go func() { readErr <- s.readResponses(willResetConn) }()
	for i, kind := range s.requestKinds {
		err := c.Send(rig.Send(kind.destination, []byte(s.correlationID(i)), "reply-to", "/reply/"+name,
			"correlation-id", s.correlationID(i), "timeout", strconv.Itoa(kind.timeoutMillis)))
		if err != nil {
			return sentCount, err
		}
	}
	if willResetConn {
		_ = c.Reset() // The reset also stops the goroutine that reads the responses.
	}
	err = <-readErr
	totals.mu.Lock()
	defer totals.mu.Unlock()
	totals.sentRequestCount += sentCount
	if willResetConn {
		totals.abandonedRequestCount += sentCount
	}
	for outcome, n := range s.countByOutcome {
		totals.countByOutcome[outcome] += n
	}
	return sentCount, err
}

// requester tracks the requests and responses of one session.
type requester struct {
	conn           *stompclient.Conn
	name           string
	requestKinds   []requestKind
	responseCounts []int // indexed by request number
	countByOutcome map[string]int
}

func (s *requester) correlationID(i int) string { return s.name + "/" + strconv.Itoa(i) }

// readResponses reads one response per request and then disconnects. No other frame may arrive before the RECEIPT for
// DISCONNECT. If willResetConn is set, the test is going to reset the connection, and missing responses are not an
// error.
func (s *requester) readResponses(willResetConn bool) error {
	for range s.requestKinds {
		f, err := s.conn.Expect("MESSAGE", poll.Timeout)
		if err != nil && willResetConn {
			return nil
		}
		if err != nil {
			return fmt.Errorf("session %s with %v answered: %w", s.name, s.countByOutcome, err)
		}
		if err := s.checkResponse(f); err != nil {
			return err
		}
	}
	if willResetConn {
		return nil
	}
	for i, n := range s.responseCounts {
		if n != 1 {
			return fmt.Errorf("request %s: got %d responses, want 1", s.correlationID(i), n)
		}
	}
	return s.conn.Confirm(stompclient.New("DISCONNECT"), poll.Timeout)
}

// checkResponse counts the response f and checks that it matches its request.
func (s *requester) checkResponse(f stompclient.Frame) error {
	name, number, _ := strings.Cut(f.Get("correlation-id"), "/")
	i, err := strconv.Atoi(number)
	if err != nil || name != s.name || i >= len(s.responseCounts) {
		return fmt.Errorf("session %s: got %s, which matches none of its requests", s.name, f)
	}
	s.responseCounts[i]++
	if s.responseCounts[i] > 1 {
		return fmt.Errorf("request %s: a second response %s", s.correlationID(i), f)
	}
	outcome := f.Get("x-error")
	switch outcome {
	case "":
		outcome = "reply"
		if string(f.Body) != s.correlationID(i) {
			return fmt.Errorf("request %s: answered by %s", s.correlationID(i), f)
		}
	case "service":
		outcome += " " + f.Get("x-error-code")
	}
	s.countByOutcome[outcome]++
	kind := s.requestKinds[i]
	if !slices.Contains(append(kind.allowedOutcomes, "overload"), outcome) {
		return fmt.Errorf("request %s to %s: got the outcome %q, want one of %q", s.correlationID(i), kind.destination, outcome, kind.allowedOutcomes)
	}
	executedHeader, hasExecutedHeader := f.Lookup("x-executed")
	wantExecutedHeader := strings.HasPrefix(kind.destination, "/command/") && outcome != "timeout"
	if hasExecutedHeader != wantExecutedHeader || hasExecutedHeader && (executedHeader == "true") != (outcome == "reply") {
		return fmt.Errorf("request %s to %s: x-executed %q with the outcome %q", s.correlationID(i), kind.destination, executedHeader, outcome)
	}
	return nil
}
