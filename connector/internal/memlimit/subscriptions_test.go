package memlimit

import (
	"errors"
	"slices"
	"testing"
)

// testLedger records the names of the evicted accounts.
type testLedger struct {
	*Ledger
	evicted []string
}

func (l *testLedger) open(t *testing.T, userName, accountName string, u Usage) *Account {
	t.Helper()
	a := new(Account)
	a.Open(l.Ledger, userName, 0, func(error) { l.evicted = append(l.evicted, accountName) })
	if err := a.Add(u); err != nil {
		t.Fatalf("%s: %v", accountName, err)
	}
	return a
}

func TestLargestUserPays(t *testing.T) {
	l := &testLedger{Ledger: NewLedger(100)}
	ann := l.open(t, "ann", "ann", Usage{bytes: 35}) // The largest connection, but not the largest user.
	l.open(t, "eve", "eve 1", Usage{bytes: 20})
	l.open(t, "eve", "eve 2", Usage{bytes: 25})
	eve := l.open(t, "eve", "eve 3", Usage{bytes: 20})
	if err := ann.Add(Usage{bytes: 1}); err != nil || !slices.Equal(l.evicted, []string{"eve 2"}) {
		t.Errorf("got %v and the evicted accounts %q, want no error and eve 2", err, l.evicted)
	}
	if err := eve.Add(Usage{bytes: 25}); !errors.Is(err, errSubscriptionMemory) || len(l.evicted) != 1 {
		t.Errorf("got %v and the evicted accounts %q, want ErrMemoryLimit and no further eviction", err, l.evicted)
	}
}

func TestSharedSubscriptionCountsOnce(t *testing.T) {
	l := &testLedger{Ledger: NewLedger(100)}
	u := Usage{bytes: 1, sharedSubject: "a", sharedBytes: 50}
	first, second := l.open(t, "", "first", u), l.open(t, "ann", "second", u)
	for _, step := range []struct {
		do        func()
		wantBytes int
	}{
		{func() { _ = second.Add(u) }, 53},
		{first.Close, 52},
		{func() { first.Remove(u) }, 52},
		{func() { second.Remove(u) }, 51},
		{func() { second.Remove(u) }, 0},
		{second.Close, 0},
	} {
		if step.do(); l.totalBytes != step.wantBytes {
			t.Fatalf("got %d bytes, want %d", l.totalBytes, step.wantBytes)
		}
	}
	if n := len(l.users) + len(l.usersByName) + len(l.accountCountBySubject); n > 0 {
		t.Errorf("got %d entries after closing all accounts", n)
	}
}

func TestShedSparesSmallUsers(t *testing.T) {
	l := &testLedger{Ledger: NewLedger(100)}
	l.open(t, "ann", "ann", Usage{bytes: 9})
	l.open(t, "eve", "eve 1", Usage{bytes: 8})
	l.open(t, "eve", "eve 2", Usage{bytes: 30})
	if got := l.Shed(100, 10); got != 30 || !slices.Equal(l.evicted, []string{"eve 2"}) {
		t.Errorf("got %d bytes from %q, want 30 from eve 2", got, l.evicted)
	}
}
