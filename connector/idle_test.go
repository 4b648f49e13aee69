package connector_test

import (
	"bytes"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// dialIdle returns a subscriber of /topic/a that has negotiated the given heart-beats and has been idle for a second.
func (srv *node) dialIdle(heartbeat string) *client {
	srv.t.Helper()
	c := srv.openPipe()
	if _, err := c.Connect("1.2", "heart-beat", heartbeat); err != nil {
		srv.t.Fatal(err)
	}
	c.subscribe("/topic/a", "auto")
	time.Sleep(time.Second)
	return c
}

// expectOnlyAWaitingGoroutine checks that the test's one connection has no writer and no decoder at work.
func expectOnlyAWaitingGoroutine(t *testing.T) {
	t.Helper()
	synctest.Wait()
	stacks := make([]byte, 4<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	for function, want := range map[string]int{"(*Reader).waitForInput(": 1, "(*Conn).serve(": 0, "(*onDemandWorker).loop(": 0} {
		if got := bytes.Count(stacks, []byte(function)); got != want {
			t.Fatalf("%d goroutines are in %s), want %d:\n%s", got, function, want, stacks)
		}
	}
}

func TestIdleConnectionExchangesHeartbeatsWithoutWaking(t *testing.T) {
	t.Parallel()
	runInBubble(t, nil, func(t *testing.T, srv *node) {
		start := time.Now()
		c := srv.dialIdle("10000,10000")
		for i, heartbeat := range []string{"\n", "\r\n", "\n\n", "\n", "\n", "\n"} {
			if err := c.ReadHeartbeat(time.Minute); err != nil {
				t.Fatal(err)
			}
			if got, want := time.Since(start), time.Duration(i+1)*5*time.Second; got != want {
				t.Errorf("got heart-beat %d after %v, want %v", i, got, want)
			}
			c.SendRaw(heartbeat)
			expectOnlyAWaitingGoroutine(t)
		}
		c.Publish("/topic/a", "x")
		c.ExpectFrame("MESSAGE")
		time.Sleep(time.Second)
		expectOnlyAWaitingGoroutine(t)
	})
}

func TestIdleConnectionTimesOutWithoutHeartbeats(t *testing.T) {
	t.Parallel()
	runInBubble(t, nil, func(t *testing.T, srv *node) {
		c := srv.dialIdle("10000,0")
		time.Sleep(15 * time.Second)
		c.SendRaw("\n")
		start := time.Now()
		if err := c.ExpectClose(time.Minute); err != nil {
			t.Fatal(err)
		}
		if got := time.Since(start).Truncate(time.Second); got != 20*time.Second {
			t.Errorf("closed %v after the last heart-beat, want 20s", got)
		}
	})
}

// TestPauseAtAnyByteLosesNoInput pauses the input at each position in heart-beats and a frame.
func TestPauseAtAnyByteLosesNoInput(t *testing.T) {
	t.Parallel()
	runInBubble(t, nil, func(t *testing.T, srv *node) {
		c := srv.dialIdle("0,0")
		input := "\n\r\n" + string(rig.Send("/topic/a", "\n\n", "a", "b:c").Encode("1.2")) + strings.Repeat("\r\n", 20)
		for cut := 1; cut < len(input); cut++ {
			for _, part := range []string{input[:cut], input[cut:]} {
				c.SendRaw(part)
				time.Sleep(time.Second)
			}
			if f := c.ExpectFrame("MESSAGE"); string(f.Body) != "\n\n" || f.Get("a") != "b:c" {
				t.Fatalf("pause after %d bytes: got %s", cut, f)
			}
		}
	})
}

func TestIdleConnectionCloses(t *testing.T) {
	t.Parallel()
	for name, closeConn := range map[string]func(*node, *client){
		"by the client": func(_ *node, c *client) { _ = c.Close() },
		"by shutdown":   func(srv *node, _ *client) { srv.Stop() },
		"by a kick": func(srv *node, c *client) {
			if _, err := srv.Disconnect(c.t.Context(), srv.Connections()[0].ID, "go away"); err != nil {
				c.t.Fatal(err)
			}
			c.ExpectFrame("ERROR")
		},
		"by invalid input": func(_ *node, c *client) {
			c.SendRaw("\r\r\n")
			c.ExpectFrame("ERROR")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, nil, func(t *testing.T, srv *node) {
				closeConn(srv, srv.dialIdle("10000,10000"))
				time.Sleep(2 * time.Second)
				if n := srv.SessionCount(); n != 0 {
					t.Errorf("%d sessions are left", n)
				}
			})
		})
	}
}
