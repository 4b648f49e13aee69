package external_test

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var killRoundCount = flag.Int("steps", 40, "number of times that a node is killed between two NATS messages")

var killTestsUseCluster = flag.Bool("steps-clustered", false, "use a cluster of three NATS servers for the tests that -steps controls")

// startNATSForKillTests starts a single NATS server, or a cluster if -steps-clustered is set, and returns one server.
func startNATSForKillTests(t *testing.T) *testserver.NATS {
	t.Helper()
	if *killTestsUseCluster {
		return testserver.StartNATSCluster(t)[0]
	}
	return testserver.StartNATS(t, "single", "")
}

// countingProxy is a proxy between natstomp and NATS. It counts the messages that natstomp publishes, and stops
// forwarding them when a limit is reached.
type countingProxy struct {
	listener           net.Listener
	target             string
	wg                 sync.WaitGroup
	remainingPublishes atomic.Int64 // number of messages still to forward; negative for no limit
	once               sync.Once
	onPublishLimit     func() // called once, instead of forwarding the first message beyond the limit
}

func newCountingProxy(t *testing.T, target string) *countingProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &countingProxy{listener: l, target: target}
	p.remainingPublishes.Store(-1)
	p.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() { p.serve(c) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		p.wg.Wait()
	})
	return p
}

func (p *countingProxy) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		return
	}
	defer server.Close()
	p.wg.Go(func() {
		_, _ = io.Copy(client, server) // The copy stops when either side closes.
		_ = client.Close()
	})
	r := bufio.NewReader(client)
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		words := strings.Fields(line)
		if op := strings.ToUpper(words[0]); op == "PUB" || op == "HPUB" {
			size, err := strconv.Atoi(words[len(words)-1])
			payload := make([]byte, size+2)
			if _, readErr := io.ReadFull(r, payload); err != nil || readErr != nil {
				return
			}
			line += string(payload)
			if p.remainingPublishes.Load() >= 0 && p.remainingPublishes.Add(-1) < 0 {
				p.remainingPublishes.Store(0)
				p.once.Do(p.onPublishLimit)
				return
			}
		}
		if _, err := io.WriteString(server, line); err != nil {
			return
		}
	}
}

// startNodeToKill starts a node that connects to NATS through a countingProxy. The proxy kills the node when the node
// publishes more messages than the proxy's limit allows. The caller must still call Kill, which waits for the process
// to exit.
func startNodeToKill(t *testing.T, n *testserver.NATS) (*testserver.Server, *countingProxy) {
	t.Helper()
	proxy := newCountingProxy(t, n.Addr)
	nodeToKill := testserver.Start(t, "--nats-url", "nats://"+proxy.listener.Addr().String())
	pid := nodeToKill.PID()
	proxy.onPublishLimit = func() { _ = syscall.Kill(pid, syscall.SIGKILL) } // The process may already have exited.
	return nodeToKill, proxy
}

// readAckResponse reads the server's response to an ACK, NACK or COMMIT. The worker must have a prefetch limit of 1.
// Its next MESSAGE may arrive before the response, and is then skipped.
func readAckResponse(worker *rig.Client) (stompclient.Frame, error) {
	f, err := worker.Read(poll.Timeout)
	if f.Command == "MESSAGE" {
		return worker.Read(poll.Timeout)
	}
	return f, err
}

// TestCrashDuringCommit kills a node during a COMMIT and checks that every message still reaches each destination
// exactly once. The transaction acks one message and sends its body to three queues and a stored topic.
//
// A commit consists of several messages to NATS. The test runs many rounds and kills the node one message later in
// each, so that every step of the commit is interrupted.
//
// After the kill, the client repeats the transaction on another node. The killed node may already have stored a redo
// record, which lists the transaction's operations. In that case the other node also completes the original commit.
func TestCrashDuringCommit(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startNATSForKillTests(t)
	survivingNode := testserver.Start(t, "--nats-url", n.URL())
	c := rig.Connect(t, survivingNode.TCPAddr, "client-id", "steps")
	interruptedRoundCount, publishesBeforeKill := 0, int64(0)
	for i := range *killRoundCount {
		c.SendFrameWithReceipt(rig.Send("/queue/steps/in", strconv.Itoa(i)))
		nodeToKill, proxy := startNodeToKill(t, n)
		worker := rig.Connect(t, nodeToKill.TCPAddr, "client-id", "steps")
		worker.SendFrame(rig.Subscribe("s", "/queue/steps/in", "ack", "client-individual", "prefetch-count", "1"))
		job := worker.ExpectFrame("MESSAGE")
		tx := transactionFrames(job, fmt.Sprint("steps", i))
		for _, f := range tx[:len(tx)-1] {
			worker.SendFrame(f)
		}
		// Wait until the node has read every frame of the transaction except the COMMIT, which is sent next.
		worker.ExpectIdle()
		proxy.remainingPublishes.Store(publishesBeforeKill)
		worker.SendFrame(tx[len(tx)-1])
		f, err := readAckResponse(worker)
		if err == nil {
			if f.Command != "RECEIPT" {
				t.Fatalf("got %s, want a RECEIPT", f)
			}
			t.Logf("a COMMIT takes %d messages to NATS", publishesBeforeKill-proxy.remainingPublishes.Load())
			proxy.remainingPublishes.Store(-1)
			_ = worker.Close()
			nodeToKill.Kill()
			publishesBeforeKill = 0
			continue
		}
		nodeToKill.Kill()
		interruptedRoundCount++
		publishesBeforeKill++
		retryClient := rig.Connect(t, survivingNode.TCPAddr, "client-id", "steps")
		for _, f := range tx {
			retryClient.SendFrame(f)
		}
		if f := retryClient.ReadAny(); f.Command == "RECEIPT" && f.Get("x-duplicate") != "true" {
			t.Errorf("got %s: a transaction was done with the ACK of another connection", f)
		}
		_ = retryClient.Close()
	}
	if interruptedRoundCount < *killRoundCount/2 {
		t.Errorf("only %d of %d were interrupted", interruptedRoundCount, *killRoundCount)
	}
	checkExactlyOnce(t, survivingNode, *killRoundCount)
}

// TestCrashAfterCommit kills a node after it has confirmed a COMMIT. Another node then finds the redo record, the
// stored list of the transaction's operations. That node must not publish the transaction's topic messages again.
func TestCrashAfterCommit(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := testserver.StartNATS(t, "single", "")
	args := []string{"--nats-url", n.URL(), "--destinations-stored-topics", "/topic/kept"}
	survivingNode, nodeToKill := testserver.Start(t, args...), testserver.Start(t, args...)
	_, js := connectNative(t, n.URL())
	c, worker := rig.Connect(t, survivingNode.TCPAddr), rig.Connect(t, nodeToKill.TCPAddr)
	c.Subscribe("s", "/topic/kept")
	worker.SendWithReceipt("BEGIN", "transaction", "t")
	worker.SendFrame(rig.Send("/queue/a", "job", "transaction", "t"))
	worker.SendFrame(rig.Send("/topic/kept", "event", "transaction", "t"))
	worker.SendWithReceipt("COMMIT", "transaction", "t")
	nodeToKill.Kill()
	c.ExpectMessage("event")
	rig.WaitForRedo(t, js)
	c.SendFrame(rig.Send("/topic/kept", "next"))
	c.ExpectMessage("next")
}

// transactionFrames returns the frames of a transaction that acks jobMessage and sends its body to all
// outputDestinations. If dedupID is not empty, the COMMIT carries it as x-dedup-id and requests a receipt. The server
// then applies the transaction only once, even if the client repeats it.
func transactionFrames(jobMessage stompclient.Frame, dedupID string) []stompclient.Frame {
	frames := []stompclient.Frame{rig.Frame("BEGIN", "transaction", "t"), rig.Frame("ACK", "id", jobMessage.Get("ack"), "transaction", "t")}
	for _, destination := range outputDestinations {
		frames = append(frames, rig.Send(destination, jobMessage.Body, "transaction", "t"))
	}
	if dedupID == "" {
		return append(frames, rig.Frame("COMMIT", "transaction", "t"))
	}
	return append(frames, rig.Frame("COMMIT", "transaction", "t", "x-dedup-id", dedupID, "receipt", "c"))
}

var outputDestinations = []string{"/queue/steps/a", "/queue/steps/b", "/queue/steps/c", "/topic-store/steps"}

// checkExactlyOnce processes the messages left in the input queue, and checks that each of the count messages reached
// every output destination exactly once.
func checkExactlyOnce(t *testing.T, srv *testserver.Server, jobCount int) {
	t.Helper()
	worker := rig.Connect(t, srv.TCPAddr)
	worker.SendFrame(rig.Subscribe("s", "/queue/steps/in", "ack", "client-individual", "prefetch-count", "1"))
	for i, destination := range outputDestinations {
		if i < len(outputDestinations)-1 {
			worker.SendFrame(rig.Subscribe(destination, destination))
		} else {
			worker.SendFrame(rig.Subscribe(destination, destination, "x-start", "first"))
		}
	}
	got := map[string]int{}
	for remainingMessages := jobCount * len(outputDestinations); remainingMessages > 0; {
		f := worker.ReadAny()
		if f.Get("subscription") == "s" {
			for _, f := range transactionFrames(f, "") {
				worker.SendFrame(f)
			}
			continue
		}
		switch f.Command {
		case "MESSAGE":
			got[f.Get("subscription")+" "+string(f.Body)]++
			remainingMessages--
		case "ERROR":
			t.Fatal(f)
		}
	}
	worker.ExpectIdle()
	for i := range jobCount {
		for _, destination := range outputDestinations {
			if n := got[fmt.Sprint(destination, " ", i)]; n != 1 {
				t.Errorf("%s has message %d %d times, want once", destination, i, n)
			}
		}
	}
}
