package broker_test

import (
	"runtime"
	"testing"

	"github.com/nats-io/nats.go"
)

// TestAnsweredRequestsAreForgotten: what is answered takes no memory while an earlier request waits.
func TestAnsweredRequestsAreForgotten(t *testing.T) {
	const requests, most = 50_000, 512 << 10
	b := start(t, testConfig(t))
	defer stop(t, b, nil)
	if _, err := b.Control.SubscribeSync("silent"); err != nil {
		t.Fatal(err)
	}
	if err := b.Control.Flush(); err != nil {
		t.Fatal(err)
	}
	b.Data.RequestAsync(&nats.Msg{Subject: "silent"}, func(*nats.Msg, error) {})
	used := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	answered := make(chan error, 1)
	ask := func() {
		b.Data.RequestAsync(&nats.Msg{Subject: "nobody"}, func(_ *nats.Msg, err error) { answered <- err })
		if err := <-answered; err != nil {
			t.Fatal(err)
		}
	}
	ask()
	before := used()
	for range requests {
		ask()
	}
	if now := used(); now > before+most {
		t.Errorf("got %d octets more after %d answers, want at most %d", now-before, requests, most)
	}
}
