package broker_test

import (
	"runtime"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestCompletedRequestsFreeMemory checks that completed requests use no memory while an earlier request is still
// pending.
func TestCompletedRequestsFreeMemory(t *testing.T) {
	const maxHeapGrowthBytes = 512 << 10
	requestCount := tier.Pick(20_000, 50_000)
	b := startBroker(t, testConfig(t))
	defer stopBroker(t, b, nil)
	if _, err := b.ControlConn.SubscribeSync("silent"); err != nil {
		t.Fatal(err)
	}
	if err := b.ControlConn.Flush(); err != nil {
		t.Fatal(err)
	}
	b.DataConn.RequestAsync(&nats.Msg{Subject: "silent"}, func(*nats.Msg, error) {})
	heapSize := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	result := make(chan error, 1)
	sendRequest := func() {
		b.DataConn.RequestAsync(&nats.Msg{Subject: "nobody"}, func(_ *nats.Msg, err error) { result <- err })
		if err := <-result; err != nil {
			t.Fatal(err)
		}
	}
	sendRequest()
	heapBefore := heapSize()
	for range requestCount {
		sendRequest()
	}
	if heapAfter := heapSize(); heapAfter > heapBefore+maxHeapGrowthBytes {
		t.Errorf("the heap grew by %d bytes after %d responses, want at most %d", heapAfter-heapBefore, requestCount, maxHeapGrowthBytes)
	}
}
