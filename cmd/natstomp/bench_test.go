package main

import (
	"encoding/json"
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/bench"
	"github.com/natstomp/natstomp/test/tier"
)

// TestBench: what is sent arrives, is counted and timed, in every pattern.
func TestBench(t *testing.T) {
	t.Parallel()
	_, u := startTestServer(t)
	for _, tt := range []struct {
		name     string
		args     []string
		each     uint64 // How often a message arrives.
		receipts bool
	}{
		{"topic", []string{"--subs", "3", "--pubs", "2"}, 3, false},
		{"topic with receipts", []string{"--receipts", "4"}, 1, true},
		{"topic over WebSocket", []string{"--url", u.ws, "--size", "5000"}, 1, false},
		{"nobody receives", []string{"--subs", "0", "--receipts", "1"}, 0, true},
		{"queue", []string{"--pattern", "queue", "--subs", "2", "--ack", "client", "--receipts", "10"}, 1, true},
		{"store", []string{"--pattern", "store", "--subs", "2"}, 2, false},
		{"rpc", []string{"--pattern", "rpc", "--receipts", "3"}, 1, false},
		{"rpc to a service", []string{"--pattern", "rpc", "--destination", "/query/echo"}, 1, false},
		{"slowly", []string{"--rate", "50"}, 1, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			args := append([]string{"bench", "--url", u.tcp, "--duration", tier.Pick("20ms", "100ms", "100ms"), "--timeout", "20s"}, tt.args...)
			var r bench.Report
			if err := json.Unmarshal([]byte(runAndCheck(t, 0, "", args...)), &r); err != nil {
				t.Fatal(err)
			}
			if r.Sent == 0 || r.Received != r.Sent*tt.each || r.Missing != 0 || (r.Latency != nil) != (tt.each > 0) || (r.ReceiptLatency != nil) != tt.receipts {
				t.Errorf("got %+v", r)
			}
			if r.Latency != nil && (r.Latency.P50 <= 0 || r.Latency.P50 > r.Latency.P99 || r.Latency.P999 > r.Latency.Max) {
				t.Errorf("got latencies %+v", r.Latency)
			}
			if tt.name == "slowly" && r.Sent > 6 {
				t.Errorf("got %d messages in 100 ms at 50 a second", r.Sent)
			}
		})
	}
	runAndCheck(t, 1, "connecting to tcp://127.0.0.1:1", "bench", "--url", "tcp://127.0.0.1:1")
	runAndCheck(t, 1, "refused: ", "bench", "--url", u.tcp, "--destination", "/topic//x", "--subs", "0")
	runAndCheck(t, 1, "refused: ", "bench", "--url", u.tcp, "--destination", "/topic//x")
	runAndCheck(t, 1, "x-error no responder", "bench", "--url", u.tcp, "--pattern", "rpc", "--destination", "/query/nobody", "--subs", "0")
	runAndCheck(t, 2, "--pattern", "bench", "--pattern", "x")
	runAndCheck(t, 2, "--size 7", "bench", "--size", "7")
}
