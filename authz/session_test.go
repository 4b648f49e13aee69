package authz_test

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestCachedDecisionDoesNotAllocate checks that Allowed does not allocate for a cached decision.
func TestCachedDecisionDoesNotAllocate(t *testing.T) {
	s := newSession(t, newAuthorizer(t, manyRolesPolicy(100)), "user0")
	for _, channel := range []string{"dept0.team0.in", "elsewhere"} {
		s.Allowed(authz.Write, "events", channel)
		if got := testing.AllocsPerRun(1000, func() { s.Allowed(authz.Write, "events", channel) }); got != 0 {
			t.Errorf("%s: got %v allocations, want 0", channel, got)
		}
	}
}

// TestLoadInvalidatesCache checks that a session does not use cached decisions after the policy changes.
func TestLoadInvalidatesCache(t *testing.T) {
	const allowPolicy, denyPolicy = "p, role:x, events, >, *, allow\ng, alice, role:x", "p, role:x, events, >, *, allow"
	a := newAuthorizer(t, allowPolicy)
	s := newSession(t, a, "alice")
	for i := range 100 {
		mustLoad(t, a, []string{allowPolicy, denyPolicy}[i%2])
		for range 2 {
			for _, channel := range []string{"a", "b", ">", "a.*"} {
				if got, want := s.Allowed(authz.Read, "events", channel), i%2 == 0; got != want {
					t.Fatalf("%s after %d changes: got %t, want %t", channel, i, got, want)
				}
			}
		}
		if s.Allowed(authz.Read, "queues", "a") {
			t.Fatal("another resource: got allowed, want denied")
		}
	}
}

// TestCacheMemoryIsBounded checks that a session stays below 1 MiB after requests for many long, distinct channels.
func TestCacheMemoryIsBounded(t *testing.T) {
	channelCount := tier.Pick(10_000, 1_000_000)
	s := newSession(t, newAuthorizer(t, "p, alice, events, x.>, write, allow"), "alice")
	heapInUse := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	// The first decision allocates a Casbin enforcer. Do that before measuring, so that the enforcer does not count as
	// memory of the session.
	s.Allowed(authz.Write, "events", "a")
	heapBytesBefore := heapInUse()
	channelSuffix := strings.Repeat("x", 500)
	for i := range channelCount {
		s.Allowed(authz.Write, "events", fmt.Sprintf("x.%09d%s", i, channelSuffix))
	}
	if heapBytesAfter := heapInUse(); heapBytesAfter > heapBytesBefore+1<<20 {
		t.Errorf("got %d bytes for a session, want at most 1 MiB", heapBytesAfter-heapBytesBefore)
	}
	runtime.KeepAlive(s)
}

// TestNoStaleDecisionAfterLoad checks that Allowed never uses the previous policy once Load has returned. Eight
// goroutines call Allowed while the policy changes repeatedly. Calls that overlap with a Load may use either policy and
// are not checked.
func TestNoStaleDecisionAfterLoad(t *testing.T) {
	policyChanges := tier.Pick(50, 1000)
	const allowPolicy = "p, role:x, events, >, *, allow\np, role:y, events, >, *, allow\ng, alice, role:x"
	const denyPolicy = "p, role:x, events, >, *, allow\np, role:y, events, >, *, deny\ng, alice, role:x\ng, alice, role:y"
	a := newAuthorizer(t, allowPolicy)
	s := newSession(t, a, "alice") // The goroutines share one session and thus one cache.
	var loadSeq atomic.Int64       // Incremented before and after each load, so it is odd during a load.
	var done atomic.Bool
	var wg sync.WaitGroup
	var checkedDecisionCount atomic.Int64 // The number of decisions that did not overlap with a load.
	var decisionCounts, staleDecisionCounts [8]int
	for g := range 8 {
		wg.Go(func() {
			for i := 0; !done.Load(); i++ {
				if i%64 == 0 {
					// Yield regularly. Otherwise the goroutine that loads policies would only run when this busy loop
					// is preempted.
					runtime.Gosched()
				}
				loadSeqBefore := loadSeq.Load()
				got := s.Allowed(authz.Action(1+i%2), "events", fmt.Sprintf("c%d", (i+g)%20))
				decisionCounts[g]++
				if loadSeqBefore%2 == 0 && loadSeq.Load() == loadSeqBefore {
					checkedDecisionCount.Add(1)
					if got != (loadSeqBefore/2%2 == 0) {
						staleDecisionCounts[g]++
					}
				}
			}
		})
	}
	for i := range int64(policyChanges) {
		loadSeq.Store(2*i + 1)
		mustLoad(t, a, []string{denyPolicy, allowPolicy}[i%2])
		checkedCountBefore := checkedDecisionCount.Load()
		loadSeq.Store(2*i + 2)
		// Keep this policy active for at least 200 microseconds. Also wait until a goroutine has checked a decision, so
		// that every policy change is tested.
		for deadline := time.Now().Add(200 * time.Microsecond); time.Now().Before(deadline) || checkedDecisionCount.Load() == checkedCountBefore; {
			runtime.Gosched()
		}
	}
	done.Store(true)
	wg.Wait()
	sum := func(list [8]int) (n int) {
		for _, v := range list {
			n += v
		}
		return n
	}
	if sum(staleDecisionCounts) != 0 || checkedDecisionCount.Load() < int64(policyChanges) {
		t.Errorf("got %d decisions of an old policy among %d, want 0 among at least %d", sum(staleDecisionCounts), checkedDecisionCount.Load(), policyChanges)
	}
	t.Logf("%d decisions, %d of them between changes", sum(decisionCounts), checkedDecisionCount.Load())
}

// TestDecisionsDoNotWaitForLoad checks that authorization continues while a Load is blocked. It tries cached and
// uncached decisions, on existing and new sessions. BenchmarkDecideDuringLoads measures the latency during real loads.
// Regression test for apache/casbin#1109.
func TestDecisionsDoNotWaitForLoad(t *testing.T) {
	a := newAuthorizer(t, manyRolesPolicy(100))
	s := newSession(t, a, "user0")
	s.Allowed(authz.Write, "events", "dept0.team0.x")
	unblockLoads := authz.BlockLoads(a)
	loadResult, decisionResult := make(chan error, 1), make(chan bool, 1)
	go func() { loadResult <- a.Load("policy.csv", []byte(policyAllowingB)) }()
	go func() {
		decisionResult <- s.Allowed(authz.Write, "events", "dept0.team0.x") && s.Allowed(authz.Write, "events", "dept0.team0.y") &&
			newSession(t, a, "user1").Allowed(authz.Write, "events", "dept1.team0.x")
	}()
	select {
	case allowed := <-decisionResult:
		if !allowed {
			t.Error("got a denial, want the previous policy to allow the requests")
		}
	case <-time.After(poll.Timeout):
		t.Error("decisions wait for a Load")
	}
	unblockLoads()
	if err := <-loadResult; err != nil {
		t.Fatal(err)
	}
	if s.Allowed(authz.Write, "events", "dept0.team0.x") {
		t.Error("got allowed as under the previous policy, want a denial")
	}
}

// TestChangedCallback checks the statuses passed to Config.OnLoadAttempt, and that the new policy is already active
// during the call.
func TestChangedCallback(t *testing.T) {
	var statuses []authz.Status
	var a *authz.Authorizer
	var s *authz.Session
	c := authz.Config{OnLoadAttempt: func(st authz.Status) {
		statuses = append(statuses, st)
		if s != nil && s.Allowed(authz.Read, "events", "a") != (st.PolicyEpoch == 1) {
			t.Errorf("epoch %d: the session used a stale decision", st.PolicyEpoch)
		}
		if a.Status().PolicyEpoch != st.PolicyEpoch {
			t.Errorf("got epoch %d, want that of the status, %d", st.PolicyEpoch, a.Status().PolicyEpoch)
		}
	}}
	a, err := authz.New(c)
	if err != nil {
		t.Fatal(err)
	}
	if st := a.Status(); st.PolicyEpoch != 0 || newSession(t, a, "alice").Allowed(authz.Read, "events", "a") {
		t.Errorf("got %+v before the first policy, want epoch 0 and a denial", st)
	}
	mustLoad(t, a, "# first\np, alice, events, a, read, allow\n\np, bob, events, a, read, allow\ng, bob, role:x\n")
	s = newSession(t, a, "alice")
	s.Allowed(authz.Read, "events", "a")
	loadErr := a.Load("other.csv", nil)
	readErr := errors.New("lost")
	a.ReportLoadError("policy.csv", readErr)
	mustLoad(t, a, "p, bob, events, a, read, allow")

	if len(statuses) != 4 {
		t.Fatalf("got %d calls, want 4", len(statuses))
	}
	if st := statuses[0]; st.PolicyEpoch != 1 || st.PolicyOrigin != "policy.csv" || st.RuleCount != 2 || st.RoleBindingCount != 1 || st.LoadedAt.IsZero() || st.Err != nil {
		t.Errorf("got %+v, want the first policy", st)
	}
	if st := statuses[1]; st.PolicyEpoch != 1 || st.PolicyOrigin != "policy.csv" || !errors.Is(st.Err, loadErr) || st.FailedLoadCount != 1 {
		t.Errorf("got %+v, want the first policy and %v", st, loadErr)
	}
	if st := statuses[2]; !errors.Is(st.Err, readErr) || st.Err.Error() != "policy.csv: lost" || st.FailedLoadCount != 2 {
		t.Errorf("got %+v, want %v", st, readErr)
	}
	if st := statuses[3]; st.PolicyEpoch != 2 || st.Err != nil || st.FailedLoadCount != 2 {
		t.Errorf("got %+v, want the second policy", st)
	}
}
