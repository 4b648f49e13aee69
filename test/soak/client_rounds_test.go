package soak_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestClientRoundsDoNotLeak runs totalRounds rounds. It measures the baseline heap size after the first warmUpRounds.
const totalRounds, warmUpRounds = 12, 4

const (
	clientsPerRound = 2_000
	// maxHeapGrowthBytes is how much the heap may grow after the warm-up: 256 bytes for each client.
	maxHeapGrowthBytes = int64((totalRounds - warmUpRounds) * clientsPerRound * 256)
)

// TestClientRoundsDoNotLeak runs 12 rounds in which 2,000 clients connect, subscribe with unique names and leave, half
// of them without DISCONNECT. It checks that the heap and the number of goroutines return to their baseline.
// Regression test for spring-projects/spring-boot#5810.
func TestClientRoundsDoNotLeak(t *testing.T) {
	tier.Long(t)
	// Logging is off, because a captured log would count as heap growth.
	server := rig.Start(t, func(c *connector.Config) { c.Logger = nil })
	srv := &testserver.Server{TCPAddr: server.ListenerAddr("tcp")}
	runRound := func(round int) {
		conns := make([]*stompclient.Conn, clientsPerRound)
		for i := range conns {
			uniqueName := fmt.Sprintf("%d-%d", round, i)
			conns[i] = openShortLivedClient(t, srv, uniqueName)
		}
		for i, c := range conns {
			if i%2 == 0 {
				if err := c.Confirm(stompclient.New("DISCONNECT"), poll.Timeout); err != nil {
					t.Fatal(err)
				}
			}
			_ = c.Close()
		}
		poll.Until(t, func() error {
			if n := len(server.Connections()); n != 0 {
				return fmt.Errorf("%d sessions are left", n)
			}
			return nil
		})
	}
	for round := range warmUpRounds {
		runRound(round)
	}
	goroutinesBefore, heapBefore := waitForStableValue(t, runtime.NumGoroutine), liveHeapBytes()
	for round := warmUpRounds; round < totalRounds; round++ {
		runRound(round)
	}
	poll.Until(t, func() error {
		if n := runtime.NumGoroutine(); n > goroutinesBefore {
			return fmt.Errorf("%d goroutines, want %d as before", n, goroutinesBefore)
		}
		if heapAfter := liveHeapBytes(); heapAfter > heapBefore+maxHeapGrowthBytes {
			return fmt.Errorf("a heap of %d KiB, want %d KiB as before and %d KiB more at most", heapAfter>>10, heapBefore>>10, maxHeapGrowthBytes>>10)
		}
		return nil
	})
	t.Logf("a heap of %d KiB before, %d KiB after %d clients", heapBefore>>10, liveHeapBytes()>>10, (totalRounds-warmUpRounds)*clientsPerRound)
}

// openShortLivedClient opens a session that uses uniqueName for its login, a topic, a group, a reply destination and an
// open transaction.
func openShortLivedClient(t *testing.T, srv *testserver.Server, uniqueName string) *stompclient.Conn {
	t.Helper()
	c, err := rig.Open(srv.TCPAddr, "login", uniqueName)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range []stompclient.Frame{
		rig.Subscribe("own", "/topic/rounds/"+uniqueName), rig.Subscribe("group", "/topic/rounds/all", "x-group", uniqueName), rig.Subscribe("reply", "/reply/"+uniqueName),
		stompclient.New("BEGIN", "transaction", uniqueName), rig.Send("/topic/rounds/"+uniqueName, []byte(uniqueName), "transaction", uniqueName),
	} {
		if err := c.Send(f); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Confirm(rig.Send("/topic/nobody", ""), poll.Timeout); err != nil {
		t.Fatal(err)
	}
	return c
}

// liveHeapBytes returns the size of the heap after garbage collection.
func liveHeapBytes() int64 {
	runtime.GC()
	runtime.GC() // sync.Pool contents are freed only by a second garbage collection.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
