//go:build linux

package bench_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/load"
)

// BenchmarkCommit measures how many transactions per second eight clients commit with durability "fsync". It compares
// three kinds of transaction that need a redo record with a transaction of one SEND, which needs none.
func BenchmarkCommit(b *testing.B) {
	getServer(b) // This assigns the CPU cores and prints the assignment.
	srv := startFsyncServer(b, createExt4Dir(b))
	defer limitGOMAXPROCS()()
	kinds := []struct {
		name        string
		transaction load.Transaction
		load        *load.Committers
		rates       []float64
	}{
		{name: "one_send", transaction: load.OneSend},
		{name: "two_queues", transaction: load.TwoQueues},
		{name: "ack_and_send", transaction: load.AckAndSend},
		{name: "five_sends", transaction: load.FiveSends},
	}
	for i := range kinds {
		load, err := load.ConnectCommitters(b.Context(), srv.TCPAddr, kinds[i].transaction)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = load.Close() })
		kinds[i].load = load
	}
	runRounds(b, func(d time.Duration) {
		for i := range kinds {
			rate, err := kinds[i].load.Run(b.Context(), d)
			if err != nil {
				b.Fatalf("%s: %v", kinds[i].name, err)
			}
			kinds[i].rates = append(kinds[i].rates, rate)
		}
	})
	for i, kind := range kinds {
		b.ReportMetric(median(kind.rates), kind.name+"_commits/s")
		if i > 0 {
			reportRatio(b, median(kind.rates), median(kinds[0].rates), kind.name+"_ratio")
		}
	}
}
