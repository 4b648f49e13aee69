package soak_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// BenchmarkWildcardCost measures how much a subscription to /topic/> reduces the throughput of a queue. It alternates
// runs with and without the subscription, at least five of each. The metric "ratio" is the median throughput with the
// subscription divided by the median without it. The ratio should be above 0.7.
func BenchmarkWildcardCost(b *testing.B) {
	srv := testserver.Start(b)
	r := newThroughputRun(b, srv)
	r.measure(b) // Warm up: create the queue and grow the buffers.
	var baselineRates, wildcardRates []float64
	runWithAndWithoutWildcard := func() {
		baselineRates = append(baselineRates, r.measure(b))
		c, err := rig.Open(srv.TCPAddr)
		if err != nil {
			b.Fatal(err)
		}
		if err := c.Confirm(rig.Subscribe("w", "/topic/>"), poll.Timeout); err != nil {
			b.Fatal(err)
		}
		wildcardRates = append(wildcardRates, r.measure(b))
		if err := c.Close(); err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		runWithAndWithoutWildcard()
	}
	b.StopTimer()
	for len(wildcardRates) < 5 {
		runWithAndWithoutWildcard()
	}
	b.ReportMetric(median(baselineRates), "without-msg/s")
	b.ReportMetric(median(wildcardRates), "with-msg/s")
	b.ReportMetric(median(wildcardRates)/median(baselineRates), "ratio")
	b.ReportMetric(0, "ns/op")
}

func median(values []float64) float64 {
	sorted := slices.Clone(values)
	slices.Sort(sorted)
	return sorted[len(sorted)/2]
}

// throughputRun is a producer and a consumer that use one queue at full speed.
type throughputRun struct {
	producer      *rig.Client
	sentCount     atomic.Int64
	receivedCount atomic.Int64
}

const (
	throughputQueue    = "/queue/race"
	throughputDuration = 150 * time.Millisecond
)

func newThroughputRun(b *testing.B, srv *testserver.Server) *throughputRun {
	b.Helper()
	r := &throughputRun{producer: rig.Connect(b, srv.TCPAddr)}
	consumer := rig.Connect(b, srv.TCPAddr)
	consumer.SendFrameWithReceipt(rig.Subscribe("q", throughputQueue, "ack", "auto", "prefetch-count", "500"))
	var group errorGroup
	group.start(func() error { return consumeLoad(consumer.Conn, &r.receivedCount) })
	b.Cleanup(func() {
		_ = consumer.Close()
		if err := group.wait(); err != nil {
			b.Error(err)
		}
	})
	return r
}

// measure sends for throughputDuration and returns the number of messages stored and consumed per second.
func (r *throughputRun) measure(b *testing.B) float64 {
	b.Helper()
	initialReceivedCount, start := r.receivedCount.Load(), time.Now()
	var stop atomic.Bool
	timer := time.AfterFunc(throughputDuration, func() { stop.Store(true) })
	defer timer.Stop()
	err := produceLoad(r.producer.Conn, throughputQueue, &stop, &r.sentCount)
	if err == nil {
		err = waitForCount(&r.receivedCount, &r.sentCount)
	}
	if err != nil {
		b.Fatal(fmt.Errorf("full speed: %w", err))
	}
	return float64(r.receivedCount.Load()-initialReceivedCount) / time.Since(start).Seconds()
}
