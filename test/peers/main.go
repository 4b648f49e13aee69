// Command peers runs the same workloads against natstomp, RabbitMQ and ActiveMQ, which take turns run by run. It writes
// the results into docs/benchmarks.md and README.md, and draws docs/images/benchmarks.svg. It also compares clusters of
// natstomp and RabbitMQ, and how the brokers handle many queues and a large backlog.
//
// Run it with "make bench-peers" on an idle Linux machine. docs/benchmarks.md lists the brokers that it needs. The
// brokers store their data below TMPDIR, which must be on the disk that you want to measure.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/natstomp/natstomp/test/fixture/slowdisk"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

var (
	runDuration  = flag.Duration("duration", 4*time.Second, "length of each run")
	runCount     = flag.Int("runs", 3, "number of measured runs of each workload, after one warm-up run")
	nameFilter   = flag.String("only", "", "run only the workloads whose names match this regular expression, and print the results without changing any file")
	partName     = flag.String("part", "", `run only the comparison "queues", "single", "cluster" or "backlog"`)
	backlogSize  = flag.Int("backlog", defaultBacklogSize, "number of messages in the backlog; with another number than the default, no file is changed")
	hasPeers     = flag.Bool("peers", true, "measure RabbitMQ and ActiveMQ; without them, no file is changed")
	baselinePath = flag.String("baseline", "", "path of another natstomp executable to measure; its results are printed, but not written to any file")
)

// The names of the brokers that the workloads or the report treat specially.
const (
	baseline       = "baseline"
	rabbitMQ       = "RabbitMQ"
	rabbitMQQuorum = "RabbitMQ quorum"
	activeMQ       = "ActiveMQ"
)

// comparison is one table of results.
type comparison struct {
	name   string
	stages []stage
	// startOnCores calls start, and describes the CPU cores of the broker and the clients.
	startOnCores func(start func() error) (coreLayout string, err error)
	// prepare, if not nil, is called for each broker before the first workload.
	prepare func(context.Context, runningBroker) error
	write   func(r report, root string) error
}

// stage is a group of rows in a comparison, for which the brokers are started with empty data directories.
type stage struct {
	brokers       []broker
	workloads     []workload
	slowDiskCount int // for each broker; 0 selects the local disk
	// takesTurns is set if all brokers are started together. Otherwise each one runs all workloads by itself.
	takesTurns bool
}

// The comparisons on all cores come first, because StartOnServerCore leaves this process and its later children on one
// core.
var comparisons = []comparison{
	{"queues", queueStages, startOnAllCores, warmUpManyQueues, report.writeQueues},
	{"cluster", clusterStages, startOnAllCores, nil, report.writeCluster},
	{"single", []stage{{brokers, workloads, 0, true}}, testserver.StartOnServerCore, warmUpActiveMQ, report.write},
	{"backlog", []stage{{brokers, backlogWorkloads, 0, false}}, testserver.StartOnServerCore, fillBacklog, report.writeBacklog},
}

func startOnAllCores(start func() error) (string, error) {
	return "all nodes and the load share all cores", start()
}

// broker describes how to start one of the compared brokers.
type broker struct {
	name  string
	start func(dir string) (runningBroker, error)
}

// runningBroker holds the addresses of a started broker and the function that stops it.
type runningBroker struct {
	name         string
	tcpAddress   string
	webSocketURL string // empty if the broker has no WebSocket listener
	stop         func() error
	slowDisks    []*slowdisk.Disk // empty on the local disk

	hasSelectorsAndGroups bool    // whether queues support selectors and message groups over STOMP
	cluster               cluster // nil for a single node
	process               process // nil for a cluster
}

var natstompBrokers = []broker{
	{"natstomp", func(dir string) (runningBroker, error) { return startNatstomp("", dir) }},
	{baseline, func(dir string) (runningBroker, error) { return startNatstomp(*baselinePath, dir) }},
}

var brokers = slices.Concat(natstompBrokers, []broker{
	{rabbitMQ, func(dir string) (runningBroker, error) { return adaptBroker(judges.StartRabbitMQ(dir)) }},
	// RabbitMQ's default queues confirm a message without a sync. Its quorum queues sync first.
	{rabbitMQQuorum, func(dir string) (runningBroker, error) {
		return adaptBroker(judges.StartRabbitMQ(dir, "default_queue_type = quorum"))
	}},
	{activeMQ, func(dir string) (runningBroker, error) {
		b, err := adaptBroker(judges.StartActiveMQ(dir))
		b.hasSelectorsAndGroups = true
		return b, err
	}},
})

// syncingBrokers are the brokers that sync a message before they confirm it.
var syncingBrokers = slices.DeleteFunc(slices.Clone(brokers), func(b broker) bool { return b.name == rabbitMQ })

func startNatstomp(binary, dir string) (runningBroker, error) {
	configFile := filepath.Join(dir, "exchange.yaml")
	if err := os.WriteFile(configFile, []byte(natstompExchangeConfig), 0o600); err != nil {
		return runningBroker{}, err
	}
	// Package testserver turns off fsync, so restore natstomp's default. The broadcast workload needs more connections
	// than the default limit allows.
	s, err := testserver.LaunchBinary(binary, dir, "--config", configFile, "--nats-embedded-durability", "fsync", "--limits-connections", "0")
	return runningBroker{tcpAddress: s.TCPAddr, webSocketURL: s.WebSocketURL, stop: s.Stop, hasSelectorsAndGroups: true, process: natstompProcess{s}}, err
}

func adaptBroker(b *judges.Broker, err error) (runningBroker, error) {
	if err != nil {
		return runningBroker{}, err
	}
	// The data is not needed afterwards. An orderly shutdown would first delete the queues of the broadcast workload.
	return runningBroker{tcpAddress: b.Address(), webSocketURL: b.WebSocketURL(), stop: b.Kill, process: b}, nil
}

// brokerResults holds the measurements of one broker.
type brokerResults struct {
	name, version string
	coreLayout    string
	// values has the sorted results of all runs for each element of workloads. It is empty for a workload that the
	// broker did not run.
	values [][]float64
}

func main() {
	slowdisk.ServeIfChild()
	log.SetFlags(log.Ltime)
	flag.Parse()
	if *runCount < 1 || *runDuration <= 0 || *backlogSize < 1 {
		log.Fatal("-runs, -duration and -backlog must be positive")
	}
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	// The brokers do not receive Ctrl-C themselves, so this program has to stop them before it exits.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	defer testserver.Clean()
	filter, err := regexp.Compile(*nameFilter)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	if *baselinePath != "" {
		// The server runs in its own directory.
		if *baselinePath, err = filepath.Abs(*baselinePath); err != nil {
			return err
		}
	}
	machine, err := describeMachine()
	if err != nil {
		return err
	}
	err = errors.New("-part and -only match no workload")
	for _, c := range comparisons {
		if *partName != "" && *partName != c.name {
			continue
		}
		r := report{runCount: *runCount, runDuration: *runDuration, date: time.Now(), machine: machine}
		for _, s := range c.stages {
			s.workloads = slices.DeleteFunc(slices.Clone(s.workloads), func(w workload) bool { return !filter.MatchString(w.name) })
			if len(s.workloads) == 0 {
				continue
			}
			results, err := c.measureStage(ctx, s)
			if err != nil {
				return err
			}
			r = r.withRows(s.workloads, results)
		}
		if len(r.workloads) == 0 {
			continue
		}
		if err = c.publish(r); err != nil {
			break
		}
	}
	return err
}

// measureStage returns the results of those brokers of s that the flags select.
func (c comparison) measureStage(ctx context.Context, s stage) (all []brokerResults, _ error) {
	brokers := slices.DeleteFunc(slices.Clone(s.brokers), func(b broker) bool {
		if b.name == baseline {
			return *baselinePath == ""
		}
		return !*hasPeers && b.name != "natstomp"
	})
	groupSize := 1
	if s.takesTurns {
		groupSize = len(brokers)
	}
	for group := range slices.Chunk(brokers, groupSize) {
		results, err := c.measureBrokers(ctx, group, s)
		if err != nil {
			return nil, err
		}
		all = append(all, results...)
	}
	return all, nil
}

// publish prints r. It also writes r, unless a flag has reduced the comparison.
func (c comparison) publish(r report) error {
	if _, err := os.Stdout.WriteString(r.page()); err != nil || *nameFilter != "" || !*hasPeers || *backlogSize != defaultBacklogSize {
		return err
	}
	return c.write(r.withoutBaseline(), ".")
}

// measureBrokers starts the brokers with empty data directories, runs the workloads of s, and stops the brokers.
func (c comparison) measureBrokers(ctx context.Context, brokers []broker, s stage) (_ []brokerResults, err error) {
	root, err := os.MkdirTemp("", "bench-peers-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	running, results := make([]runningBroker, len(brokers)), make([]brokerResults, len(brokers))
	for i, b := range brokers {
		results[i].coreLayout, err = c.startOnCores(func() error {
			dir, err := os.MkdirTemp(root, "")
			if err == nil {
				running[i], err = b.startOnDisks(dir, s.slowDiskCount)
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("starting %s: %w", b.name, err)
		}
		defer func() { err = errors.Join(err, running[i].stop()) }()
		running[i].name, results[i].name = b.name, b.name
		if results[i].version, err = queryVersion(running[i]); err == nil && c.prepare != nil {
			err = c.prepare(ctx, running[i])
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", b.name, err)
		}
	}
	for _, w := range s.workloads {
		values, err := w.measure(ctx, slices.DeleteFunc(slices.Clone(running), func(b runningBroker) bool { return b.name == w.skippedBroker }))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", w.name, err)
		}
		for i, b := range brokers {
			log.Printf("%s: %s: %.2f", b.name, w.name, values[b.name])
			results[i].values = append(results[i].values, slices.Sorted(slices.Values(values[b.name])))
		}
	}
	return results, nil
}
