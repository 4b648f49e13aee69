package operate_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// The parts of random setups and requests. There are few of them, so that rules often match.
var (
	randomUsers     = []string{"ann", "bob", "a", "dlq", "c.d"}
	randomRoles     = []string{"hr", "ops", "guest"}
	randomResources = []string{"*", "*", "queues", "queues", "events", "events", "events_store", "user", "commands"}
	randomChannels  = []string{
		">", ">", "*", "a", "b", "a.>", "a.*", "*.b", "{sub}", "{sub}.>", "dlq.>", "ActiveMQ.DLQ", "VirtualTopic.>", "Consumer.>",
		"stomp.exchange.>", "stomp.exchange.all.>", "stomp.exchange.keys.a",
	}
	randomPrefixes = []string{
		"/queue/", "/queue/", "/queue/", "/topic/", "/topic/", "/topic/", "/queues/", "/queue//", "/amq/queue/", "queue://", "jms.topic.",
		"", "/other/", "/topic-store/", "/user/", "/command/", "/queue/dlq.", "/topic/VirtualTopic.", "/queue/Consumer.x.VirtualTopic.",
		"/exchange/amq.topic/", "/exchange/amq.fanout/", "/exchange/all/", "/exchange/keys/", "/exchange/keys/", "/exchange/plain/",
	}
	randomNames = []string{"a", "a", "a", "b", "b", "a.b", "a/b", "ann", "bob.a", "a.*", "a.>", "a/#", ">", "a?consumer.prefetchSize=1"}
	// specialDestinations are not combined with a prefix.
	specialDestinations = []string{
		"/queue/ActiveMQ.DLQ", "/exchange/all", "/exchange/spread/a", "/exchange/spread/b", "/temp-queue/t", "a::a",
		"/topic/ActiveMQ.Scheduler.Management", "/queue/" + strings.Repeat("long", 30),
	}
)

const randomSetupConfig = `
limits: {destination: 100}
destinations:
  exchanges:
    - {name: all, type: fanout, bindings: [{to: [/queue/a, /topic/b]}]}
    - {name: keys, type: topic, bindings: [{key: "a.#", to: [/queue/a.b, /user/a]}, {key: b, to: [/exchange/all/b]}]}
    - {name: spread, type: distribution, choose: round-robin, bindings: [{key: a, to: [/queue/a, /queue/b]}]}
`

var jwtSecret = strings.Repeat("secret", 8)

func jwtFlags(t *testing.T) []string {
	return []string{"--auth-mode", "jwt", "--config", rig.WriteFile(t, "natstomp.yaml", "auth: {jwt: {hmac_secret: "+jwtSecret+"}}\n")}
}

func signJWT(t *testing.T, secret, claims string) string {
	return tokens.SignRaw(t, tokens.Signer{Algorithm: "HS256", Key: []byte(secret)}, `{"alg":"HS256"}`, claims)
}

// hashPassword returns a hash of "password" for a users file.
func hashPassword(t *testing.T) string {
	hash, err := bcrypt.GenerateFromPassword([]byte("password"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return string(hash)
}

// randomSetup is a node with random users, roles and rules.
type randomSetup struct {
	*node
	random                 *rand.Rand
	profile                string
	authMode               string
	configFile, policyFile string
	description            string
}

func (s *randomSetup) pick(values ...string) string { return values[s.random.IntN(len(values))] }

func (s *randomSetup) pickRoles() (roles []string) {
	for _, role := range randomRoles {
		if s.random.IntN(3) == 0 {
			roles = append(roles, role)
		}
	}
	return roles
}

func (s *randomSetup) pickDestination() string {
	switch s.random.IntN(8) {
	case 0:
		return s.pick(specialDestinations...)
	case 1:
		return s.pickDestination() + s.pick(",", ", ") + s.pickDestination()
	case 2:
		prefix := s.pick("/queue/", "/topic/")
		return prefix + s.pick(randomNames...) + "," + prefix + s.pick(randomNames...)
	}
	return s.pick(randomPrefixes...) + s.pick(randomNames...)
}

func (s *randomSetup) pickPolicy() string {
	policy := fmt.Sprintf("p, role:hr, *, >, *, allow\ng, %s, role:%s\n", s.pick("ann", "bob", "role:guest"), s.pick("hr", "ops"))
	for range 16 {
		policy += fmt.Sprintf("p, %s, %s, %s, %s, %s\n", s.pick("*", s.pick(randomUsers...), "role:"+s.pick(randomRoles...)),
			s.pick(randomResources...), s.pick(randomChannels...), s.pick("read", "write", "*"), s.pick("allow", "allow", "allow", "deny"))
	}
	// A deny rule for a lone * is invalid.
	return regexp.MustCompile(`, \*(, \S+, deny)`).ReplaceAllString(policy, ", >$1")
}

func startRandomSetup(t *testing.T, random *rand.Rand, profile, authMode string, hasPolicy bool) *randomSetup {
	s := &randomSetup{random: random, profile: profile, authMode: authMode}
	config := fmt.Sprintf("%sprofile: %s\nrpc: {stomp_responders: %s}\nauth:\n  mode: %s\n", randomSetupConfig, profile, s.pick("true", "false"), authMode)
	switch authMode {
	case "users":
		hash := hashPassword(t)
		for _, name := range randomUsers {
			s.description += strings.TrimSuffix(fmt.Sprintf("%s:%s:%s", name, hash, strings.Join(s.pickRoles(), ",")), ":") + "\n"
		}
		config += fmt.Sprintf("  users_file: %s\n  default_user: %q\n", rig.WriteFile(t, "users", s.description), s.pick("", "bob"))
	case "jwt":
		config += "  jwt: {hmac_secret: " + jwtSecret + "}\n"
	}
	if hasPolicy {
		policy := s.pickPolicy()
		s.policyFile = rig.WriteFile(t, "policy.csv", policy)
		s.description += policy
		config += "authz: {policy: " + s.policyFile + "}\n"
	}
	s.configFile = rig.WriteFile(t, "natstomp.yaml", config)
	s.description += config
	s.node = &node{testserver.Start(t, "--config", s.configFile, "--nats-embedded-listen", "off"), t}
	return s
}

// pickClient returns the headers of a CONNECT, and the flags of "policy explain" that describe the same client.
func (s *randomSetup) pickClient() (headers, flags []string) {
	name := s.pick(randomUsers...)
	if s.random.IntN(8) == 0 {
		name = s.pick("", "stranger")
	}
	flags = []string{"--identity", name}
	switch {
	case name == "":
		return nil, nil
	case s.authMode == "jwt":
		roles := s.pickRoles()
		for _, role := range roles {
			flags = append(flags, "--role", role)
		}
		claims := fmt.Sprintf(`{"sub":%q,"roles":%q,"exp":%d}`, name, strings.Join(roles, " "), time.Now().Add(time.Hour).Unix())
		return []string{"passcode", signJWT(s.t, jwtSecret, claims)}, flags
	case s.authMode == "none" && s.profile == "rabbitmq":
		return []string{"login", name, "client-id", s.pick(randomUsers...)}, flags
	case s.authMode == "none":
		return []string{s.pick("login", "client-id"), name}, flags
	}
	return []string{"login", name, "passcode", "password", "client-id", s.pick(randomUsers...)}, flags
}

// try makes a request as a STOMP client. It returns the outcome, and the text of an ERROR that is not about access.
func (s *randomSetup) try(login []string, action, destination string) (outcome, errorText string) {
	c, err := rig.Open(s.TCPAddr, login...)
	if err != nil {
		if !strings.Contains(err.Error(), "authentication failed") {
			s.t.Fatal(err)
		}
		return "login rejected", ""
	}
	defer c.Close()
	f := rig.Subscribe("1", destination, "receipt", "r")
	if action == "write" {
		f = rig.Send(destination, "", "receipt", "r", "reply-to", "/temp-queue/t") // A command needs reply-to.
		err = c.Confirm(rig.Subscribe("1", "/temp-queue/t"), poll.Timeout)
	}
	if err == nil {
		err = c.Send(f)
	}
	for err == nil && f.Command != "RECEIPT" && f.Command != "ERROR" {
		f, err = c.Read(poll.Timeout)
	}
	switch {
	case err != nil:
		s.t.Fatal(err)
	case f.Command == "RECEIPT":
		return "allowed", ""
	case strings.HasPrefix(f.Get("message"), "access denied"):
		return "denied", ""
	}
	return "invalid", f.Get("message")
}

// checkRandomRequest compares the explanation of a request with the outcome for a client, and returns that outcome.
func (s *randomSetup) checkRandomRequest() string {
	login, flags := s.pickClient()
	action, destination := s.pick("read", "write"), s.pickDestination()
	args := append([]string{"policy", "explain", action, destination}, flags...)
	explanation, err := s.tryRun(append(args, "--running")...)
	outcome, errorText := s.try(login, action, destination)
	if outcome == "allowed" && strings.Contains(destination, "/spread/") {
		outcome, errorText = s.try(login, action, destination) // The exchange now chooses its other queue.
	}
	isRejected := strings.Contains(explanation, "login rejected")
	agrees := strings.HasPrefix(explanation, outcome) && !isRejected
	switch outcome {
	case "login rejected":
		agrees = isRejected
	case "invalid":
		agrees = err != nil && strings.Contains(explanation, errorText)
		if strings.Contains(errorText, "rpc.stomp_responders") { // The explanation also covers clients of the gateway.
			agrees = !strings.HasPrefix(explanation, "allowed") || strings.Contains(explanation, "rpc.stomp_responders is off")
		}
	}
	if !agrees {
		s.t.Errorf("%q: the client got %q %s, but the explanation is:\n%s", args, outcome, errorText, explanation)
	}
	if s.policyFile != "" {
		offline, offlineErr := s.Command(append(args, "--config", s.configFile)...)
		if offline = strings.ReplaceAll(offline, s.policyFile, "policy"); (err == nil) != (offlineErr == nil) || err == nil && offline != explanation {
			s.t.Errorf("%q: got\n%swith --running, but\n%swithout", args, explanation, offline)
		}
	}
	return outcome
}

// TestExplainAgreesWithClients checks that "policy explain" predicts what a STOMP client gets, for random users, roles,
// rules and destinations. The number in the name of a subtest selects its seed.
func TestExplainAgreesWithClients(t *testing.T) {
	t.Parallel()
	authModes := []string{"users", "jwt", "users", "none", "users"}
	for i, profile := range []string{"default", "activemq", "rabbitmq"} {
		for seed := range tier.Pick(1, 13) {
			t.Run(fmt.Sprint(profile, "/", seed), func(t *testing.T) {
				hasPolicy := seed < 10
				s := startRandomSetup(t, rand.New(rand.NewPCG(uint64(i), uint64(seed))), profile, authModes[seed%len(authModes)], hasPolicy)
				outcomes := map[string]int{}
				for range tier.Pick(12, 60) {
					outcomes[s.checkRandomRequest()]++
				}
				t.Logf("outcomes: %v\n%s", outcomes, s.description)
			})
		}
	}
}

// TestExplainSaysWhatItCannotKnow checks the notes on roles in a JWT, on unknown users, and on the parent of a
// wildcard.
func TestExplainSaysWhatItCannotKnow(t *testing.T) {
	t.Parallel()
	policy := rig.WriteFile(t, "policy.csv", "p, *, events, a.>, read, allow\n")
	users := []string{"--auth-mode", "users", "--auth-users-file", rig.WriteFile(t, "users", "ann:"+hashPassword(t)+"\n")}
	issuer := rig.NewIssuer()
	cert, key := issuer.ServerCertFiles(t)
	certificates := append([]string{
		"--listeners-tls-address", "127.0.0.1:0", "--listeners-tls-cert-file", cert, "--listeners-tls-key-file", key,
		"--listeners-tls-client-ca-file", rig.WriteFile(t, "ca.pem", string(issuer.PEM())),
	}, users...)
	for want, flags := range map[string][]string{
		`^allowed(?s:.*)note: the roles in the client's JWT are unknown`:                                 jwtFlags(t),
		`^denied: login rejected: "bob" is not in the users file(?s:.*)the login, line 1 allows`:         users,
		`^allowed(?s:.*)note: "bob" is not in the users file, .* only with a certificate`:                certificates,
		`^allowed(?s:.*)note: the subscription gets no messages from /topic/a, which the client may not`: nil,
	} {
		n := &node{testserver.Start(t, append(flags, "--authz-policy", policy)...), t}
		if out := n.run("policy", "explain", "--running", "--identity", "bob", "read", "/topic/a/>"); !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("got %s, want %s", out, want)
		}
	}
}

// TestDenialNamesTheCheckedIdentity checks that the record of a denial, from which the web UI asks for an explanation,
// has the name that the policy has checked.
func TestDenialNamesTheCheckedIdentity(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t, "--authz-policy", rig.WriteFile(t, "policy.csv", "p, guest, *, >, *, allow\n")), t}
	rig.Connect(t, n.TCPAddr, "login", "guest", "client-id", "shop").ExpectRefusal(rig.Send("/queue/a", ""), "access denied")
	n.waitForOutput("status", ` shop .*access denied`)
}
