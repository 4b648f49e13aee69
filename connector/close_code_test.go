package connector_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// expectCloseCode sends one WebSocket message. It expects a response that contains text, and then the close code.
func expectCloseCode(t *testing.T, url, message, text string, code websocket.StatusCode) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	ws, _, err := websocket.Dial(ctx, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ws.CloseNow()
	var received, data []byte
	for err = ws.Write(ctx, websocket.MessageText, []byte(message)); err == nil; received = append(received, data...) {
		_, data, err = ws.Read(ctx)
	}
	if websocket.CloseStatus(err) != code || !strings.Contains(string(received), text) {
		t.Errorf("%s: got %q and %v, want %q and the code %d", url, received, err, text, code)
	}
}

func TestCloseCodeAfterError(t *testing.T) {
	t.Parallel()
	srv, endpoint := startSockJS(t, func(cfg *connector.Config) {
		cfg.Hooks.Send = func(_ context.Context, _ *connector.Session, m *connector.Message) error {
			if m.Destination == "/topic/panic" {
				panic("bug")
			}
			return errors.New("database is down")
		}
	})
	for i, tc := range []struct {
		destination, text string
		code              websocket.StatusCode
	}{
		{"/topic/panic", "internal error", 1011},
		{"/topic/error", "internal error", 1011},
		{"/topic/*", "wildcard", 1008},
	} {
		send, sockJSClose := "SEND\ndestination:"+tc.destination+"\n\n\x00", fmt.Sprintf("c[%d,", tc.code)
		expectCloseCode(t, "ws://"+srv.ListenerAddr("ws")+"/ws", connectFrame+send, tc.text, tc.code)
		payload, _ := json.Marshal([]string{connectFrame + send})
		expectCloseCode(t, endpoint.url+"/0/a/websocket", string(payload), sockJSClose, tc.code)
		endpoint.openStream(fmt.Sprint(i), send).readUntil(tc.text).readUntil(sockJSClose)
	}
}

func TestCloseCodeAfterNATSFailure(t *testing.T) {
	t.Parallel()
	natsServer := natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: -1, JetStream: true})
	srv := rig.Start(t, func(cfg *connector.Config) {
		cfg.Listeners.WS.Address, cfg.NATS.URL, cfg.Queues.MaxBytes = "127.0.0.1:0", natsServer.ClientURL(), 1<<60
	})
	poll.Until(t, srv.Ready)
	url := "ws://" + srv.ListenerAddr("ws") + "/ws"
	expectCloseCode(t, url, connectFrame+"SEND\ndestination:/queue/a\n\n\x00", "not have enough storage", 1011)
	natsServer.Shutdown()
	poll.True(t, "the node is not ready", func() bool { return srv.Ready() != nil })
	expectCloseCode(t, url, connectFrame, "ERROR", 1011)
}
