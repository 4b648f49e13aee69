package storedtopic_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestReplayEnds checks that a replay stops at the requested end, even if more messages are stored meanwhile.
func TestReplayEnds(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	endAtSnapshot := stream.StopCondition{AfterExistingMessages: true, Destination: "shown"}
	startAtFirstMessage := stream.StartPosition{Kind: stream.StartFirst}
	for i, tt := range []struct {
		channel string
		start   stream.StartPosition
		end     stream.StopCondition
		want    []string
	}{
		{"a", startAtFirstMessage, endAtSnapshot, bridgetest.NumberedBodies(0, 100)},
		{"a", startAtFirstMessage, stream.StopCondition{MaxMessages: 7, Destination: "shown"}, bridgetest.NumberedBodies(0, 7)},
		{"b", startAtFirstMessage, stream.StopCondition{AfterExistingMessages: true, MaxMessages: 7, Destination: "shown"}, []string{"b"}},
		{"c", startAtFirstMessage, endAtSnapshot, nil},
		{"a", stream.StartPosition{}, endAtSnapshot, nil},
		{"*", stream.StartPosition{Kind: stream.StartLastPerChannel}, endAtSnapshot, []string{"99", "b"}},
		{"*", stream.StartPosition{}, stream.StopCondition{MaxMessages: 1, Destination: "shown"}, []string{"later"}},
	} {
		topic := fmt.Sprintf("/topic-store/end%d/", i)
		node.MustSend(topic+"a", bridgetest.NumberedBodies(0, 100)...)
		node.MustSend(topic+"b", "b")
		reader := bridgetest.NewReader(0)
		sub := node.ReplayUntil(topic+tt.channel, tt.start, tt.end, reader)
		node.MustSend(topic+"a", "later", "later") // The replay must end before these messages.
		reader.AddCredit(1_000)
		sub.Wake()
		reader.ExpectBodies(t, tt.want...)
		reader.ExpectEndOfReplay(t, sub)
	}
}

// TestReplayEndsIfLastMessageWasRemoved checks that a replay ends although its last message was removed before
// delivery.
func TestReplayEndsIfLastMessageWasRemoved(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		node.MustSend("/topic-store/gone", bridgetest.NumberedBodies(0, 5)...)
		reader := bridgetest.NewReader(2)
		sub := node.ReplayUntil("/topic-store/gone", stream.StartPosition{Kind: stream.StartFirst}, stream.StopCondition{AfterExistingMessages: true, Destination: "shown"}, reader)
		reader.ExpectBodies(t, "0", "1")
		st, err := node.JS.Stream(t.Context(), "STORE")
		if err != nil {
			t.Fatal(err)
		}
		if err := st.Purge(t.Context()); err != nil {
			t.Fatal(err)
		}
		reader.AddCredit(10)
		sub.Wake()
		reader.ExpectEndOfReplay(t, sub)
	})
}

// TestBrowseRange checks browsing with a start sequence and a limit.
func TestBrowseRange(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/part", bridgetest.NumberedBodies(1, 201)...)
	for _, tt := range []struct {
		firstSequence                          uint64
		limit                                  int
		wantFirstBodyNumber, wantEndBodyNumber int // message bodies are numbers; the end is exclusive
	}{
		{0, 100, 1, 101}, {150, 0, 150, 201}, {64, 65, 64, 129}, {200, 10, 200, 201}, {201, 10, 0, 0},
	} {
		browser := bridgetest.NewBrowser(1 << 20)
		reader, err := node.Queues.Browse(queue.BrowseRequest{
			Route: node.Route("/queue/part", router.Subscribe),
			Start: stream.StartPosition{Kind: stream.StartSequence, Sequence: tt.firstSequence}, Limit: tt.limit,
			DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "d"}, Receiver: browser,
		})
		if err != nil {
			t.Fatal(err)
		}
		for i := tt.wantFirstBodyNumber; i < tt.wantEndBodyNumber; i++ {
			if frameTail := browser.NextFrame(t); !strings.HasSuffix(frameTail, fmt.Sprintf("\n\n%d\x00\n", i)) {
				t.Errorf("from %d: got %q, want %d", tt.firstSequence, frameTail, i)
			}
		}
		if frameTail := browser.NextFrame(t); !strings.Contains(frameTail, "\nbrowser:end\n") {
			t.Errorf("from %d at most %d: got %q, want the end", tt.firstSequence, tt.limit, frameTail)
		}
		reader.Stop(nil)
	}
}
