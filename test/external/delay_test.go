package external_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestDelayOverCutLinks interrupts the connection to NATS repeatedly while delayed messages become due. It checks that
// each message is stored in the queue exactly once, and that the stream is empty at the end.
func TestDelayOverCutLinks(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const messageCount, delayIncrement = 120, 40 * time.Millisecond
	n := startSingleNATS(t, "")
	proxy := faultproxy.Start(t, "127.0.0.1:"+strconv.Itoa(n.port))
	srv := testserver.Start(t, "--nats-url", proxy.URL())
	pub, sub := rig.Connect(t, srv.TCPAddr), rig.Connect(t, srv.TCPAddr)
	for i := range messageCount {
		delay := time.Second + time.Duration(i)*delayIncrement
		pub.SendFrameWithReceipt(rig.Send("/queue/cut", strconv.Itoa(i), "x-delay", strconv.FormatInt(delay.Milliseconds(), 10)))
	}
	sub.SendFrame(rig.Subscribe("s", "/queue/cut", "ack", "client-individual"))
	for i := range 6 {
		time.Sleep(500 * time.Millisecond)
		// Alternate between two failures. In even rounds, the proxy holds back all traffic for long enough that
		// natstomp resends its requests. The original requests still arrive afterwards, so NATS receives duplicates. In
		// odd rounds, the proxy closes the connection, which loses the data in flight.
		interruptLink, outageDuration := proxy.Pause, 900*time.Millisecond
		if i%2 == 1 {
			interruptLink, outageDuration = proxy.DisconnectAndPause, 100*time.Millisecond
		}
		interruptLink()
		time.Sleep(outageDuration)
		proxy.Restore()
	}
	seqByBody := map[string]string{}
	for len(seqByBody) < messageCount {
		f := sub.ReadAny()
		if f.Command == "RECEIPT" {
			continue
		}
		if f.Command != "MESSAGE" {
			t.Fatalf("got %s, want a MESSAGE", f)
		}
		if seq, seen := seqByBody[string(f.Body)]; seen && seq != f.Get("x-seq") {
			t.Errorf("%s is stored twice: as %s too", f, seq)
		}
		seqByBody[string(f.Body)] = f.Get("x-seq")
		// Request a receipt, because an ACK without a receipt may be lost while the connection to NATS is interrupted.
		sub.SendFrame(stompclient.New("ACK", "id", f.Get("ack"), "receipt", "a"))
	}
	_, js := connectNative(t, n.url())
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
