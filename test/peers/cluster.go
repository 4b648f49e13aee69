package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

const clusterSize = 3

// cluster controls the nodes of a running cluster, which are numbered from 0.
type cluster interface {
	// address returns the STOMP address of a node. It can change when the node restarts.
	address(node int) string
	// leader returns the node that leads a queue, or an error if the queue lacks a replica.
	leader(ctx context.Context, queue string) (int, error)
	// kill sends SIGKILL to a node.
	kill(node int)
	// restart starts a killed node, and waits until it accepts clients.
	restart(node int) error
	// sumTerms returns the sum of the Raft terms of all queues. Each election adds one.
	sumTerms() (int, error)
}

var clusterBrokers = []broker{
	{"natstomp", func(dir string) (runningBroker, error) { return startNatstompCluster("", dir) }},
	{baseline, func(dir string) (runningBroker, error) { return startNatstompCluster(*baselinePath, dir) }},
	{rabbitMQQuorum, startRabbitMQCluster},
}

type natstompCluster [clusterSize]*testserver.Server

// createNodeDir returns the data directory of a node below dir, and creates it if necessary.
func createNodeDir(dir string, node int) (string, error) {
	dir = filepath.Join(dir, strconv.Itoa(node))
	return dir, os.MkdirAll(dir, 0o750)
}

func startNatstompCluster(binary, dir string) (runningBroker, error) {
	var routes []string
	for len(routes) < clusterSize {
		if address := judges.FreeAddress(); !slices.Contains(routes, address) {
			routes = append(routes, address)
		}
	}
	var c natstompCluster
	var errs [clusterSize]error
	var wg sync.WaitGroup
	for i, address := range routes {
		wg.Go(func() { // No node is ready before all have started.
			var nodeDir string
			if nodeDir, errs[i] = createNodeDir(dir, i); errs[i] == nil {
				c[i], errs[i] = testserver.LaunchBinary(binary, nodeDir,
					"--cluster-name", strconv.Itoa(i), "--cluster-listen", address, "--cluster-routes", strings.Join(routes, ","))
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return runningBroker{}, errors.Join(err, c.stop())
	}
	return runningBroker{tcpAddress: c.address(0), stop: c.stop, cluster: c}, nil
}

func (c natstompCluster) address(node int) string { return c[node].TCPAddr }
func (c natstompCluster) kill(node int)           { c[node].Kill() }
func (c natstompCluster) restart(node int) error  { return c[node].Restart() }

func (c natstompCluster) stop() error {
	for _, node := range c {
		if node != nil {
			node.Kill()
		}
	}
	return nil
}

func (c natstompCluster) leader(ctx context.Context, name string) (int, error) {
	nc, err := nats.Connect(c[0].NATSURL)
	if err != nil {
		return 0, err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return 0, err
	}
	stream, err := js.Stream(ctx, queue.StreamName(name))
	if err != nil {
		return 0, err
	}
	info := stream.CachedInfo().Cluster
	if len(info.Replicas) != clusterSize-1 || slices.ContainsFunc(info.Replicas, func(p *jetstream.PeerInfo) bool { return !p.Current }) {
		return 0, fmt.Errorf("the queue %s is not replicated on all nodes", name)
	}
	return strconv.Atoi(info.Leader)
}

// sumTerms reads the terms that the first node has saved. A queue has one Raft group for its stream, and one for its
// consumer.
func (c natstompCluster) sumTerms() (sum int, _ error) {
	pattern := filepath.Join(c[0].StoreDir(), "jetstream", "$SYS", "_js_", "*", "tav.idx")
	paths, _ := filepath.Glob(pattern) // The pattern is valid.
	if len(paths) == 0 {
		return 0, fmt.Errorf("no file matches %s", pattern)
	}
	for _, path := range paths {
		termAndVote, err := os.ReadFile(path)
		if err != nil {
			return 0, err
		}
		sum += int(binary.LittleEndian.Uint64(termAndVote))
	}
	return sum, nil
}

type rabbitMQCluster struct{ *judges.RabbitMQCluster }

func startRabbitMQCluster(dir string) (runningBroker, error) {
	var dataDirs [clusterSize]string
	for node := range dataDirs {
		dataDir, err := createNodeDir(dir, node)
		if err != nil {
			return runningBroker{}, err
		}
		dataDirs[node] = dataDir
	}
	c, err := judges.StartRabbitMQCluster(dir, dataDirs)
	if err != nil {
		return runningBroker{}, err
	}
	return runningBroker{tcpAddress: c.Nodes[0].Address(), stop: c.Kill, cluster: rabbitMQCluster{c}}, nil
}

func (c rabbitMQCluster) address(node int) string { return c.Nodes[node].Address() }
func (c rabbitMQCluster) kill(node int)           { c.Nodes[node].Crash() }
func (c rabbitMQCluster) restart(node int) error  { return c.Nodes[node].Restart() }
func (c rabbitMQCluster) sumTerms() (int, error)  { return c.SumTerms() }

func (c rabbitMQCluster) leader(_ context.Context, queue string) (int, error) { return c.Leader(queue) }
