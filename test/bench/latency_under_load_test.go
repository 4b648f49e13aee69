package bench_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	// bulkMessageCount is the number of stored messages in the backlog. It is so large that the readers do not reach
	// the end during the measurement. bulkReaderCount is the number of subscribers that read the backlog concurrently.
	bulkMessageCount, bulkReaderCount = 100_000, 20
)

// BenchmarkLatencyBeside measures topic latency while other clients read a large backlog of stored messages. It reports
// the ratio to the latency without those readers.
func BenchmarkLatencyBeside(b *testing.B) {
	srv := getServer(b)
	for _, bulk := range []struct {
		name, destination string
		subscribeHeaders  []string
	}{
		{"browsers", "/queue/beside", []string{"browser", "true"}},
		{"replays", "/topic-store/beside", []string{"x-start", "first"}},
		{"selectors", "/topic-store/beside", []string{"x-start", "first", "durable", "true", "selector", "n = 1"}},
	} {
		b.Run(bulk.name, func(b *testing.B) {
			defer limitGOMAXPROCS()()
			storeBacklog(b, srv, bulk.destination)
			p, err := newSTOMPTopic(overTCP(srv.TCPAddr), "beside", topicLoad{publisherCount: 1, subscriberCount: 1})
			b.Cleanup(p.close)
			if err != nil {
				b.Fatal(err)
			}
			meter := newLatencyMeter(p)
			measure := func() (microseconds []float64) {
				meter.latencyMicros = nil
				for range minRounds {
					if err := meter.run(measurementDuration(samplePeriod)); err != nil {
						b.Fatal(err)
					}
				}
				return meter.latencyMicros
			}
			measure() // The first measurement is discarded, because the server may still be busy storing the backlog.
			baselineLatencies := measure()
			var bytesRead atomic.Int64
			stop := startBulkReaders(b, srv, &bytesRead, append([]string{"id", "0", "destination", bulk.destination}, bulk.subscribeHeaders...))
			start := time.Now()
			var latenciesUnderLoad []float64
			for b.Loop() {
				latenciesUnderLoad = append(latenciesUnderLoad, measure()...)
			}
			megabytesPerSecond := float64(bytesRead.Load()) / 1e6 / time.Since(start).Seconds()
			stop()
			b.ReportMetric(0, "ns/op") // The duration of an iteration is fixed, so ns/op is meaningless.
			for _, q := range []struct {
				quantileFraction float64
				name             string
			}{{0.5, "p50"}, {0.99, "p99"}} {
				b.ReportMetric(quantile(baselineLatencies, q.quantileFraction), q.name+"_alone_us")
				b.ReportMetric(quantile(latenciesUnderLoad, q.quantileFraction), q.name+"_us")
				reportRatio(b, quantile(latenciesUnderLoad, q.quantileFraction), quantile(baselineLatencies, q.quantileFraction), q.name+"_ratio")
			}
			b.ReportMetric(megabytesPerSecond, "read_MB/s")
		})
	}
}

// measurementDuration returns d, or shortSamplePeriod if the run only checks that the benchmarks work.
func measurementDuration(d time.Duration) time.Duration {
	if isSmokeRun() {
		return shortSamplePeriod
	}
	return d
}

// storeBacklog sends bulkMessageCount messages to destination (fewer in a smoke run) and waits until they are stored.
func storeBacklog(b *testing.B, srv *testserver.Server, destination string) {
	b.Helper()
	c := rig.Connect(b, srv.TCPAddr)
	frames := encodeSendFrames(100, destination, "")
	batchCount := bulkMessageCount / 100
	if isSmokeRun() {
		batchCount = 10
	}
	for range batchCount {
		if err := c.Write(frames); err != nil {
			b.Fatal(err)
		}
	}
	c.SendFrameWithReceipt(rig.Send(destination, payload))
}

// startBulkReaders starts bulkReaderCount subscribers, which read and discard data until stop is called. They add the
// number of bytes they receive to bytesRead.
func startBulkReaders(b *testing.B, srv *testserver.Server, bytesRead *atomic.Int64, subscribeHeaders []string) (stop func()) {
	b.Helper()
	var conns []net.Conn
	readerDone := make(chan struct{}, bulkReaderCount)
	for range bulkReaderCount {
		nc, err := dialSTOMP(overTCP(srv.TCPAddr), subscribeHeaders...)
		if err != nil {
			b.Fatal(err)
		}
		conns = append(conns, nc)
		go func() {
			buf := make([]byte, 256<<10)
			for {
				n, err := nc.Read(buf)
				bytesRead.Add(int64(n))
				if err != nil {
					readerDone <- struct{}{}
					return
				}
			}
		}()
	}
	return func() {
		for _, nc := range conns {
			_ = nc.Close()
		}
		for range conns {
			<-readerDone
		}
	}
}
