package bench_test

import (
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// BenchmarkSearch finds the last of 1,000,000 messages with "natstomp queues peek". Meanwhile it measures the time from
// SEND to MESSAGE on another queue, and the growth of the server's memory. p99_ms must stay below 50, and growth_MiB
// below 100.
func BenchmarkSearch(b *testing.B) {
	getServer(b) // This assigns the CPU cores and prints the assignment.
	srv, _, err := launchServer(b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := srv.Stop(); err != nil {
			b.Error(err)
		}
	})
	for range 1_000_000 / bulkMessageCount {
		storeBacklog(b, srv, "/queue/haystack")
	}
	rig.Connect(b, srv.TCPAddr).PublishWithReceipt("/queue/haystack", "the needle", "order", "4711")
	for _, filter := range [][2]string{{"selector", "order = 4711"}, {"contains", "needle"}} {
		b.Run(filter[0], func(b *testing.B) {
			var millis []float64
			var growth int64
			for b.Loop() {
				searchMillis, searchGrowth := measureSearch(b, srv, "--"+filter[0], filter[1])
				millis, growth = append(millis, searchMillis...), max(growth, searchGrowth)
			}
			b.ReportMetric(quantile(millis, 0.99), "p99_ms")
			b.ReportMetric(float64(growth)/(1<<20), "growth_MiB")
		})
	}
}

// measureSearch runs one search. It returns the latencies of another queue, and the peak growth of the server's memory.
func measureSearch(b *testing.B, srv *testserver.Server, filterArgs ...string) (millis []float64, growthBytes int64) {
	c := rig.Connect(b, srv.TCPAddr)
	c.Subscribe("1", "/queue/beside.search")
	memoryBefore, output := srv.Memory(b, "VmRSS"), make(chan string)
	go func() {
		out, _ := srv.Command(append([]string{"queues", "peek", "haystack", "--admin-url", "http://" + srv.AdminAddr}, filterArgs...)...)
		output <- out
	}()
	for {
		start := time.Now()
		c.Publish("/queue/beside.search", "x")
		c.ExpectMessage("x")
		millis = append(millis, time.Since(start).Seconds()*1000)
		growthBytes = max(growthBytes, srv.Memory(b, "VmRSS")-memoryBefore)
		select {
		case out := <-output:
			if strings.Count(out, "\n") != 1 || !strings.Contains(out, "the needle") {
				b.Fatalf("the search printed %q", out)
			}
			c.SendWithReceipt("DISCONNECT")
			return millis, growthBytes
		case <-time.After(5 * time.Millisecond):
		}
	}
}
