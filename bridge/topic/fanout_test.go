package topic

import (
	"bytes"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

type countingReceiver struct{ deliveryCount, overflowCount int }

func (r *countingReceiver) DeliverTopic([]byte, bool, string) bool { r.deliveryCount++; return true }
func (r *countingReceiver) NotifyGap(int, GapCause)                { r.overflowCount++ }

var order = &nats.Msg{Subject: "a", Header: nats.Header{"kind": {"order"}, "amount": {"250"}}}

func optionsFor(t *testing.T, selectorText string, account *share.Account) message.DeliveryOptions {
	t.Helper()
	parsed, err := selector.Parse(selectorText)
	if err != nil {
		t.Fatal(err)
	}
	return message.DeliveryOptions{Version: frame.V12, Destination: "/topic/a", Selector: parsed, Account: account}
}

func addReceiver(t *testing.T, s *fanout, selectorText string, account *share.Account) (*countingReceiver, fanoutMember) {
	t.Helper()
	r := new(countingReceiver)
	return r, s.add(optionsFor(t, selectorText, account), r)
}

// TestBacklog checks which receivers get a message that arrives while one user's queue is blocked.
func TestBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scheduler := share.NewScheduler(2*message.MemorySize(order), slog.New(slog.DiscardHandler))
		defer scheduler.Stop()
		s, eve, release := newFanout(nil), scheduler.Open("eve"), make(chan struct{})
		eve.Enqueue(1, func() { <-release })
		otherUser, _ := addReceiver(t, s, "amount > 1", scheduler.Open("ann"))
		withoutSelector, _ := addReceiver(t, s, "", eve)
		delayed, _ := addReceiver(t, s, "amount > 1", eve)
		removed, member := addReceiver(t, s, "amount > 2", eve)
		s.dispatch(order)
		s.remove(member)
		s.dispatch(order) // The queue is full.
		addedLater, _ := addReceiver(t, s, "amount > 3", eve)
		close(release)
		synctest.Wait()
		got := [...]countingReceiver{*otherUser, *withoutSelector, *delayed, *removed, *addedLater}
		if want := [...]countingReceiver{{2, 0}, {2, 0}, {1, 1}, {0, 0}, {0, 0}}; got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// TestKeyPatternIsChargedToItsUser checks that a routing key pattern waits in its user's queue, like a selector.
func TestKeyPatternIsChargedToItsUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scheduler := share.NewScheduler(1<<20, slog.New(slog.DiscardHandler))
		defer scheduler.Stop()
		s, eve, release := newFanout(new(router.Router)), scheduler.Open("eve"), make(chan struct{})
		eve.Enqueue(1, func() { <-release })
		var receivers [2]countingReceiver
		for i, pattern := range []string{"#.error", "#.info"} {
			route := router.Route{Pattern: router.Events, Channel: "stomp.exchange.logs.>", Filter: pattern, Wildcard: true}
			s.add(message.DeliveryOptions{Version: frame.V12, Account: eve}.ForRoute(route), &receivers[i])
		}
		s.dispatch(&nats.Msg{Subject: "stomp.exchange.logs.app.error"})
		if receivers[0].deliveryCount != 0 {
			t.Error("the pattern was matched on the shared goroutine")
		}
		close(release)
		synctest.Wait()
		if want := [2]countingReceiver{{1, 0}, {0, 0}}; receivers != want {
			t.Errorf("got %v, want %v", receivers, want)
		}
	})
}

func TestDispatchDoesNotAllocate(t *testing.T) {
	if tier.Race {
		t.Skip("sync.Pool drops items at random under the race detector")
	}
	// The clock of synctest does not advance, so the account never uses up its share.
	synctest.Test(t, func(t *testing.T) {
		s, account := newFanout(nil), share.NewScheduler(1, nil).Open("ann")
		for _, text := range []string{"", "kind IN ('order', 'offer') AND amount > 100", "kind LIKE '%x'"} {
			addReceiver(t, s, text, account)
		}
		if got := testing.AllocsPerRun(100, func() { s.dispatch(order) }); got != 0 {
			t.Errorf("got %v allocations, want none", got)
		}
	})
}

// TestChurnDoesNotCopyTheReceivers adds and removes many receivers of each kind. Copying a list for each of them would
// allocate tens of kilobytes per receiver.
func TestChurnDoesNotCopyTheReceivers(t *testing.T) {
	const count = 2_000
	scheduler := share.NewScheduler(1, nil)
	for name, describe := range map[string]func(i int) (selectorText, user string){
		"no selector":     func(int) (string, string) { return "", "ann" },
		"one selector":    func(int) (string, string) { return "amount > 0", "ann" },
		"a selector each": func(i int) (string, string) { return fmt.Sprint("amount > -", i), "ann" },
		"a user each":     func(i int) (string, string) { return "amount > 0", fmt.Sprint(i) },
	} {
		s, members, options := newFanout(nil), make([]fanoutMember, count), make([]message.DeliveryOptions, count)
		for i := range options {
			selectorText, user := describe(i)
			options[i] = optionsFor(t, selectorText, scheduler.Open(user))
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range members {
			members[i] = s.add(options[i], new(countingReceiver))
		}
		for i, m := range members {
			if isEmpty := s.remove(m); isEmpty != (i == count-1) {
				t.Fatalf("%s: Remove number %d returned %v", name, i, isEmpty)
			}
		}
		runtime.ReadMemStats(&after)
		if got := (after.TotalAlloc - before.TotalAlloc) / count; got > 4<<10 {
			t.Errorf("%s: allocated %d bytes per receiver", name, got)
		}
	}
}

// TestChurnDoesNotDisturbOtherReceivers dispatches while the lists grow and are compacted.
func TestChurnDoesNotDisturbOtherReceivers(t *testing.T) {
	const messageCount = 2_000
	s := newFanout(nil)
	var dispatcher sync.WaitGroup
	var staying []*countingReceiver
	var leaving []fanoutMember
	selectorTexts := []string{"", "amount > 1", "amount > 2"}
	for i := range 30 {
		_, m := addReceiver(t, s, selectorTexts[i%3], nil)
		r, _ := addReceiver(t, s, selectorTexts[i%3], nil)
		staying, leaving = append(staying, r), append(leaving, m)
	}
	dispatcher.Go(func() {
		for range messageCount {
			s.dispatch(order)
		}
	})
	var lastRemoved *countingReceiver
	for i := range messageCount {
		var m fanoutMember
		lastRemoved, m = addReceiver(t, s, selectorTexts[i%3], nil)
		leaving = append(leaving, m)
		if i%100 == 99 {
			for _, m := range leaving {
				s.remove(m)
				s.remove(m) // The second call has no effect.
			}
			leaving = nil
		}
	}
	dispatcher.Wait()
	lastRemoved.deliveryCount = 0
	s.dispatch(order)
	if lastRemoved.deliveryCount > 0 {
		t.Error("a removed receiver got a message")
	}
	for i, r := range staying {
		if r.deliveryCount != messageCount+1 {
			t.Errorf("receiver %d: got %d messages, want %d", i, r.deliveryCount, messageCount+1)
		}
	}
}

// retainingReceiver keeps its messages, and copies those that are not shared.
type retainingReceiver struct {
	frameTails  [][]byte
	sharedCount int
}

func (r *retainingReceiver) DeliverTopic(frameTail []byte, isBufferShared bool, _ string) bool {
	if isBufferShared {
		r.sharedCount++
	} else {
		frameTail = bytes.Clone(frameTail)
	}
	r.frameTails = append(r.frameTails, frameTail)
	return true
}

// TestLargeMessageIsSharedFromSecondReceiver checks that a shared buffer is not the one that the next message reuses.
func TestLargeMessageIsSharedFromSecondReceiver(t *testing.T) {
	t.Parallel()
	s, receivers := newFanout(nil), make([]retainingReceiver, 3)
	for i := range receivers {
		s.add(message.DeliveryOptions{Version: frame.V12, Destination: "/topic/a"}, &receivers[i])
	}
	bodies := [][]byte{bytes.Repeat([]byte("a"), message.MinSharedBodySize), bytes.Repeat([]byte("b"), message.MinSharedBodySize)}
	for _, body := range bodies {
		s.dispatch(&nats.Msg{Subject: "a", Data: body})
	}
	for i, r := range receivers {
		if want := min(i, 1) * len(bodies); r.sharedCount != want {
			t.Errorf("receiver %d: got %d shared messages, want %d", i, r.sharedCount, want)
		}
		if !slices.EqualFunc(r.frameTails, bodies, bytes.Contains) {
			t.Errorf("receiver %d has the wrong bodies", i)
		}
	}
}
