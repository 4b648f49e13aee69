package judges

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// RabbitMQCluster is a cluster of RabbitMQ nodes whose queues are quorum queues.
type RabbitMQCluster struct {
	Nodes []*Broker
	names []string // the Erlang name of each node
}

// StartRabbitMQCluster starts three nodes, as [StartRabbitMQ] does. Each node stores its queues in one of dataDirs, and
// its configuration and log below dir. The caller must Kill the cluster.
func StartRabbitMQCluster(dir string, dataDirs [3]string) (*RabbitMQCluster, error) {
	c := &RabbitMQCluster{names: []string{"node-1@localhost", "node-2@localhost", "node-3@localhost"}}
	config := "default_queue_type = quorum\ncluster_formation.peer_discovery_backend = classic_config\n" +
		"cluster_formation.classic_config.nodes.1 = " + c.names[0] + "\n"
	epmdPort := portOf(FreeAddress())
	for i, name := range c.names {
		node := rabbitMQNode{
			name: name, dir: filepath.Join(dir, name), dataDir: dataDirs[i], homeDir: dir,
			extraConfig: config, epmdPort: epmdPort, startsEPMD: i == 0,
		}
		if err := os.Mkdir(node.dir, 0o750); err != nil {
			return nil, errors.Join(err, c.Kill())
		}
		b, err := node.start()
		if err != nil {
			return nil, errors.Join(err, c.Kill())
		}
		c.Nodes = append(c.Nodes, b)
	}
	return c, nil
}

// Leader returns the index of the node that leads a queue. It returns an error unless the queue is a quorum queue with
// a running member on every node.
func (c *RabbitMQCluster) Leader(queue string) (int, error) {
	out, err := c.runControlCommand("list_queues", "--formatter", "json", "name", "leader", "online")
	if err != nil {
		return 0, err
	}
	var queues []struct {
		Name, Leader string
		Online       []string
	}
	if err := json.Unmarshal(out, &queues); err != nil {
		return 0, fmt.Errorf("listing the queues: %w in %s", err, out)
	}
	for _, q := range queues {
		if leader := slices.Index(c.names, q.Leader); q.Name == queue && leader >= 0 && len(q.Online) == len(c.names) {
			return leader, nil
		}
	}
	return 0, fmt.Errorf("the queue %s is not replicated on all nodes: %s", queue, out)
}

// SumTerms returns the sum of the Raft terms of all queues, as the first node knows them. Each election adds one.
func (c *RabbitMQCluster) SumTerms() (int, error) {
	out, err := c.runControlCommand("eval", `lists:sum([maps:get(term, ra:key_metrics({Name, node()}))
		|| {Name, _} <- ra_directory:list_registered(quorum_queues)]).`)
	if err != nil {
		return 0, err
	}
	sum, err := strconv.Atoi(strings.TrimSpace(string(out)))
	if err != nil || sum == 0 {
		return 0, fmt.Errorf("got %q, want the positive sum of the terms", out)
	}
	return sum, nil
}

// runControlCommand runs rabbitmqctl against the first node, and returns its output.
func (c *RabbitMQCluster) runControlCommand(args ...string) ([]byte, error) {
	environ, commandDir := c.Nodes[0].Environ()
	cmd := exec.Command(filepath.Join(commandDir, "rabbitmqctl"), args...)
	cmd.Env = environ
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmd, err)
	}
	return out, nil
}

// Kill ends all nodes without an orderly shutdown.
func (c *RabbitMQCluster) Kill() (err error) {
	for _, node := range c.Nodes {
		err = errors.Join(err, node.Kill())
	}
	return err
}
