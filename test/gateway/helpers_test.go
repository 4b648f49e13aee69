package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }

// start starts a server with the gateway and the direct port. configure may be nil.
func start(t *testing.T, configure func(*connector.Config)) *rig.Server {
	t.Helper()
	return rig.Start(t, func(cfg *connector.Config) {
		cfg.Listeners.NATS.Address, cfg.NATS.Embedded.Listen = "127.0.0.1:0", "127.0.0.1:0"
		if configure != nil {
			configure(cfg)
		}
	})
}

func connectSTOMP(t *testing.T, s *rig.Server, headerPairs ...string) *rig.Client {
	t.Helper()
	return rig.Connect(t, s.ListenerAddr("tcp"), headerPairs...)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectEqual[T any](t *testing.T, name string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %v, want %v", name, got, want)
	}
}

func expectText(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Fatalf("got %q, want it to contain %q", fmt.Sprint(got), want)
	}
}

// rawClient speaks the NATS protocol as text.
type rawClient struct {
	t *testing.T
	net.Conn
	reader *bufio.Reader
}

// dialRaw connects and reads INFO.
func dialRaw(t *testing.T, address string) *rawClient {
	t.Helper()
	conn, err := testnet.Dial(address)
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	c := &rawClient{t, conn, bufio.NewReader(conn)}
	expectText(t, c.readLine(), "INFO {")
	return c
}

func (c *rawClient) send(text string) {
	c.t.Helper()
	_, err := io.WriteString(c, text)
	check(c.t, err)
}

// readLine returns the next line without its end, or "EOF".
func (c *rawClient) readLine() string {
	c.t.Helper()
	check(c.t, c.SetReadDeadline(time.Now().Add(poll.Timeout)))
	line, err := c.reader.ReadString('\n')
	if err == io.EOF {
		return line + "EOF"
	}
	check(c.t, err)
	return strings.TrimSuffix(line, "\r\n")
}

func (c *rawClient) expect(lines ...string) {
	c.t.Helper()
	for _, want := range lines {
		expectEqual(c.t, "line", c.readLine(), want)
	}
}

const quietConnect = `CONNECT {"verbose":false,"headers":true}` + "\r\n"
