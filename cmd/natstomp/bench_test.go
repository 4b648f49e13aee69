package main

import (
	"encoding/json"
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/bench"
)

// TestBench runs the bench command with each messaging pattern, such as topic and queue. It checks that the command
// receives, counts and times every message that it sends, and that it reports errors.
func TestBench(t *testing.T) {
	t.Parallel()
	_, urls := startTestServer(t)
	for _, tt := range []struct {
		name                 string
		args                 []string
		deliveriesPerMessage uint64 // how many times each message is delivered
		wantReceipts         bool
	}{
		{"topic", []string{"--subs", "3", "--pubs", "2"}, 3, false},
		{"topic with receipts", []string{"--receipts", "4"}, 1, true},
		{"topic over WebSocket", []string{"--url", urls.ws, "--size", "5000"}, 1, false},
		{"no subscribers", []string{"--subs", "0", "--receipts", "1"}, 0, true},
		{"queue", []string{"--pattern", "queue", "--subs", "2", "--ack", "client", "--receipts", "10"}, 1, true},
		{"store", []string{"--pattern", "store", "--subs", "2"}, 2, false},
		{"rpc", []string{"--pattern", "rpc", "--receipts", "3"}, 1, false},
		{"rpc to a service", []string{"--pattern", "rpc", "--destination", "/query/echo"}, 1, false},
		{"rate limit", []string{"--rate", "50"}, 1, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			args := append([]string{"bench", "--url", urls.tcp, "--duration", "20ms", "--timeout", "20s"}, tt.args...)
			var report bench.Report
			if err := json.Unmarshal([]byte(runAndCheck(t, 0, "", args...)), &report); err != nil {
				t.Fatal(err)
			}
			if report.SentCount == 0 || report.ReceivedCount != report.SentCount*tt.deliveriesPerMessage || report.MissingCount != 0 || (report.Latency != nil) != (tt.deliveriesPerMessage > 0) || (report.ReceiptLatency != nil) != tt.wantReceipts {
				t.Errorf("got %+v", report)
			}
			if report.Latency != nil && (report.Latency.P50 <= 0 || report.Latency.P50 > report.Latency.P99 || report.Latency.P999 > report.Latency.Max) {
				t.Errorf("got latencies %+v", report.Latency)
			}
			if tt.name == "rate limit" && report.SentCount > 2 {
				t.Errorf("got %d messages in 20 ms at 50 a second", report.SentCount)
			}
		})
	}
	runAndCheck(t, 1, "connecting to tcp://127.0.0.1:1", "bench", "--url", "tcp://127.0.0.1:1")
	runAndCheck(t, 1, "server error: ", "bench", "--url", urls.tcp, "--destination", "/topic//x", "--subs", "0")
	runAndCheck(t, 1, "server error: ", "bench", "--url", urls.tcp, "--destination", "/topic//x")
	runAndCheck(t, 1, "request failed: no responder", "bench", "--url", urls.tcp, "--pattern", "rpc", "--destination", "/query/nobody", "--subs", "0")
	runAndCheck(t, 2, "--pattern", "bench", "--pattern", "x")
	runAndCheck(t, 2, "--size 7", "bench", "--size", "7")
}
