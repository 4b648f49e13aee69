package bench_test

import (
	"flag"
	"os"
	"path/filepath"
	"runtime"

	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

var profile = flag.String("profile", "default", "the `profile` of the natstomp servers")

var host = flag.String("host", "", "the virtual host of the STOMP clients")

// inHost returns the channel of a name that the STOMP clients use.
func inHost(name string) string { return router.HostNamed(*host).Channel(name) }

// launchServer starts natstomp with an allow-all policy, so that the measurements include authorization checks.
// args are further flags of the server. coreLayout describes which cores the server and the clients run on.
func launchServer(dir string, args ...string) (srv *testserver.Server, coreLayout string, err error) {
	policyFile := filepath.Join(dir, "policy.csv")
	if err := os.WriteFile(policyFile, []byte("p, *, *, "+inHost(">")+", *, allow\n"), 0o600); err != nil {
		return nil, "", err
	}
	if *host != "" {
		args = append(args, "--destinations-hosts", *host)
	}
	coreLayout, err = testserver.StartOnServerCore(func() error {
		srv, err = testserver.Launch(dir, append([]string{"--authz-policy", policyFile, "--profile", *profile}, args...)...)
		return err
	})
	return srv, coreLayout, err
}

// limitGOMAXPROCS sets GOMAXPROCS to 1 if this process is pinned to one core. The caller must call restore when done.
func limitGOMAXPROCS() (restore func()) {
	if !sharedServer.isPinnedToCore {
		return func() {}
	}
	previousMaxProcs := runtime.GOMAXPROCS(1)
	return func() { runtime.GOMAXPROCS(previousMaxProcs) }
}
