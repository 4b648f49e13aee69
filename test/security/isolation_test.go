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
		t.Run(a.name, func(t *testing.T) { t.Logf("p99 latency: %v", runAttack(t, a)) })
	}
}

// BenchmarkIsolation reports ann's p99 latency during each attack, and its ratio to the p99 without an attack. The
// ratio for "no attack" shows the noise. An attack takes seconds and runs once, regardless of b.N.
func BenchmarkIsolation(b *testing.B) {
	baseline := runAttack(b, attack{run: func(*attacker) {}})
	for _, a := range attacks {
		b.Run(a.name, func(b *testing.B) {
			p99 := runAttack(b, a)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(p99.Seconds()*1000, "p99-ms")
			b.ReportMetric(float64(p99)/float64(baseline), "p99-ratio")
		})
	}
}

// runAttack runs an attack on a new server. It fails the test if ann sees an error, a loss or a stall. It returns
// the highest p99 latency of her workloads.
func runAttack(t testing.TB, a attack) (p99 time.Duration) {
	srv := startAttackedServer(t, a)
	ann, eve := newVictim(t, srv), newAttacker(t, srv)
	stopWorkloads := ann.startWorkloads()
	defer stopWorkloads()
	a.run(eve)
	time.Sleep(holdDuration)
	for _, r := range stopWorkloads() {
		if r.err != nil {
			t.Errorf("%s, round %d: %v", r.name, len(r.latencies), r.err)
			continue
		}
		slices.Sort(r.latencies)
		p99 = max(p99, r.latencies[len(r.latencies)*99/100])
	}
	ann.checkStoredState()
	ann.checkNewResources()
	return p99
}

func startAttackedServer(t testing.TB, a attack) *testserver.Server {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return testserver.Start(t, append([]string{
		"--config", rig.WriteFile(t, "natstomp.yaml", baseConfig),
		"--auth-mode", "users", "--nats-embedded-listen", "127.0.0.1:0",
		"--auth-users-file", rig.WriteFile(t, "users", fmt.Sprintf("ann:%s\neve:%[1]s\n", hash)),
		"--authz-policy", rig.WriteFile(t, "policy.csv", basePolicy+a.extraPolicy),
	}, a.extraArgs...)...)
}

// connectNATS connects the operator to the embedded NATS server.
func connectNATS(t testing.TB, srv *testserver.Server) (*nats.Conn, jetstream.JetStream) {
	t.Helper()
	return natstest.Connect(t, strings.Replace(srv.NATSURL, "://", "://operator:"+password+"@", 1))
}
