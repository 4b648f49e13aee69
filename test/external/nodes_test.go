package external_test

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// runAdminCommand runs a natstomp command against srv.
func runAdminCommand(srv *testserver.Server, args ...string) (string, error) {
	return srv.Command(append(args, "--listeners-admin-address", srv.AdminAddr)...)
}

// waitForCommand waits until a command succeeds or fails as wanted, and its output matches all patterns.
func waitForCommand(t *testing.T, srv *testserver.Server, command string, wantSuccess bool, patterns ...string) {
	t.Helper()
	poll.Until(t, func() error {
		out, err := runAdminCommand(srv, strings.Fields(command)...)
		if wantSuccess != (err == nil) || slices.ContainsFunc(patterns, func(p string) bool { return !regexp.MustCompile(p).MatchString(out) }) {
			return fmt.Errorf("%s: got the error %s, want success %t and %q:\n%s", command, fmt.Sprint(err), wantSuccess, patterns, out)
		}
		return nil
	})
}

// expectRemovalRefused checks the status and the error with which the admin API refuses to remove a node.
func expectRemovalRefused(t *testing.T, srv *testserver.Server, name string, wantStatus int, wantText string) {
	t.Helper()
	if out, err := runAdminCommand(srv, "cluster", "remove", name, "--yes"); err == nil || !strings.Contains(out, wantText) {
		t.Fatalf("removing %s: got %v, %s; want %q", name, err, out, wantText)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+srv.AdminAddr+"/api/v1/nodes/"+name, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != wantStatus {
		t.Errorf("removing %s: got status %d, want %d", name, response.StatusCode, wantStatus)
	}
}

// TestClusterStatus kills the nodes of an embedded cluster one by one, and checks what the last node reports.
func TestClusterStatus(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	observer := nodes[0]
	rig.Connect(t, nodes[1].TCPAddr).PublishWithReceipt("/queue/a", "x")
	waitForCommand(t, observer, "cluster status", true, "has a quorum: 3 of 3 nodes up, 2 needed", "survives 1 more node failure",
		"up, leader", `node-2 +up(, leader)? +\S+ +\S+ +1 `)
	waitForCommand(t, observer, "status", true, "cluster +has a quorum")
	expectRemovalRefused(t, observer, "node-2", http.StatusConflict, "fewer than 3 nodes would be left")
	expectRemovalRefused(t, observer, "nope", http.StatusNotFound, "not found")

	nodes[2].Kill()
	waitForCommand(t, observer, "cluster status", false, "has a quorum: 2 of 3", `node-3 +down for \d+s`, "cluster remove node-3", "survives 0 more")
	waitForCommand(t, observer, "cluster rebalance", false, "node-3 is down")
	waitForCommand(t, observer, "status", false, "warning +node node-3 is down")

	nodes[1].Kill()
	waitForCommand(t, observer, "cluster status", false, "NO QUORUM: 1 of 3", `node-1 +up  `, "node-2 +down", "node-3 +down")
	waitForCommand(t, observer, "status", false, "warning +the cluster has no quorum", "queues +unavailable: .*majority")
	expectRemovalRefused(t, observer, "node-3", http.StatusConflict, "no quorum")
	if overview := rig.HTTPGet(t, "http://"+observer.AdminAddr+"/api/v1/overview"); !strings.Contains(overview, `"quorum":{"state":"lost","nodes":3,"nodes_up":1,"needed":2,"failures_survived":0,"stopped":[]}`) {
		t.Errorf("got the overview %s", overview)
	}
	for series, want := range map[string]string{
		"natstomp_cluster_nodes": "3", "natstomp_cluster_nodes_up": "1", "natstomp_cluster_quorum": "0", "natstomp_cluster_failures_survived": "0",
		`natstomp_warnings{kind="no_quorum"}`: "1", `natstomp_warnings{kind="missing_node"}`: "2",
	} {
		if got := rig.Metric(t, observer.AdminAddr, series); got != want {
			t.Errorf("%s: got %s, want %s", series, got, want)
		}
	}

	restartNodes(t, nodes[1:]...)
	waitForCommand(t, observer, "cluster status", true, "3 of 3")
	waitForCommand(t, observer, "status", true)
	waitForCommand(t, nodes[1], "drain", true)
	waitForCommand(t, observer, "cluster status", false, "has a quorum: 3 of 3", "node-2 +draining")
}

// TestDifferentSettings checks that the status warns of a node with other settings, virtual hosts, users and
// rules, and that it still succeeds. The nodes' names, addresses and paths differ too, but cause no warning.
func TestDifferentSettings(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const hash = "$2a$04$abcdefghijklmnopqrstuuabcdefghijklmnopqrstuvwxyzabcde"
	routes := testnet.FreeAddresses(t, 3)
	var nodes []*testserver.Server
	for i, user := range []string{"ann", "ann", "bob"} {
		nodes = append(nodes, testserver.StartClusterNode(t, "node-"+strconv.Itoa(i+1), routes[i], routes,
			"--auth-mode", "users", "--auth-users-file", rig.WriteFile(t, "users.txt", user+":"+hash+"\n"),
			"--authz-policy", rig.WriteFile(t, "policy.csv", "p, "+user+", queues, a, read, allow\n"),
			"--limits-queues", strconv.Itoa(100+i/2), "--destinations-hosts", []string{"shop,hr", "shop"}[i/2]))
	}
	waitForCommand(t, nodes[0], "cluster status", true,
		`\d\n\nwarning: node node-3 differs from node node-1 in destinations.hosts, limits.queues, the policy, the users;.*\n$`)
	nodes[0].WaitForLog(t, "\nready\n")
}

// TestNoQueuesWithoutMissingNode restarts two nodes while the third is down. JetStream then cannot place new streams.
func TestNoQueuesWithoutMissingNode(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t, "--nats-publish-timeout", "5s")
	for _, n := range nodes {
		n.Kill()
	}
	restartNodes(t, nodes[:2]...)
	testserver.WaitUntilReady(t, nodes[:2]...)
	waitForCommand(t, nodes[0], "cluster status", false, "no queues can be created without it")
	rig.Connect(t, nodes[0].TCPAddr).ExpectRefusal(rig.Send("/queue/new", "x"), "while a node of the cluster is missing")
}

func restartNodes(t *testing.T, nodes ...*testserver.Server) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Restart(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestCrashAndReplaceNode replaces a dead node with one that has a new name. Afterwards all streams and consumers must
// have their three replicas again, and the cluster must survive the loss of another node.
func TestCrashAndReplaceNode(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	routes := testnet.FreeAddresses(t, 3)
	nodes := testserver.StartClusterAt(t, routes)
	durable := []string{"durable", "true", "auto-delete", "false"}
	c := rig.Connect(t, nodes[2].TCPAddr)
	c.Subscribe("d", "/topic/news", durable...)
	c.SendWithReceipt("DISCONNECT")
	c = rig.Connect(t, nodes[0].TCPAddr)
	c.Publish("/queue/jobs", "job")
	c.Publish("/topic/news", "news")

	nodes[2].Kill()
	waitForCommand(t, nodes[0], "cluster remove node-3 --yes", false, "fewer than 3 nodes would be left")
	replacement := testserver.StartClusterNode(t, "node-4", routes[2], routes)
	waitForCommand(t, nodes[0], "cluster status", false, "has a quorum: 3 of 4")
	waitForCommand(t, nodes[0], "cluster remove node-3", false, "Node node-3 is down for .*canceled")
	waitForCommand(t, nodes[0], "cluster remove node-3 --yes", true, "Removed node node-3")
	nodes[0].WaitForLog(t, `"msg":"node.removed"`)
	waitForCommand(t, nodes[0], "cluster status", true, "3 of 3", `node-4 +up.* [4-9] +\d +0\n`)
	_, js := connectNative(t, nodes[0].NATSURL)
	poll.Until(t, func() error { return checkReplicas(t.Context(), js, "node-1", "node-2", "node-4") })

	nodes[0].Kill()
	waitForCommand(t, replacement, "cluster status", false, "has a quorum: 2 of 3", "node-1 +down")
	c = rig.Connect(t, replacement.TCPAddr)
	c.Subscribe("d", "/topic/news", durable...)
	c.ExpectMessage("news")
	c.Subscribe("q", "/queue/jobs")
	c.ExpectMessage("job")
}

// checkReplicas returns an error unless exactly the named nodes hold current replicas of all streams and consumers.
func checkReplicas(ctx context.Context, js jetstream.JetStream, wantNames ...string) error {
	groupByName := map[string]*jetstream.ClusterInfo{}
	streams := js.ListStreams(ctx)
	for info := range streams.Info() {
		groupByName[info.Config.Name] = info.Cluster
		s, err := js.Stream(ctx, info.Config.Name)
		if err != nil {
			return err
		}
		for consumer := range s.ListConsumers(ctx).Info() {
			groupByName[info.Config.Name+" "+consumer.Name] = consumer.Cluster
		}
	}
	if groupByName["KV_natstomp_locks"] == nil || groupByName[rig.QueueStream("jobs")+" stomp"] == nil {
		return fmt.Errorf("got only %v (%w)", groupByName, streams.Err())
	}
	for name, group := range groupByName {
		names := []string{group.Leader}
		for _, replica := range group.Replicas {
			if replica.Current {
				names = append(names, replica.Name)
			}
		}
		slices.Sort(names)
		if !slices.Equal(names, wantNames) || len(group.Replicas) != len(wantNames)-1 {
			return fmt.Errorf("%s has %d replicas, and those on %v are current", name, len(group.Replicas)+1, names)
		}
	}
	return nil
}

// TestRemoveKeepsOnlyCopy checks that a node is not removed while it holds the only replica of a stream.
func TestRemoveKeepsOnlyCopy(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	routes := testnet.FreeAddresses(t, 3)
	nodes := testserver.StartClusterAt(t, routes)
	_, js := connectNative(t, nodes[0].NATSURL)
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ONLY", Replicas: 1})
	if err != nil {
		t.Fatal(err)
	}
	holderName := s.CachedInfo().Cluster.Leader
	holder := slices.Index([]string{"node-1", "node-2", "node-3"}, holderName)
	testserver.WaitUntilReady(t, testserver.StartClusterNode(t, "node-4", testnet.FreeAddresses(t, 1)[0], routes[:1]))
	if err := nodes[holder].Stop(); err != nil {
		t.Fatal(err)
	}
	waitForCommand(t, nodes[(holder+1)%3], "cluster remove --yes "+holderName, false, "stream ONLY has no leader")
}
