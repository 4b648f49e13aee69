package bench_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	// idleQueueCount is the number of queues on each server of BenchmarkIdleQueues.
	idleQueueCount, smokeIdleQueueCount = 1_000, 3
	// idleSettleTime lets a server finish the work that its last messages have caused.
	idleSettleTime = 10 * time.Second
	// idleSamplePeriod is a multiple of the intervals of an idle queue's timers.
	idleSamplePeriod = 30 * time.Second
)

// BenchmarkIdleQueues measures the CPU use of a server whose queues are empty and have one subscriber each. It compares
// dispatched queues with the plain queues of a second server, over the same period.
func BenchmarkIdleQueues(b *testing.B) {
	getServer(b) // This assigns the CPU cores and prints the assignment.
	plain := startIdleServer(b, nil, nil)
	for _, kind := range []struct {
		name                          string
		subscribeHeaders, sendHeaders []string
	}{
		{"selector", []string{"selector", "color = 'red'"}, []string{"color", "red"}},
		{"priority", []string{"x-max-priority", "4"}, nil},
		{"groups", nil, []string{"JMSXGroupID", "g"}},
		{"exclusive", []string{"activemq.exclusive", "true"}, nil},
	} {
		b.Run(kind.name, func(b *testing.B) {
			dispatched := startIdleServer(b, kind.subscribeHeaders, kind.sendHeaders)
			if !isSmokeRun() {
				time.Sleep(idleSettleTime)
			}
			// -count repeats only the innermost benchmark, so the server is set up once.
			b.Run(fmt.Sprint("queues=", queuesPerIdleServer()), func(b *testing.B) { benchIdleQueues(b, dispatched, plain) })
		})
	}
}

// startIdleServer starts a server, subscribes to its queues, and passes one message through each of them.
func startIdleServer(b *testing.B, subscribeHeaders, sendHeaders []string) *testserver.Server {
	must := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	srv, _, err := launchServer(b.TempDir())
	must(err)
	b.Cleanup(func() { must(srv.Stop()) })
	nc, err := dialSTOMP(overTCP(srv.TCPAddr))
	must(err)
	c := stompclient.NewConn(nc)
	b.Cleanup(func() { _ = c.Close() })
	for i := range queuesPerIdleServer() {
		destination := []string{"destination", fmt.Sprint("/queue/idle", i)}
		subscribe := append([]string{"id", strconv.Itoa(i)}, subscribeHeaders...)
		must(c.Confirm(stompclient.New("SUBSCRIBE", append(subscribe, destination...)...), waitTimeout))
		must(c.Send(stompclient.New("SEND", append(destination, sendHeaders...)...)))
		_, err := c.Expect("MESSAGE", waitTimeout)
		must(err)
	}
	return srv
}

func queuesPerIdleServer() int {
	if isSmokeRun() {
		return smokeIdleQueueCount
	}
	return idleQueueCount
}

func benchIdleQueues(b *testing.B, dispatched, plain *testserver.Server) {
	period := idleSamplePeriod
	if isSmokeRun() {
		period = shortSamplePeriod
	}
	start, cpuBefore, plainCPUBefore := time.Now(), dispatched.CPUTime(), plain.CPUTime()
	for b.Loop() {
		time.Sleep(period)
	}
	elapsed := time.Since(start).Seconds()
	cpu, plainCPU := (dispatched.CPUTime() - cpuBefore).Seconds(), (plain.CPUTime() - plainCPUBefore).Seconds()
	if count := rig.Metric(b, dispatched.AdminAddr, "natstomp_dispatchers"); count != strconv.Itoa(queuesPerIdleServer()) {
		b.Fatalf("%s of %d queues are dispatched", count, queuesPerIdleServer())
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(100*cpu/elapsed, "cpu_percent")
	b.ReportMetric(100*plainCPU/elapsed, "plain_cpu_percent")
	reportRatio(b, cpu, plainCPU, "cpu_ratio_to_plain")
}
