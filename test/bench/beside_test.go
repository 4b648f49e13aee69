package bench_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

const (
	// bulkStored is how many messages there are to be read in bulk, by bulkReaders at once. That takes longer than the measurement.
	bulkStored, bulkReaders = 100_000, 20
)

// BenchmarkLatencyBeside measures the latency of a topic while others read in bulk what is stored, as a ratio to that without
// them.
func BenchmarkLatencyBeside(b *testing.B) {
	srv := server(b)
	for _, bulk := range []struct {
		name, destination string
		subscribe         []string
	}{
		{"browsers", "/queue/beside", []string{"browser", "true"}},
		{"replays", "/topic-store/beside", []string{"x-start", "first"}},
		{"selectors", "/topic-store/beside", []string{"x-start", "first", "durable", "true", "selector", "n = 1"}},
	} {
		b.Run(bulk.name, func(b *testing.B) {
			defer useCores()()
			store(b, srv, bulk.destination)
			p, err := stompTopic(srv.TCPAddr, "beside", work{publishers: 1, subscribers: 1})
			b.Cleanup(p.close)
			if err != nil {
				b.Fatal(err)
			}
			c := newClock(p)
			measure := func() (microseconds []float64) {
				c.microseconds = nil
				for range leastRounds {
					if err := c.run(lengthOf(slice)); err != nil {
						b.Fatal(err)
					}
				}
				return c.microseconds
			}
			measure() // What storing has left behind goes.
			alone := measure()
			var read atomic.Int64
			stop := readInBulk(b, srv, &read, append([]string{"id", "0", "destination", bulk.destination}, bulk.subscribe...))
			begun := time.Now()
			var beside []float64
			for b.Loop() {
				beside = append(beside, measure()...)
			}
			speed := float64(read.Load()) / 1e6 / time.Since(begun).Seconds()
			stop()
			b.ReportMetric(0, "ns/op") // How long it was measured was chosen.
			for _, q := range []struct {
				share float64
				name  string
			}{{0.5, "p50"}, {0.99, "p99"}} {
				b.ReportMetric(quantile(alone, q.share), q.name+"_alone_us")
				b.ReportMetric(quantile(beside, q.share), q.name+"_us")
				reportRatio(b, quantile(beside, q.share), quantile(alone, q.share), q.name+"_ratio")
			}
			b.ReportMetric(speed, "read_MB/s")
		})
	}
}

// lengthOf is a length of time, or a short one where nothing is measured.
func lengthOf(d time.Duration) time.Duration {
	if smoke() {
		return smokeSlice
	}
	return d
}

// store fills a destination, once.
func store(b *testing.B, srv *testserver.Server, destination string) {
	b.Helper()
	c := rig.Connect(b, srv.TCPAddr)
	octets := sendFrames(100, destination, "")
	batches := bulkStored / 100
	if smoke() {
		batches = 10
	}
	for range batches {
		if err := c.Write(octets); err != nil {
			b.Fatal(err)
		}
	}
	c.SendFrameWithReceipt(rig.Send(destination, body))
}

// readInBulk has subscribers read what is stored, until stop is called.
func readInBulk(b *testing.B, srv *testserver.Server, octets *atomic.Int64, subscribe []string) (stop func()) {
	b.Helper()
	var conns []net.Conn
	ended := make(chan struct{}, bulkReaders)
	for range bulkReaders {
		nc, err := dialSTOMP(srv.TCPAddr, subscribe...)
		if err != nil {
			b.Fatal(err)
		}
		conns = append(conns, nc)
		go func() {
			buf := make([]byte, 256<<10)
			for {
				n, err := nc.Read(buf)
				octets.Add(int64(n))
				if err != nil {
					ended <- struct{}{}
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
			<-ended
		}
	}
}
