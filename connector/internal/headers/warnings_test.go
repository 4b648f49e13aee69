package headers

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/router/compat"
)

func newRules(n int) []*compat.Rule {
	rules := make([]*compat.Rule, n)
	for i := range rules {
		rules[i] = &compat.Rule{Name: fmt.Sprint("kind-", i), Handling: compat.Warned, Text: "advice"}
	}
	return rules
}

func countEntries(l *WarningLog, username string) int {
	return len(slices.DeleteFunc(l.List(), func(w adminapi.CompatibilityWarning) bool { return w.Username != username }))
}

func TestEachKindIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var output strings.Builder
	l, rules := NewWarningLog(slog.New(slog.NewTextHandler(&output, nil))), newRules(2)
	for i := range 2 * maxWarningEntries {
		l.NewRecorder(WarnedClient{Username: fmt.Sprint(i)}).Record(rules[i%2], []byte("h"), []byte("/queue/a"))
	}
	if got := strings.Count(output.String(), "\n"); got != 2 {
		t.Errorf("got %d log lines, want 2", got)
	}
	if got := l.CountByKind()["kind-1"]; got != maxWarningEntries {
		t.Errorf("got the count %d, want %d", got, maxWarningEntries)
	}
}

func TestClientTextIsSanitized(t *testing.T) {
	t.Parallel()
	l, text := NewWarningLog(slog.New(slog.DiscardHandler)), "a\x1b\n\xff"+strings.Repeat("x", 1000)
	l.NewRecorder(WarnedClient{Username: text}).Record(newRules(1)[0], []byte(text), []byte(text))
	want := "a???" + strings.Repeat("x", maxTextBytes-4)
	if got := l.List()[0]; got.Username != want || got.Header != want || got.Destination != want {
		t.Errorf("got %+v", got)
	}
}

// TestFloodKeepsOtherUsersKinds checks that a user who varies everything in their control cannot remove the warnings of
// another user from the list.
func TestFloodKeepsOtherUsersKinds(t *testing.T) {
	t.Parallel()
	for name, flooder := range map[string]func(i int) WarnedClient{
		"one login from many addresses": func(i int) WarnedClient { return WarnedClient{"eve", fmt.Sprint(i), true} },
		"many names without logins":     func(i int) WarnedClient { return WarnedClient{fmt.Sprint(i), "192.0.2.2", false} },
	} {
		l, rules := NewWarningLog(slog.New(slog.DiscardHandler)), newRules(40)
		ann := l.NewRecorder(WarnedClient{"ann", "192.0.2.1", true})
		for _, rule := range rules {
			ann.Record(rule, []byte("h"), []byte("/queue/a"))
		}
		for i := range 2 * maxWarningEntries {
			l.NewRecorder(flooder(i)).Record(rules[i%len(rules)], fmt.Append(nil, i), fmt.Append(nil, i))
		}
		if got, total := countEntries(l, "ann"), len(l.List()); got != len(rules) || total != maxWarningEntries {
			t.Errorf("%s: got %d entries of ann and %d in total, want %d and %d", name, got, total, len(rules), maxWarningEntries)
		}
	}
}

func TestRareKindOutlivesCommonKind(t *testing.T) {
	t.Parallel()
	l, rules := NewWarningLog(slog.New(slog.DiscardHandler)), newRules(3)
	ann := l.NewRecorder(WarnedClient{Username: "ann", IsAuthenticated: true})
	ann.Record(rules[0], []byte("h"), nil)
	ann.Record(rules[1], []byte("h"), nil)
	for i := range maxWarningEntries {
		l.NewRecorder(WarnedClient{Username: fmt.Sprint(i), IsAuthenticated: true}).Record(rules[2], []byte("h"), nil)
	}
	if got := countEntries(l, "ann"); got != 2 {
		t.Errorf("got %d entries of ann, want 2", got)
	}
}

func TestConnectionReportsLimitedDetails(t *testing.T) {
	t.Parallel()
	l, rules := NewWarningLog(slog.New(slog.DiscardHandler)), newRules(2)
	r := l.NewRecorder(WarnedClient{})
	for i := range maxDetailedWarnings + 100 {
		r.Record(rules[0], []byte("h"), fmt.Append(nil, "/queue/", i))
	}
	r.Record(rules[1], []byte("other"), []byte("/queue/last"))
	counts := map[string]uint64{}
	for _, w := range l.List() {
		counts[w.Destination] += w.Count
	}
	if len(counts) != maxDetailedWarnings+2 || counts[""] != 100 || counts["/queue/last"] != 1 {
		t.Errorf("got these counts by destination: %v", counts)
	}
}

func TestEvictedWarningIsListedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, rule := NewWarningLog(slog.New(slog.DiscardHandler)), newRules(1)[0]
		ann := l.NewRecorder(WarnedClient{Username: "ann", IsAuthenticated: true})
		ann.Record(rule, []byte("h"), nil)
		time.Sleep(time.Second)
		for i := range maxWarningEntries {
			l.NewRecorder(WarnedClient{Username: fmt.Sprint(i), IsAuthenticated: true}).Record(rule, []byte("h"), nil)
		}
		for _, want := range []int{0, 1} {
			ann.Record(rule, []byte("h"), nil)
			if got := countEntries(l, "ann"); got != want {
				t.Errorf("got %d entries of ann, want %d", got, want)
			}
			time.Sleep(relistDelay)
		}
	})
}

func TestRepeatedWarningNeedsNoSharedLockOrAllocation(t *testing.T) {
	l, rule := NewWarningLog(slog.New(slog.DiscardHandler)), newRules(1)[0]
	r := l.NewRecorder(WarnedClient{})
	destination := []byte("/queue/?")
	recordMany := func() {
		for i := range 3 * maxDetailedWarnings {
			destination[len(destination)-1] = byte(i)
			r.Record(rule, []byte("h"), destination)
		}
	}
	recordMany()
	l.mu.Lock()
	defer l.mu.Unlock()
	if got := testing.AllocsPerRun(10, recordMany); got != 0 {
		t.Errorf("got %v allocations, want none", got)
	}
}
