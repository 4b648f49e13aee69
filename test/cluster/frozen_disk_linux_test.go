package cluster_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// hangExitText is the last output of a node whose disk hangs. The kernel keeps the process until the thaw.
const hangExitText = "cannot stop while its disk hangs"

// freeze blocks all writes to the disk until thaw is called.
func (d *disk) freeze(t *testing.T) (thaw func()) {
	t.Helper()
	// If the image were not mounted, fsfreeze would stop a file system of the machine.
	var stat unix.Stat_t
	must(t, unix.Stat(d.dir, &stat))
	image, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if strings.TrimSpace(string(image)) != d.image {
		t.Fatalf("%s is not on the loop device of %s: got %q, %v", d.dir, d.image, image, err)
	}
	thaw = runAtExit(t, `fsfreeze --unfreeze "$0"`, d.dir)
	run(t, "fsfreeze", "--freeze", d.dir)
	return thaw
}

// runAtExit runs a shell command when runNow is called or the test ends. The shell waits for the end of its input, so
// unlike t.Cleanup, this also works if the test process times out or is killed.
func runAtExit(t *testing.T, command, argument string) (runNow func()) {
	t.Helper()
	shell := exec.Command("sh", "-c", "read line; "+command, argument)
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, err := shell.StdinPipe()
	must(t, err)
	must(t, shell.Start())
	runNow = sync.OnceFunc(func() {
		if err := errors.Join(input.Close(), shell.Wait()); err != nil {
			t.Errorf("%s with %s: %v", command, argument, err)
		}
	})
	t.Cleanup(runNow)
	return runNow
}

// frozenDisk blocks the writes of a node, as a stalled volume does. The other nodes must take over within the
// documented times while the disk is still frozen.
func (s *scenario) frozenDisk(node int) {
	s.waitUntilHealthy()
	if s.random.IntN(2) == 0 {
		s.makeLeader(node)
		s.waitForReceipts()
	}
	server := s.nodes[node]
	logSize := len(server.Log())
	thaw := s.disks[node].freeze(s.t)
	defer thaw()
	frozenAt := time.Now()
	expectWithin := func(limit time.Duration, what string, check func() error) {
		s.waitUntil(check)
		elapsed := time.Since(frozenAt).Round(100 * time.Millisecond)
		if s.logf("%s after %v", what, elapsed); elapsed > limit {
			s.check(fmt.Errorf("want %s within %v", what, limit))
		}
	}
	s.createDuringFault()
	s.waitUntil(func() error {
		if !strings.Contains(server.Log()[logSize:], hangExitText) {
			return errors.New("the node has not exited")
		}
		return nil
	})
	exitedAt := time.Now() // A queue can keep working at first and get stuck later, so earlier progress does not count.
	expectWithin(30*time.Second, "receipts in all flows", func() error { return s.checkAllReceipted(exitedAt) })
	expectWithin(time.Minute, "deliveries to all outputs", func() error { return s.checkAllDelivered(exitedAt) })
	thaw()
	poll.True(s.t, "the process remains after the thaw", server.HasExited)
	server.Kill()
	s.restart(s.t, node)
}

// checkAllReceipted returns an error unless each permanent flow got a receipt after since, for a message of any age.
func (s *scenario) checkAllReceipted(since time.Time) (err error) {
	s.update(func() {
		for _, f := range s.permanent {
			if !slices.ContainsFunc(s.receipts[f], since.Before) {
				err = errors.Join(err, fmt.Errorf("the flow %s gets no receipts", f))
			}
		}
	})
	return err
}

// checkAllDelivered is like checkAllReceipted, for the deliveries to each output that is being consumed.
func (s *scenario) checkAllDelivered(since time.Time) (err error) {
	s.update(func() {
		hasDelivery := map[*output]bool{}
		for _, m := range s.messages {
			for _, d := range m.deliveries {
				hasDelivery[d.output] = hasDelivery[d.output] || d.receivedAt.After(since)
			}
		}
		for _, f := range s.permanent {
			for _, o := range f.outputs {
				if len(o.consumers) > 0 && o.host.Channel(strings.TrimPrefix(o.destination, "/queue/")) != s.pausedQueue && !hasDelivery[o] {
					err = errors.Join(err, fmt.Errorf("%s gets no deliveries", o))
				}
			}
		}
	})
	return err
}

// TestFrozenDisk checks that a node survives a long pause in the middle of a slow write. When the disk stays frozen,
// the node must close its sockets and exit, although its audit log blocks too.
func TestFrozenDisk(t *testing.T) {
	if !*disksFlag {
		t.Skip("make powercut runs this")
	}
	d, routes := newDisk(t), testnet.FreeAddresses(t, 3)
	srv := testserver.StartClusterNodeInDir(t, d.dir, "a", routes[0], routes, "--log-audit", "audit.log")
	other := testserver.StartClusterNode(t, "b", routes[1], routes)
	testserver.WaitUntilReady(t, srv, other, testserver.StartClusterNode(t, "c", routes[2], routes))
	thaw := d.freeze(t)
	time.Sleep(3 * time.Second)
	must(t, syscall.Kill(srv.PID(), syscall.SIGSTOP))
	time.Sleep(16 * time.Second)
	must(t, syscall.Kill(srv.PID(), syscall.SIGCONT))
	time.Sleep(3 * time.Second)
	thaw()
	poll.Until(t, func() error {
		_, err := srv.Command("cluster", "status", "--admin-url", "http://"+srv.AdminAddr)
		return err
	})

	client := rig.Connect(t, srv.TCPAddr)
	client.PublishWithReceipt("/queue/a", "before")
	nc, _ := natstest.Connect(t, other.NATSURL)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(natsTimeout)) // A request during an election is lost.
	must(t, err)
	poll.Until(t, func() error { return moveLeaders(js, func() string { return "a" }) })
	thaw = d.freeze(t)
	frozenAt := time.Now()
	srv.WaitForLog(t, hangExitText)
	if conn, err := net.Dial("tcp", srv.AdminAddr); err == nil {
		t.Error("the node still accepts connections")
		must(t, conn.Close())
	}
	client = rig.Connect(t, other.TCPAddr)
	client.PublishWithReceipt("/queue/a", "after")
	t.Logf("receipt after %v", time.Since(frozenAt))
	client.SendFrame(rig.Subscribe("s", "/queue/a"))
	client.ExpectMessage("before")
	client.ExpectMessage("after")
	t.Logf("deliveries after %v", time.Since(frozenAt))
	thaw()
	srv.Kill()
}
