package connector_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/tier"
)

// TestLeavingAGroup checks that while members leave a group, each message is either read by one member or counted as
// lost, and that no MESSAGE follows the RECEIPT of UNSUBSCRIBE.
func TestLeavingAGroup(t *testing.T) {
	tier.Full(t) // The client must finish within the time that a closing connection lingers.
	t.Parallel()
	g := start(t, nil)
	var mu sync.Mutex
	got := map[string]int{}
	note := func(f stompclient.Frame) {
		mu.Lock()
		defer mu.Unlock()
		got[string(f.Body)]++
	}
	stays, publisher := g.dial(), g.dial()
	stays.subscribe("/topic/work", "auto", "x-group", "w")
	var reader, sender sync.WaitGroup
	reader.Go(func() {
		for {
			f, err := stays.Read(poll.Timeout)
			if err != nil || f.Command != "MESSAGE" {
				return // The RECEIPT of DISCONNECT.
			}
			note(f)
		}
	})
	sent, enough := 0, make(chan struct{})
	sender.Go(func() {
		for ; ; sent++ {
			select {
			case <-enough:
				return
			default:
			}
			m := rig.Send("/topic/work", fmt.Sprint(sent))
			if sent%50 != 0 {
				_ = publisher.Send(m) // Missing below.
			} else if err := publisher.Confirm(m, poll.Timeout); err != nil {
				t.Error(err)
				return
			}
		}
	})
	leave := []func(c *client){
		func(c *client) { c.SendCommand("UNSUBSCRIBE", "id", "1", "receipt", "end") },
		func(c *client) { c.SendCommand("DISCONNECT", "receipt", "end") },
		func(c *client) {
			if !g.kick(c) {
				t.Error("there is no such connection")
			}
		},
	}
	for i := range 60 {
		c := g.dial()
		c.subscribe("/topic/work", "auto", "x-group", "w")
		for range i % 7 {
			note(c.ExpectFrame("MESSAGE"))
		}
		leave[i%len(leave)](c)
		for f := c.ReadAny(); ; f = c.ReadAny() {
			if f.Command != "MESSAGE" { // The RECEIPT, or the ERROR.
				break
			}
			note(f)
		}
		if i%len(leave) == 0 {
			c.ExpectIdle()
		}
	}
	close(enough)
	sender.Wait()
	poll.True(t, "all messages were read, or counted", func() bool {
		lost := g.metric(`natstomp_deliveries_total{pattern="events"}`) - g.metric(`natstomp_frames_sent_total{command="MESSAGE"}`)
		lost += g.metric("natstomp_group_drops_total")
		mu.Lock()
		defer mu.Unlock()
		return len(got)+lost == sent
	})
	stays.SendCommand("DISCONNECT", "receipt", "end")
	reader.Wait()
	for body, times := range got {
		if times != 1 {
			t.Errorf("message %s was read %d times", body, times)
		}
	}
}

// idOf is the id of a client's connection.
func (g *node) idOf(c *client) string {
	g.t.Helper()
	for _, one := range g.Connections() {
		if one.Remote == c.NetConn().LocalAddr().String() {
			return one.ID
		}
	}
	g.t.Fatal("the connection is not listed")
	return ""
}

// kick ends the session of a client, as an operator does.
func (g *node) kick(c *client) bool {
	g.t.Helper()
	found, err := g.Disconnect(g.t.Context(), g.idOf(c), "disconnected by an operator")
	return found && err == nil
}

// metric is the value of one sample.
func (g *node) metric(sample string) int {
	g.t.Helper()
	w := httptest.NewRecorder()
	g.Admin().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	_, rest, found := strings.Cut(w.Body.String(), "\n"+sample+" ")
	value, _, _ := strings.Cut(rest, "\n")
	n, err := strconv.ParseFloat(value, 64)
	if !found || err != nil {
		g.t.Fatalf("metric %s: %v", sample, err)
	}
	return int(n)
}
