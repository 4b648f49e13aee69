package broker_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

func listJournalFiles(storeDir string) []string {
	paths, _ := filepath.Glob(filepath.Join(storeDir, "jetstream", "$G", ".natstomp", "journal*"))
	return paths
}

// TestJournalWaitsForFormat checks that a node which can still go back to an older version has no journal.
func TestJournalWaitsForFormat(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	dir := cfg.Embedded.StoreDir
	routes := testnet.FreeAddresses(t, 3)
	options := testOptions()
	options.Cluster = config.Cluster{Listen: routes[0], Routes: routes, Token: "token"}
	b, err := broker.Start(t.Context(), cfg, options)
	if err != nil {
		t.Fatal(err)
	}
	for _, state := range []dataformat.State{{Format: dataformat.Unknown}, {Format: 2}, {Format: 2, IsMigrating: true}} {
		if err := b.SetDataFormat(state); err != nil || broker.MayUseJournal(b) {
			t.Errorf("format %v: got the error %v, or the journal is allowed", state, err)
		}
	}
	if err := b.SetDataFormat(dataformat.State{Format: dataformat.Current}); err != nil {
		t.Error(err)
	}
	poll.True(t, "the node has a journal", func() bool { return len(listJournalFiles(dir)) == 2 })
	if err := b.SetDataFormat(dataformat.State{Format: 2}); err != nil {
		t.Error(err)
	}
	if state, _, err := dataformat.ReadDirectory(dir); err != nil || state.Format != dataformat.Current {
		t.Errorf("a directory with a journal has the format %v (%v)", state, err)
	}
	stopBroker(t, b, nil)
	if left := listJournalFiles(dir); len(left) > 0 {
		t.Errorf("a clean stop has left %v", left)
	}
}

// breakJournals makes all writes to the open journal files of this process fail.
func breakJournals(t *testing.T) {
	t.Helper()
	readOnly, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer readOnly.Close()
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, descriptor := range descriptors {
		if path, _ := os.Readlink(descriptor); strings.Contains(path, "/.natstomp/journal") {
			fd, _ := strconv.Atoi(filepath.Base(descriptor))
			if err := unix.Dup3(int(readOnly.Fd()), fd, unix.O_CLOEXEC); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestFailedJournalStopsNode runs a cluster in a host application whose journals cannot be written. The message must
// not be confirmed, and Shutdown must return although the server cannot stop. That server stays until the process ends.
func TestFailedJournalStopsNode(t *testing.T) {
	t.Parallel()
	rig.RunInSubprocess(t, "host", func(t *testing.T) {
		routes := testnet.FreeAddresses(t, 3)
		failed := make(chan *connector.Server, len(routes))
		var nodes []*connector.Server
		var dirs []string
		for i, address := range routes {
			dirs = append(dirs, filepath.Join(rig.SubprocessDir(), strconv.Itoa(i)))
			cfg := rig.Config(dirs[i])
			cfg.NATS.Embedded.Durability = config.DurabilityFsync
			cfg.Cluster.Name = fmt.Sprint("node-", i)
			cfg.Cluster.Listen = address
			cfg.Cluster.Routes = routes
			node, err := connector.New(cfg)
			if err != nil || node.Start(t.Context()) != nil {
				t.Fatalf("the node does not start: %v", err)
			}
			nodes = append(nodes, node)
			go func() {
				<-node.Failed()
				failed <- node
			}()
		}
		// The last step shows that the Raft log of the queue uses the journal.
		for i, dir := range dirs {
			poll.Until(t, nodes[i].Ready)
			poll.True(t, "the journal has a message", func() bool {
				_ = nodes[i].Publish(t.Context(), "/queue/a", nil, []byte("journaled"))
				journal, _ := os.ReadFile(filepath.Join(dir, "jetstream", "$G", ".natstomp", "journal"))
				return strings.Contains(string(journal), "journaled")
			})
		}

		breakJournals(t)
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error)
		go func() { result <- nodes[0].Publish(ctx, "/queue/a", nil, []byte("lost")) }()
		node := <-failed
		if err := node.Ready(); err == nil || !strings.Contains(err.Error(), "disk sync failed") {
			t.Errorf("got %v, want the disk error", err)
		}
		t.Log("Shutdown:", node.Shutdown(t.Context()))
		cancel()
		if <-result == nil {
			t.Error("the message was confirmed")
		}
	})
}
