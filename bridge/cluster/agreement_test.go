package cluster

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// startNodes starts three nodes with the digest "old", and waits for their leases. stop[i] cuts off node i.
func startNodes(t *testing.T, onMismatch func(*Agreement)) (nodes []*Agreement, stop []func()) {
	_, nc := natstest.InProcess(t)
	for _, name := range []string{"a", "b", "c"} {
		var n *Agreement
		n = NewAgreement(AgreementConfig{Conn: nc, Subject: "agreement", Name: name, ClusterSize: 3, OnMismatch: func() { onMismatch(n) }})
		n.SetDigest("old")
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { n.Run(ctx) })
		t.Cleanup(wg.Wait)
		nodes, stop = append(nodes, n), append(stop, func() { cancel(); wg.Wait() })
	}
	for _, n := range nodes {
		wait(t, n.WaitForLease)
	}
	bubble.Settle() // The grants so far must be older than the next change.
	return nodes, stop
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
				t.Errorf("node %s still has the digest %q", n.cfg.Name, n.digest)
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
