package bench_test

import (
	"bytes"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// One native NATS responder serves requestSubject for all requesters. STOMP clients reach it at requestDestination.
const requestSubject, requestDestination = "stomp.query.bench", "/query/bench"

// BenchmarkRequest measures requests per second to a native NATS responder, with a fixed number of requests in flight.
// It compares one STOMP connection with concurrent Request calls on one nats.go connection.
func BenchmarkRequest(b *testing.B) {
	srv := getServer(b)
	for _, inFlight := range []int{100, 1} {
		b.Run("inflight="+strconv.Itoa(inFlight), func(b *testing.B) { benchRequest(b, srv, inFlight) })
	}
}

func benchRequest(b *testing.B, srv *testserver.Server, maxInFlight int) {
	defer limitGOMAXPROCS()()
	responder := newPipeline("responder")
	b.Cleanup(responder.close)
	nc, err := connectNATS(responder, srv.NATSURL)
	if err == nil {
		// The error of Respond can be ignored, because a requester that gets no reply fails the benchmark.
		_, err = nc.Subscribe(requestSubject, func(m *nats.Msg) { _ = m.Respond(payload) })
	}
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		b.Fatal(err)
	}
	var pipelines []*pipeline
	for _, connect := range []func() (*pipeline, error){
		func() (*pipeline, error) { return newSTOMPRequester(srv.TCPAddr, maxInFlight) },
		func() (*pipeline, error) { return newNATSGoRequester(srv.NATSURL, maxInFlight) },
	} {
		p, err := connect()
		b.Cleanup(p.close)
		if err != nil {
			b.Fatalf("%s: %v", p.name, err)
		}
		pipelines = append(pipelines, p)
	}
	rates := make([][]float64, len(pipelines))
	cpuCosts := make([]cpuCost, len(pipelines))
	measurePipeline := func(i int, d time.Duration) float64 {
		cpuBefore := srv.CPUTime()
		sentCount, elapsed, err := pipelines[i].sendFor(maxInFlight, d)
		if err != nil {
			b.Fatal(err)
		}
		cpuCosts[i].add(srv.CPUTime()-cpuBefore, float64(sentCount))
		return float64(sentCount) / elapsed.Seconds()
	}
	for i := range pipelines {
		measurePipeline(i, shortSamplePeriod)
		cpuCosts[i] = cpuCost{}
	}
	runRounds(b, func(d time.Duration) {
		for i := range pipelines {
			rates[i] = append(rates[i], measurePipeline(i, d))
		}
	})
	b.ReportMetric(median(rates[0]), "requests/s")
	b.ReportMetric(0, "lost")
	reportRatio(b, median(rates[0]), median(rates[1]), "ratio_to_natsgo")
	reportRatio(b, cpuCosts[0].secondsPerMessage(), cpuCosts[1].secondsPerMessage(), "cpu_ratio_to_natsgo")
}

// requestBatchSize returns the number of requests to send at once.
func requestBatchSize(maxInFlight int) int { return max(1, maxInFlight/4) }

// newSTOMPRequester returns a pipeline that sends requests on one STOMP connection and counts the replies.
func newSTOMPRequester(addr string, maxInFlight int) (*pipeline, error) {
	p := newPipeline("natstomp")
	nc, err := dialSTOMP(overTCP(addr), "id", "0", "destination", "/reply/bench")
	if err != nil {
		return p, err
	}
	p.onClose(func() { _ = nc.Close() })
	counter := p.addCounter()
	p.startReader(func() error {
		scanner := newSTOMPScanner()
		var requestErr error
		scanner.onMessage = func(commandAndHeaders []byte) {
			if bytes.Contains(commandAndHeaders, []byte("\nx-error:")) {
				requestErr = errors.New("a request failed")
			}
		}
		for {
			messages, _, err := scanner.scan(nc)
			if err = errors.Join(err, requestErr); err != nil {
				return err
			}
			counter.add(messages)
		}
	})
	p.batchSize = requestBatchSize(maxInFlight)
	frames := encodeSendFrames(p.batchSize, requestDestination, "reply-to:/reply/bench\n")
	p.send = func(n int) error {
		_, err := nc.Write(frames[:n*(len(frames)/p.batchSize)])
		return err
	}
	return p, nil
}

// newNATSGoRequester returns a pipeline in which the given number of goroutines call Request on one nats.go connection.
func newNATSGoRequester(url string, callerCount int) (*pipeline, error) {
	p := newPipeline("nats.go")
	nc, err := connectNATS(p, url)
	if err != nil {
		return p, err
	}
	p.batchSize = requestBatchSize(callerCount)
	p.startCallers(callerCount, func(int) error {
		_, err := nc.Request(requestSubject, payload, waitTimeout)
		return err
	})
	return p, nil
}
