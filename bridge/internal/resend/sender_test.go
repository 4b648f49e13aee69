package resend

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/natstest"
)

// fakeItem is a Resendable that records its transmissions and its completion.
type fakeItem struct {
	RetryState
	name               string
	numFailingAttempts int   // number of tries that fail before a try succeeds
	err                error // temporary error that each failed attempt returns; nil simulates a missing response
	eventLog           *[]string
	completionErr      error
}

// Transmit implements Resendable.
func (item *fakeItem) Transmit(attempt int, _ uint64) {
	*item.eventLog = append(*item.eventLog, item.name)
	switch {
	case attempt > item.numFailingAttempts:
		item.ReportResult(attempt, nil, false)
	case item.err != nil:
		item.ReportResult(attempt, item.err, true)
	}
}

// Complete implements Resendable.
func (item *fakeItem) Complete(err error) {
	item.completionErr = err
	*item.eventLog = append(*item.eventLog, item.name+" done")
}

// newTestSender returns a Sender whose Scheduler is not running, so the test must call processQueue itself.
func newTestSender(t *testing.T, idempotent bool) *Sender {
	t.Helper()
	nc, _ := natstest.Connect(t, "", nats.InProcessServer(natstest.Start(t, &server.Options{DontListen: true})))
	conn, err := broker.NewConn(nc, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return &Sender{Scheduler: NewScheduler(context.Background()), Conn: conn, Idempotent: idempotent}
}

// TestResendOrder checks the order of transmissions and completions when tries are lost or rejected. Each step either
// sends the named item or advances the clock.
func TestResendOrder(t *testing.T) {
	t.Parallel()
	errRejected := errors.New("not now")
	const advanceClockStep = ""
	for _, tt := range []struct {
		name        string
		idempotent  bool
		itemsByName map[string]fakeItem
		steps       []string
		want        string
	}{
		{
			"no failures", true, nil,
			[]string{"a", "b", advanceClockStep, "c"},
			"a, a done, b, b done, c, c done",
		},
		{
			"only the first item is lost", true,
			map[string]fakeItem{"a": {numFailingAttempts: 1}},
			[]string{"a", "b", "c", advanceClockStep, "d"},
			"a, b, b done, c, c done, a, a done, d, d done",
		},
		{
			"all items are lost", true,
			map[string]fakeItem{"a": {numFailingAttempts: 1}, "b": {numFailingAttempts: 1}, "c": {numFailingAttempts: 1}},
			[]string{"a", "b", "c", advanceClockStep, "d"},
			"a, b, c, a, a done, b, b done, c, c done, d, d done",
		},
		{
			"new items wait behind the retried item", true,
			map[string]fakeItem{"a": {numFailingAttempts: 2}, "b": {numFailingAttempts: 1}},
			[]string{"a", "b", advanceClockStep, "c", advanceClockStep},
			"a, b, a, a, a done, b, b done, c, c done",
		},
		{
			"temporarily rejected", true,
			map[string]fakeItem{"a": {numFailingAttempts: 2, err: errRejected}},
			[]string{"a", "b", advanceClockStep, "c", advanceClockStep},
			"a, a, a, a done, b, b done, c, c done",
		},
		{
			"an item that is not idempotent is neither resent nor overtaken", false,
			map[string]fakeItem{"a": {numFailingAttempts: 9}, "b": {numFailingAttempts: 1, err: errRejected}},
			[]string{"a", "b", "c", advanceClockStep},
			"a, b",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sender := newTestSender(t, tt.idempotent)
			var events []string
			var elapsed time.Duration // simulated time that the test adds to the real clock
			for _, step := range tt.steps {
				if step == advanceClockStep {
					elapsed += MaxBackoff + time.Millisecond
					sender.processQueue(time.Now().Add(elapsed))
					continue
				}
				item := tt.itemsByName[step]
				sender.Send(&fakeItem{name: step, numFailingAttempts: item.numFailingAttempts, err: item.err, eventLog: &events})
			}
			if got := strings.Join(events, ", "); got != tt.want {
				t.Errorf("got  %s\nwant %s", got, tt.want)
			}
		})
	}
}

// TestUnconfirmedSendTimesOutAtDeadline checks that a send that keeps failing ends at its deadline. The result must
// include the timeout and the last error, and the next queued send must then go out.
func TestUnconfirmedSendTimesOutAtDeadline(t *testing.T) {
	t.Parallel()
	sender := newTestSender(t, true)
	var events []string
	errRejected := errors.New("not now")
	expiringItem := &fakeItem{RetryState: RetryState{Deadline: time.Now().Add(time.Second)}, name: "expiring", numFailingAttempts: 9, err: errRejected, eventLog: &events}
	sender.Send(expiringItem)
	sender.Send(&fakeItem{name: "next", eventLog: &events})
	sender.processQueue(time.Now().Add(2 * time.Second))
	if !errors.Is(expiringItem.completionErr, broker.ErrTimeout) || !errors.Is(expiringItem.completionErr, errRejected) {
		t.Errorf("got %v, want %v and %v", expiringItem.completionErr, broker.ErrTimeout, errRejected)
	}
	if want := []string{"expiring", "expiring done", "next", "next done"}; !slices.Equal(events, want) {
		t.Errorf("got %v, want %v", events, want)
	}
	if sender.Len() != 0 {
		t.Errorf("%d items are still queued", sender.Len())
	}
}

// TestStallIsReportedOncePerInterval checks that a slow response causes no busy loop, although each report of the stall
// wakes the Scheduler.
func TestStallIsReportedOncePerInterval(t *testing.T) {
	t.Parallel()
	sender, reportCount := newTestSender(t, false), 0
	sender.OnStall = func() { reportCount++ }
	sender.Send(&fakeItem{numFailingAttempts: 1, eventLog: new([]string)})
	overdueAt := time.Now().Add(MaxBackoff)
	for _, delay := range []time.Duration{0, time.Millisecond, retryCheckInterval} {
		sender.processQueue(overdueAt.Add(delay))
	}
	if reportCount != 2 {
		t.Errorf("got %d reports, want 2", reportCount)
	}
}
