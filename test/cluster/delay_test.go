package cluster_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/faultproxy"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// TestDelayOverCutLinks cuts the link to NATS again and again while delayed messages become due: each is stored in its
// queue once, and nothing is left behind.
func TestDelayOverCutLinks(t *testing.T) {
	t.Parallel()
	const messages, step = 120, 40 * time.Millisecond
	n := single(t, "")
	p := faultproxy.Start(t, "127.0.0.1:"+strconv.Itoa(n.port))
	srv := testserver.Start(t, "--nats-url", p.URL())
	pub, sub := rig.Connect(t, srv.TCPAddr), rig.Connect(t, srv.TCPAddr)
	for i := range messages {
		delay := time.Second + time.Duration(i)*step
		pub.SendFrameWithReceipt(rig.Send("/queue/cut", strconv.Itoa(i), "x-delay", strconv.FormatInt(delay.Milliseconds(), 10)))
	}
	sub.SendFrame(rig.Subscribe("s", "/queue/cut", "ack", "client-individual"))
	for i := range 6 {
		whole := time.NewTimer(500 * time.Millisecond)
		<-whole.C
		// Short enough for what hangs to arrive after all, and long enough for it to be sent again.
		cut, length := p.Pause, 900*time.Millisecond
		if i%2 == 1 {
			cut, length = p.DisconnectAndPause, 100*time.Millisecond
		}
		cut()
		healed := time.NewTimer(length)
		<-healed.C // The length of the cut is what the test is about.
		p.Restore()
	}
	places := map[string]string{}
	for len(places) < messages {
		f := sub.ReadAny()
		if f.Command == "RECEIPT" {
			continue
		}
		if f.Command != "MESSAGE" {
			t.Fatalf("got %s, want a MESSAGE", f)
		}
		if place, again := places[string(f.Body)]; again && place != f.Get("x-seq") {
			t.Errorf("%s is stored twice: as %s too", f, place)
		}
		places[string(f.Body)] = f.Get("x-seq")
		sub.SendFrame(stompclient.New("ACK", "id", f.Get("ack"), "receipt", "a")) // One without receipt may be lost in the outage.
	}
	_, js := native(t, n.url())
	s, err := js.Stream(t.Context(), rig.QueueStream("cut"))
	if err != nil {
		t.Fatal(err)
	}
	poll.Until(t, func() error {
		info, err := s.Info(t.Context())
		if err == nil && info.State.Msgs > 0 {
			m, _ := s.GetMsg(t.Context(), info.State.FirstSeq)
			err = fmt.Errorf("%d messages are left, the first %v", info.State.Msgs, m)
		}
		return err
	})
}
