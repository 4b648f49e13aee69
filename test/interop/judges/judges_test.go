package judges_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/interop/judges"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// The sessions wait far more than they compute.
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		sessions := "24"
		if *record != "" {
			sessions = "16" // Each three times.
		}
		_ = flag.Set("test.parallel", sessions)
	}
	rig.Main(m, nil)
}

func load(t *testing.T) []*judges.Session {
	t.Helper()
	all, err := judges.Load(os.DirFS("testdata"))
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// TestSessions: natstomp answers as the sessions have it.
func TestSessions(t *testing.T) {
	pool := testserver.NewPool[stoppableServer](t)
	for _, s := range load(t) {
		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			check(t, s, serverFor(t, pool, judges.Natstomp, s))
		})
	}
}

// check plays a session to natstomp, going on as soon as what is written has come. At the end each connection says
// goodbye: what had come late, or too much, is before the answer to that.
func check(t *testing.T, s *judges.Session, srv judges.Server) {
	t.Helper()
	s = s.WithEnd()
	want := func(step int) []string { return s.Steps[step].Answers[judges.Natstomp] }
	current, last, failed := 0, []string(nil), false // What comes behind a failure is not waited for.
	got, err := judges.Play(s, srv, unique(s, ""), func(step int, got []string) (bool, time.Duration) {
		if step != current {
			failed = failed || !asWritten(s.Steps[current], last)
			current = step
		}
		last = got
		done := asWritten(s.Steps[step], got)
		if done && slices.Contains(inTurn, s.Name) && slices.Contains(s.Steps[step].Words, "SUBSCRIBE") {
			awaitPull(t, srv, unique(s, ""))
		}
		return failed || done, poll.Timeout
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, answers := range got {
		if !asWritten(s.Steps[i], answers) {
			t.Errorf("%s\ngot  %s\nwant %s", s.Steps[i], list(answers), list(want(i)))
			return // What comes behind follows from it.
		}
	}
}

// asWritten reports whether natstomp has answered a step as the session has it. The RECEIPT of a NACK may be later than the
// message that comes again.
func asWritten(st *judges.Step, got []string) bool {
	want := st.Answers[judges.Natstomp]
	if slices.Contains(st.Words, "NACK") {
		got, want = slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))
	}
	return slices.Equal(got, want)
}

// inTurn are the sessions in which the first subscriber of a queue is served first. A subscription asks for messages only after its
// RECEIPT, so the second could overtake it.
var inTurn = []string{"queue/two-consumers", "subscribe/two-on-one-queue"}

// awaitPull waits until somebody has asked a queue of natstomp for a message.
func awaitPull(t *testing.T, srv judges.Server, channel string) {
	t.Helper()
	_, js := natstest.Connect(t, srv.(natstompServer).NATSURL)
	poll.Until(t, func() error {
		c, err := js.Consumer(t.Context(), rig.QueueStream(channel), "stomp")
		if err == nil && c.CachedInfo().NumWaiting == 0 {
			return fmt.Errorf("no pull waits at %s", channel)
		}
		return err
	})
}

func list(answers []string) string {
	if len(answers) == 0 {
		return "nothing"
	}
	return strings.Join(answers, "\n     ")
}

// TestRule: where natstomp answers as neither of the brokers does, the session says why, and nowhere else.
func TestRule(t *testing.T) {
	all := load(t)
	if got, want := len(all), 80; got < want {
		t.Errorf("got %d sessions, want at least %d", got, want)
	}
	for _, s := range all {
		for _, fault := range s.Faults() {
			t.Errorf("%s: %v", s.Name, fault)
		}
	}
}

var record = flag.String("record", "", "the servers, separated by commas, whose answers are to be recorded anew")

// TestRecord records. It plays each session three times side by side, and what differs between them fails.
func TestRecord(t *testing.T) {
	if *record == "" {
		t.Skip("only with -record")
	}
	all := load(t)
	var mu sync.Mutex // Guards the answers of all.
	t.Run("of", func(t *testing.T) {
		for name := range strings.SplitSeq(*record, ",") {
			pool := testserver.NewPool[stoppableServer](t)
			for _, s := range all {
				t.Run(name+"/"+s.Name, func(t *testing.T) {
					t.Parallel()
					answers := recordOne(t, s, serverFor(t, pool, name, s))
					mu.Lock()
					defer mu.Unlock()
					for i, st := range s.Steps {
						st.Answers[name] = answers[i]
					}
				})
			}
		}
	})
	for _, s := range all {
		if err := os.WriteFile(filepath.Join("testdata", s.Name+".txt"), []byte(s.String()), 0o644); err != nil {
			t.Error(err)
		}
	}
}

func recordOne(t *testing.T, s *judges.Session, srv judges.Server) [][]string {
	t.Helper()
	const rounds = 3
	var got [rounds][][]string
	var errs [rounds]error
	play := func(i int) {
		got[i], errs[i] = judges.Play(s, srv, unique(s, fmt.Sprint("-r", i)), func(step int, got []string) (bool, time.Duration) {
			st := s.Steps[step]
			if st.Asks() && !slices.ContainsFunc(got, func(a string) bool { return strings.HasPrefix(a, st.Conn) }) {
				return false, 10 * time.Second
			}
			return false, quiet
		})
	}
	var players sync.WaitGroup
	for i := range rounds {
		if s.Restarts() {
			play(i)
		} else {
			players.Go(func() { play(i) })
		}
	}
	players.Wait()
	for i, err := range errs {
		if err != nil {
			t.Fatalf("round %d: %v", i, err)
		}
	}
	for i, st := range s.Steps {
		for _, other := range got[1:] {
			if !slices.Equal(got[0][i], other[i]) {
				t.Errorf("not the same each time: %s\nonce  %s\nthen  %s", st, list(got[0][i]), list(other[i]))
			}
		}
	}
	return got[0]
}

// quiet is how long nothing comes when a server has answered.
const quiet = 1500 * time.Millisecond

// unique is ${id} of a run: a token that no other run has.
func unique(s *judges.Session, more string) string {
	return "judged-" + strings.NewReplacer("/", "-", ".", "-").Replace(s.Name) + more
}
