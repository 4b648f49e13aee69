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
}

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
	confirmed.confirmsAcks = true
	quiet := queueLoad{queueCount: 1000, pairCount: 1000, bodySize: bodySize, interval: 3 * time.Second, isPeriodic: true}
	return slices.Concat(confirmed.rows("Confirmed acks, "+disk), quiet.rows("1,000 quiet queues, "+disk))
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
	return []workload{row("p50", milliseconds), row("p99", milliseconds), row("writes", perMessage)}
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
