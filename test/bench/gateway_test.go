package bench_test

import (
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// BenchmarkGateway compares the NATS gateway with STOMP and with the direct port. The topic's clients use no library.
// The queue's NATS clients use nats.go.
func BenchmarkGateway(b *testing.B) {
	srv := getServer(b)
	report := func(b *testing.B, stomp, direct, gateway []float64) {
		b.ReportMetric(median(gateway), "deliveries/s")
		reportRatio(b, median(gateway), median(stomp), "ratio_to_stomp")
		reportRatio(b, median(gateway), median(direct), "ratio_to_direct")
	}
	b.Run("topic=1x10", func(b *testing.B) {
		defer limitGOMAXPROCS()()
		load := topicLoad{1, 10}
		gateway, err := newRawNATSTopic(srv.GatewayAddr, "bench.1x10.gateway", load)
		b.Cleanup(gateway.close)
		if err != nil {
			b.Fatal(err)
		}
		others := newTopicPipelines(b, srv, load)
		rates, _ := measureTopics(b, srv, load, []*pipeline{others[0], others[2], gateway})
		report(b, rates[0], rates[1], rates[2])
	})
	b.Run("queue=100", func(b *testing.B) {
		defer limitGOMAXPROCS()()
		load := queueLoad{maxInFlight: 100, consumerCount: 1, prefetch: 500}
		pipelines := append(newQueuePipelines(b, srv, "gateway", load), newQueuePipeline(b, srv, "gateway", "gateway", load, connectGatewayQueue))
		results, _ := measureQueues(b, srv, load.maxInFlight, pipelines)
		report(b, results[0].consumeRates, results[1].consumeRates, results[2].consumeRates)
	})
}

// connectGatewayQueue connects the producer and one consumer of q to a queue through the NATS gateway.
func connectGatewayQueue(q *queuePipeline, srv *testserver.Server, channel string, load queueLoad) error {
	nc, err := connectNATS(q.pipeline, srv.GatewayAddr)
	if err != nil {
		return err
	}
	if _, err := nc.QueueSubscribe("stomp.queue."+channel, "prefetch-count="+strconv.Itoa(load.prefetch), func(m *nats.Msg) {
		if err := m.Ack(); err != nil {
			q.fail(err)
		}
		q.consumedCounter.add(1)
	}); err != nil {
		return err
	}
	if err := nc.FlushTimeout(waitTimeout); err != nil {
		return err
	}
	if _, err := q.openStream(srv, channel); err != nil {
		return err
	}
	return q.connectNATSGoProducer(srv.GatewayAddr, channel, load)
}
