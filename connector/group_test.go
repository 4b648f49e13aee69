package connector_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// TestLeavingAGroup removes members from a subscription group while messages are being published. It checks that each
// message is either read by one member or counted as lost. It also checks that no MESSAGE follows the RECEIPT of
// UNSUBSCRIBE.
func TestLeavingAGroup(t *testing.T) {
	t.Parallel()
	runInBubble(t, nil, testLeavingAGroup) // The server has only a second to write to a client that it disconnects.
}

func testLeavingAGroup(t *testing.T, srv *node) {
	var mu sync.Mutex
	deliveryCounts := map[string]int{}
	recordDelivery := func(f stompclient.Frame) {
		mu.Lock()
		defer mu.Unlock()
		deliveryCounts[string(f.Body)]++
	}
	permanentGroupMember, publisher := srv.dial(), srv.dial()
	permanentGroupMember.subscribe("/topic/work", "auto", "x-group", "w")
	var readerWG, senderWG sync.WaitGroup
	readerWG.Go(func() {
		for {
			f, err := permanentGroupMember.Read(poll.Timeout)
			if err != nil || f.Command != "MESSAGE" {
				// Stop reading when the RECEIPT for DISCONNECT arrives at the end of the test, or when the connection
				// fails.
				return
			}
			recordDelivery(f)
		}
	})
	sentCount, stopSending := 0, make(chan struct{})
	senderWG.Go(func() {
		for ; ; sentCount++ {
			select {
			case <-stopSending:
				return
			default:
			}
			if sentCount%500 == 499 {
				time.Sleep(100 * time.Millisecond) // Without a pause, the fake clock could never advance.
			}
			m := rig.Send("/topic/work", fmt.Sprint(sentCount))
			if sentCount%50 != 0 {
				// The error is ignored, because a failed send makes the test report a missing message later.
				_ = publisher.Send(m)
			} else if err := publisher.Confirm(m, poll.Timeout); err != nil {
				t.Error(err)
				return
			}
		}
	})
	leaveGroupFuncs := []func(c *client){
		func(c *client) { c.SendCommand("UNSUBSCRIBE", "id", "1", "receipt", "end") },
		func(c *client) { c.SendCommand("DISCONNECT", "receipt", "end") },
		func(c *client) {
			if !srv.kick(c) {
				t.Error("there is no such connection")
			}
		},
	}
	for i := range 60 {
		c := srv.dial()
		c.subscribe("/topic/work", "auto", "x-group", "w")
		for range i % 7 {
			recordDelivery(c.ExpectFrame("MESSAGE"))
		}
		leaveGroupFuncs[i%len(leaveGroupFuncs)](c)
		for f := c.ReadAny(); ; f = c.ReadAny() {
			// The first frame after the messages is a RECEIPT if the client unsubscribed or sent DISCONNECT. It is an
			// ERROR if the server disconnected the client.
			if f.Command != "MESSAGE" {
				break
			}
			recordDelivery(f)
		}
		if i%len(leaveGroupFuncs) == 0 {
			c.ExpectIdle()
		}
	}
	close(stopSending)
	senderWG.Wait()
	poll.True(t, "all messages were read or counted as lost", func() bool {
		lostCount := srv.metricValue(`natstomp_deliveries_total{pattern="events"}`) - srv.metricValue(`natstomp_frames_sent_total{command="MESSAGE"}`)
		lostCount += srv.metricValue("natstomp_group_drops_total")
		mu.Lock()
		defer mu.Unlock()
		return len(deliveryCounts)+lostCount == sentCount
	})
	permanentGroupMember.SendCommand("DISCONNECT", "receipt", "end")
	readerWG.Wait()
	for body, times := range deliveryCounts {
		if times != 1 {
			t.Errorf("message %s was read %d times", body, times)
		}
	}
}

// connectionID returns the ID under which the server lists the client's connection.
func (srv *node) connectionID(c *client) string {
	srv.t.Helper()
	for _, conn := range srv.Connections() {
		if conn.Remote == c.NetConn().LocalAddr().String() {
			return conn.ID
		}
	}
	srv.t.Fatal("the connection is not listed")
	return ""
}

// kick disconnects a client as an operator would, and reports whether that succeeded.
func (srv *node) kick(c *client) bool {
	srv.t.Helper()
	found, err := srv.Disconnect(srv.t.Context(), srv.connectionID(c), "disconnected by an operator")
	return found && err == nil
}

// metricValue returns the value of a sample from /metrics, given its name and labels.
func (srv *node) metricValue(nameAndLabels string) int {
	srv.t.Helper()
	w := httptest.NewRecorder()
	srv.Admin().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	_, textAfterName, found := strings.Cut(w.Body.String(), "\n"+nameAndLabels+" ")
	value, _, _ := strings.Cut(textAfterName, "\n")
	n, err := strconv.ParseFloat(value, 64)
	if !found || err != nil {
		srv.t.Fatalf("metric %s: %v", nameAndLabels, err)
	}
	return int(n)
}
