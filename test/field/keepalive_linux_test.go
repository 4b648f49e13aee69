package field_test

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestKeepAlive checks that TCP and WebSocket connections have TCP keep-alive enabled, with the first probe due within
// 15 s. The server needs keep-alive to detect half-open connections.
// Regression test for stomp-js/stompjs#247, node-red/node-red-nodes#143 and rabbitmq/rabbitmq-stomp#124.
func TestKeepAlive(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	for name, address := range map[string]string{
		"tcp": srv.TCPAddr, "websocket": strings.TrimSuffix(strings.TrimPrefix(srv.WebSocketURL, "ws://"), "/stomp"),
	} {
		var c *stompclient.Conn
		var err error
		if name == "tcp" {
			c, err = stompclient.Dial(address)
		} else {
			c, err = stompclient.DialWebSocket(srv.WebSocketURL)
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Connect("1.2"); err != nil {
			t.Fatal(err)
		}
		poll.Until(t, func() error { return checkKeepAliveTimer(address) })
		_ = c.Close()
	}
}

// checkKeepAliveTimer returns nil if /proc/net/tcp shows a connection to the listener at address whose keep-alive timer
// expires within 15 s.
func checkKeepAliveTimer(address string) error {
	_, portText, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return err
	}
	socketTable, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		return err
	}
	const stateEstablished, keepAliveTimer, ticksPerSecond = "01", "02", 100
	err = fmt.Errorf("no connection of port %d in the table", port)
	for line := range strings.Lines(string(socketTable)) {
		fields := strings.Fields(line) // The columns are: number, local address, remote address, state, queues, timer:ticks.
		if len(fields) < 6 || !strings.HasSuffix(fields[1], fmt.Sprintf(":%04X", port)) || fields[3] != stateEstablished {
			continue
		}
		timerKind, ticksHex, _ := strings.Cut(fields[5], ":")
		ticksLeft, parseErr := strconv.ParseUint(ticksHex, 16, 64)
		if parseErr != nil {
			return parseErr
		}
		if timerKind == keepAliveTimer && ticksLeft <= 15*ticksPerSecond {
			return nil
		}
		err = fmt.Errorf("timer %s in %d ticks, want that of the keep-alive in at most 15 s", timerKind, ticksLeft)
	}
	return err
}
