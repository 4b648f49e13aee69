package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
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
}

var natstompClusters = []broker{
	{"natstomp", func(dir string) (runningBroker, error) { return startNatstompCluster("", dir) }},
	{baseline, func(dir string) (runningBroker, error) { return startNatstompCluster(*baselinePath, dir) }},
}

var clusterBrokers = slices.Concat(natstompClusters, []broker{{rabbitMQ, startRabbitMQCluster}})

// clusterWorkloads are explained in docs/benchmarks.md.
var clusterWorkloads = []workload{
	{"Replicated queue, 100 sends in flight", "messages/s", false, "", onQueueLeader(persistentQueue + " --receipts 100")},
	{"Replicated queue, 1 send in flight", "messages/s", false, "", onQueueLeader(persistentQueue + " --receipts 1")},
	// This workload comes last, because the nodes may get new addresses.
	{"Pause after the queue's leader is killed", milliseconds, false, "", inSequence(measureLeaderKills)},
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

type rabbitMQCluster struct{ *judges.RabbitMQCluster }

func startRabbitMQCluster(dir string) (runningBroker, error) {
	c, err := judges.StartRabbitMQCluster(dir)
	if err != nil {
		return runningBroker{}, err
	}
	return runningBroker{tcpAddress: c.Nodes[0].Address(), stop: c.Kill, cluster: rabbitMQCluster{c}}, nil
}

func (c rabbitMQCluster) address(node int) string { return c.Nodes[node].Address() }
func (c rabbitMQCluster) kill(node int)           { c.Nodes[node].Crash() }
func (c rabbitMQCluster) restart(node int) error  { return c.Nodes[node].Restart() }

func (c rabbitMQCluster) leader(_ context.Context, queue string) (int, error) { return c.Leader(queue) }

// createQueue creates an empty queue, and waits until all nodes have a replica. It returns the queue's destination and
// its leader.
func createQueue(ctx context.Context, c cluster) (destination string, leader int, err error) {
	queue := "peers-" + rand.Text()
	destination = "/queue/" + queue
	conn, _, err := connect(runningBroker{tcpAddress: c.address(0)})
	if err != nil {
		return "", 0, err
	}
	err = errors.Join(
		conn.Confirm(stompclient.New("SUBSCRIBE", "id", "1", "destination", destination, "ack", "client-individual"), responseTimeout),
		conn.Confirm(stompclient.New("UNSUBSCRIBE", "id", "1"), responseTimeout), conn.Close())
	if err != nil {
		return "", 0, err
	}
	err = poll.Wait(func() (err error) {
		leader, err = c.leader(ctx, queue)
		return err
	})
	return destination, leader, err
}

// onQueueLeader is like overTCP, but connects the clients to the node that leads their queue, and sets the prefetch.
func onQueueLeader(args string) measureFunc {
	return inTurns(func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
		destination, leader, err := createQueue(ctx, b.cluster)
		if err != nil {
			return 0, err
		}
		result, err := runBenchCommand(ctx, "tcp://"+b.cluster.address(leader), duration, args+" --header prefetch-count:"+equalPrefetch+" --destination "+destination)
		return result.ReceivedPerSecond, err
	})
}

// measureLeaderKills measures how long a sender on another node waits after a queue's leader was killed. Elections take
// a random time, so it takes more samples than the other workloads.
func measureLeaderKills(ctx context.Context, b runningBroker) (pauses []float64, err error) {
	for range 1 + 2**runCount {
		destination, leader, err := createQueue(ctx, b.cluster)
		if err != nil {
			return nil, err
		}
		pause, err := measurePause(ctx, b.cluster, destination, leader)
		if err == nil {
			err = b.cluster.restart(leader)
		}
		if err != nil {
			return nil, err
		}
		pauses = append(pauses, float64(pause.Milliseconds()))
	}
	return pauses, nil
}

// measurePause sends one message at a time for a second, and kills the leader. It returns the time until the next
// message is confirmed.
func measurePause(ctx context.Context, c cluster, destination string, leader int) (pause time.Duration, err error) {
	conn, _, err := connect(runningBroker{tcpAddress: c.address((leader + 1) % clusterSize)})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	send := stompclient.New("SEND", "destination", destination, "persistent", "true").WithBody([]byte(strings.Repeat("x", bodySize)))
	for start := time.Now(); time.Since(start) < time.Second; {
		if err := errors.Join(conn.Confirm(send, responseTimeout), ctx.Err()); err != nil {
			return 0, err
		}
	}
	killedAt := time.Now()
	c.kill(leader)
	err = conn.Confirm(send, responseTimeout)
	return time.Since(killedAt), err
}
