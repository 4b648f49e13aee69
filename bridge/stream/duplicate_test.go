package stream_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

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

// TestBlockedIDReplacesLeader answers as a leader does that has kept the ID of a lost message, until it steps down.
func TestBlockedIDReplacesLeader(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		stepDowns, subscribeErr := node.JS.Conn().SubscribeSync("$JS.API.STREAM.LEADER.STEPDOWN.NEWS")
		_, err := node.JS.Conn().Subscribe("news", func(m *nats.Msg) {
			response := `{"stream":"NEWS","seq":1}`
			if count, _, _ := stepDowns.Pending(); count == 0 {
				response = `{"error":{"code":409,"err_code":10158,"description":"duplicate message id is in process"},"stream":"NEWS"}`
			}
			_ = m.Respond([]byte(response))
		})
		if err = errors.Join(subscribeErr, err); err != nil {
			t.Fatal(err)
		}
		bubble.Settle()
		st := stream.NewStream(node.Streams, "NEWS")
		st.EnsureExists = func(context.Context) error { return nil }
		st.EnableResend(message.MarkAsRepublished)
		st.PublishWindow.Acquire(1, 0)
		done := make(chan error, 1)
		start := time.Now()
		st.Publish(start, 0, func(err error) { done <- err }, &nats.Msg{Subject: "news", Data: []byte("x")})
		err = <-done
		if count, _, _ := stepDowns.Pending(); err != nil || count != 1 || time.Since(start) < 5*time.Second {
			t.Errorf("got %v and %d requests to step down after %v, want success and one after 5 s", err, count, time.Since(start))
		}
	})
}
