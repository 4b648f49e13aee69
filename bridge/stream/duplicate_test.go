package stream_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestTopicGetsNoProbe answers a topic message as a leader does whose disk hangs. The topic's subscribers must not
// receive the empty message that tests an ID.
func TestTopicGetsNoProbe(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		_, err := node.JS.Conn().Subscribe("news", func(m *nats.Msg) {
			if len(m.Data) == 0 {
				t.Error("got an empty message")
			}
			_ = m.Respond([]byte(`{"error":{"code":409,"err_code":10158,"description":"duplicate message id is in process"},"stream":"NEWS"}`))
		})
		if err != nil {
			t.Fatal(err)
		}
		bubble.Settle()
		st, done := stream.NewStream(node.Streams, "NEWS"), make(chan error, 1)
		st.EnsureExists = func(context.Context) error { return nil }
		st.EnableResend(message.MarkAsRepublished)
		st.PublishWindow.Acquire(1, 0)
		st.Publish(time.Now(), 0, func(err error) { done <- err }, &nats.Msg{Subject: "news", Data: []byte("x")})
		if err := <-done; !errors.Is(err, stream.ErrTimeout) || !stream.HasErrorCode(err, 10158) {
			t.Errorf("got %v, want a timeout with the last response", err)
		}
	})
}

// TestBlockedIDReplacesLeader answers as a leader does that has an ID in process, until it steps down. Only a leader
// that applies other entries meanwhile is replaced. The stream that applies them has another subject.
func TestBlockedIDReplacesLeader(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		streamName        string
		wantErr           error
		wantStepDownCount int
	}{
		"blocked":    {"NEWS", nil, 1},
		"no commits": {"OTHER", stream.ErrTimeout, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Run(t, func(t *testing.T) {
				node := bridgetest.NewNode(t, nil)
				_, createErr := node.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: test.streamName})
				stepDowns, subscribeErr := node.JS.Conn().SubscribeSync("$JS.API.STREAM.LEADER.STEPDOWN.NEWS")
				_, err := node.JS.Conn().Subscribe("news", func(m *nats.Msg) {
					response := `{"stream":"NEWS","seq":1}`
					if count, _, _ := stepDowns.Pending(); count == 0 {
						response = `{"error":{"code":409,"err_code":10158,"description":"duplicate message id is in process"},"stream":"NEWS"}`
					}
					_ = m.Respond([]byte(response))
				})
				if err = errors.Join(createErr, subscribeErr, err); err != nil {
					t.Fatal(err)
				}
				bubble.Settle()
				st := stream.NewStream(node.Streams, "NEWS")
				st.EnsureExists = func(context.Context) error { return nil }
				st.EnableResend(message.MarkAsRepublished)
				st.PublishWindow.Acquire(1, 0)
				done := make(chan error, 1)
				st.Publish(time.Now(), 0, func(err error) { done <- err }, &nats.Msg{Subject: "news", Data: []byte("x")})
				err = <-done
				if count, _, _ := stepDowns.Pending(); !errors.Is(err, test.wantErr) || count != test.wantStepDownCount {
					t.Errorf("got %v and %d requests to step down, want %v and %d", err, count, test.wantErr, test.wantStepDownCount)
				}
			})
		})
	}
}
