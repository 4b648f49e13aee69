package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/test/fixture/load"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	bodySize = 256 // in bytes
	// responseTimeout limits the wait for a RECEIPT, and for the last messages of a run.
	responseTimeout = time.Minute
	// equalPrefetch replaces the defaults of the brokers. It is the most that natstomp's limits.unacked allows.
	equalPrefetch = "1000"
)

// The units of the workloads that measure a time, a size or a cost. All other units are rates.
const (
	milliseconds = "ms, lower is better"
	microseconds = "µs, lower is better"
	mebibytes    = "MiB, lower is better"
	perMessage   = "per message, lower is better"
	inAllRuns    = "in all runs, lower is better" // the only unit for which 0 is a result
)

// workload is one row of the results table.
type workload struct {
	name       string
	unit       string
	isInReadme bool
	// skippedBroker names a broker that does not take part. Quorum queues run only the workloads with persistent
	// messages, and transactions run only where they are synced.
	skippedBroker string
	measure       measureFunc
}

// workloads are explained in docs/benchmarks.md.
var workloads = []workload{
	{"Topic, 1 subscriber", "deliveries/s", false, rabbitMQQuorum, overTCP("--pattern topic")},
	{"Topic, 10 subscribers", "deliveries/s", true, rabbitMQQuorum, overTCP("--pattern topic --subs 10")},
	{"Topic, 10 subscribers, WebSocket", "deliveries/s", false, rabbitMQQuorum, overWebSocket("--pattern topic --subs 10")},
	{"Topic, 100 subscribers, WebSocket", "deliveries/s", false, rabbitMQQuorum, overWebSocket("--pattern topic --subs 100")},
	{"Persistent queue, 100 sends in flight", "messages/s", true, "", overTCP(persistentQueue + " --receipts 100")},
	{"Persistent queue, 1 send in flight", "messages/s", true, "", overTCP(persistentQueue + " --receipts 1")},
	{"Persistent queue, 8 senders with 1 in flight each", "messages/s", false, "", overTCP(persistentQueue + " --receipts 1 --pubs 8")},
	{"Persistent queue, 100 selectors", "messages/s", false, "", inTurns(selectorLoad.run)},
	{"Persistent queue, 1,000 message groups", "messages/s", false, "", inTurns(groupLoad.run)},
	{"Non-persistent queue", "messages/s", false, rabbitMQQuorum, overTCP("--pattern queue")},
	{"Request/reply through a queue", "requests/s", false, rabbitMQQuorum, overTCP("--pattern rpc")},
	{"Latency without a receipt, p50", microseconds, false, rabbitMQQuorum, latencyWithoutReceipt.percentile("p50")},
	{"Latency without a receipt, p99", microseconds, false, rabbitMQQuorum, latencyWithoutReceipt.percentile("p99")},
	{"Latency with a receipt, p50", microseconds, false, "", latencyWithReceipt.percentile("p50")},
	{"Latency with a receipt, p99", microseconds, false, "", latencyWithReceipt.percentile("p99")},
	// The workloads from here on leave messages in their queues, so they follow the others.
	{"Connect, send, disconnect", "cycles/s", false, "", inTurns(runConnectionCycles)},
	{"Transaction on 1 queue", "commits/s", false, rabbitMQ, transactions(load.OneSend)},
	{"Transaction on 2 queues", "commits/s", true, rabbitMQ, transactions(load.TwoQueues)},
	{"Transaction with an ACK and a SEND", "commits/s", false, rabbitMQ, transactions(load.AckAndSend)},
	{"Transaction with 5 SENDs", "commits/s", false, rabbitMQ, transactions(load.FiveSends)},
	// This is the last load of all, because RabbitMQ is busy for a long time after the subscribers have gone.
	{"Broadcast to 10,000 WebSocket clients", milliseconds, false, rabbitMQQuorum, inSequence(broadcastLoad{subscriberCount: 10_000}.measure)},
}

const persistentQueue = "--pattern queue --ack client-individual --header persistent:true"

// warmUpActiveMQ puts 20 s of load on ActiveMQ's queues. On one core, Java needs that long to compile the code.
func warmUpActiveMQ(ctx context.Context, b runningBroker) error {
	if b.name != activeMQ {
		return nil
	}
	for _, args := range []string{"--pattern queue", "--pattern rpc", persistentQueue + " --receipts 100", persistentQueue + " --receipts 1"} {
		if _, err := runBenchCommand(ctx, "tcp://"+b.tcpAddress, 5*time.Second, args); err != nil {
			return err
		}
	}
	return nil
}

func overTCP(args string) measureFunc {
	return inTurns(func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
		result, err := runBenchCommand(ctx, "tcp://"+b.tcpAddress, duration, args)
		return result.ReceivedPerSecond, err
	})
}

func overWebSocket(args string) measureFunc {
	return inTurns(func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
		if b.webSocketURL == "" {
			return 0, errors.ErrUnsupported
		}
		result, err := runBenchCommand(ctx, b.webSocketURL, duration, args)
		return result.ReceivedPerSecond, err
	})
}

// latencyLoad measures the time from SEND to MESSAGE at 500 messages a second. All of its percentiles come from the
// same runs.
type latencyLoad struct {
	args string
	runs map[string][]benchResult // by broker; nil until the first percentile is measured
}

var (
	latencyWithoutReceipt = &latencyLoad{args: "--pattern queue"}
	latencyWithReceipt    = &latencyLoad{args: persistentQueue + " --receipts 1"}
)

// percentile returns the workload for a percentile that "natstomp bench" reports, such as "p50".
func (l *latencyLoad) percentile(name string) measureFunc {
	return func(ctx context.Context, brokers []runningBroker) (_ map[string][]float64, err error) {
		if l.runs == nil {
			l.runs, err = inTurns(func(ctx context.Context, b runningBroker, duration time.Duration) (benchResult, error) {
				return runBenchCommand(ctx, "tcp://"+b.tcpAddress, duration, l.args+" --rate 500")
			})(ctx, brokers)
		}
		values := map[string][]float64{}
		for broker, runs := range l.runs {
			for _, run := range runs {
				values[broker] = append(values[broker], 1000*run.LatencyMillis[name])
			}
		}
		return values, err
	}
}

// benchResult is the part of the output of "natstomp bench" that the workloads use.
type benchResult struct {
	Missing           uint64
	ReceivedPerSecond float64            `json:"received_per_second"`
	LatencyMillis     map[string]float64 `json:"latency_ms"`
}

// runBenchCommand runs "natstomp bench". It fails if a message is missing.
func runBenchCommand(ctx context.Context, url string, duration time.Duration, args string) (result benchResult, err error) {
	binary, err := testserver.Binary()
	if err != nil {
		return result, err
	}
	cmd := exec.CommandContext(ctx, binary, append([]string{
		"bench", "--url", url, "--login", "guest", "--host", "/", "--size", strconv.Itoa(bodySize),
		"--duration", duration.String(), "--timeout", responseTimeout.String(),
	}, strings.Fields(args)...)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "NATSTOMP_PASSCODE=guest"), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return result, fmt.Errorf("%s: %w", cmd, err)
	}
	if err = json.Unmarshal(out, &result); err == nil && result.Missing > 0 {
		err = fmt.Errorf("%d messages did not arrive", result.Missing)
	}
	return result, err
}

// transactions returns a workload in which eight clients commit transactions of the given kind.
func transactions(kind load.Transaction) measureFunc {
	return inTurns(func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
		load, err := load.ConnectCommitters(ctx, b.tcpAddress, kind)
		if err != nil {
			return 0, err
		}
		rate, err := load.Run(ctx, duration)
		return rate, errors.Join(err, load.Close())
	})
}

// runConnectionCycles uses a new connection for each message, and returns the number of messages per second. It waits
// for the receipts of both the SEND and the DISCONNECT. All runs use the same queue.
func runConnectionCycles(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
	send := stompclient.New("SEND", "destination", "/queue/cycles", "persistent", "true").WithBody(make([]byte, bodySize))
	cycleCount, start := 0, time.Now()
	for ; time.Since(start) < duration; cycleCount++ {
		conn, _, err := connect(b)
		if err != nil {
			return 0, err
		}
		err = errors.Join(conn.Confirm(send, responseTimeout), conn.Confirm(stompclient.New("DISCONNECT"), responseTimeout), conn.Close(), ctx.Err())
		if err != nil {
			return 0, err
		}
	}
	return float64(cycleCount) / time.Since(start).Seconds(), nil
}

// connect logs in over TCP with the given extra headers, and returns the connection and the broker's CONNECTED frame.
func connect(b runningBroker, headerPairs ...string) (*stompclient.Conn, stompclient.Frame, error) {
	conn, err := stompclient.Dial(b.tcpAddress)
	if err != nil {
		return nil, stompclient.Frame{}, err
	}
	connected, err := logIn(conn, headerPairs...)
	if err != nil {
		return nil, connected, errors.Join(err, conn.Close())
	}
	return conn, connected, nil
}

// logIn sends CONNECT as guest, and returns the broker's CONNECTED frame.
func logIn(conn *stompclient.Conn, headerPairs ...string) (stompclient.Frame, error) {
	return conn.Connect("1.2", append([]string{"host", "/", "login", "guest", "passcode", "guest"}, headerPairs...)...)
}

// queryVersion returns the version that the broker reports in the server header, such as "RabbitMQ/4.2.5".
func queryVersion(b runningBroker) (string, error) {
	conn, connected, err := connect(b)
	if err != nil {
		return "", err
	}
	_, version, _ := strings.Cut(connected.Get("server"), "/")
	version, _, _ = strings.Cut(version, " ") // A comment may follow the version.
	return version, conn.Close()
}
