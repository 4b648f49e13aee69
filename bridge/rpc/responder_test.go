package rpc_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// fakeResponder replies "answer" to every request, or rejects it if rejectReason is set.
type fakeResponder struct {
	node *testNode

	mu            sync.Mutex
	rejectReason  string
	requests      []string // the frames, starting at the destination header
	acceptedCount int
}

func (r *fakeResponder) DeliverRequest(req *rpc.IncomingRequest) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rejectReason != "" {
		return r.rejectReason
	}
	r.acceptedCount++
	r.requests = append(r.requests, string(req.AppendFrameTail(nil, "/reply/token")))
	if req.ReplySubject != "" {
		m := rpc.NewMessage(req.ReplySubject, nil, []byte("answer"))
		if err := r.node.broker.DataConn.PublishMsg(&m); err != nil {
			r.node.t.Error(err)
		}
	}
	return ""
}

func (r *fakeResponder) startRejecting(reason string) {
	r.mu.Lock()
	r.rejectReason = reason
	r.mu.Unlock()
}

func (r *fakeResponder) lastRequest(t *testing.T) string {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.requests) == 0 {
		t.Fatal("no request arrived")
	}
	return r.requests[len(r.requests)-1]
}

// startFakeResponder starts a responder and waits until the server has registered it.
func (node *testNode) startFakeResponder(destination string) (*fakeResponder, *rpc.ResponderSubscription) {
	node.t.Helper()
	r := &fakeResponder{node: node}
	ready := make(chan error, 1)
	s := node.Serve(node.parseRoute(destination, router.Subscribe), message.DeliveryOptions{Version: frame.V12, Destination: destination}, r,
		func(err error) { ready <- err })
	if err := <-ready; err != nil {
		node.t.Fatal(err)
	}
	return r, s
}

// TestDeadlineCrossesNodes checks that a responder on another node gets the requester's timeout as x-deadline.
func TestDeadlineCrossesNodes(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	otherNode := node.addNode()
	r, s := otherNode.startFakeResponder("/query/far")
	defer s.Close()
	for i, tt := range []struct{ timeout, want time.Duration }{
		{poll.Timeout, poll.Timeout},
		{30 * time.Second, 30 * time.Second},
		{time.Hour, 30 * time.Second}, // The responder's node caps the deadline at its own timeout.
	} {
		recorder := newResponseRecorder(t)
		startedAt := time.Now()
		recorder.sendRequest(node, i, "/query/far", tt.timeout)
		recorder.checkResponses(node, 1)
		finishedAt := time.Now()
		_, text, _ := strings.Cut(r.lastRequest(t), "x-deadline:")
		ms, err := strconv.ParseInt(text[:strings.IndexByte(text, '\n')], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		got := time.UnixMilli(ms)
		if got.Before(startedAt.Add(tt.want-time.Millisecond)) || got.After(finishedAt.Add(tt.want)) {
			t.Errorf("timeout %v: x-deadline is %v from now, want %v", tt.timeout, got.Sub(startedAt), tt.want)
		}
		if text := string(recorder.responses[i][0].FrameTail); !strings.HasSuffix(text, "\n\nanswer\x00\n") {
			t.Errorf("got the response %q", text)
		}
	}
}

func TestRespondersShareAcrossNodes(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	otherNode := node.addNode()
	recorder := newResponseRecorder(t)
	localResponder, s1 := node.startFakeResponder("/query/shared")
	defer s1.Close()
	remoteResponder, s2 := otherNode.startFakeResponder("/query/shared")
	defer s2.Close()
	const requests = 200
	for i := range requests {
		recorder.sendRequest(node, i, "/query/shared", time.Minute)
	}
	recorder.checkResponses(node, requests)
	localResponder.mu.Lock()
	defer localResponder.mu.Unlock()
	remoteResponder.mu.Lock()
	defer remoteResponder.mu.Unlock()
	if localResponder.acceptedCount+remoteResponder.acceptedCount != requests || localResponder.acceptedCount == 0 || remoteResponder.acceptedCount == 0 {
		t.Errorf("got %d and %d requests, want %d in all and some on each node", localResponder.acceptedCount, remoteResponder.acceptedCount, requests)
	}
}

// TestServiceClosesUnderLoad checks that every request gets exactly one response, and none times out, when a responder
// closes while requests are arriving.
func TestServiceClosesUnderLoad(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	r, s := node.startFakeResponder("/command/leaving")
	recorder := newResponseRecorder(t)
	const requests = 3000
	for i := range requests {
		if i == requests/3 {
			r.startRejecting(rpc.ResponderLeft)
			s.Close()
		}
		recorder.sendRequest(node, i, "/command/leaving", time.Minute)
	}
	recorder.checkResponses(node, requests)
	countByOutcome := recorder.countOutcomes()
	r.mu.Lock()
	defer r.mu.Unlock()
	if countByOutcome[rpc.Replied] != r.acceptedCount || countByOutcome[rpc.Replied]+countByOutcome[rpc.ServiceError]+countByOutcome[rpc.NoResponder] != requests || countByOutcome[rpc.NoResponder] == 0 {
		t.Errorf("got %v with %d accepted, want a reply to each accepted request and an error to the others", countByOutcome, r.acceptedCount)
	}
}

// TestRejectionIsAServiceError checks that a native requester sees a rejection as a NATS micro service error.
func TestRejectionIsAServiceError(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	r, s := node.startFakeResponder("/query/busy")
	defer s.Close()
	r.startRejecting(rpc.ResponderBusy)
	inbox := node.subscribe(nats.NewInbox())
	if err := node.nc.PublishRequest("stomp.query.busy", inbox.Subject, nil); err != nil {
		t.Fatal(err)
	}
	m, err := inbox.NextMsg(poll.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(m.Header, len(m.Data))
	want := fmt.Sprint(nats.Header{"Nats-Service-Error-Code": {"503"}, "Nats-Service-Error": {"responder overloaded"}}, 0)
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
