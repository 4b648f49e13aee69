package soak_test

import (
	"bytes"
	"flag"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// delayedCount is the number of delayed messages in TestManyDelayed. natstomp supports 100,000 of them, but that many
// take too long for a routine run.
var delayedCount = flag.Int("delayed", 20_000, "number of delayed messages in TestManyDelayed")

// TestManyDelayed fills a queue with messages that are delayed by an hour, and subscribes to it. The server must use
// almost no CPU while the messages wait, both before and after it is killed and restarted. Messages with a shorter
// delay must still be delivered, even with a prefetch of 1.
func TestManyDelayed(t *testing.T) {
	tier.Long(t)
	const (
		messagesPerCommit = 800
		queue             = "/queue/delay/many"
		idleDuration      = 3 * time.Second
		// maxCPUCores is the highest allowed CPU usage, in cores, while the delayed messages wait. The server normally
		// uses about 0.1. A server that kept fetching and requeuing the waiting messages would use far more than
		// maxCPUCores.
		maxCPUCores = 0.5
	)
	srv := testserver.Start(t)
	pub := rig.Connect(t, srv.TCPAddr)
	for range *delayedCount / messagesPerCommit {
		pub.SendCommand("BEGIN", "transaction", "t")
		for range messagesPerCommit {
			pub.SendFrame(rig.Send(queue, "later", "transaction", "t", "x-delay", "3600000"))
		}
		pub.SendWithReceipt("COMMIT", "transaction", "t")
	}
	for _, phase := range []string{"before the kill", "after the kill"} {
		sub := rig.Connect(t, srv.TCPAddr)
		startTime := time.Now()
		sub.Subscribe("s", queue, "ack", "client-individual", "prefetch-count", "1")
		_, js := natstest.Connect(t, srv.NATSURL)
		// Wait until natstomp has pulled every delayed message from JetStream once. This can take a long time, so the
		// test gives up only if the number of pending messages stops decreasing.
		for pendingCount := consumerInfo(t, js, "delay.many").NumPending; pendingCount > 0; {
			previousPending := pendingCount
			poll.True(t, "the number of pending messages decreases", func() bool {
				pendingCount = consumerInfo(t, js, "delay.many").NumPending
				return pendingCount < previousPending
			})
		}
		t.Logf("%s: all delayed messages were requeued after %s", phase, time.Since(startTime).Round(time.Millisecond))
		cpuBefore := srv.CPUTime()
		time.Sleep(idleDuration) // Measure the CPU time used while the messages wait.
		if usedCores := (srv.CPUTime() - cpuBefore).Seconds() / idleDuration.Seconds(); usedCores > maxCPUCores {
			t.Errorf("%s: %.2f cores while they wait, want at most %.2f", phase, usedCores, maxCPUCores)
		} else {
			t.Logf("%s: %.2f cores while they wait", phase, usedCores)
		}
		checkShortDelays(t, srv, sub, queue)
		if phase == "before the kill" {
			srv.Kill()
			if err := srv.Restart(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// checkShortDelays sends messages with short delays and checks that all of them arrive and none is early.
func checkShortDelays(t *testing.T, srv *testserver.Server, sub *rig.Client, queue string) {
	t.Helper()
	const messageCount = 500
	pub := rig.Connect(t, srv.TCPAddr)
	for i := range messageCount {
		delayMillis := 1_000 + 4*i
		due := time.Now().Add(time.Duration(delayMillis) * time.Millisecond).UnixNano()
		pub.SendFrame(rig.Send(queue, strconv.FormatInt(due, 10), "x-delay", strconv.Itoa(delayMillis)))
	}
	for i := range messageCount {
		f := sub.ExpectFrame("MESSAGE")
		checkIsDue(t, f)
		ack := []string{"id", f.Get("ack")}
		if i == messageCount-1 {
			ack = append(ack, "receipt", "last")
		}
		sub.SendFrame(stompclient.New("ACK", ack...))
	}
	// Wait until the server has confirmed the ACKs, because the test may kill the server next. Unacked messages would
	// be redelivered after the restart, and would use up the prefetch of the next client.
	for f := sub.ReadAny(); f.Command != "RECEIPT"; {
		f = sub.ReadAny()
	}
}

// checkIsDue checks that the time in the body of f, in Unix nanoseconds, has passed.
func checkIsDue(t *testing.T, f stompclient.Frame) {
	t.Helper()
	if due, err := strconv.ParseInt(string(f.Body), 10, 64); err != nil || time.Now().UnixNano() < due {
		t.Errorf("%q came early", f.Body)
	}
}

// TestDelayedBesideTraffic checks that delayed messages all arrive, and none early, in a queue that also carries up to
// 10,000 other messages per second.
func TestDelayedBesideTraffic(t *testing.T) {
	tier.Long(t)
	const (
		queue                             = "/queue/delay/busy"
		tickCount                         = 500
		tickInterval                      = 10 * time.Millisecond
		minDelayMillis, delaySpreadMillis = 500, 3_000
		messagesPerTick                   = 100
	)
	srv := testserver.Start(t)
	sub := rig.Connect(t, srv.TCPAddr)
	sub.Subscribe("s", queue, "ack", "auto", "prefetch-count", "1000")
	pub := rig.Connect(t, srv.TCPAddr)
	sendErr := make(chan error, 1)
	go func() {
		ticker := time.NewTicker(tickInterval)
		defer ticker.Stop()
		immediateFrame := rig.Send(queue, "now").Encode("1.2")
		for i := range tickCount {
			<-ticker.C
			delay := minDelayMillis + i*7%delaySpreadMillis
			due := time.Now().Add(time.Duration(delay) * time.Millisecond).UnixNano()
			frames := append(bytes.Repeat(immediateFrame, messagesPerTick), rig.Send(queue, strconv.FormatInt(due, 10), "x-delay", strconv.Itoa(delay)).Encode("1.2")...)
			if err := pub.Write(frames); err != nil {
				sendErr <- err
				return
			}
		}
		sendErr <- nil
	}()
	for range tickCount * (messagesPerTick + 1) {
		if f := sub.ExpectFrame("MESSAGE"); string(f.Body) != "now" {
			checkIsDue(t, f)
		}
	}
	if err := <-sendErr; err != nil {
		t.Fatal(err)
	}
}
