package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/test/fixture/slowdisk"
)

// queuesRowPrefix starts the names of the rows that the README shows.
const queuesRowPrefix = "200 queues, "

// queueStages are explained in docs/benchmarks.md.
var queueStages = []stage{
	{brokers, comparedQueueWorkloads("slow disk"), 1, true},
	{brokers, comparedQueueWorkloads("local disk"), 0, true},
	{natstompBrokers, natstompQueueWorkloads("slow disk"), 1, true},
	{natstompBrokers, natstompQueueWorkloads("local disk"), 0, true},
	// Within each of these stages, a load leaves at most a few idle queues that the later ones do not use.
	{syncingBrokers, busyQueueWorkloads(), 1, true},
	{syncingBrokers, fanOutWorkloads(), 1, true},
	{syncingBrokers, lightQueueWorkloads(), 1, true},
}

// The rows that exist only for the slow disk have their own prefix, so that -only can select them, and larger bodies.
const (
	slowDiskRowPrefix = "Slow disk, "
	slowDiskBodySize  = 1 << 10
)

var manyQueues = queueLoad{queueCount: 200, pairCount: 200, bodySize: bodySize}

func comparedQueueWorkloads(disk string) []workload {
	name, large := queuesRowPrefix+disk, manyQueues
	large.bodySize = 64 << 10
	rate, latency := manyQueues.rows(name), manyQueues.atRate(500).rows(name+", 500/s")
	rate[0].isInReadme, latency[0].isInReadme = true, disk == "slow disk"
	return slices.Concat(rate, latency, large.rows(name+", 64 KiB"))
}

func natstompQueueWorkloads(disk string) []workload {
	confirmed := manyQueues
	confirmed.acks = confirmedAcks
	quiet := queueLoad{queueCount: 1000, pairCount: 1000, bodySize: bodySize, interval: 3 * time.Second, isPeriodic: true}
	return slices.Concat(confirmed.rows("Confirmed acks, "+disk), quiet.rows("1,000 quiet queues, "+disk))
}

func busyQueueWorkloads() []workload {
	confirmed := queueLoad{queueCount: 200, pairCount: 200, bodySize: slowDiskBodySize, acks: confirmedAcks}
	transacted := queueLoad{queueCount: 200, pairCount: 200, bodySize: slowDiskBodySize, acks: transactedAcks}
	large := queueLoad{queueCount: 200, pairCount: 200, bodySize: 16 << 10}
	thousand := queueLoad{queueCount: 1000, pairCount: 1000, bodySize: slowDiskBodySize}
	return slices.Concat(
		confirmed.rows(slowDiskRowPrefix+"confirmed acks"),
		transacted.rows(slowDiskRowPrefix+"transacted consumers"),
		large.rows(slowDiskRowPrefix+"16 KiB"),
		thousand.rows(slowDiskRowPrefix+"1,000 busy queues"),
	)
}

func fanOutWorkloads() []workload {
	exchange := queueLoad{
		namePrefix: "fan-", routing: throughExchange, queueCount: 1, pairCount: 1, bodySize: slowDiskBodySize, maxInFlight: 100,
	}
	durables := queueLoad{routing: toDurableSubscriptions, queueCount: 100, pairCount: 100, bodySize: slowDiskBodySize}
	return slices.Concat(
		exchange.rows(slowDiskRowPrefix+"exchange to 3 queues"),
		durables.atRate(600).rows(slowDiskRowPrefix+"300 durable subscriptions, 600/s"),
		lightLoadBeside(&durables).rows(slowDiskRowPrefix+"light load beside durable subscriptions"),
	)
}

func lightQueueWorkloads() []workload {
	large := queueLoad{queueCount: 200, pairCount: 200, bodySize: 64 << 10}
	return slices.Concat(
		lightLoadBeside(nil).rows(slowDiskRowPrefix+"light load alone"),
		lightLoadBeside(&large).rows(slowDiskRowPrefix+"light load beside 64 KiB"),
	)
}

// lightLoadBeside returns a load that needs little of the CPU and the disk. heavy may be nil.
func lightLoadBeside(heavy *queueLoad) queueLoad {
	return queueLoad{namePrefix: "light-", queueCount: 50, pairCount: 50, bodySize: slowDiskBodySize, heavyLoad: heavy}.atRate(200)
}

// atRate returns l with a fixed number of messages a second for all senders together.
func (l queueLoad) atRate(rate int) queueLoad {
	l.interval = time.Duration(l.pairCount) * time.Second / time.Duration(rate)
	return l
}

// rows returns the workloads for the rate of l, or for its latencies if the rate is fixed, and for its disk writes.
// They all share the same runs.
func (l queueLoad) rows(name string) []workload { return l.rowsOf(name, l.run) }

// rowsOf is like rows, for a function that wraps l.run.
func (l queueLoad) rowsOf(name string, run runFunc[queueResult]) []workload {
	var runs map[string][]queueResult // for the brokers that were measured last, by name
	row := func(key, unit string) workload {
		measure := func(ctx context.Context, brokers []runningBroker) (_ map[string][]float64, err error) {
			if runs[brokers[0].name] == nil {
				runs, err = inTurns(run)(ctx, brokers)
			}
			values := map[string][]float64{}
			for broker, results := range runs {
				for _, result := range results {
					values[broker] = append(values[broker], result[key])
				}
			}
			if key == "writes" { // Classic queues do not sync, so their writes reach the disk only after the run.
				delete(values, rabbitMQ)
			}
			return values, err
		}
		return workload{name: name + ": " + key, unit: unit, measure: measure}
	}
	if l.interval == 0 {
		return []workload{row("rate", "messages/s"), row("writes", perMessage)}
	}
	rows := []workload{row("p50", milliseconds), row("p99", milliseconds), row("writes", perMessage)}
	if l.heavyLoad != nil { // A broker could keep the latency low by starving the heavy load.
		rows = append(rows, row("heavy rate", "messages/s"))
	}
	return rows
}

// warmUpManyQueues is like warmUpActiveMQ, with the load of this comparison.
func warmUpManyQueues(ctx context.Context, b runningBroker) (err error) {
	if b.name == activeMQ {
		_, err = manyQueues.run(ctx, b, 20*time.Second)
	}
	return err
}

// startOnDisks starts b with a slow disk for each of its slowDiskCount nodes. With 0, it uses the disk that holds dir.
func (b broker) startOnDisks(dir string, slowDiskCount int) (_ runningBroker, err error) {
	var disks []*slowdisk.Disk
	unmount := func() (err error) {
		for _, disk := range disks {
			err = errors.Join(err, disk.Close())
		}
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, unmount())
		}
	}()
	for node := range slowDiskCount {
		mountPoint := dir
		if slowDiskCount > 1 {
			if mountPoint, err = createNodeDir(dir, node); err != nil {
				return runningBroker{}, err
			}
		}
		disk, err := slowdisk.Mount(mountPoint)
		if err != nil {
			return runningBroker{}, err
		}
		disks = append(disks, disk)
	}
	running, err := b.start(dir)
	stop := running.stop
	running.slowDisks, running.stop = disks, func() error { return errors.Join(stop(), unmount()) }
	return running, err
}

// countDiskWrites returns the number of writes to all disks of b so far.
func (b runningBroker) countDiskWrites() (total int, _ error) {
	if len(b.slowDisks) == 0 {
		return countLocalDiskWrites()
	}
	for _, disk := range b.slowDisks {
		count, err := disk.WriteCount()
		if err != nil {
			return 0, err
		}
		total += count
	}
	return total, nil
}

// countLocalDiskWrites returns the kernel's count of write requests for the block device that holds TMPDIR, or 0 if
// there is no such device.
func countLocalDiskWrites() (count int, _ error) {
	var stat unix.Stat_t
	if err := unix.Stat(os.TempDir(), &stat); err != nil {
		return 0, err
	}
	device := uint64(stat.Dev) //nolint:unconvert // The type depends on the platform.
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device)))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	var reads int // The first four fields describe reads.
	_, err = fmt.Sscan(string(text), &reads, &reads, &reads, &reads, &count)
	return count, err
}
