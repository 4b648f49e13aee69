package judges_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// The tests spend most of their time waiting for responses, so run more of them in parallel than there are cores.
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		parallelism := "24"
		if *brokersToRecord != "" {
			// Run fewer tests at once when recording, because each test then runs three copies of its session
			// concurrently.
			parallelism = "16"
		}
		_ = flag.Set("test.parallel", parallelism)
	}
	rig.Main(m, nil)
}

func loadSessions(t *testing.T) []*judges.ScriptedSession {
	t.Helper()
	sessions, err := judges.Load(os.DirFS("testdata"))
	if err != nil {
		t.Fatal(err)
	}
	return sessions
}

// TestSessions runs each scripted client session in testdata. It checks that natstomp still sends the responses that
// are recorded in the session's file.
func TestSessions(t *testing.T) {
	pool := testserver.NewPool[stoppableServer](t)
	for _, s := range loadSessions(t) {
		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			if !dependsOnTimer.MatchString(s.String()) {
				checkSession(t, s, serverFor(t, pool, judges.Natstomp, s))
				return
			}
			bubble.Run(t, func(t *testing.T) {
				checkSession(t, s, serverFor(t, testserver.NewPool[stoppableServer](t), judges.Natstomp, s))
			})
		})
	}
}

// dependsOnTimer matches the text of the sessions that run on the fake clock.
var dependsOnTimer = regexp.MustCompile(`(?m)^wait |\{soon\}|> NACK|(?i:ttl|expiration|expires|delay|period|heart-beat):[1-9]`)

// checkSession runs a scripted session against natstomp and compares the responses with the recorded ones. It starts
// the next step as soon as the expected responses have arrived. To detect extra frames after the last step, it then
// sends DISCONNECT on every open connection and expects only a RECEIPT.
func checkSession(t *testing.T, s *judges.ScriptedSession, srv judges.Server) {
	t.Helper()
	s = s.WithDisconnects()
	wantResponses := func(stepIndex int) []string { return s.Steps[stepIndex].Responses[judges.Natstomp] }
	// Once a step has failed, earlierStepFailed makes all later steps finish without waiting for their responses.
	currentStep, lastResponses, earlierStepFailed := 0, []string(nil), false
	got, err := judges.Play(s, srv, runID(s, ""), func(step int, got []string) (bool, time.Duration) {
		if step != currentStep {
			earlierStepFailed = earlierStepFailed || !matchesRecording(s.Steps[currentStep], lastResponses)
			currentStep = step
		}
		if bubble.IsActive() {
			bubble.Settle()
		}
		lastResponses = got
		stepComplete := matchesRecording(s.Steps[step], got)
		if stepComplete && slices.Contains(sessionsNeedingPullOrder, s.Name) && slices.Contains(s.Steps[step].Args, "SUBSCRIBE") {
			waitForPullRequest(t, srv, runID(s, ""))
		}
		return earlierStepFailed || stepComplete, poll.Timeout
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, responses := range got {
		if !matchesRecording(s.Steps[i], responses) {
			t.Errorf("%s\ngot  %s\nwant %s", s.Steps[i], formatResponses(responses), formatResponses(wantResponses(i)))
			return // Report only the first mismatch, because it usually causes the later ones.
		}
	}
}

// matchesRecording reports whether got equals natstomp's recorded responses to the step. For a NACK the order is
// ignored, because the redelivered message may arrive before the RECEIPT.
func matchesRecording(st *judges.Step, got []string) bool {
	want := st.Responses[judges.Natstomp]
	if slices.Contains(st.Args, "NACK") {
		got, want = slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))
	}
	return slices.Equal(got, want)
}

// sessionsNeedingPullOrder lists the scripted sessions in which the first of two subscribers to a queue must receive
// the first message. natstomp pulls messages from JetStream only after it has sent the RECEIPT for SUBSCRIBE, so the
// second subscriber could pull first. To prevent that, the test waits for the first subscriber's pull request before it
// sends the next SUBSCRIBE.
var sessionsNeedingPullOrder = []string{"queue/two-consumers", "subscribe/two-on-one-queue"}

// waitForPullRequest waits until a pull request is pending on the queue's durable consumer.
func waitForPullRequest(t *testing.T, srv judges.Server, channel string) {
	t.Helper()
	_, js := natstest.Connect(t, srv.(natstompServer).NATSURL)
	poll.Until(t, func() error {
		c, err := js.Consumer(t.Context(), rig.QueueStream(channel), "stomp")
		if err == nil && c.CachedInfo().NumWaiting == 0 {
			return fmt.Errorf("no pull request is pending on %s", channel)
		}
		return err
	})
}

func formatResponses(responses []string) string {
	if len(responses) == 0 {
		return "no response"
	}
	return strings.Join(responses, "\n     ")
}

// TestDifferencesHaveReasons checks that the session files in testdata explain how natstomp differs from ActiveMQ and
// RabbitMQ. A step must have an explanation (a "why" line) if and only if natstomp's response differs from those of the
// other brokers.
func TestDifferencesHaveReasons(t *testing.T) {
	sessions := loadSessions(t)
	if got, want := len(sessions), 80; got < want {
		t.Errorf("got %d sessions, want at least %d", got, want)
	}
	for _, s := range sessions {
		for _, err := range s.CheckDifferenceReasons() {
			t.Errorf("%s: %v", s.Name, err)
		}
	}
}

var brokersToRecord = flag.String("record", "", "comma-separated list of the brokers whose responses to record")

// TestRecord runs every scripted session against the brokers that the flag -record names, and writes their responses to
// the session files. It runs each session three times, and fails if the responses differ between the runs.
func TestRecord(t *testing.T) {
	if *brokersToRecord == "" {
		t.Skip("only with -record")
	}
	sessions := loadSessions(t)
	var mu sync.Mutex // Guards the responses in sessions.
	t.Run("brokers", func(t *testing.T) {
		for name := range strings.SplitSeq(*brokersToRecord, ",") {
			pool := testserver.NewPool[stoppableServer](t)
			for _, s := range sessions {
				t.Run(name+"/"+s.Name, func(t *testing.T) {
					t.Parallel()
					responses := recordSession(t, s, serverFor(t, pool, name, s))
					mu.Lock()
					defer mu.Unlock()
					for i, st := range s.Steps {
						st.Responses[name] = responses[i]
					}
				})
			}
		}
	})
	for _, s := range sessions {
		if err := os.WriteFile(filepath.Join("testdata", s.Name+".txt"), []byte(s.String()), 0o644); err != nil {
			t.Error(err)
		}
	}
}

func recordSession(t *testing.T, s *judges.ScriptedSession, srv judges.Server) [][]string {
	t.Helper()
	const playCount = 3
	var got [playCount][][]string
	var errs [playCount]error
	playOnce := func(i int) {
		got[i], errs[i] = judges.Play(s, srv, runID(s, fmt.Sprint("-r", i)), func(step int, got []string) (bool, time.Duration) {
			st := s.Steps[step]
			if st.ExpectsResponse() && !slices.ContainsFunc(got, func(a string) bool { return strings.HasPrefix(a, st.ConnName) }) {
				return false, 10 * time.Second
			}
			return false, recordingIdleTimeout
		})
	}
	// Concurrent runs would receive each other's messages on a destination whose name is the same in every run.
	text := s.String()
	sharesDestination := strings.Contains(text, "SUBSCRIBE") && !strings.Contains(text, "${id}") || strings.Contains(text, "ActiveMQ.DLQ")
	var playersWG sync.WaitGroup
	for i := range playCount {
		if s.RestartsServer() || sharesDestination {
			playOnce(i)
		} else {
			playersWG.Go(func() { playOnce(i) })
		}
	}
	playersWG.Wait()
	for i, err := range errs {
		if err != nil {
			t.Fatalf("round %d: %v", i, err)
		}
	}
	for i, st := range s.Steps {
		for _, laterRound := range got[1:] {
			if !slices.Equal(got[0][i], laterRound[i]) {
				t.Errorf("responses differ between runs: %s\nfirst  %s\nlater  %s", st, formatResponses(got[0][i]), formatResponses(laterRound[i]))
			}
		}
	}
	return got[0]
}

// recordingIdleTimeout is how long a broker must stay silent before its responses to a step are considered complete.
const recordingIdleTimeout = 1500 * time.Millisecond

// runID returns a name that is unique to one run of the session. It replaces the placeholder ${id} in the session's
// steps. suffix distinguishes several runs of the same session on one broker.
func runID(s *judges.ScriptedSession, suffix string) string {
	return "judged-" + strings.NewReplacer("/", "-", ".", "-").Replace(s.Name) + suffix
}
