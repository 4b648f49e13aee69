package interop_test

import (
	"fmt"
	"net"
	"os/exec"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// pythonPath is Debian's interpreter. Another python3 earlier in PATH would not find Debian's modules.
const pythonPath = "/usr/bin/python3"

var hasStompPy = sync.OnceValue(func() bool { return exec.Command(pythonPath, "-B", "-c", "import stomp").Run() == nil })

// requireStompPy skips the test if stomp.py is missing.
func requireStompPy(t *testing.T) {
	t.Helper()
	if !hasStompPy() {
		tier.SkipMissing(t, "python3-stomp")
	}
}

// pythonCommand returns a command that runs Python with the given arguments. It skips the test if stomp.py is missing.
func pythonCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	requireStompPy(t)
	return exec.Command(pythonPath, append([]string{"-B"}, args...)...)
}

// stompPyClient runs scenarios with stomp.py, using a separate process for each scenario.
type stompPyClient struct{}

func (stompPyClient) String() string { return "stomppy" }

func (stompPyClient) start(t *testing.T, srv *testserver.Server, scenario string, o scenarioOptions) *scenarioSession {
	t.Helper()
	host, port, err := net.SplitHostPort(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	cmd := pythonCommand(t, "testdata/stomp_client.py", scenario, host, port)
	return startProcess(t, "stomp.py "+scenario, cmd, o)
}

// TestStaleAcksAfterReconnect checks that an ACK for a message from a previous connection does not ack a different
// message. An application can send such a stale ACK when its listener thread reconnects while its worker thread is
// still processing. In this test the worker then dies, and another consumer must receive all of its unacked messages.
func TestStaleAcksAfterReconnect(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	const messageCount = 20
	for _, version := range []string{"1.1", "1.2"} {
		for n := range tier.Pick(2, 10) {
			t.Run(fmt.Sprintf("%s/%d", version, n), func(t *testing.T) {
				t.Parallel()
				reportedEvents := stompPyClient{}.start(t, srv, "stale_acks", scenarioOptions{Version: version, Channel: uniqueChannel(t), MessageCount: messageCount}).waitUntilFinished(t)
				checkBodies(t, reportedEvents.filter("message", "worker again"), numberStrings(messageCount, 2*messageCount))
				checkBodies(t, reportedEvents.filter("message", "other"), append(numberStrings(0, 2*messageCount), "end"))
			})
		}
	}
}

// TestSelector checks that a stomp.py subscription with a selector receives only matching messages.
func TestSelector(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	for _, version := range []string{"1.0", "1.1", "1.2"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			reportedEvents := stompPyClient{}.start(t, srv, "select", scenarioOptions{Version: version, Channel: uniqueChannel(t)}).waitUntilFinished(t)
			checkBodies(t, reportedEvents.filter("message", "client"), []string{"100.5"})
		})
	}
}
