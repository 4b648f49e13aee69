package bench_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// BenchmarkDispatch measures the throughput of queues that need a dispatcher. It compares each with a plain queue under
// one of the loads of BenchmarkQueue. The CPU time is that of the server process, which includes NATS.
func BenchmarkDispatch(b *testing.B) {
	srv := getServer(b)
	oneConsumer := queueLoad{maxInFlight: 100, consumerCount: 1, prefetch: 500}
	fourConsumers := queueLoad{maxInFlight: 100, consumerCount: 4, prefetch: 64}
	b.Run("selectors=1", func(b *testing.B) { benchDispatch(b, srv, withSelectors(oneConsumer, 1), oneConsumer) })
	b.Run("selectors=1000", func(b *testing.B) { benchDispatch(b, srv, withSelectors(fourConsumers, 1000), fourConsumers) })
	b.Run("groups=1000", func(b *testing.B) { benchDispatch(b, srv, withGroups(fourConsumers, 1000), fourConsumers) })
	b.Run("priorities=10", func(b *testing.B) { benchDispatch(b, srv, withPriorities(oneConsumer), oneConsumer) })
}

// withSelectors changes load to count consumers with distinct equality selectors. Each message matches one.
func withSelectors(load queueLoad, count int) queueLoad {
	load.name, load.consumerCount = "selectors", count
	load.sendHeaders = randomHeaders("key:k%04d\n", count)
	keys := make([]string, count)
	for i := range keys {
		keys[i] = fmt.Sprintf("k%04d", i)
	}
	load.subscribeHeaders = func(consumer int) []string { return []string{"selector", "key = '" + keys[consumer] + "'"} }
	load.isForConsumer = func(consumer int, commandAndHeaders []byte) bool {
		return string(headerValue(commandAndHeaders, "\nkey:")) == keys[consumer]
	}
	return load
}

// withGroups changes load so that each message belongs to one of count message groups.
func withGroups(load queueLoad, count int) queueLoad {
	load.name = "groups"
	load.sendHeaders = randomHeaders("JMSXGroupID:g%04d\n", count)
	var mu sync.Mutex
	owners := map[string]int{}
	load.isForConsumer = func(consumer int, commandAndHeaders []byte) bool {
		group := headerValue(commandAndHeaders, "\nJMSXGroupID:")
		mu.Lock()
		defer mu.Unlock()
		owner, hasOwner := owners[string(group)]
		if !hasOwner {
			owner, owners[string(group)] = consumer, consumer
		}
		return group != nil && owner == consumer
	}
	return load
}

// withPriorities changes load so that each message has a priority from 0 to 9.
func withPriorities(load queueLoad) queueLoad {
	load.name = "priorities"
	load.sendHeaders = randomHeaders("priority:%d\n", 10)
	load.subscribeHeaders = func(int) []string { return []string{"x-max-priority", "9"} }
	return load
}

// randomHeaders returns header lines that each contain a random number below count. If the messages used the numbers in
// turn, round-robin delivery would pass the checks of the consumers.
func randomHeaders(format string, count int) []string {
	random := rand.New(rand.NewPCG(1, 2))
	lines := make([]string, 20*count)
	for i := range lines {
		lines[i] = fmt.Sprintf(format, random.IntN(count))
	}
	return lines
}

// dispatchedCount returns the number of messages that the server's dispatchers have passed to consumers.
func dispatchedCount(b *testing.B, srv *testserver.Server) int64 {
	count, err := strconv.ParseFloat(rig.Metric(b, srv.AdminAddr, "natstomp_dispatched_messages_total"), 64)
	if err != nil {
		b.Fatal(err)
	}
	return int64(count)
}

func benchDispatch(b *testing.B, srv *testserver.Server, load, plainLoad queueLoad) {
	defer limitGOMAXPROCS()()
	dispatched := newQueuePipeline(b, srv, load.name, "dispatch", load, connectSTOMPQueue)
	plain := newQueuePipeline(b, srv, "plain", "dispatch", plainLoad, connectSTOMPQueue)
	countBefore := dispatchedCount(b, srv)
	results, cpuCosts := measureQueues(b, srv, load.maxInFlight, []*queuePipeline{dispatched, plain})
	if count := dispatchedCount(b, srv) - countBefore; count < dispatched.sentCount {
		b.Fatalf("only %d of %d messages went through a dispatcher", count, dispatched.sentCount)
	}
	rate, plainRate := median(results[0].consumeRates), median(results[1].consumeRates)
	b.ReportMetric(rate, "consumed/s")
	b.ReportMetric(plainRate, "plain_consumed/s")
	b.ReportMetric(cpuCosts[0].secondsPerMessage()/time.Microsecond.Seconds(), "cpu_us/msg")
	reportRatio(b, rate, plainRate, "consumed_ratio_to_plain")
	reportRatio(b, cpuCosts[0].secondsPerMessage(), cpuCosts[1].secondsPerMessage(), "cpu_ratio_to_plain")
}
