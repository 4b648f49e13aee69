package judges_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

// natstompServer adapts a natstomp process to the judges.Server interface.
type natstompServer struct{ *testserver.Server }

func (n natstompServer) Address() string { return n.TCPAddr }

func (n natstompServer) Restart() error {
	if err := n.Stop(); err != nil {
		return err
	}
	return n.Server.Restart()
}

type stoppableServer interface {
	judges.Server
	testserver.Stopper
}

// startServer starts the named broker with its data in dir. If requireLogin is set, natstomp accepts only the user
// guest, as the other two brokers always do. args are additional arguments for natstomp.
func startServer(brokerName, dir string, requireLogin bool, args ...string) (stoppableServer, error) {
	switch brokerName {
	case judges.ActiveMQ:
		return judges.StartActiveMQ(dir)
	case judges.RabbitMQ:
		return judges.StartRabbitMQ(dir)
	}
	if requireLogin {
		usersFile := filepath.Join(dir, "users")
		// The passcode is "guest", which is RabbitMQ's default.
		if err := os.WriteFile(usersFile, []byte("guest:$2a$04$rOg4RsgsF.pJ6Hj30CYvnO8iIwgKKs5CQl/iGtt1KF0IsQXGAp2Dm:\n"), 0o600); err != nil {
			return nil, err
		}
		policyFile, err := filepath.Abs("../../../policies/open.csv")
		if err != nil {
			return nil, err
		}
		args = append(args, "--auth-mode", "users", "--auth-users-file", usersFile, "--authz-policy", policyFile)
	}
	s, err := testserver.Launch(dir, args...)
	return natstompServer{s}, err
}

// sharedQueueMu keeps the sessions that read ActiveMQ.DLQ from receiving each other's messages.
var sharedQueueMu sync.Mutex

// serverFor returns a running instance of the named broker for a scripted session. Most sessions share one instance. A
// session that restarts the broker gets its own instance. On natstomp, the sessions that need authentication share a
// second instance that has it enabled, and each profile has its own instances. The sessions in testdata/exchange use
// the definitions in that directory.
func serverFor(t *testing.T, pool *testserver.Pool[stoppableServer], brokerName string, session *judges.ScriptedSession) judges.Server {
	t.Helper()
	if strings.Contains(session.String(), "ActiveMQ.DLQ") {
		sharedQueueMu.Lock()
		t.Cleanup(sharedQueueMu.Unlock)
	}
	key, requireLogin := brokerName, session.RequiresLogin && brokerName == judges.Natstomp
	switch {
	case session.RestartsServer():
		key += " for " + session.Name
	case requireLogin:
		key += " with users"
	}
	var args []string
	if session.Profile != "" && brokerName == judges.Natstomp {
		key, args = key+" with profile "+session.Profile, []string{"--profile", session.Profile}
	}
	start := func(dir string) (stoppableServer, error) { return startServer(brokerName, dir, requireLogin, args...) }
	if strings.HasPrefix(session.Name, "exchange/") && brokerName != judges.ActiveMQ {
		path, err := filepath.Abs("testdata/exchange/definitions.json")
		if err != nil {
			t.Fatal(err)
		}
		key += " with definitions"
		start = func(dir string) (stoppableServer, error) { return startWithDefinitionsFile(brokerName, dir, path) }
	}
	server, err := pool.Get(key, start)
	if err != nil {
		t.Fatal(err)
	}
	return server
}
