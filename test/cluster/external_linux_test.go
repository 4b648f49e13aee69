package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// prepareExternal starts the NATS servers, and prepares two nodes. They reach a single server through proxies. With a
// NATS cluster, they would learn the real addresses.
func (s *scenario) prepareExternal() {
	s.cluster = &cluster{}
	if s.deployment == externalCluster {
		s.servers = testserver.StartNATSCluster(s.t)
	} else {
		s.servers = []*testserver.NATS{testserver.StartNATS(s.t, "nats-1", "")}
	}
	for _, address := range testnet.FreeAddresses(s.t, 2) {
		url := testserver.NATSURLs(s.servers)
		if s.deployment == externalServer {
			proxy := faultproxy.Start(s.t, s.servers[0].Addr)
			url, s.proxies = proxy.URL(), append(s.proxies, []*faultproxy.Proxy{proxy})
		}
		s.args = append(s.args, []string{
			"--listeners-tcp-address", address, "--nats-url", url, "--nats-replicas", fmt.Sprint(len(s.servers)),
			"--destinations-durable-topics", "/topic/>", "--nats-publish-timeout", publishTimeout.String(),
		})
	}
}

func (s *scenario) stopNATS(int) {
	s.interruptNATS(s.servers[s.random.IntN(len(s.servers))], (*testserver.NATS).Stop)
}

// killNATS kills the server to which a node is connected.
func (s *scenario) killNATS(node int) {
	s.interruptNATS(s.nodes[node].ConnectedNATS(s.servers), (*testserver.NATS).Kill)
}

// killEach kills one node after the other, and thus the dispatcher of every queue.
func (s *scenario) killEach(first int) {
	for i := range s.nodes {
		s.kill(s.after(first, i))
		testserver.WaitUntilReady(s.t, s.nodes...)
	}
}

func (s *scenario) killTopicLeader(int)    { s.killLeader("DURABLE_TOPICS", false) }
func (s *scenario) killSessionLeader(int)  { s.killLeader(sessionqueue.StreamName, false) }
func (s *scenario) killRedoLeader(int)     { s.killLeader("natstomp_redo", false) }
func (s *scenario) killQueueLeader(int)    { s.killLeader(rig.QueueStream("priorities"), false) }
func (s *scenario) killConsumerLeader(int) { s.killLeader(rig.QueueStream("priorities"), true) }

// killLeader kills the server that leads a stream, or the stream's consumer.
func (s *scenario) killLeader(streamName string, ofConsumer bool) {
	leader := -1
	s.waitUntil(func() error {
		return s.withJetStream(0, func(js jetstream.JetStream) error {
			stream, err := js.Stream(s.t.Context(), streamName)
			if err != nil {
				return err
			}
			group := stream.CachedInfo().Cluster
			if ofConsumer {
				for consumer := range stream.ListConsumers(s.t.Context()).Info() {
					group = consumer.Cluster
				}
			}
			if leader = slices.IndexFunc(s.servers, func(n *testserver.NATS) bool { return group != nil && n.Name == group.Leader }); leader < 0 {
				return errors.New("no leader")
			}
			return nil
		})
	})
	s.interruptNATS(s.servers[leader], (*testserver.NATS).Kill)
}

// interruptNATS ends a NATS server and starts it again. The rest of a cluster must keep working meanwhile.
func (s *scenario) interruptNATS(n *testserver.NATS, end func(*testserver.NATS)) {
	s.logf("ending %s", n.Name)
	end(n)
	s.createDuringFault()
	if s.deployment == externalServer {
		s.sleep(0, 2*time.Second)
		n.Restart(s.t)
		return
	}
	s.waitForReceipts()
	s.waitForDeliveries("prices", "priorities", "unstored")
	n.Restart(s.t)
	s.waitUntil(func() error { return checkNATSHealth(s.t, n) })
}

// killAllNATS kills all servers, so that the consumers of the queues lose their state. The load must continue as soon
// as two servers are running.
func (s *scenario) killAllNATS(int) {
	for _, n := range s.servers {
		n.Kill()
	}
	s.createDuringFault()
	order := s.random.Perm(len(s.servers))
	s.servers[order[0]].Restart(s.t)
	s.servers[order[1]].Restart(s.t)
	if s.random.IntN(2) == 0 {
		s.logf("%s stays down", s.servers[order[2]].Name)
		s.waitForReceipts()
		s.waitForDeliveries("batches", "priorities")
	}
	s.servers[order[2]].Restart(s.t)
	for _, n := range s.servers {
		s.waitUntil(func() error { return checkNATSHealth(s.t, n) })
	}
}

// checkNATSHealth is the check that the guide asks for before the next server goes down.
func checkNATSHealth(t *testing.T, n *testserver.NATS) error {
	if health := rig.HTTPGet(t, "http://"+n.MonitorAddr+"/healthz"); !strings.Contains(health, `"ok"`) {
		return fmt.Errorf("%s is not healthy: %s", n.Name, health)
	}
	return nil
}

// cutNATSLink loses the data in flight. After pauseNATSLink, NATS gets it late, and also the repeated requests.
func (s *scenario) cutNATSLink(node int) {
	s.interruptLink(node, (*faultproxy.Proxy).DisconnectAndPause)
}
func (s *scenario) pauseNATSLink(node int) { s.interruptLink(node, (*faultproxy.Proxy).Pause) }

func (s *scenario) interruptLink(node int, interrupt func(*faultproxy.Proxy)) {
	s.changeLinks(node, interrupt)
	s.createDuringFault()
	s.sleep(time.Second, 10*time.Second)
	s.changeLinks(node, (*faultproxy.Proxy).Restore)
}

// shortenAckWait saves the short run the 30 s after which JetStream repeats a delivery that a killed server has lost.
func shortenAckWait(stream jetstream.Stream, consumers []*jetstream.ConsumerInfo) (err error) {
	for _, c := range consumers {
		c.Config.AckWait = 2 * time.Second
		_, updateErr := stream.UpdateConsumer(context.Background(), c.Config)
		err = errors.Join(err, updateErr)
	}
	return err
}
