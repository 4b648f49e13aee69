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

	"github.com/natstomp/natstomp/test/commitload"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

const (
	bodySize = 256 // in bytes
	// responseTimeout limits the wait for a RECEIPT, and for the last messages of a run.
	responseTimeout = time.Minute
)

// runFunc puts load on a broker for the given time, and returns the number of operations per second. It returns
// [errors.ErrUnsupported] if the broker cannot run the workload.
type runFunc func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error)

// workload is one row of the results table.
type workload struct {
	name       string
	unit       string // the operations that are counted, in the plural
	isInReadme bool
	run        runFunc
}

// workloads are explained in docs/benchmarks.md.
var workloads = []workload{
	{"Topic, 1 subscriber", "deliveries", false, overTCP("--pattern topic")},
	{"Topic, 10 subscribers", "deliveries", true, overTCP("--pattern topic --subs 10")},
	{"Topic, 10 subscribers, WebSocket", "deliveries", false, overWebSocket("--pattern topic --subs 10")},
	{"Persistent queue, 100 sends in flight", "messages", true, overTCP(persistentQueue + " --receipts 100")},
	{"Persistent queue, 1 send in flight", "messages", true, overTCP(persistentQueue + " --receipts 1")},
	{"Persistent queue, 100 selectors", "messages", false, selectorLoad.run},
	{"Persistent queue, 1,000 message groups", "messages", false, groupLoad.run},
	{"Non-persistent queue", "messages", false, overTCP("--pattern queue")},
	{"Request/reply through a queue", "requests", false, overTCP("--pattern rpc")},
	{"Transaction on 1 queue", "commits", false, transactions(commitload.OneSend)},
	{"Transaction on 2 queues", "commits", true, transactions(commitload.TwoQueues)},
	{"Transaction with an ACK and a SEND", "commits", false, transactions(commitload.AckAndSend)},
	{"Transaction with 5 SENDs", "commits", false, transactions(commitload.FiveSends)},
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
func transactions(kind commitload.Transaction) runFunc {
	return func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
		load, err := commitload.Connect(ctx, b.tcpAddress, kind)
		if err != nil {
			return 0, err
		}
		rate, err := load.Run(ctx, duration)
		return rate, errors.Join(err, load.Close())
	}
}

// connect logs in as guest, and returns the connection and the broker's CONNECTED frame.
func connect(b runningBroker) (*stompclient.Conn, stompclient.Frame, error) {
	conn, err := stompclient.Dial(b.tcpAddress)
	if err != nil {
		return nil, stompclient.Frame{}, err
	}
	connected, err := conn.Connect("1.2", "host", "/", "login", "guest", "passcode", "guest")
	if err != nil {
		return nil, connected, errors.Join(err, conn.Close())
	}
	return conn, connected, nil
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
