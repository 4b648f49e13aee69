package bench_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/load"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// transportSamplePeriod replaces samplePeriod in BenchmarkTransport. It is longer, because the kernel reports CPU time
// in steps of 10 ms.
const transportSamplePeriod = 500 * time.Millisecond

// A dialFunc opens a connection to the server, without sending CONNECT.
type dialFunc func() (net.Conn, error)

func overTCP(addr string) dialFunc {
	return func() (net.Conn, error) { return net.DialTimeout("tcp", addr, waitTimeout) }
}

func overTLS(addr string) dialFunc {
	return func() (net.Conn, error) {
		return tls.DialWithDialer(&net.Dialer{Timeout: waitTimeout}, "tcp", addr, rig.Authority().ClientConfig())
	}
}

func overWebSocket(url string) dialFunc {
	return func() (net.Conn, error) {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		return load.DialWebSocket(ctx, url, rig.Authority().ClientConfig())
	}
}

// BenchmarkTransport measures the server's CPU time per topic delivery over TCP, WebSocket, TLS and WSS. The publisher
// uses the same transport as the subscribers. The sub-benchmark 1xS has S subscribers.
func BenchmarkTransport(b *testing.B) {
	getServer(b) // This assigns the CPU cores and prints the assignment.
	cert, key := rig.Authority().ServerCertFiles(b)
	srv, _, err := launchServer(b.TempDir(),
		"--listeners-tls-address", "127.0.0.1:0", "--listeners-tls-cert-file", cert, "--listeners-tls-key-file", key,
		"--listeners-wss-address", "127.0.0.1:0", "--listeners-wss-cert-file", cert, "--listeners-wss-key-file", key)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := srv.Stop(); err != nil {
			b.Error(err)
		}
	})
	for _, load := range []topicLoad{{1, 10}, {1, 100}} {
		b.Run(fmt.Sprintf("1x%d", load.subscriberCount), func(b *testing.B) { benchTransports(b, srv, load) })
	}
}

func benchTransports(b *testing.B, srv *testserver.Server, load topicLoad) {
	defer limitGOMAXPROCS()()
	transports := []struct {
		name            string
		dial            dialFunc
		pipeline        *pipeline
		cpuNanos, rates []float64 // CPU time per delivery and deliveries per second, for each round
	}{
		{name: "tcp", dial: overTCP(srv.TCPAddr)},
		{name: "ws", dial: overWebSocket(srv.WebSocketURL)},
		{name: "tls", dial: overTLS(srv.TLSAddr)},
		{name: "wss", dial: overWebSocket(srv.WSSURL)},
	}
	for i, t := range transports {
		p, err := newSTOMPTopic(t.dial, fmt.Sprintf("bench.%d.%d", load.subscriberCount, i), load)
		b.Cleanup(p.close)
		if err == nil {
			_, _, err = p.sendFor(load.maxInFlight(), shortSamplePeriod) // Warm up.
		}
		if err != nil {
			b.Fatalf("%s: %v", t.name, err)
		}
		transports[i].pipeline = p
	}
	runRounds(b, func(d time.Duration) {
		if !isSmokeRun() {
			d = transportSamplePeriod
		}
		for i := range transports {
			t, cpuBefore := &transports[i], srv.CPUTime()
			sentCount, elapsed, err := t.pipeline.sendFor(load.maxInFlight(), d)
			if err != nil {
				b.Fatalf("%s: %v", t.name, err)
			}
			deliveryCount := float64(sentCount) * float64(load.subscriberCount)
			t.cpuNanos = append(t.cpuNanos, float64(srv.CPUTime()-cpuBefore)/deliveryCount)
			t.rates = append(t.rates, deliveryCount/elapsed.Seconds())
		}
	})
	medianCPU := map[string]float64{}
	for _, t := range transports {
		medianCPU[t.name] = median(t.cpuNanos)
		b.ReportMetric(medianCPU[t.name], t.name+"_cpu_ns/delivery")
		b.ReportMetric(median(t.rates), t.name+"_deliveries/s")
	}
	reportRatio(b, medianCPU["ws"], medianCPU["tcp"], "cpu_ratio_ws_to_tcp")
	reportRatio(b, medianCPU["wss"], medianCPU["tls"], "cpu_ratio_wss_to_tls")
}
