//go:build linux

package security_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	// maxP99Latency is the bound on the 99th percentile of the latency of each of ann's workloads.
	maxP99Latency = 250 * time.Millisecond
	// holdDuration is how long ann continues after an attack has been set up. The attacker's connections stay open and
	// its background tasks keep running during that time.
	holdDuration = 4 * time.Second

	password = "secret"

	// basePolicy lets eve use only her own names, and read the topics below public.
	basePolicy = `p, ann, *, >, *, allow
p, eve, *, eve.>, *, allow
p, eve, queues, dlq.eve.>, *, allow
p, eve, user, >, *, allow
p, eve, events, public.>, read, allow
p, eve, events_store, public.>, read, allow
`

	// baseConfig lowers the shared limits, so that an attack reaches them within seconds.
	baseConfig = `limits: {connections: 1000, queues: 100, durables: 100}
store: {max_bytes: 64MiB}
nats: {embedded: {users: ["operator:` + password + `"]}}
rpc: {stomp_responders: true}
queues:
  settings:
    - {queue: eve.expiring, expires: 1s}
    - {queue: eve.small, max_bytes: 5MiB}
    - {queue: eve.medium, max_bytes: 20MiB}
`
)

func TestIsolation(t *testing.T) {
	tier.Long(t)
	for _, a := range attacks {
		t.Run(a.name, func(t *testing.T) {
			srv := startAttackedServer(t, a)
			ann := newVictim(t, srv)
			eve := newAttacker(t, srv)
			stopWorkloads := ann.startWorkloads()
			defer stopWorkloads()
			start := time.Now()
			a.run(eve)
			time.Sleep(holdDuration)
			t.Logf("the server used %v of CPU time in %v", srv.CPUTime(), time.Since(start).Round(time.Millisecond))
			checkResults(t, stopWorkloads())
			ann.checkStoredState()
			ann.checkNewResources()
		})
	}
}

func startAttackedServer(t *testing.T, a attack) *testserver.Server {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return testserver.Start(t, append([]string{
		"--config", rig.WriteFile(t, "natstomp.yaml", baseConfig),
		"--auth-mode", "users",
		"--auth-users-file", rig.WriteFile(t, "users", fmt.Sprintf("ann:%s\neve:%[1]s\n", hash)),
		"--authz-policy", rig.WriteFile(t, "policy.csv", basePolicy+a.extraPolicy),
	}, a.extraArgs...)...)
}

// connectNATS connects the operator to the embedded NATS server.
func connectNATS(t *testing.T, srv *testserver.Server) (*nats.Conn, jetstream.JetStream) {
	t.Helper()
	return natstest.Connect(t, strings.Replace(srv.NATSURL, "://", "://operator:"+password+"@", 1))
}

// checkResults fails the test if a workload had an error or was too slow.
func checkResults(t *testing.T, results []result) {
	t.Helper()
	var worstP99 time.Duration
	worstName := ""
	for _, r := range results {
		if r.err != nil {
			t.Errorf("%s, round %d: %v", r.name, len(r.latencies), r.err)
			continue
		}
		slices.Sort(r.latencies)
		p99 := r.latencies[len(r.latencies)*99/100]
		if p99 >= maxP99Latency {
			t.Errorf("%s: got a p99 latency of %v in %d rounds, want less than %v", r.name, p99, len(r.latencies), maxP99Latency)
		}
		if p99 > worstP99 {
			worstP99, worstName = p99, r.name
		}
	}
	t.Logf("highest p99 latency: %v (%s)", worstP99.Round(100*time.Microsecond), worstName)
}
