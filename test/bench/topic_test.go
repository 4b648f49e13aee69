package bench_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// topicLoad describes the workload of a topic benchmark.
type topicLoad struct{ publisherCount, subscriberCount int }

// maxInFlight returns the maximum number of messages in flight to the slowest subscriber. The value is close to the
// optimum for the raw NATS client. A smaller value makes the batches too small, and with a larger value the messages no
// longer fit in the CPU caches.
func (load topicLoad) maxInFlight() int { return max(512, min(4096, 10_240/load.subscriberCount)) }

// batchSize returns the number of messages to send at once if each takes messageSize bytes.
func (load topicLoad) batchSize(messageSize int) int {
	return max(1, min(maxBatchBytes/messageSize, load.maxInFlight()/2))
}

// newTopicPipelines connects the STOMP, nats.go and raw NATS pipelines, in that order.
func newTopicPipelines(b *testing.B, srv *testserver.Server, load topicLoad) []*pipeline {
	b.Helper()
	prefix := fmt.Sprintf("bench.%dx%d.", load.publisherCount, load.subscriberCount)
	var pipelines []*pipeline
	for _, connect := range []func() (*pipeline, error){
		func() (*pipeline, error) { return newSTOMPTopic(overTCP(srv.TCPAddr), prefix+"stomp", load) },
		func() (*pipeline, error) { return newNATSGoTopic(srv.NATSURL, prefix+"go", load) },
		func() (*pipeline, error) { return newRawNATSTopic(srv.NATSURL, prefix+"raw", load) },
	} {
		p, err := connect()
		b.Cleanup(p.close)
		if err != nil {
			b.Fatalf("%s: %v", p.name, err)
		}
		pipelines = append(pipelines, p)
	}
	return pipelines
}

// BenchmarkTopic measures deliveries per second on one topic. The sub-benchmark PxS has P publishers and S subscribers.
func BenchmarkTopic(b *testing.B) {
	srv := getServer(b)
	for _, load := range []topicLoad{{1, 1}, {1, 10}, {1, 100}, {10, 10}} {
		b.Run(fmt.Sprintf("%dx%d", load.publisherCount, load.subscriberCount), func(b *testing.B) { benchTopic(b, srv, load) })
	}
}

// measureTopics runs the pipelines in turns, after a warm-up. It returns the rates and the server's CPU cost of each.
func measureTopics(b *testing.B, srv *testserver.Server, load topicLoad, pipelines []*pipeline) ([][]float64, []cpuCost) {
	rates := make([][]float64, len(pipelines))
	cpuCosts := make([]cpuCost, len(pipelines))
	measurePipeline := func(i int, d time.Duration) float64 {
		cpuBefore := srv.CPUTime()
		sentCount, elapsed, err := pipelines[i].sendFor(load.maxInFlight(), d)
		if err != nil {
			b.Fatal(err)
		}
		deliveryCount := float64(sentCount) * float64(load.subscriberCount)
		cpuCosts[i].add(srv.CPUTime()-cpuBefore, deliveryCount)
		return deliveryCount / elapsed.Seconds()
	}
	for i := range pipelines {
		measurePipeline(i, shortSamplePeriod) // Warm up, so that buffers reach their final size before the measurement.
		cpuCosts[i] = cpuCost{}
	}
	runRounds(b, func(d time.Duration) {
		for i := range pipelines {
			rates[i] = append(rates[i], measurePipeline(i, d))
		}
	})
	return rates, cpuCosts
}

func benchTopic(b *testing.B, srv *testserver.Server, load topicLoad) {
	defer limitGOMAXPROCS()()
	rates, cpuCosts := measureTopics(b, srv, load, newTopicPipelines(b, srv, load))
	stompRate, natsGoRate, rawNATSRate := median(rates[0]), median(rates[1]), median(rates[2])
	b.ReportMetric(stompRate, "deliveries/s")
	b.ReportMetric(0, "lost") // This metric is always 0, because a lost message fails the benchmark earlier.
	reportRatio(b, stompRate, natsGoRate, "ratio_to_natsgo")
	reportRatio(b, stompRate, rawNATSRate, "ratio_to_raw")
	reportRatio(b, cpuCosts[0].secondsPerMessage(), cpuCosts[2].secondsPerMessage(), "cpu_ratio_to_raw")
}

// cpuCost accumulates the CPU time that the server spent on a number of messages.
type cpuCost struct {
	cpu          time.Duration
	messageCount float64
}

func (c *cpuCost) add(cpu time.Duration, messages float64) {
	c.cpu += cpu
	c.messageCount += messages
}

// secondsPerMessage returns the CPU time per message in seconds, or 0 if it is unknown.
func (c *cpuCost) secondsPerMessage() float64 {
	if c.messageCount == 0 {
		return 0
	}
	return c.cpu.Seconds() / c.messageCount
}
