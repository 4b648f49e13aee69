package cluster

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// startNodes starts three nodes with the digest "old", and waits for their leases. stop[i] cuts off node i.
func startNodes(t *testing.T, onMismatch func(*Agreement)) (nodes []*Agreement, stop []func()) {
	_, nc := natstest.InProcess(t)
	for _, id := range []string{"a", "b", "c"} {
		n, stopNode := startNode(t, nc, func() broker.Members { return membersOf(id, "abc") }, onMismatch)
		nodes, stop = append(nodes, n), append(stop, stopNode)
	}
	for _, n := range nodes {
		wait(t, n.WaitForLease)
	}
	bubble.Settle() // The grants so far must be older than the next change.
	return nodes, stop
}

func startNode(t *testing.T, nc *nats.Conn, members func() broker.Members, onMismatch func(*Agreement)) (n *Agreement, stop func()) {
	n = NewAgreement(AgreementConfig{Conn: nc, Subject: "agreement", Members: members, OnMismatch: func() { onMismatch(n) }})
	n.SetDigest("old")
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { n.Run(ctx) })
	t.Cleanup(wg.Wait)
	return n, func() { cancel(); wg.Wait() }
}

// membersOf returns a node's view of members whose IDs are single letters.
func membersOf(selfID, ids string) broker.Members {
	return broker.Members{SelfID: selfID, IDs: strings.Split(ids, ""), Size: len(ids)}
}

func wait(t *testing.T, f func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	if err := f(ctx); err != nil {
		t.Fatal(err)
	}
}

func TestAgreementWaitsForAllNodes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		nodes, _ := startNodes(t, func(n *Agreement) { n.SetDigest("new") })
		nodes[0].SetDigest("new")
		wait(t, nodes[0].WaitForAgreement)
		for _, n := range nodes {
			n.mu.Lock()
			if n.digest != "new" {
				t.Errorf("node %s still has the digest %q", n.members.SelfID, n.digest)
			}
			n.mu.Unlock()
		}
	})
}

// TestOutdatedNodeLosesItsLease lets one node keep the old value, while it is cut off or cannot read the new one.
func TestOutdatedNodeLosesItsLease(t *testing.T) {
	t.Parallel()
	for name, isCutOff := range map[string]bool{"cut off": true, "connected": false} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			nodes, stop := startNodes(t, func(*Agreement) {})
			time.Sleep(agreementLeaseDuration + time.Millisecond) // The nodes must not have just started.
			if isCutOff {
				stop[2]()
			}
			nodes[0].SetDigest("new")
			nodes[1].SetDigest("new")
			wait(t, nodes[0].WaitForAgreement)
			if nodes[2].HasLease() {
				t.Error("the outdated node still has a lease")
			}
			wait(t, nodes[1].WaitForLease)
		}))
	}
}

// TestLeaseNeedsMajorityOfMembers runs the nodes on one side of a partition, each with its own view of the members.
func TestLeaseNeedsMajorityOfMembers(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		viewByID  map[string]string
		wantLease bool // for node a
	}{
		"majority of five":        {map[string]string{"a": "abcde", "b": "abcde", "e": "abcde"}, true},
		"two of five":             {map[string]string{"a": "abcde", "b": "abcde"}, false},
		"view before two joins":   {map[string]string{"a": "abc", "b": "abcde"}, false},
		"with a removed node":     {map[string]string{"a": "abc", "d": "abcd"}, false},
		"with a joining node":     {map[string]string{"a": "abc", "d": "abc"}, false},
		"joining beside a member": {map[string]string{"a": "bcd", "b": "bcd"}, false},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			_, nc := natstest.InProcess(t)
			nodeByID := map[string]*Agreement{}
			for id, view := range tt.viewByID {
				nodeByID[id], _ = startNode(t, nc, func() broker.Members { return membersOf(id, view) }, func(*Agreement) {})
			}
			time.Sleep(agreementLeaseDuration)
			if got := nodeByID["a"].HasLease(); got != tt.wantLease {
				t.Errorf("HasLease returns %t, want %t", got, tt.wantLease)
			}
		}))
	}
}

// TestAgreementAfterSeveralJoins lets four nodes join at once, and form a majority without any of the first three. They
// know nothing of the leases that those nodes have granted each other.
func TestAgreementAfterSeveralJoins(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		oldNodes, stop := startNodes(t, func(*Agreement) {})
		_, otherSide := natstest.InProcess(t)
		var haveJoined atomic.Bool
		var newNodes []*Agreement
		for _, id := range []string{"d", "e", "f", "g"} {
			n, _ := startNode(t, otherSide, func() broker.Members {
				return membersOf(id, map[bool]string{false: "abc", true: "abcdefg"}[haveJoined.Load()])
			}, func(*Agreement) {})
			n.SetDigest("new")
			newNodes = append(newNodes, n)
		}
		time.Sleep(2 * agreementLeaseDuration) // The nodes must not have just started.
		for _, stopNode := range stop {
			stopNode()
		}
		haveJoined.Store(true)
		wait(t, newNodes[0].WaitForAgreement)
		if oldNodes[0].HasLease() {
			t.Error("an outdated node still has a lease")
		}
	})
}
