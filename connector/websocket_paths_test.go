package connector_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/connector"
)

func TestActiveMQWebSocketPaths(t *testing.T) {
	t.Parallel()
	srv, endpoint := startSockJS(t, func(cfg *connector.Config) {
		cfg.Listeners.WS.Paths = connector.ActiveMQProfile().Listeners.WS.Paths
		cfg.Listeners.WS.Origins = []string{"https://app.example.org"}
		cfg.Listeners.NATS.Address = "127.0.0.1:0"
	})
	url := "ws://" + srv.ListenerAddr("ws")
	for _, path := range []string{"", "/", "/?a=b", "/stomp", "/stomp/", "/stomp/websocket", "/chat/room"} {
		expectCloseCode(t, url+path, connectFrame+connectFrame, "CONNECTED", websocket.StatusPolicyViolation)
		opts := &websocket.DialOptions{HTTPHeader: http.Header{"Origin": {"https://other.example.org"}}}
		if _, _, err := websocket.Dial(t.Context(), url+path, opts); err == nil || !strings.Contains(err.Error(), "403") {
			t.Errorf("%q from another origin: got %v, want the status 403", path, err)
		}
	}
	if got := endpoint.do("GET /info", nil).status; got != http.StatusOK {
		t.Errorf("SockJS: got the status %d", got)
	}
	ws, _, err := websocket.Dial(t.Context(), url+"/nats", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ws.CloseNow()
	if _, data, err := ws.Read(t.Context()); !strings.HasPrefix(string(data), "INFO") {
		t.Errorf("NATS gateway: got %q, %v", data, err)
	}
}
