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
	"github.com/natstomp/natstomp/test/natstest"
)

// fakeItem is an Item that records its transmissions and its completion.
type fakeItem struct {
	Entry
	name     string
	failures int   // number of initial tries that fail
	err      error // temporary error for those tries; if nil, they get no response
	events   *[]string
	result   error
}

// Transmit implements Item.
func (item *fakeItem) Transmit(try int, _ uint64) {
	*item.events = append(*item.events, item.name)
	switch {
	case try > item.failures:
		item.ReportResult(try, nil, false)
	case item.err != nil:
		item.ReportResult(try, item.err, true)
	}
}

// Complete implements Item.
func (item *fakeItem) Complete(err error) {
	item.result = err
	*item.events = append(*item.events, item.name+" done")
}

// newTestSender returns a Sender whose Scheduler is not running, so the test must call check itself.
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
	const advanceClock = ""
	for _, tt := range []struct {
		name       string
		idempotent bool
		items      map[string]fakeItem
		steps      []string
		want       string
	}{
		{
			"no failures", true, nil,
			[]string{"a", "b", advanceClock, "c"},
			"a, a done, b, b done, c, c done",
		},
		{
			"only the first item is lost", true,
			map[string]fakeItem{"a": {failures: 1}},
			[]string{"a", "b", "c", advanceClock, "d"},
			"a, b, b done, c, c done, a, a done, d, d done",
		},
		{
			"all items are lost", true,
			map[string]fakeItem{"a": {failures: 1}, "b": {failures: 1}, "c": {failures: 1}},
			[]string{"a", "b", "c", advanceClock, "d"},
			"a, b, c, a, a done, b, b done, c, c done, d, d done",
		},
		{
			"new items wait behind the retried item", true,
			map[string]fakeItem{"a": {failures: 2}, "b": {failures: 1}},
			[]string{"a", "b", advanceClock, "c", advanceClock},
			"a, b, a, a, a done, b, b done, c, c done",
		},
		{
			"temporarily rejected", true,
			map[string]fakeItem{"a": {failures: 2, err: errRejected}},
			[]string{"a", "b", advanceClock, "c", advanceClock},
			"a, a, a, a done, b, b done, c, c done",
		},
		{
			"an item that is not idempotent is neither resent nor overtaken", false,
			map[string]fakeItem{"a": {failures: 9}, "b": {failures: 1, err: errRejected}},
			[]string{"a", "b", "c", advanceClock},
			"a, b",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sender := newTestSender(t, tt.idempotent)
			var events []string
			var elapsed time.Duration // simulated time on top of the real clock, which Send uses
			for _, step := range tt.steps {
				if step == advanceClock {
					elapsed += MaxBackoff + time.Millisecond
					sender.check(time.Now().Add(elapsed))
					continue
				}
				item := tt.items[step]
				sender.Send(&fakeItem{name: step, failures: item.failures, err: item.err, events: &events})
			}
			if got := strings.Join(events, ", "); got != tt.want {
				t.Errorf("got  %s\nwant %s", got, tt.want)
			}
		})
	}
}

// TestDeadlineFailsItem checks that an item fails at its deadline with a timeout and its last error, and that the next
// item is then sent.
func TestDeadlineFailsItem(t *testing.T) {
	t.Parallel()
	sender := newTestSender(t, true)
	var events []string
	errRejected := errors.New("not now")
	expiring := &fakeItem{Entry: Entry{Deadline: time.Now().Add(time.Second)}, name: "expiring", failures: 9, err: errRejected, events: &events}
	sender.Send(expiring)
	sender.Send(&fakeItem{name: "next", events: &events})
	sender.check(time.Now().Add(2 * time.Second))
	if !errors.Is(expiring.result, broker.ErrTimeout) || !errors.Is(expiring.result, errRejected) {
		t.Errorf("got %v, want %v and %v", expiring.result, broker.ErrTimeout, errRejected)
	}
	if want := []string{"expiring", "expiring done", "next", "next done"}; !slices.Equal(events, want) {
		t.Errorf("got %v, want %v", events, want)
	}
	if sender.Len() != 0 {
		t.Errorf("%d items are still queued", sender.Len())
	}
}
