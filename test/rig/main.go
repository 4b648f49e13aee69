package rig

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/test/testserver"
)

// KnownClusterLeaks exempts the goroutines of a file store from the leak check. Pass it to [Main] in packages that run
// a NATS cluster inside the test process.
//
// If a cluster node shuts down while it creates a replica, nats-server 2.15 does not close the replica's Raft log (see
// createRaftGroup in its source). The check still finds a server that was not shut down, because that server has many
// other goroutines.
var KnownClusterLeaks = []goleak.Option{
	goleak.IgnoreTopFunction("github.com/nats-io/nats-server/v2/server.(*fileStore).flushStreamStateLoop"),
	goleak.IgnoreTopFunction("github.com/nats-io/nats-server/v2/server/ats.Register.func1"),
}

// Main runs a package's tests and exits the process. Call it from TestMain. After the tests it calls cleanup, which may
// be nil, and removes the executables that testserver built. The run fails if cleanup returns an error or a goroutine
// has leaked. leakOptions can exempt goroutines from the leak check.
func Main(m *testing.M, cleanup func() error, leakOptions ...goleak.Option) {
	// Turn off the race detector's one-second sleep at process exit, which would delay the exit of every child process.
	if err := os.Setenv("GORACE", strings.TrimSpace(os.Getenv("GORACE")+" atexit_sleep_ms=0")); err != nil {
		panic(err)
	}
	code := m.Run()
	var err error
	if cleanup != nil {
		err = cleanup()
	}
	testserver.Clean()
	if code == 0 {
		err = errors.Join(err, goleak.Find(leakOptions...))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}
