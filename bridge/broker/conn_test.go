package broker_test

import (
	"runtime"
	"testing"

	"github.com/nats-io/nats.go"
)

// TestCompletedRequestsFreeMemory checks that completed requests use no memory while an earlier request is still
// pending.
func TestCompletedRequestsFreeMemory(t *testing.T) {
	const requestCount, batchSize, maxHeapGrowthBytes = 20_000, 50, 512 << 10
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
	results := make(chan error, batchSize)
	sendBatch := func() {
		for range batchSize {
			b.DataConn.RequestAsync(&nats.Msg{Subject: "nobody"}, func(_ *nats.Msg, err error) { results <- err })
		}
		for range batchSize {
			if err := <-results; err != nil {
				t.Fatal(err)
			}
		}
	}
	sendBatch()
	heapBefore := heapSize()
	for range requestCount / batchSize {
		sendBatch()
	}
	if heapAfter := heapSize(); heapAfter > heapBefore+maxHeapGrowthBytes {
		t.Errorf("the heap grew by %d bytes after %d responses, want at most %d", heapAfter-heapBefore, requestCount, maxHeapGrowthBytes)
	}
}
