package bench_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// BenchmarkIdleExpiry measures the CPU that idle queues cost under the profile activemq because their expired messages
// are dead-lettered. It compares with a second server on which queues.dead_letter_expired is off, over the same period.
// The queues are empty, or hold one message each that expires in an hour. extra_cpu_percent must stay below 1.
func BenchmarkIdleExpiry(b *testing.B) {
	getServer(b) // This assigns the CPU cores and prints the assignment.
	for _, kind := range []string{"empty", "backlog"} {
		b.Run(kind, func(b *testing.B) {
			on, off := startExpiryServer(b, kind, true), startExpiryServer(b, kind, false)
			period := shortSamplePeriod
			if !isSmokeRun() {
				period = 2 * idleSamplePeriod // A node lists the queues once a minute.
				time.Sleep(idleSettleTime)
			}
			b.Run(fmt.Sprint("queues=", queuesPerIdleServer()), func(b *testing.B) {
				start, onBefore, offBefore := time.Now(), on.CPUTime(), off.CPUTime()
				for b.Loop() {
					time.Sleep(period)
				}
				percentOfCore := func(cpu time.Duration) float64 { return 100 * cpu.Seconds() / time.Since(start).Seconds() }
				onPercent, offPercent := percentOfCore(on.CPUTime()-onBefore), percentOfCore(off.CPUTime()-offBefore)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(onPercent, "cpu_percent")
				b.ReportMetric(onPercent-offPercent, "extra_cpu_percent")
			})
		})
	}
}

func startExpiryServer(b *testing.B, kind string, isMoved bool) *testserver.Server {
	srv, _, err := launchServer(b.TempDir(), "--profile", "activemq", "--queues-dead-letter-expired="+strconv.FormatBool(isMoved))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := srv.Stop(); err != nil {
			b.Error(err)
		}
	})
	c := rig.Connect(b, srv.TCPAddr)
	for i := range queuesPerIdleServer() {
		if destination := fmt.Sprint("/queue/idle", i); kind == "empty" {
			c.Subscribe(strconv.Itoa(i), destination)
		} else {
			c.PublishWithReceipt(destination, "x", "persistent", "true", "expiration", "3600000")
		}
	}
	return srv
}
