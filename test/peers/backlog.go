package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	backlogQueue       = "/queue/backlog"
	defaultBacklogSize = 1_000_000
	// backlogReadmeRow names the workload that the README shows.
	backlogReadmeRow = "Memory with a backlog of one million"
	// fillBatchSize is the number of messages after which the sender waits for the broker.
	fillBatchSize = 500
	// settleDelay lets a broker free the memory that it needed only to receive the backlog.
	settleDelay = 10 * time.Second
	// recoveryTimeout limits the wait for a message from a broker that accepts clients before it has loaded its queue.
	recoveryTimeout = 5 * time.Minute
)

// process controls a broker that runs as a single node.
type process interface {
	// Address returns the STOMP address. It can change when the broker restarts.
	Address() string
	PID() (int, error)
	// Crash sends SIGKILL, and Shutdown sends SIGTERM. Both wait for the broker to exit.
	Crash()
	Shutdown() error
	// Restart starts the broker again, and waits until it accepts connections.
	Restart() error
}

type natstompProcess struct{ *testserver.Server }

func (p natstompProcess) Address() string   { return p.TCPAddr }
func (p natstompProcess) PID() (int, error) { return p.Server.PID(), nil }
func (p natstompProcess) Crash()            { p.Kill() }
func (p natstompProcess) Shutdown() error   { return p.Stop() }

// backlogWorkloads are explained in docs/benchmarks.md. They use the same backlog, so their order matters.
var backlogWorkloads = []workload{
	{backlogReadmeRow, mebibytes, true, "", once(memory("VmRSS"))},
	{"Peak memory while the queue fills", mebibytes, false, "", once(memory("VmHWM"))},
	{"Restart after SIGKILL", milliseconds, false, "", once(restartAfter(func(p process) error { p.Crash(); return nil }))},
	{"Restart after SIGTERM", milliseconds, false, "", once(restartAfter(process.Shutdown))},
	{"Drain", "messages/s", false, "", once(drainBacklog)},
}

// backlogFunc takes one measurement of a broker that holds the backlog.
type backlogFunc func(context.Context, process) (float64, error)

func once(measure backlogFunc) measureFunc {
	return inSequence(func(ctx context.Context, b runningBroker) ([]float64, error) {
		result, err := measure(ctx, b.process)
		return []float64{result}, err
	})
}

// fillBacklog sends the backlog, and waits until the broker has confirmed it. Each body is the number of its message.
func fillBacklog(ctx context.Context, b runningBroker) (err error) {
	conn, _, err := connect(b)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	log.Printf("%s: sending %d messages", b.name, *backlogSize)
	for first := 0; first < *backlogSize; first += fillBatchSize {
		end := min(first+fillBatchSize, *backlogSize)
		begin, header, commit, receiptCount := "", "receipt:r", "", end-first
		if b.name == activeMQ { // Without a transaction, it would sync each message separately.
			begin, header, commit, receiptCount = "BEGIN\ntransaction:t\n\n\x00", "transaction:t", "COMMIT\ntransaction:t\nreceipt:r\n\n\x00", 1
		}
		frames := []byte(begin)
		for n := first; n < end; n++ {
			frames = fmt.Appendf(frames, "SEND\ndestination:%s\npersistent:true\n%s\ncontent-length:%d\n\n%0*d\x00", backlogQueue, header, bodySize, bodySize, n)
		}
		if err := errors.Join(conn.Write(append(frames, commit...)), ctx.Err()); err != nil {
			return err
		}
		for range receiptCount {
			if _, err := conn.Expect("RECEIPT", responseTimeout); err != nil {
				return err
			}
		}
	}
	time.Sleep(settleDelay)
	return nil
}

// memory measures a field of /proc/PID/status in MiB.
func memory(field string) backlogFunc {
	return func(_ context.Context, p process) (float64, error) {
		pid, err := p.PID()
		if err != nil {
			return 0, err
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return 0, err
		}
		_, value, _ := strings.Cut(string(status), field+":")
		var kib float64
		_, err = fmt.Sscan(value, &kib)
		return kib / 1024, err
	}
}

// restartAfter stops the broker, and measures the milliseconds from its start until it delivers a message. The message
// stays in the queue.
func restartAfter(stop func(process) error) backlogFunc {
	return func(ctx context.Context, p process) (float64, error) {
		if err := errors.Join(stop(p), waitUntilIdle(ctx)); err != nil {
			return 0, err
		}
		start := time.Now()
		if _, err := testserver.StartOnServerCore(p.Restart); err != nil {
			return 0, err
		}
		conn, err := subscribeToBacklog(p, "1")
		if err != nil {
			return 0, err
		}
		_, err = conn.Expect("MESSAGE", recoveryTimeout)
		return float64(time.Since(start).Milliseconds()), errors.Join(err, conn.Close())
	}
}

func subscribeToBacklog(p process, prefetch string) (*stompclient.Conn, error) {
	conn, _, err := connect(runningBroker{tcpAddress: p.Address()})
	if err != nil {
		return nil, err
	}
	err = conn.Send(stompclient.New("SUBSCRIBE", "id", "0", "destination", backlogQueue, "ack", "client-individual",
		"prefetch-count", prefetch, "activemq.prefetchSize", prefetch))
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// drainBacklog consumes the backlog, and returns the number of messages per second. It fails unless each message
// arrives once.
func drainBacklog(ctx context.Context, p process) (_ float64, err error) {
	conn, err := subscribeToBacklog(p, equalPrefetch)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	var acks []byte
	hasArrived, start := make([]bool, *backlogSize), time.Now()
	for count := range *backlogSize {
		message, err := conn.Expect("MESSAGE", responseTimeout)
		if err != nil {
			return 0, fmt.Errorf("after %d of %d messages: %w", count, *backlogSize, err)
		}
		n, err := strconv.Atoi(string(message.Body))
		if err != nil || n < 0 || n >= len(hasArrived) || hasArrived[n] {
			return 0, fmt.Errorf("unknown or repeated message: %s", message)
		}
		hasArrived[n] = true
		// Without the second condition, a fast broker could use up the prefetch before it gets the first ACK.
		if acks = append(acks, stompclient.New("ACK", "id", message.Get("ack")).Encode(conn.Version())...); conn.Buffered() == 0 || count%100 == 0 {
			acks, err = acks[:0], conn.Write(acks)
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return 0, err
		}
	}
	return float64(*backlogSize) / time.Since(start).Seconds(), nil
}
