package soak_test

import (
	"bytes"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// manyDelayed is how many messages wait. The promise is about 100,000, which takes a busy machine too long each time.
var manyDelayed = flag.Int("delayed", 20_000/slowness, "how many messages wait in TestManyDelayed")

// TestManyDelayed has many messages wait for an hour in a queue that is read: they cost next to nothing, also after a kill, and
// what is due sooner comes, though the client takes one message at a time.
func TestManyDelayed(t *testing.T) {
	const (
		commit = 800
		queue  = "/queue/delay/many"
		rest   = 3 * time.Second
		// most is above the 0.1 cores that it takes, and far below what it would if the messages went round.
		most = 0.5
	)
	srv := testserver.Start(t)
	pub := rig.Connect(t, srv.TCPAddr)
	for range *manyDelayed / commit {
		pub.SendCommand("BEGIN", "transaction", "t")
		for range commit {
			pub.SendFrame(rig.Send(queue, "later", "transaction", "t", "x-delay", "3600000"))
		}
		pub.SendWithReceipt("COMMIT", "transaction", "t")
	}
	for _, life := range []string{"the first", "after a kill"} {
		sub := rig.Connect(t, srv.TCPAddr)
		begin := time.Now()
		sub.Subscribe("s", queue, "ack", "client-individual", "prefetch-count", "1")
		_, js := natstest.Connect(t, srv.NATSURL)
		for left := consumerInfo(t, js, "delay.many").NumPending; left > 0; { // As long as it goes on.
			before := left
			poll.True(t, "more messages are looked at", func() bool {
				left = consumerInfo(t, js, "delay.many").NumPending
				return left < before
			})
		}
		t.Logf("%s: all given back after %s", life, time.Since(begin).Round(time.Millisecond))
		before := srv.CPU()
		idle := time.NewTimer(rest)
		<-idle.C // What it costs to wait is the question.
		if cores := (srv.CPU() - before).Seconds() / rest.Seconds(); cores > most {
			t.Errorf("%s: %.2f cores while they wait, want at most %.2f", life, cores, most)
		} else {
			t.Logf("%s: %.2f cores while they wait", life, cores)
		}
		t.Logf("%s: %s", life, soon(t, srv, sub, queue))
		if life == "the first" {
			srv.Kill()
			if err := srv.Restart(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// soon sends messages that are due soon, sees them come, none early, and tells how late they were.
func soon(t *testing.T, srv *testserver.Server, sub *rig.Client, queue string) string {
	t.Helper()
	const messages = 500
	pub := rig.Connect(t, srv.TCPAddr)
	for i := range messages {
		delay := 1_000 + 4*i
		due := time.Now().Add(time.Duration(delay) * time.Millisecond).UnixNano()
		pub.SendFrame(rig.Send(queue, strconv.FormatInt(due, 10), "x-delay", strconv.Itoa(delay)))
	}
	late := make([]time.Duration, messages)
	for i := range late {
		f := sub.ExpectFrame("MESSAGE")
		due, err := strconv.ParseInt(string(f.Body), 10, 64)
		if late[i] = time.Since(time.Unix(0, due)); err != nil || late[i] < 0 {
			t.Errorf("%q came %s early", f.Body, -late[i])
		}
		ack := []string{"id", f.Get("ack")}
		if i == messages-1 {
			ack = append(ack, "receipt", "last")
		}
		sub.SendFrame(stompclient.New("ACK", ack...))
	}
	for f := sub.ReadAny(); f.Command != "RECEIPT"; { // Else a kill brings some back, which take the room of the next client.
		f = sub.ReadAny()
	}
	slices.Sort(late)
	return fmt.Sprintf("late by %s in the middle, %s at p99", late[messages/2], late[messages*99/100])
}

// TestDelayedBesideTraffic has messages become due in a queue through which 10,000 others pass each second, as far as the
// machine can: none comes early, and all come.
func TestDelayedBesideTraffic(t *testing.T) {
	const (
		queue         = "/queue/delay/busy"
		steps, a      = 500, 100 / slowness // so many times so many messages
		step          = 10 * time.Millisecond
		least, spread = 500, 3_000 // the delays, in ms
	)
	srv := testserver.Start(t)
	sub := rig.Connect(t, srv.TCPAddr)
	sub.Subscribe("s", queue, "ack", "auto", "prefetch-count", "1000")
	pub := rig.Connect(t, srv.TCPAddr)
	begin := time.Now()
	sent, took := make(chan error, 1), time.Duration(0)
	go func() {
		ticks := time.NewTicker(step)
		defer ticks.Stop()
		now := rig.Send(queue, "now").Encode("1.2")
		for i := range steps {
			<-ticks.C
			delay := least + i*7%spread
			due := time.Now().Add(time.Duration(delay) * time.Millisecond).UnixNano()
			frames := append(bytes.Repeat(now, a), rig.Send(queue, strconv.FormatInt(due, 10), "x-delay", strconv.Itoa(delay)).Encode("1.2")...)
			if err := pub.Write(frames); err != nil {
				sent <- err
				return
			}
		}
		took = time.Since(begin)
		sent <- nil
	}()
	var late []time.Duration
	for range steps * (a + 1) {
		f := sub.ExpectFrame("MESSAGE")
		if string(f.Body) == "now" {
			continue
		}
		due, err := strconv.ParseInt(string(f.Body), 10, 64)
		if late = append(late, time.Since(time.Unix(0, due))); err != nil || late[len(late)-1] < 0 {
			t.Errorf("%q came early", f.Body)
		}
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}
	slices.Sort(late)
	t.Logf("%.0f messages/s, %d delayed ones late by %s in the middle, %s at p99",
		steps*a/took.Seconds(), len(late), late[len(late)/2], late[len(late)*99/100])
}
