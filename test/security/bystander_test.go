package security_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var (
	bystanderSeed     = flag.Uint64("bystander-seed", 1, "the seed of TestBystander")
	bystanderDuration = flag.Duration("bystander-duration", 0, "the minimum duration of each subtest of TestBystander")
)

const (
	bystanderPassword = "secret"

	bystanderPolicy = `p, ann, *, ann.>, *, allow
p, eve, *, eve.>, *, allow
p, eve, queues, dlq.eve.>, *, allow
p, eve, queues, Consumer.eve.>, *, allow
p, eve, events, VirtualTopic.eve.>, *, allow
p, eve, events, stomp.exchange.eve.>, *, allow
p, eve, user, >, *, allow
`

	// The limits of bystanderConfig keep a long run from filling the disk.
	bystanderConfig = `rpc: {stomp_responders: true}
listeners: {nats: {address: "127.0.0.1:0"}}
limits: {queues: 60, durables: 60}
store: {max_age: 5s, durable_max_age: 5s}
queues: {sessions: [eve.session.>], expires: 10s}
destinations:
  durable_topics: [/topic/eve/>, /topic/VirtualTopic/>, /exchange/eve/>]
`
	// bystanderBinding continues bystanderConfig, and takes a subject. With a policy, a binding needs a topic prefix.
	bystanderBinding = `  subjects: {topic: topic.}
  bindings: [{destination: /exchange/eve/bound/, subject: %s}]
`
)

// brokenConnectionPattern matches the log records about a connection or a route that NATS has closed.
var brokenConnectionPattern = regexp.MustCompile(`(disconnected from NATS|maximum control line|maximum payload|parser ERROR|Slow Consumer Detected).*`)

// TestBystander lets eve send random input to her own destinations, over STOMP and the gateway. Meanwhile, ann must be
// able to log in, send and receive. The seed determines how each of eve's sessions starts. Its later steps also depend
// on when her messages arrive, so a failure may need a few runs to repeat.
func TestBystander(t *testing.T) {
	single := func(tb testing.TB, args ...string) []*testserver.Server {
		dir := natstest.DiskDir(tb) // Only on a disk do PubAcks cause syncs.
		env := []string{"NATSTOMP_NATS_EMBEDDED_USERS=echo:" + bystanderPassword}
		srv := testserver.StartWithEnv(tb, dir, env, append(args, "--nats-embedded-listen", "127.0.0.1:0")...)
		testserver.WaitUntilReady(tb, srv)
		startEchoService(tb, srv.NATSURL, nats.UserInfo("echo", bystanderPassword))
		return []*testserver.Server{srv}
	}
	cluster := func(tb testing.TB, args ...string) []*testserver.Server {
		tier.Long(tb)
		return testserver.StartCluster(tb, args...)
	}
	external := func(tb testing.TB, args ...string) []*testserver.Server {
		tier.Long(tb)
		url := strings.Replace(testserver.StartNATS(tb, "nats", "authorization { token: secret }").URL(), "://", "://secret@", 1)
		startEchoService(tb, url)
		args = append(args, "--nats-url", url)
		return []*testserver.Server{testserver.Start(tb, args...), testserver.Start(tb, args...)}
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(bystanderPassword), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for i, tt := range []struct {
		name  string
		start func(testing.TB, ...string) []*testserver.Server
		args  string
	}{
		{"default", single, ""},
		{"activemq", single, "--profile activemq"},
		{"rabbitmq", single, "--profile rabbitmq"},
		{"high limits", single, "--close-on-error=false --limits-body 30MiB --limits-pending-bytes 64MiB --limits-id 100000000 " +
			"--limits-headers 100000 --limits-header-line 64MiB --limits-header-bytes 64MiB " +
			"--limits-passcode 2MiB --limits-frame-before-connect 2MiB"},
		{"cluster", cluster, "--close-on-error=false"},
		{"external", external, "--close-on-error=false"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			config := bystanderConfig
			if i%2 == 1 {
				config += fmt.Sprintf(bystanderBinding, strings.Repeat("b", 512))
			}
			nodes := tt.start(t, append(strings.Fields(tt.args),
				"--config", rig.WriteFile(t, "natstomp.yaml", config),
				"--auth-mode", "users", "--auth-users-file", rig.WriteFile(t, "users", fmt.Sprintf("ann:%s\neve:%[1]s\n", hash)),
				"--authz-policy", rig.WriteFile(t, "policy.csv", bystanderPolicy))...)
			runBystander(t, nodes, uint64(i))
		})
	}
}

// startEchoService starts a native service that responds to some of eve's messages with their body.
func startEchoService(tb testing.TB, url string, options ...nats.Option) {
	nc, _ := natstest.Connect(tb, url, options...)
	for _, subject := range []string{"eve.echo.>", "topic.eve.echo.>", "stomp.*.eve.echo.>"} {
		_, err := nc.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond(m.Data) }) // Not every message is a request.
		if err = errors.Join(err, nc.Flush()); err != nil {
			tb.Fatal(err)
		}
	}
}

func runBystander(t *testing.T, nodes []*testserver.Server, subtest uint64) {
	var wg sync.WaitGroup
	var stats randomClientStats
	var sessionCount atomic.Uint64
	var isDone atomic.Bool
	for range 4 {
		wg.Go(func() {
			for !isDone.Load() {
				n := sessionCount.Add(1)
				input := randomInput{rand.New(rand.NewPCG(*bystanderSeed, subtest<<32|n))}
				runRandomSession(input, nodes[input.IntN(len(nodes))], &stats)
			}
		})
	}
	var err error
	round, end := 0, time.Now().Add(*bystanderDuration)
	for ; err == nil && (sessionCount.Load() < tier.Pick[uint64](200, 2_000) || time.Now().Before(end)); round++ {
		err = runBystanderRound(nodes[round%len(nodes)], round)
	}
	isDone.Store(true)
	wg.Wait()
	for i, node := range nodes {
		if err == nil {
			err = runBystanderRound(node, round+i)
		}
		if node.HasExited() {
			t.Errorf("node %d has exited", i+1)
		}
		if record := brokenConnectionPattern.FindString(node.Log()); record != "" {
			t.Errorf("node %d has logged: %.400s", i+1, record)
		}
	}
	t.Logf("seed %d: %d rounds of ann; %d sessions of eve, with %v", *bystanderSeed, round, sessionCount.Load(), &stats)
	if err != nil {
		t.Fatalf("ann: %v", err)
	}
	if stats.stompReplies.Load() == 0 || stats.gatewayReplies.Load() == 0 {
		t.Error("eve has not replied over both protocols, so the server refuses too much of her input")
	}
}

// runBystanderRound logs ann in over both protocols. She then passes a message through each type of destination.
func runBystanderRound(node *testserver.Server, round int) error {
	c, err := rig.Open(node.TCPAddr, "login", "ann", "passcode", bystanderPassword)
	if err != nil {
		return fmt.Errorf("logging in: %w", err)
	}
	defer c.Close()
	nc, err := natstest.Open("nats://"+node.GatewayAddr, nats.UserInfo("ann", bystanderPassword), nats.NoReconnect())
	if err != nil {
		return fmt.Errorf("logging in to the gateway: %w", err)
	}
	defer nc.Close()
	name := "ann." + strconv.Itoa(round)
	_, err = nc.Subscribe("stomp.query."+name, func(m *nats.Msg) { _ = m.Respond(m.Data) }) // The requester notices an error.
	if err = errors.Join(err, nc.FlushTimeout(poll.Timeout)); err != nil {
		return fmt.Errorf("subscribing through the gateway: %w", err)
	}
	// The body looks like a PubAck, so that it would get lost if eve's imitations could displace it.
	body := fmt.Sprintf(`{"stream":"ANN","seq":%d}`, round)
	for _, step := range []struct {
		source string
		send   stompclient.Frame
	}{
		{"/queue/ann.jobs", rig.Send("/queue/ann.jobs", body)},
		{"/topic/" + name, rig.Send("/topic/"+name, body)},
		{"/topic-store/" + name, rig.Send("/topic-store/"+name, body)},
		{"/reply/r", rig.Send("/query/"+name, body, "reply-to", "/reply/r")},
	} {
		if err := passMessage(c, step.source, step.send); err != nil {
			return fmt.Errorf("%s: %w", step.send.Get("destination"), err)
		}
	}
	return c.Confirm(stompclient.New("DISCONNECT"), poll.Timeout)
}

// passMessage subscribes to source and sends a message. It expects the RECEIPT and the MESSAGE, in either order.
func passMessage(c *stompclient.Conn, source string, send stompclient.Frame) error {
	send.Headers = append(send.Headers, stompclient.Header{Name: "receipt", Value: "sent"})
	if err := errors.Join(c.Confirm(rig.Subscribe(source, source), poll.Timeout), c.Send(send)); err != nil {
		return err
	}
	for missing := map[string]string{"RECEIPT": "", "MESSAGE": string(send.Body)}; len(missing) > 0; {
		f, err := c.Read(poll.Timeout)
		if err != nil {
			return err
		}
		if body, isMissing := missing[f.Command]; !isMissing || string(f.Body) != body {
			return fmt.Errorf("got %s, want %q", f, missing)
		}
		delete(missing, f.Command)
	}
	return nil
}
