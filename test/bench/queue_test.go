package bench_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// queueLoad describes the workload of a queue benchmark. The STOMP clients and the nats.go clients run the same
// workload.
type queueLoad struct {
	name          string
	maxInFlight   int // maximum number of outstanding receipts or PubAcks
	consumerCount int
	prefetch      int // maximum number of unacked messages per consumer

	// The following fields are optional, and only the STOMP clients use them. Consumers are numbered from 0.
	sendHeaders      []string // extra header lines of equal length, which the messages use in turn
	subscribeHeaders func(consumer int) []string
	isForConsumer    func(consumer int, commandAndHeaders []byte) bool
}

// BenchmarkQueue measures the throughput of a queue. One producer keeps a fixed number of messages unconfirmed, and the
// consumers ack every message. The nats.go clients use a stream and a durable consumer that natstomp created.
func BenchmarkQueue(b *testing.B) {
	srv := getServer(b)
	for _, load := range []queueLoad{
		{name: "window=100", maxInFlight: 100, consumerCount: 1, prefetch: 500},
		{name: "window=100,consumers=4", maxInFlight: 100, consumerCount: 4, prefetch: 64},
		{name: "window=1", maxInFlight: 1, consumerCount: 1, prefetch: 500},
	} {
		b.Run(load.name, func(b *testing.B) { benchQueue(b, srv, load) })
	}
}

// measureQueues runs the pipelines in turns, after a warm-up. It returns the results and the server's CPU cost of each.
func measureQueues(b *testing.B, srv *testserver.Server, maxInFlight int, pipelines []*queuePipeline) ([]queueResults, []cpuCost) {
	results := make([]queueResults, len(pipelines))
	cpuCosts := make([]cpuCost, len(pipelines))
	measurePipeline := func(i int, d time.Duration) {
		cpuBefore := srv.CPUTime()
		sentCount, err := pipelines[i].produceAndConsume(maxInFlight, d, &results[i])
		if err != nil {
			b.Fatal(err)
		}
		cpuCosts[i].add(srv.CPUTime()-cpuBefore, float64(sentCount))
	}
	for i := range pipelines {
		measurePipeline(i, shortSamplePeriod)
		results[i], cpuCosts[i] = queueResults{}, cpuCost{}
	}
	runRounds(b, func(d time.Duration) {
		for i := range pipelines {
			measurePipeline(i, d)
		}
	})
	for _, p := range pipelines {
		if err := p.waitForEmptyStream(); err != nil {
			b.Fatal(err)
		}
	}
	return results, cpuCosts
}

func benchQueue(b *testing.B, srv *testserver.Server, load queueLoad) {
	defer limitGOMAXPROCS()()
	results, cpuCosts := measureQueues(b, srv, load.maxInFlight, newQueuePipelines(b, srv, "bench", load))
	stompResults, natsGoResults := &results[0], &results[1]
	b.ReportMetric(median(stompResults.storeRates), "receipts/s")
	b.ReportMetric(median(stompResults.consumeRates), "consumed/s")
	b.ReportMetric(0, "lost")
	reportRatio(b, median(stompResults.storeRates), median(natsGoResults.storeRates), "receipts_ratio_to_natsgo")
	reportRatio(b, median(stompResults.consumeRates), median(natsGoResults.consumeRates), "consumed_ratio_to_natsgo")
	reportRatio(b, cpuCosts[0].secondsPerMessage(), cpuCosts[1].secondsPerMessage(), "cpu_ratio_to_natsgo")
	if load.maxInFlight == 1 {
		b.ReportMetric(median(stompResults.receiptLatencyMicros), "receipt_p50_us")
		reportRatio(b, median(stompResults.receiptLatencyMicros), median(natsGoResults.receiptLatencyMicros), "receipt_p50_ratio_to_natsgo")
	}
}

// BenchmarkQueueCeiling estimates an upper bound for the queue throughput of natstomp, which shares one CPU core with
// its embedded NATS server. The bound is the throughput of nats.go clients that also run on the server's core.
//
// The benchmark also runs the nats.go clients on a separate core, as BenchmarkQueue does. It compares natstomp with
// both results.
func BenchmarkQueueCeiling(b *testing.B) {
	srv := getServer(b)
	if !sharedServer.isPinnedToCore {
		b.Skip("requires two cores and taskset")
	}
	defer limitGOMAXPROCS()()
	load := queueLoad{maxInFlight: 100, consumerCount: 4, prefetch: 64}
	pipelines := newQueuePipelines(b, srv, "limit", load)
	var stompResults, separateCoreResults, sameCoreResults queueResults
	measurePipeline := func(p *queuePipeline, core string, d time.Duration, r *queueResults) {
		err := testserver.PinToCore(core)
		if err == nil {
			_, err = p.produceAndConsume(load.maxInFlight, d, r)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	runRounds(b, func(d time.Duration) {
		measurePipeline(pipelines[1], testserver.ServerCore, d, &sameCoreResults)
		measurePipeline(pipelines[1], testserver.LoadCore, d, &separateCoreResults)
		measurePipeline(pipelines[0], testserver.LoadCore, d, &stompResults)
	})
	if err := errors.Join(pipelines[0].waitForEmptyStream(), pipelines[1].waitForEmptyStream()); err != nil {
		b.Fatal(err)
	}
	reportRatio(b, median(sameCoreResults.consumeRates), median(separateCoreResults.consumeRates), "ceiling_ratio_to_natsgo")
	reportRatio(b, median(stompResults.consumeRates), median(separateCoreResults.consumeRates), "consumed_ratio_to_natsgo")
	reportRatio(b, median(stompResults.consumeRates), median(sameCoreResults.consumeRates), "consumed_ratio_to_ceiling")
}

// A queuePipeline is a pipeline whose producer and consumers use a queue.
type queuePipeline struct {
	*pipeline
	storedCounter, consumedCounter *messageCounter
	stream                         jetstream.Stream
}

// queueResults holds the measurements of one pipeline.
type queueResults struct {
	storeRates, consumeRates []float64 // messages per second, one value per measurement
	// receiptLatencyMicros holds the microseconds from each SEND to its RECEIPT. It is filled only if maxInFlight is 1.
	receiptLatencyMicros []float64
}

// produceAndConsume calls produce and then waits until all messages are consumed. It records the rates in r and returns
// the number of messages sent.
func (q *queuePipeline) produceAndConsume(maxInFlight int, d time.Duration, r *queueResults) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d+waitTimeout)
	defer cancel()
	start := time.Now()
	sent, err := q.produce(ctx, maxInFlight, d, r)
	if err != nil {
		return 0, err
	}
	if err := q.waitForCount(ctx, q.consumedCounter, q.sentCount); err != nil {
		return 0, err
	}
	r.consumeRates = append(r.consumeRates, float64(sent)/time.Since(start).Seconds())
	return sent, q.checkCounts()
}

// produce sends messages for the duration d, with at most maxInFlight of them unconfirmed, and waits until the server
// has confirmed all of them. It records the rate in r and returns the number of messages sent.
func (q *queuePipeline) produce(ctx context.Context, maxInFlight int, d time.Duration, r *queueResults) (int64, error) {
	initialSentCount, start := q.sentCount, time.Now()
	for time.Since(start) < d {
		if err := q.waitForCount(ctx, q.storedCounter, q.sentCount+1-int64(maxInFlight)); err != nil {
			return 0, err
		}
		n := maxInFlight - int(q.sentCount-q.storedCounter.receivedCount.Load())
		sentAt := time.Now()
		q.sentCount += int64(n)
		if err := q.send(n); err != nil {
			return 0, err
		}
		if maxInFlight == 1 {
			if err := q.waitForCount(ctx, q.storedCounter, q.sentCount); err != nil {
				return 0, err
			}
			r.receiptLatencyMicros = append(r.receiptLatencyMicros, float64(time.Since(sentAt).Nanoseconds())/1e3)
		}
	}
	if err := q.waitForCount(ctx, q.storedCounter, q.sentCount); err != nil {
		return 0, err
	}
	sent := q.sentCount - initialSentCount
	r.storeRates = append(r.storeRates, float64(sent)/time.Since(start).Seconds())
	return sent, nil
}

// waitForEmptyStream waits until the server has processed every ack, which leaves the stream empty.
func (q *queuePipeline) waitForEmptyStream() error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		info, err := q.stream.Info(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", q.name, err)
		}
		if info.State.Msgs == 0 {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%s: %d messages were acknowledged and are still stored", q.name, info.State.Msgs)
		}
	}
}

// newQueuePipelines connects the STOMP and nats.go pipelines, in that order. Each has its own queue, whose name starts
// with prefix.
func newQueuePipelines(b *testing.B, srv *testserver.Server, prefix string, load queueLoad) []*queuePipeline {
	b.Helper()
	return []*queuePipeline{
		newQueuePipeline(b, srv, "natstomp", prefix, load, connectSTOMPQueue),
		newQueuePipeline(b, srv, "nats.go", prefix, load, connectNATSGoQueue),
	}
}

// queueConnector connects the producer and consumers of q to a queue.
type queueConnector func(q *queuePipeline, srv *testserver.Server, channel string, load queueLoad) error

// newQueuePipeline connects one pipeline. The name of its queue consists of prefix, the size of the load, and name.
func newQueuePipeline(b *testing.B, srv *testserver.Server, name, prefix string, load queueLoad, connect queueConnector) *queuePipeline {
	b.Helper()
	q := &queuePipeline{pipeline: newPipeline(name)}
	q.storedCounter, q.consumedCounter = q.addCounter(), q.addCounter()
	b.Cleanup(q.close)
	if err := connect(q, srv, fmt.Sprintf("%s.%d.%d.%s", prefix, load.maxInFlight, load.consumerCount, name), load); err != nil {
		b.Fatalf("%s: %v", name, err)
	}
	return q
}

// openStream opens a new NATS connection and sets q.stream to the stream of an existing queue.
func (q *queuePipeline) openStream(srv *testserver.Server, channel string, opts ...jetstream.JetStreamOpt) (jetstream.JetStream, error) {
	nc, err := connectNATS(q.pipeline, srv.NATSURL)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(nc, opts...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	q.stream, err = js.Stream(ctx, queue.StreamName(inHost(channel)))
	return js, err
}

// connectSTOMPQueue connects the producer and consumers of q to a queue over STOMP.
func connectSTOMPQueue(q *queuePipeline, srv *testserver.Server, channel string, load queueLoad) error {
	destination := "/queue/" + channel
	for i := range load.consumerCount {
		headers := []string{"id", "0", "destination", destination, "ack", "client-individual", "prefetch-count", strconv.Itoa(load.prefetch)}
		if load.subscribeHeaders != nil {
			headers = append(headers, load.subscribeHeaders(i)...)
		}
		consumer, err := dialSTOMP(overTCP(srv.TCPAddr), headers...)
		if err != nil {
			return err
		}
		q.onClose(func() { _ = consumer.Close() })
		isExpected := func(commandAndHeaders []byte) bool {
			return load.isForConsumer == nil || load.isForConsumer(i, commandAndHeaders)
		}
		q.startReader(func() error { return consumeSTOMP(consumer, q.consumedCounter, isExpected) })
	}
	producer, err := dialSTOMP(overTCP(srv.TCPAddr))
	if err != nil {
		return err
	}
	q.onClose(func() { _ = producer.Close() })
	q.startReader(func() error { return countReceipts(producer, q.storedCounter) })
	q.send = newQueueSender(producer, destination, load)
	_, err = q.openStream(srv, channel)
	return err
}

// newQueueSender returns a function that sends n messages in one write, where n is at most load.maxInFlight.
func newQueueSender(nc net.Conn, destination string, load queueLoad) func(n int) error {
	headers := load.sendHeaders
	if len(headers) == 0 {
		headers = []string{""}
	}
	// The frames repeat beyond one cycle of the headers, so that a batch can start anywhere in the cycle.
	frameCount := len(headers) + load.maxInFlight
	var frames []byte
	for i := range frameCount {
		// All SEND frames use the same receipt ID, because the benchmark only counts the receipts.
		frames = append(frames, encodeSendFrames(1, destination, headers[i%len(headers)]+"receipt:1\n")...)
	}
	next, frameSize := 0, len(frames)/frameCount
	return func(n int) error {
		_, err := nc.Write(frames[next*frameSize:][:n*frameSize])
		next = (next + n) % len(headers)
		return err
	}
}

func countReceipts(nc net.Conn, counter *messageCounter) error {
	scanner := newSTOMPScanner()
	for {
		messages, receipts, err := scanner.scan(nc)
		if err != nil {
			return err
		}
		if messages > 0 {
			return errors.New("received an unexpected MESSAGE")
		}
		counter.add(receipts)
	}
}

// consumeSTOMP counts and acks every message received on nc. It sends the acks for each read in a single write. It
// fails if isExpected returns false for a message.
func consumeSTOMP(nc net.Conn, counter *messageCounter, isExpected func(commandAndHeaders []byte) bool) error {
	var acks []byte
	invalidMessageCount := 0
	scanner := newSTOMPScanner()
	scanner.onMessage = func(commandAndHeaders []byte) {
		id := headerValue(commandAndHeaders, "\nack:")
		if id == nil || headerValue(commandAndHeaders, "\nredelivered:") != nil || !isExpected(commandAndHeaders) {
			invalidMessageCount++
		}
		acks = append(append(append(acks, "ACK\nid:"...), id...), "\n\n\x00"...)
	}
	for {
		acks = acks[:0]
		messages, _, err := scanner.scan(nc)
		if err != nil {
			return err
		}
		if invalidMessageCount > 0 {
			return errors.New("received a MESSAGE that was redelivered, has no ack header or is for another consumer")
		}
		if _, err := nc.Write(acks); err != nil {
			return err
		}
		counter.add(messages)
	}
}

// connectNATSGoQueue connects the producer and consumers of q to a queue through nats.go.
func connectNATSGoQueue(q *queuePipeline, srv *testserver.Server, channel string, load queueLoad) error {
	if err := createQueue(srv.TCPAddr, "/queue/"+channel); err != nil {
		return err
	}
	for range load.consumerCount {
		if _, err := q.openStream(srv, channel); err != nil {
			return err
		}
		if err := q.startNATSGoConsumer(load.prefetch); err != nil {
			return err
		}
	}
	return q.connectNATSGoProducer(srv.NATSURL, channel, load)
}

// connectNATSGoProducer sets q.send. The producer gets its own connection, because the STOMP producer has one too.
func (q *queuePipeline) connectNATSGoProducer(url, channel string, load queueLoad) error {
	producer, err := connectNATS(q.pipeline, url)
	if err != nil {
		return err
	}
	js, err := jetstream.New(producer, jetstream.WithPublishAsyncMaxPending(load.maxInFlight+1),
		jetstream.WithPublishAsyncAckHandler(func(jetstream.JetStream, *nats.Msg, *jetstream.PubAck) { q.storedCounter.add(1) }),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { q.fail(err) }))
	if err != nil {
		return err
	}
	subject := "stomp.queue." + inHost(channel)
	q.send = func(n int) error {
		for range n {
			if _, err := js.PublishAsync(subject, payload); err != nil {
				return err
			}
		}
		return nil
	}
	return nil
}

// createQueue creates a queue by subscribing to it, and then unsubscribes.
func createQueue(addr, destination string) error {
	c, err := stompclient.Dial(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := stompHandshake(c, "", []string{"id", "0", "destination", destination}); err != nil {
		return err
	}
	if err := c.Send(stompclient.New("UNSUBSCRIBE", "id", "0", "receipt", "left")); err != nil {
		return err
	}
	f, err := c.Read(waitTimeout)
	if err == nil && f.Command != "RECEIPT" {
		err = fmt.Errorf("unexpected response to UNSUBSCRIBE: %s", f)
	}
	return err
}

// startNATSGoConsumer starts a consumer that counts and acks every message of the stream.
func (q *queuePipeline) startNATSGoConsumer(prefetch int) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	consumer, err := q.stream.Consumer(ctx, "stomp")
	if err != nil {
		return err
	}
	consumeCtx, err := consumer.Consume(func(m jetstream.Msg) {
		if err := m.Ack(); err != nil {
			q.fail(err)
		}
		q.consumedCounter.add(1)
	}, jetstream.PullMaxMessages(prefetch), jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { q.fail(err) }))
	if err != nil {
		return err
	}
	q.onClose(func() {
		consumeCtx.Stop()
		<-consumeCtx.Closed()
	})
	return nil
}
