package bridge_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

const (
	laggingTopic      = "/topic-store/lag/a"
	otherLaggingTopic = "/topic-store/lag/b"
)

// newNodeOnLaggingReplica simulates a cluster that places all consumers on a lagging replica. A second server acts as
// the stream's leader, and responds to the requests that only a leader may respond to.
//
// The leader has the messages "0" to "3" in laggingTopic, followed by "other" in otherLaggingTopic. The replica has
// only "0" and "1" until catchUp is called.
func newNodeOnLaggingReplica(t *testing.T) (node *bridgetest.Node, catchUp func()) {
	t.Helper()
	srv := bridgetest.StartNATS(t)
	node, leader := bridgetest.NewNodeOnServer(t, srv, nil), bridgetest.NewNode(t, nil)
	leader.MustSend(laggingTopic, "0", "1", "2", "3")
	leader.MustSend(otherLaggingTopic, "other")
	node.MustSend(laggingTopic, "0", "1")
	streamName, err := node.JS.StreamNameBySubject(t.Context(), "stomp.store.>")
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range []*bridgetest.Node{node, leader} { // The simulated replicas cannot be updated later.
		info, err := n.Streams.StreamInfo(t.Context(), streamName)
		if err == nil {
			n.StoredTopics.Hold(&info.Config)
			_, err = n.JS.UpdateStream(t.Context(), info.Config)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, api := range []string{"INFO", "MSG.GET"} {
		subject := "$JS.API.STREAM." + api + "." + streamName
		_, err := node.Conn.Subscribe("leader."+api, func(m *nats.Msg) {
			if response, err := leader.Conn.Request(subject, m.Data, poll.Timeout); err == nil {
				_ = m.Respond(bytes.Replace(response.Data, []byte(`"num_replicas":1`), []byte(`"num_replicas":3`), 1))
			}
		})
		if err = errors.Join(err, node.Conn.Flush(), srv.GlobalAccount().AddMapping(subject, "leader."+api)); err != nil {
			t.Fatal(err)
		}
	}
	return node, func() {
		node.MustSend(laggingTopic, "2", "3")
		node.MustSend(otherLaggingTopic, "other")
	}
}

// TestStartOnLaggingReplica checks that "new" and "last" refer to the messages that the stream has confirmed, for both
// ordinary and durable subscriptions.
func TestStartOnLaggingReplica(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		destination string
		kind        stream.StartKind
		want        string
	}{
		"new":                    {laggingTopic, stream.StartNew, "later"},
		"last":                   {laggingTopic, stream.StartLast, "3"},
		"last with a wildcard":   {"/topic-store/lag/*", stream.StartLast, "other"},
		"last of an empty topic": {"/topic-store/lag/empty", stream.StartLast, "first"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node, catchUp := newNodeOnLaggingReplica(t)
			reader, consumer := bridgetest.NewReader(10), bridgetest.NewConsumer(10)
			node.Replay(tt.destination, stream.StartPosition{Kind: tt.kind}, reader)
			sub := node.SubscribeDurable(tt.destination, storedtopic.DurableID{Name: "d"}, &stream.StartPosition{Kind: tt.kind}, consumer)
			defer sub.Stop(consumer.TakeUnacked)
			defer consumer.Close()
			catchUp()
			node.MustSend(laggingTopic, "later")
			node.MustSend("/topic-store/lag/empty", "first")
			_, got := reader.NextMessage(t)
			if _, gotDurable := consumer.NextMessage(t); got != tt.want || gotDurable != tt.want {
				t.Errorf("the subscription started with %q and the durable one with %q, want %q", got, gotDurable, tt.want)
			}
		})
	}
}

// TestReplayEndOnLaggingReplica checks that a replay includes the confirmed messages that its replica still lacks.
func TestReplayEndOnLaggingReplica(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		destination           string
		start                 stream.StartPosition
		wantBefore, wantAfter []string // before and after the replica catches up
	}{
		"some are missing": {laggingTopic, stream.StartPosition{Kind: stream.StartFirst}, []string{"0", "1"}, []string{"2", "3"}},
		"all are missing":  {otherLaggingTopic, stream.StartPosition{Kind: stream.StartFirst}, nil, []string{"other"}},
		"last":             {laggingTopic, stream.StartPosition{Kind: stream.StartLast}, nil, []string{"3"}},
		"newest":           {laggingTopic, stream.StartPosition{Kind: stream.StartNewest, Count: 2}, nil, []string{"2", "3"}},
		"last per channel": {otherLaggingTopic, stream.StartPosition{Kind: stream.StartLastPerChannel}, nil, []string{"other"}},
		"future time":      {laggingTopic, stream.StartPosition{Kind: stream.StartTime, Time: time.Now().AddDate(100, 0, 0)}, nil, nil},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			node, catchUp := newNodeOnLaggingReplica(t)
			reader := bridgetest.NewReader(10)
			sub := node.ReplayUntil(tt.destination, tt.start, stream.StopCondition{AfterExistingMessages: true, Destination: "shown"}, reader)
			reader.ExpectBodies(t, tt.wantBefore...)
			catchUp()
			reader.ExpectBodies(t, tt.wantAfter...)
			reader.ExpectEndOfReplay(t, sub)
		}))
	}
}

// TestReplayLeavesStalledReplica checks that a replay replaces its consumer if the replica does not catch up.
func TestReplayLeavesStalledReplica(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node, catchUp := newNodeOnLaggingReplica(t)
		deletions := node.SubscribeNative("$JS.EVENT.ADVISORY.CONSUMER.DELETED.>")
		reader, end := bridgetest.NewReader(10), stream.StopCondition{AfterExistingMessages: true, Destination: "shown"}
		sub := node.ReplayUntil(laggingTopic, stream.StartPosition{Kind: stream.StartFirst}, end, reader)
		if _, err := deletions.NextMsg(poll.Timeout); err != nil {
			t.Fatal(err)
		}
		catchUp()
		reader.ExpectBodies(t, "0", "1", "2", "3")
		reader.ExpectEndOfReplay(t, sub)
	})
}
