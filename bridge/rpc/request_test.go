package rpc_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// responseRecorder collects the responses to requests, by request number.
type responseRecorder struct {
	t               *testing.T
	pendingRequests sync.WaitGroup

	mu        sync.Mutex
	responses map[int][]rpc.Response
}

func newResponseRecorder(t *testing.T) *responseRecorder {
	return &responseRecorder{t: t, responses: map[int][]rpc.Response{}}
}

// sendRequest sends a request with the given number as its correlation id. Call checkResponses to wait for the
// response.
func (a *responseRecorder) sendRequest(node *testNode, requestNumber int, destination string, timeout time.Duration) *rpc.PendingRequest {
	a.pendingRequests.Add(1)
	id := fmt.Sprint(requestNumber)
	p, err := node.Request(rpc.Request{
		Route: node.parseRoute(destination, router.Send), Body: []byte(id), Timeout: timeout, CorrelationID: &id,
		DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "/reply/a"},
		Done: func(response rpc.Response) {
			response.FrameTail = append([]byte(nil), response.FrameTail...)
			a.mu.Lock()
			a.responses[requestNumber] = append(a.responses[requestNumber], response)
			isFirstResponse := len(a.responses[requestNumber]) == 1
			a.mu.Unlock()
			if isFirstResponse {
				a.pendingRequests.Done()
			}
		},
	})
	if err != nil {
		a.t.Error(err)
	}
	return p
}

// checkResponses waits until every request has a response. It asserts that each request has exactly one, and that no
// request is still open.
func (a *responseRecorder) checkResponses(node *testNode, wantCount int) {
	a.t.Helper()
	done := make(chan struct{})
	go func() { defer close(done); a.pendingRequests.Wait() }()
	select {
	case <-done:
	case <-time.After(poll.Timeout):
		a.t.Fatal("some requests got no response")
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.responses) != wantCount {
		a.t.Errorf("got responses to %d requests, want %d", len(a.responses), wantCount)
	}
	for number, list := range a.responses {
		frameText := string(list[0].FrameTail)
		if len(list) != 1 || !strings.Contains(frameText, fmt.Sprintf("correlation-id:%d\n", number)) {
			a.t.Errorf("request %d: got %d responses, the first %q, want one with its correlation-id", number, len(list), frameText)
		}
	}
	if n := node.PendingRequestCount(); n != 0 {
		a.t.Errorf("requests left open: got %d, want none", n)
	}
}

// countOutcomes counts the responses by outcome.
func (a *responseRecorder) countOutcomes() map[rpc.Outcome]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := map[rpc.Outcome]int{}
	for _, list := range a.responses {
		for _, response := range list {
			n[response.Outcome]++
		}
	}
	return n
}

// startResponder subscribes a native handler to subject and waits until the server has registered it.
func (node *testNode) startResponder(subject string, handler func(m *nats.Msg)) {
	node.t.Helper()
	if _, err := node.nc.Subscribe(subject, handler); err != nil {
		node.t.Fatal(err)
	}
	if err := node.nc.Flush(); err != nil {
		node.t.Fatal(err)
	}
}

// TestRepliesRaceTheDeadline checks that each request gets exactly one response when its reply arrives close to the
// deadline, or arrives twice. A third of the requests have a long timeout and another third never get a reply. The test
// therefore sees both replies and timeouts, whatever the machine's speed.
func TestRepliesRaceTheDeadline(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	var totalReplyCount atomic.Int64
	var replyTimers sync.WaitGroup
	node.startResponder("stomp.query.never", func(*nats.Msg) {})
	node.startResponder("stomp.query.race", func(m *nats.Msg) {
		replyCount := 1 + rand.N(2)
		totalReplyCount.Add(int64(replyCount))
		replyTimers.Add(replyCount) // Add first, because the first reply lets the test call Wait.
		for range replyCount {
			time.AfterFunc(rand.N(6*time.Millisecond), func() {
				defer replyTimers.Done()
				if err := m.Respond(m.Data); err != nil {
					t.Error(err)
				}
			})
		}
	})
	recorder := newResponseRecorder(t)
	const requestCount = 3000
	for i := range requestCount {
		switch i % 3 {
		case 0:
			recorder.sendRequest(node, i, "/query/race", 3*time.Millisecond)
		case 1:
			recorder.sendRequest(node, i, "/query/race", time.Minute)
		case 2:
			recorder.sendRequest(node, i, "/query/never", 3*time.Millisecond)
		}
	}
	recorder.checkResponses(node, requestCount)
	outcomes := recorder.countOutcomes()
	if outcomes[rpc.Replied]+outcomes[rpc.TimedOut] != requestCount || outcomes[rpc.Replied] < requestCount/3 || outcomes[rpc.TimedOut] < requestCount/3 {
		t.Errorf("got %v, want replies and timeouts, %d in all", outcomes, requestCount)
	}
	replyTimers.Wait()
	if err := node.nc.Flush(); err != nil {
		t.Fatal(err)
	}
	poll.Equal(t, "late replies", func() (got, want any) {
		return node.LateReplyCount(), uint64(totalReplyCount.Load()) - uint64(outcomes[rpc.Replied])
	})
}

func TestDeadlinesInAnyOrder(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := newTestNode(t)
		node.startResponder("stomp.query.silent", func(*nats.Msg) {})
		recorder := newResponseRecorder(t)
		recorder.sendRequest(node, 0, "/query/silent", time.Minute).Cancel()
		recorder.pendingRequests.Done()
		start := time.Now()
		for i, ms := range []int{400, 100, 300, 50, 200} {
			recorder.sendRequest(node, i+1, "/query/silent", time.Duration(ms)*time.Millisecond)
		}
		recorder.checkResponses(node, 5)
		if elapsed := time.Since(start); elapsed != 400*time.Millisecond {
			t.Errorf("the last timed out after %v, want 400ms", elapsed)
		}
	})
}

// TestCancelledRequestsAreSilent checks what happens when requests are canceled while their replies are arriving. Each
// reply must be either delivered or counted as late, but never both.
func TestCancelledRequestsAreSilent(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	// The error from Respond is ignored, because a lost reply fails the test later.
	node.startResponder("stomp.query.echo", func(m *nats.Msg) { _ = m.Respond(m.Data) })
	var completedCount atomic.Int64
	const requests = 2000
	for i := range requests {
		id := fmt.Sprint(i)
		p, err := node.Request(rpc.Request{
			Route: node.parseRoute("/query/echo", router.Send), Timeout: time.Minute, CorrelationID: &id,
			DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "/reply/a"},
			Done:            func(rpc.Response) { completedCount.Add(1) },
		})
		if err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 {
			p.Cancel()
		}
	}
	poll.Equal(t, "open requests", func() (got, want any) { return node.PendingRequestCount(), 0 })
	poll.Equal(t, "replies", func() (got, want any) { return uint64(completedCount.Load()) + node.LateReplyCount(), uint64(requests) })
	if n := completedCount.Load(); n < requests/2 {
		t.Errorf("completed: got %d, want at least the %d that were not cancelled", n, requests/2)
	}
}

// TestInboxIsNotGuessed checks that replies to guessed reply subjects do not complete a request.
func TestInboxIsNotGuessed(t *testing.T) {
	t.Parallel()
	const guessCount = 1_000
	node := newTestNode(t)
	replySubjects := make(chan string, 1)
	var lastRequest atomic.Pointer[nats.Msg]
	node.startResponder("stomp.query.guess", func(m *nats.Msg) {
		lastRequest.Store(m)
		replySubjects <- m.Reply
	})
	recorder := newResponseRecorder(t)
	recorder.sendRequest(node, 0, "/query/guess", time.Minute)
	reply := <-replySubjects
	token, ok := strings.CutPrefix(reply, node.InboxPrefix())
	if !ok || strings.Contains(token, ".") {
		t.Fatalf("got the reply subject %q, want one token below %q", reply, node.InboxPrefix())
	}
	for i := range guessCount {
		// Every responder knows the inbox prefix. Only the token is secret.
		if err := node.nc.Publish(fmt.Sprintf("%s%022d~60000", node.InboxPrefix(), i), []byte("forged")); err != nil {
			t.Fatal(err)
		}
	}
	poll.Equal(t, "guesses counted", func() (got, want any) { return node.LateReplyCount(), uint64(guessCount) })
	if err := lastRequest.Load().Respond([]byte("true")); err != nil {
		t.Fatal(err)
	}
	recorder.checkResponses(node, 1)
	if text := string(recorder.responses[0][0].FrameTail); !strings.Contains(text, "\n\ntrue\x00") {
		t.Errorf("got the response %q, want the real reply", text)
	}
}

func TestRequestTooLarge(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	_, err := node.Request(rpc.Request{
		Route: node.parseRoute("/query/x", router.Send), Body: make([]byte, 3<<20), Timeout: time.Minute,
		Done: func(rpc.Response) { t.Error("Done was called") },
	})
	if !errors.Is(err, broker.ErrTooLarge) {
		t.Errorf("got %v, want %v", err, broker.ErrTooLarge)
	}
	if n := node.PendingRequestCount(); n != 0 {
		t.Errorf("requests left open: got %d, want none", n)
	}
}

// TestRequestWithoutNATS checks that a request fails with "no responder", without waiting for its timeout, when the
// connection to NATS is closed.
func TestRequestWithoutNATS(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	recorder := newResponseRecorder(t)
	node.broker.DataConn.Close()
	recorder.sendRequest(node, 1, "/command/x", time.Minute)
	recorder.checkResponses(node, 1)
	if text := string(recorder.responses[1][0].FrameTail); !strings.Contains(text, "x-error:no responder\nx-executed:false\n") {
		t.Errorf("got the response %q, want no responder", text)
	}
}
