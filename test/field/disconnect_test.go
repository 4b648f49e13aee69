package field_test

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestReportHeartbeatsEndWithTheirConnection checks that the server leaks no goroutine when a connection with
// heart-beats breaks. The connections break at different times, including before CONNECT, during CONNECT and before the
// client has read CONNECTED.
// Regression test for apache/artemis#979, rabbitmq/rabbitmq-server#15607 and hozn/coilmq#36.
func TestReportHeartbeatsEndWithTheirConnection(t *testing.T) {
	server := rig.Start(t, func(cfg *connector.Config) {
		cfg.Listeners.WS.Address = "127.0.0.1:0"
		cfg.Limits.Heartbeat = 100 * time.Millisecond
	})
	addresses := map[string]string{"tcp": server.ListenerAddr("tcp"), "ws": server.ListenerAddr("ws")}
	clientBehaviors := []func(*stompclient.Conn) error{
		func(*stompclient.Conn) error { return nil },
		func(c *stompclient.Conn) error { return c.Write([]byte("CONNECT\nheart-beat:100,")) },
		func(c *stompclient.Conn) error {
			return c.Write([]byte("CONNECT\naccept-version:1.2\nheart-beat:100,100\n\n\x00"))
		},
		func(c *stompclient.Conn) error {
			_, err := c.Connect("1.2", "heart-beat", "100,100")
			return err
		},
		func(c *stompclient.Conn) error {
			_, err := c.Connect("1.1", "heart-beat", "0,100")
			return errors.Join(err, c.Send(stompclient.New("SUBSCRIBE", "id", "1", "destination", "/queue/gone")), c.ReadHeartbeat(poll.Timeout))
		},
	}
	runClients := func(count int) {
		var wg sync.WaitGroup
		for i := range count {
			wg.Go(func() {
				if err := connectAndDrop(addresses, i, clientBehaviors[i/4%len(clientBehaviors)]); err != nil {
					t.Errorf("connection %d: %v", i, err)
				}
			})
		}
		wg.Wait()
	}
	runClients(40)
	poll.Until(t, func() error { return checkConnectionCount(server, 0) })
	goroutinesBefore := runtime.NumGoroutine()
	for range 5 {
		runClients(40)
	}
	poll.Until(t, func() error {
		if got := runtime.NumGoroutine(); got > goroutinesBefore {
			return fmt.Errorf("%d goroutines, want %d as before; %w", got, goroutinesBefore, checkConnectionCount(server, 0))
		}
		return nil
	})
}

func checkConnectionCount(server *rig.Server, want int) error {
	if got := len(server.Connections()); got != want {
		return fmt.Errorf("%d connections, want %d", got, want)
	}
	return nil
}

// connectAndDrop opens a connection, runs clientBehavior on it, and closes it without DISCONNECT. An even i selects TCP
// and an odd i WebSocket. If i%4 is 2 or 3, the connection is closed with a TCP reset.
func connectAndDrop(addresses map[string]string, i int, clientBehavior func(*stompclient.Conn) error) error {
	var c *stompclient.Conn
	var err error
	if i%2 == 0 {
		c, err = stompclient.Dial(addresses["tcp"])
	} else {
		c, err = stompclient.DialWebSocket("ws://" + addresses["ws"] + "/stomp")
	}
	if err != nil {
		return err
	}
	err = clientBehavior(c)
	if i%4 < 2 {
		return errors.Join(err, c.Close())
	}
	return errors.Join(err, c.Reset())
}

// TestReportPendingFallsToZero checks that the unacked messages of a dead client are returned to JetStream immediately,
// even if there is no other STOMP consumer.
// Regression test for nats-io/nats-server#6093.
func TestReportPendingFallsToZero(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := testserver.Start(t)
		_, js := natstest.Connect(t, srv.NATSURL)
		c := rig.Connect(t, srv.TCPAddr)
		c.SendWithReceipt("SUBSCRIBE", "id", "s", "destination", "/queue/pending", "ack", "client")
		const unackedCount = 10
		for n := range unackedCount {
			c.SendFrame(stompclient.New("SEND", "destination", "/queue/pending").WithBody([]byte(strconv.Itoa(n))))
		}
		for range unackedCount {
			c.ExpectFrame("MESSAGE")
		}
		queueConsumer, err := findStream(t, js, "Q_pending_").Consumer(t.Context(), "stomp")
		if err != nil {
			t.Fatal(err)
		}
		if info, err := queueConsumer.Info(t.Context()); err != nil || info.NumAckPending != unackedCount {
			t.Fatalf("got %+v, %v, want %d unacked messages", info, err, unackedCount)
		}
		time.Sleep(time.Second) // A pull can linger for 20 ms after a delivery, and a requeue would wait for it.
		start := time.Now()
		if err := c.Reset(); err != nil {
			t.Fatal(err)
		}
		for n := range unackedCount {
			m, err := queueConsumer.Next(jetstream.FetchMaxWait(poll.Timeout))
			if err != nil {
				t.Fatal(err)
			}
			if got, want := string(m.Data()), strconv.Itoa(n); got != want {
				t.Errorf("got message %s, want %s", got, want)
			}
			if err := m.DoubleAck(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if elapsed := time.Since(start); elapsed > 0 {
			t.Errorf("the messages were requeued after %v, want no delay", elapsed)
		}
		if info, err := queueConsumer.Info(t.Context()); err != nil || info.NumAckPending != 0 {
			t.Errorf("got %+v, %v, want no unacked messages", info, err)
		}
	})
}

// TestReportReconnectLoop runs clients that keep reconnecting and repeating a rejected frame. It checks that the server
// logs at most one line per ERROR and keeps serving another client.
// Some clients reconnect immediately after an ERROR and repeat the rejected frame.
func TestReportReconnectLoop(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	healthyClient := rig.Connect(t, srv.TCPAddr)
	healthyClient.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/other")
	var reconnectLoops sync.WaitGroup
	for range 8 {
		reconnectLoops.Go(func() {
			for range 50 {
				if err := sendRejectedFrame(srv); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 200 {
		healthyClient.SendFrame(stompclient.New("SEND", "destination", "/topic/other"))
		healthyClient.ExpectFrame("MESSAGE")
	}
	reconnectLoops.Wait()
	healthyClient.SendWithReceipt("SEND", "destination", "/topic/other/end")
	if got, want := strings.Count(srv.Log(), "client.error"), 400; got > want {
		t.Errorf("%d lines of errors in the log, want at most one for each of %d ERRORs", got, want)
	}
}

// sendRejectedFrame connects, sends an invalid SUBSCRIBE, and waits for the ERROR and the close.
func sendRejectedFrame(srv *testserver.Server) error {
	nc, err := net.Dial("tcp", srv.TCPAddr)
	if err != nil {
		return err
	}
	c := stompclient.NewConn(nc)
	defer c.Close()
	if _, err := c.Connect("1.2"); err != nil {
		return err
	}
	if err := c.Send(stompclient.New("SUBSCRIBE", "id", "sub-0", "destination", "/exchange/amq.secret")); err != nil {
		return err
	}
	f, err := c.Read(poll.Timeout)
	if err == nil && f.Command != "ERROR" {
		err = fmt.Errorf("got %s, want an ERROR", f)
	}
	if err != nil {
		return err
	}
	return c.ExpectClose(poll.Timeout)
}
