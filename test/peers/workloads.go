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
)

// runFunc puts load on a broker for the given time, and returns the number of operations per second. It returns
// [errors.ErrUnsupported] if the broker cannot run the workload.
type runFunc func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error)

// measure returns the rates of the measured runs. It discards the first run, which warms up the just-in-time compilers
// of Java and Erlang.
func (run runFunc) measure(ctx context.Context, b runningBroker) ([]float64, error) {
	var rates []float64
	for range 1 + *runCount {
		rate, err := run(ctx, b, *runDuration)
		if err != nil {
			return nil, err
		}
		rates = append(rates, rate)
	}
	return rates[1:], nil
}

// measurer puts load on a broker several times.
type measurer interface {
	// measure returns one result per run, or [errors.ErrUnsupported] if the broker cannot run the workload.
	measure(ctx context.Context, b runningBroker) ([]float64, error)
}

// milliseconds is the unit of a workload that measures a time. All other units are rates.
const milliseconds = "ms, lower is better"

// workload is one row of the results table.
type workload struct {
	name       string
	unit       string
	isInReadme bool
	measurer
}

// workloads are explained in docs/benchmarks.md.
var workloads = []workload{
	{"Topic, 1 subscriber", "deliveries/s", false, overTCP("--pattern topic")},
	{"Topic, 10 subscribers", "deliveries/s", true, overTCP("--pattern topic --subs 10")},
	{"Topic, 10 subscribers, WebSocket", "deliveries/s", false, overWebSocket("--pattern topic --subs 10")},
	{"Topic, 100 subscribers, WebSocket", "deliveries/s", false, overWebSocket("--pattern topic --subs 100")},
	{"Persistent queue, 100 sends in flight", "messages/s", true, overTCP(persistentQueue + " --receipts 100")},
	{"Persistent queue, 1 send in flight", "messages/s", true, overTCP(persistentQueue + " --receipts 1")},
	{"Persistent queue, 100 selectors", "messages/s", false, runFunc(selectorLoad.run)},
	{"Persistent queue, 1,000 message groups", "messages/s", false, runFunc(groupLoad.run)},
	{"Non-persistent queue", "messages/s", false, overTCP("--pattern queue")},
	{"Request/reply through a queue", "requests/s", false, overTCP("--pattern rpc")},
	{"Transaction on 1 queue", "commits/s", false, transactions(load.OneSend)},
	{"Transaction on 2 queues", "commits/s", true, transactions(load.TwoQueues)},
	{"Transaction with an ACK and a SEND", "commits/s", false, transactions(load.AckAndSend)},
	{"Transaction with 5 SENDs", "commits/s", false, transactions(load.FiveSends)},
	// This workload comes last, because RabbitMQ is busy for a long time after the subscribers have gone.
	{"Broadcast to 10,000 WebSocket clients", milliseconds, false, broadcastLoad{subscriberCount: 10_000}},
}

const persistentQueue = "--pattern queue --ack client-individual --header persistent:true"

func overTCP(args string) runFunc {
	return func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
		return runBenchCommand(ctx, "tcp://"+b.tcpAddress, duration, args)
	}
}

func overWebSocket(args string) runFunc {
	return func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
		if b.webSocketURL == "" {
			return 0, errors.ErrUnsupported
		}
		return runBenchCommand(ctx, b.webSocketURL, duration, args)
	}
}

// runBenchCommand runs "natstomp bench" and returns the messages received per second. It fails if a message is missing.
func runBenchCommand(ctx context.Context, url string, duration time.Duration, args string) (float64, error) {
	binary, err := testserver.Binary()
	if err != nil {
		return 0, err
	}
	cmd := exec.CommandContext(ctx, binary, append([]string{
		"bench", "--url", url, "--login", "guest", "--host", "/", "--size", strconv.Itoa(bodySize),
		"--duration", duration.String(), "--timeout", responseTimeout.String(),
	}, strings.Fields(args)...)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "NATSTOMP_PASSCODE=guest"), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", cmd, err)
	}
	var result struct {
		Missing           uint64
		ReceivedPerSecond float64 `json:"received_per_second"`
	}
	if err := json.Unmarshal(out, &result); err != nil {
		return 0, err
	}
	if result.Missing > 0 {
		return 0, fmt.Errorf("%d messages did not arrive", result.Missing)
	}
	return result.ReceivedPerSecond, nil
}

// transactions returns a workload in which eight clients commit transactions of the given kind.
func transactions(kind load.Transaction) runFunc {
	return func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
		load, err := load.ConnectCommitters(ctx, b.tcpAddress, kind)
		if err != nil {
			return 0, err
		}
		rate, err := load.Run(ctx, duration)
		return rate, errors.Join(err, load.Close())
	}
}

// connect logs in over TCP, and returns the connection and the broker's CONNECTED frame.
func connect(b runningBroker) (*stompclient.Conn, stompclient.Frame, error) {
	conn, err := stompclient.Dial(b.tcpAddress)
	if err != nil {
		return nil, stompclient.Frame{}, err
	}
	connected, err := logIn(conn)
	if err != nil {
		return nil, connected, errors.Join(err, conn.Close())
	}
	return conn, connected, nil
}

// logIn sends CONNECT as guest, and returns the broker's CONNECTED frame.
func logIn(conn *stompclient.Conn) (stompclient.Frame, error) {
	return conn.Connect("1.2", "host", "/", "login", "guest", "passcode", "guest")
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
