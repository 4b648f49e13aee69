package bench_test

import (
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

func TestMain(m *testing.M) { rig.Main(m, stopSharedServer) }

// sharedServer is the natstomp process that all benchmarks use. The first benchmark starts it.
var sharedServer struct {
	once           sync.Once
	srv            *testserver.Server
	dir            string
	isPinnedToCore bool
	err            error
}

// getServer returns the shared server, starting it on the first call.
func getServer(b *testing.B) *testserver.Server {
	b.Helper()
	sharedServer.once.Do(func() { sharedServer.err = startSharedServer() })
	if sharedServer.err != nil {
		b.Fatal(sharedServer.err)
	}
	return sharedServer.srv
}

func startSharedServer() error {
	// Build the binary before pinning this process, so that the compiler can use all cores.
	if _, err := testserver.Binary(); err != nil {
		return err
	}
	var err error
	if sharedServer.dir, err = os.MkdirTemp("", "natstomp-bench-"); err != nil {
		return err
	}
	var coreLayout string
	if sharedServer.srv, coreLayout, err = launchServer(sharedServer.dir, "--listeners-nats-address", "127.0.0.1:0"); err != nil {
		return err
	}
	sharedServer.isPinnedToCore = coreLayout == testserver.PinnedCoreLayout
	fmt.Printf("cores: %s\n", coreLayout)
	return nil
}

func stopSharedServer() error {
	if sharedServer.srv == nil {
		return nil
	}
	err := sharedServer.srv.Stop()
	if err != nil {
		err = fmt.Errorf("%w\n%s", err, sharedServer.srv.Log())
	}
	_ = os.RemoveAll(sharedServer.dir) // The directory is temporary, so a failure to remove it is harmless.
	return err
}
