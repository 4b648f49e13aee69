package stream

import (
	"testing"
	"testing/synctest"
	"time"
)

// testMember is a rotationMember that records whether it has been woken.
type testMember struct {
	*rotationMember
	woken chan struct{}
}

// newLine returns three members that have each pulled one message, in that order.
func newLine(table *rotationTable) (a, b, c testMember) {
	join := func() testMember {
		m := testMember{woken: make(chan struct{}, 16)}
		m.rotationMember = table.join("consumer", func() { m.woken <- struct{}{} })
		m.pulled(1)
		return m
	}
	return join(), join(), join()
}

func (m testMember) wantShare(t *testing.T, backlog rotationBacklog, want int) {
	t.Helper()
	if got := m.batchShare(backlog); got != want {
		t.Fatalf("got a share of %d, want %d", got, want)
	}
	if want > 0 {
		m.pulled(want)
	}
}

func backlogAt(second int64, count int) rotationBacklog {
	return rotationBacklog{count: count, storedAt: time.Unix(second, 0)}
}

func TestMembersPullInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b, c := newLine(&rotationTable{})
		c.wantShare(t, rotationBacklog{}, 0)
		a.wantShare(t, rotationBacklog{}, 1)
		a.wantShare(t, rotationBacklog{}, 0)
		b.stepOut()
		if len(c.woken) != 1 || len(a.woken) != 0 {
			t.Fatal("want only the next member woken")
		}
		c.wantShare(t, rotationBacklog{}, 1)
		b.wantShare(t, rotationBacklog{}, 1) // A member that has stepped out needs no turn.
		a.wantShare(t, rotationBacklog{}, 1)
	})
}

func TestRoundSharesTheBacklogEqually(t *testing.T) {
	t.Parallel()
	a, b, c := newLine(&rotationTable{})
	a.wantShare(t, backlogAt(1, 35), 10)
	b.wantShare(t, backlogAt(2, 34), 10)
	c.wantShare(t, backlogAt(3, 33), 10)
	a.wantShare(t, backlogAt(33, 3), 1)
	b.wantShare(t, backlogAt(4, 90), 1) // An outdated report is ignored.
}

func TestNewMemberIsWaitedFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var table rotationTable
		a, _, _ := newLine(&table)
		newMember := testMember{rotationMember: table.join("consumer", func() {})}
		newMember.enter()
		a.wantShare(t, rotationBacklog{}, 0)
		newMember.wantShare(t, rotationBacklog{}, 1)
		a.wantShare(t, rotationBacklog{}, 1)
	})
}

func TestStuckMembersAreSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var table rotationTable
		a, b, c := newLine(&table)
		c.wantShare(t, rotationBacklog{}, 0)
		<-c.woken
		c.wantShare(t, rotationBacklog{}, unlimitedTurn)
		for _, m := range []testMember{a, b, c} {
			m.Close()
		}
		if len(table.lines) != 0 {
			t.Error("the line of a consumer without members was kept")
		}
	})
}

func TestBusyLineSuspendsTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := newLine(&rotationTable{})
		a.wantShare(t, rotationBacklog{}, 1)
		for range busyPulls + 3*busyPullsPerMember {
			a.pulled(1)
		}
		if got := a.batchShare(rotationBacklog{}); got != unlimitedTurn {
			t.Fatalf("got a share of %d in a busy line, want no limit", got)
		}
		time.Sleep(2 * busyInterval)
		b.wantShare(t, rotationBacklog{}, 1)
	})
}
