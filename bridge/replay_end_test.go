package bridge_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/tier"
)

// expectEndOfReplay checks that the next MESSAGE has the header browser:end and that the subscription stops.
func (r *fakeReader) expectEndOfReplay(t *testing.T, s *stream.OrderedReader) {
	t.Helper()
	want := regexp.MustCompile("^destination:shown\ntimestamp:[0-9]+\nbrowser:end\n")
	if headerText, body := r.nextMessage(t); !want.MatchString(headerText) || body != "" {
		t.Errorf("the end: got %q, %q", headerText, body)
	}
	<-s.Halted()
	r.expectNoMore(t)
}

// TestReplayEnds checks that a replay stops at the requested end, even if more messages are stored meanwhile.
func TestReplayEnds(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	endAtSnapshot := stream.StopCondition{AfterExistingMessages: true, Destination: "shown"}
	startAtFirstMessage := stream.StartPosition{Kind: stream.StartFirst}
	for i, tt := range []struct {
		channel string
		start   stream.StartPosition
		end     stream.StopCondition
		want    []string
	}{
		{"a", startAtFirstMessage, endAtSnapshot, numberedBodies(0, 100)},
		{"a", startAtFirstMessage, stream.StopCondition{MaxMessages: 7, Destination: "shown"}, numberedBodies(0, 7)},
		{"b", startAtFirstMessage, stream.StopCondition{AfterExistingMessages: true, MaxMessages: 7, Destination: "shown"}, []string{"b"}},
		{"c", startAtFirstMessage, endAtSnapshot, nil},
		{"a", stream.StartPosition{}, endAtSnapshot, nil},
		{"*", stream.StartPosition{Kind: stream.StartLastPerChannel}, endAtSnapshot, []string{"99", "b"}},
		{"*", stream.StartPosition{}, stream.StopCondition{MaxMessages: 1, Destination: "shown"}, []string{"later"}},
	} {
		topic := fmt.Sprintf("/topic-store/end%d/", i)
		node.mustSend(topic+"a", numberedBodies(0, 100)...)
		node.mustSend(topic+"b", "b")
		reader := newFakeReader(0)
		sub := node.replayUntil(topic+tt.channel, tt.start, tt.end, reader)
		node.mustSend(topic+"a", "later", "later") // The replay must end before these messages.
		reader.addCredit(1_000)
		sub.Wake()
		reader.expectBodies(t, tt.want...)
		reader.expectEndOfReplay(t, sub)
	}
}

// TestReplayEndsIfLastMessageWasRemoved checks that a replay ends although its last message was removed before
// delivery.
func TestReplayEndsIfLastMessageWasRemoved(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newTestNode(t, nil)
	node.mustSend("/topic-store/gone", numberedBodies(0, 5)...)
	reader := newFakeReader(2)
	sub := node.replayUntil("/topic-store/gone", stream.StartPosition{Kind: stream.StartFirst}, stream.StopCondition{AfterExistingMessages: true, Destination: "shown"}, reader)
	reader.expectBodies(t, "0", "1")
	st, err := node.js.Stream(t.Context(), "STORE")
	if err != nil {
		t.Fatal(err)
	}
	if err := st.Purge(t.Context()); err != nil {
		t.Fatal(err)
	}
	reader.addCredit(10)
	sub.Wake()
	reader.expectEndOfReplay(t, sub)
}

// TestBrowseRange checks browsing with a start sequence and a limit.
func TestBrowseRange(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	node.mustSend("/queue/part", numberedBodies(1, 201)...)
	for _, tt := range []struct {
		firstSequence                          uint64
		limit                                  int
		wantFirstBodyNumber, wantEndBodyNumber int // message bodies are numbers; the end is exclusive
	}{
		{0, 100, 1, 101}, {150, 0, 150, 201}, {64, 65, 64, 129}, {200, 10, 200, 201}, {201, 10, 0, 0},
	} {
		browser := newFakeBrowser(1 << 20)
		reader, err := node.Queues.Browse(queue.BrowseRequest{
			Route: node.route("/queue/part", router.Subscribe),
			Start: stream.StartPosition{Kind: stream.StartSequence, Sequence: tt.firstSequence}, Limit: tt.limit,
			DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "d"}, Receiver: browser,
		})
		if err != nil {
			t.Fatal(err)
		}
		for i := tt.wantFirstBodyNumber; i < tt.wantEndBodyNumber; i++ {
			if frameTail := browser.nextFrame(t); !strings.HasSuffix(frameTail, fmt.Sprintf("\n\n%d\x00\n", i)) {
				t.Errorf("from %d: got %q, want %d", tt.firstSequence, frameTail, i)
			}
		}
		if frameTail := browser.nextFrame(t); !strings.Contains(frameTail, "\nbrowser:end\n") {
			t.Errorf("from %d at most %d: got %q, want the end", tt.firstSequence, tt.limit, frameTail)
		}
		reader.Stop(nil)
	}
}
