package bench_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

// latencyMessagesPerSecond is the publish rate, in messages per second, at which latency is measured.
const latencyMessagesPerSecond = 1_000

// BenchmarkLatency measures the time from a publisher's write until the subscriber receives the message, at a constant
// low message rate.
func BenchmarkLatency(b *testing.B) {
	srv := getServer(b)
	b.Run("topic", func(b *testing.B) {
		defer limitGOMAXPROCS()()
		pipelines := newTopicPipelines(b, srv, topicLoad{publisherCount: 1, subscriberCount: 1})
		meters := make([]*latencyMeter, len(pipelines))
		for i, p := range pipelines {
			meters[i] = newLatencyMeter(p)
			if err := meters[i].run(shortSamplePeriod); err != nil {
				b.Fatal(err)
			}
			meters[i].latencyMicros = nil
		}
		runRounds(b, func(d time.Duration) {
			for _, meter := range meters {
				if err := meter.run(d); err != nil {
					b.Fatal(err)
				}
			}
		})
		for _, q := range []struct {
			quantileFraction float64
			name             string
		}{{0.5, "p50"}, {0.99, "p99"}} {
			stompLatency := quantile(meters[0].latencyMicros, q.quantileFraction)
			b.ReportMetric(stompLatency, q.name+"_us")
			reportRatio(b, stompLatency, quantile(meters[1].latencyMicros, q.quantileFraction), q.name+"_ratio_to_natsgo")
			reportRatio(b, stompLatency, quantile(meters[2].latencyMicros, q.quantileFraction), q.name+"_ratio_to_raw")
		}
	})
}

// latencyMeter measures the latency of each message in a pipeline that has one subscriber.
type latencyMeter struct {
	pipeline  *pipeline
	startTime time.Time
	// sendTimesNanos is a ring buffer of send times, indexed by message number. Each is in nanoseconds since startTime.
	sendTimesNanos [1024]atomic.Int64
	// latencyMicros holds one latency per message, in microseconds. It needs no lock. The receiver appends a latency
	// before it counts the message as received, and the sender reads the slice only after all messages have been
	// counted.
	latencyMicros []float64
}

func newLatencyMeter(p *pipeline) *latencyMeter {
	m := &latencyMeter{pipeline: p, startTime: time.Now()}
	p.counters[0].onReceive = m.recordLatencies
	return m
}

// recordLatencies records the latency of the messages with numbers in the range [firstNumber, endNumber).
func (m *latencyMeter) recordLatencies(firstNumber, endNumber int64) {
	now := time.Since(m.startTime).Nanoseconds()
	for n := firstNumber; n < endNumber; n++ {
		sentAtNanos := m.sendTimesNanos[n%int64(len(m.sendTimesNanos))].Load()
		m.latencyMicros = append(m.latencyMicros, float64(now-sentAtNanos)/1e3)
	}
}

// run sends latencyMessagesPerSecond messages per second for the duration d and waits until all of them have arrived.
func (m *latencyMeter) run(d time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), d+waitTimeout)
	defer cancel()
	tick := time.NewTicker(time.Second / latencyMessagesPerSecond)
	defer tick.Stop()
	for deadline := time.Now().Add(d); time.Now().Before(deadline); {
		<-tick.C
		if err := m.pipeline.waitForAll(ctx, m.pipeline.sentCount+1-int64(len(m.sendTimesNanos))); err != nil {
			return err
		}
		m.sendTimesNanos[m.pipeline.sentCount%int64(len(m.sendTimesNanos))].Store(time.Since(m.startTime).Nanoseconds())
		if err := m.pipeline.send(1); err != nil {
			return err
		}
		m.pipeline.sentCount++
	}
	if err := m.pipeline.waitForAll(ctx, m.pipeline.sentCount); err != nil {
		return err
	}
	return m.pipeline.checkCounts()
}
