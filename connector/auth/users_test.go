package auth_test

import (
	"bytes"
	"context"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func bcryptHash(t *testing.T, passcode string) string {
	t.Helper()
	h, err := bcrypt.GenerateFromPassword([]byte(passcode), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return string(h)
}

func usersConfig(t *testing.T, lines ...string) auth.Config {
	t.Helper()
	return auth.Config{Auth: config.Auth{Mode: auth.ModeUsers, UsersFile: writeTempFile(t, "users", []byte(strings.Join(lines, "\n")+"\n"))}}
}

func TestUsers(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, usersConfig(t,
		"# comment", "", "alice:"+bcryptHash(t, "wonderland")+":admin,reader", "bob:"+bcryptHash(t, "builder"), "literal(häns )"+":"+bcryptHash(t, "x")+":\r",
		"nginx:"+strings.Replace(bcryptHash(t, "y"), "$2a$", "$2y$", 1)), c)
	for _, tt := range []struct{ login, passcode, roles string }{
		{"alice", "wonderland", "admin reader"}, {"bob", "builder", ""}, {"häns ", "x", ""}, {"nginx", "y", ""}, {"alice", "wonderland", "admin reader"},
	} {
		i, err := s.Authenticate(t.Context(), auth.Credentials{Login: tt.login, Passcode: tt.passcode})
		if err != nil || i.Name != tt.login || strings.Join(i.Roles, " ") != tt.roles || i.Source != auth.SourcePassword || !i.Expires.IsZero() {
			t.Errorf("%s: got %+v, %v (%s)", tt.login, i, err, refusalReason(err))
		}
	}
	for _, tt := range []struct{ login, passcode string }{
		{"alice", ""},
		{"alice", "Wonderland"},
		{"alice", "wonderland "},
		{"", ""},
		{"", "wonderland"},
		{"mallory", "wonderland"},
		{"Alice", "wonderland"},
		{"bob", "wonderland"},
		{"alice\x00", "wonderland"},
		{"alice", "wonderland\x00"},
		{"# comment", ""},
	} {
		if code := requireRefused(t, s, auth.Credentials{Login: tt.login, Passcode: tt.passcode}); code != auth.CodeBadPasscode {
			t.Errorf("%q %q: got code %s", tt.login, tt.passcode, code)
		}
	}
	// The valid login "bob" with passcode "builder" and the invalid login "bobb" with passcode "uilder" both
	// concatenate to "bobbuilder". The login cache must still tell them apart.
	requireRefused(t, s, auth.Credentials{Login: "bobb", Passcode: "uilder"})
	// A bearer token is not a substitute for the passcode in ModeUsers.
	requireRefused(t, s, auth.Credentials{Login: "alice", Token: "wonderland"})
}

// TestLoginCache checks that a verified passcode is cached for five minutes. The cache must hold at most one entry per
// user, and must store an HMAC of the passcode instead of the passcode itself.
func TestLoginCache(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, usersConfig(t, "alice:"+bcryptHash(t, "wonderland")), c)
	alice := auth.Credentials{Login: "alice", Passcode: "wonderland"}
	for range 3 {
		if _, err := s.Authenticate(t.Context(), alice); err != nil {
			t.Fatal(err)
		}
		requireRefused(t, s, auth.Credentials{Login: "alice", Passcode: "wrong"})
		requireRefused(t, s, auth.Credentials{Login: "nobody", Passcode: "wrong"})
	}
	n, digests := s.CachedLogins()
	if n != 1 || bytes.Contains(digests, []byte("wonder")) {
		t.Errorf("got %d cached logins: %x", n, digests)
	}
	if _, otherDigests := mustNewService(t, usersConfig(t, "alice:"+bcryptHash(t, "wonderland")), c).CachedLogins(); bytes.Equal(otherDigests, digests) {
		t.Error("two services have the same digests")
	}
	bcryptCount := s.CountBcryptComparisons()
	login := func(want int64) {
		t.Helper()
		if _, err := s.Authenticate(t.Context(), alice); err != nil || bcryptCount.Load() != want {
			t.Errorf("got %v after %d checks, want %d", err, bcryptCount.Load(), want)
		}
	}
	login(0)
	c.advance(5*time.Minute - time.Nanosecond)
	login(0)
	c.advance(time.Nanosecond)
	// Five minutes have passed since the passcode was verified, so this login needs a new bcrypt comparison. Using the
	// cached login in between did not extend its lifetime.
	login(1)
	login(1)
}

// TestConcurrentLoginsShareOneCheck checks that many clients that reconnect at once with the same login do not each
// need a bcrypt comparison.
func TestConcurrentLoginsShareOneCheck(t *testing.T) {
	t.Parallel()
	s := mustNewService(t, usersConfig(t, "fleet:"+bcryptHash(t, "secret")), newFakeClock())
	bcryptCount := s.CountBcryptComparisons()
	const clientCount = 200
	var wg sync.WaitGroup
	for range clientCount {
		wg.Go(func() {
			if _, err := s.Authenticate(t.Context(), auth.Credentials{Login: "fleet", Passcode: "secret"}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if maxChecks := int64(runtime.GOMAXPROCS(0)); bcryptCount.Load() > maxChecks {
		t.Errorf("got %d checks for %d equal logins, want at most the %d that can run concurrently", bcryptCount.Load(), clientCount, maxChecks)
	}
}

func TestUsersReload(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	firstHash, secondHash := bcryptHash(t, "first"), bcryptHash(t, "second")
	cfg := usersConfig(t, "alice:"+firstHash+":a", "bob:"+firstHash)
	var reloadCount atomic.Int64
	cfg.OnUsersReload = func() { reloadCount.Add(1) }
	s := mustNewService(t, cfg, c)
	runService(t, s)
	login := func(name, passcode string) (auth.Identity, error) {
		return s.Authenticate(t.Context(), auth.Credentials{Login: name, Passcode: passcode})
	}
	alice, err := login("alice", "first")
	if err != nil {
		t.Fatal(err)
	}
	bob, err := login("bob", "first")
	if err != nil {
		t.Fatal(err)
	}
	replaceFile(t, cfg.UsersFile, []byte("alice:"+firstHash+"\nbroken\n"))
	poll.True(t, "load error", func() bool { return s.LoadError() != nil })
	if got := s.LoadError().Error(); !strings.Contains(got, "line 2: expected name:bcrypt-hash or name:bcrypt-hash:role,role") || strings.Contains(got, firstHash) {
		t.Errorf("got the load error %q", got)
	}
	if _, err := login("bob", "first"); err != nil || reloadCount.Load() != 0 {
		t.Errorf("after a broken file: %v, %d changes", err, reloadCount.Load())
	}
	replaceFile(t, cfg.UsersFile, []byte("alice:"+firstHash+":b\nbob:"+secondHash+"\n"))
	poll.True(t, "change", func() bool { return reloadCount.Load() == 1 })
	if err := s.LoadError(); err != nil {
		t.Error(err)
	}
	if _, err := login("bob", "first"); err == nil {
		t.Error("the old, cached passcode is still accepted")
	}
	if i, err := s.Recheck(alice); err != nil || strings.Join(i.Roles, " ") != "b" || i.Name != "alice" {
		t.Errorf("alice: got %+v, %v", i, err)
	}
	if _, err := s.Recheck(bob); err == nil {
		t.Error("Recheck accepted bob after the passcode was changed")
	}
	replaceFile(t, cfg.UsersFile, []byte("bob:"+secondHash+"\n"))
	poll.True(t, "change", func() bool { return reloadCount.Load() == 2 })
	if _, err := s.Recheck(alice); err == nil {
		t.Error("Recheck accepted alice after the user was removed")
	}
	if i, err := s.Recheck(auth.Identity{Name: "x", Source: auth.SourceCertificate}); err != nil || i.Name != "x" {
		t.Errorf("not a user: got %+v, %v", i, err)
	}
}

func TestUsersFileErrors(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	validHash := bcryptHash(t, "x")
	for _, tt := range []struct {
		name, text string
		want       []string
	}{
		{"empty", "", []string{"line 1: the file contains no users"}},
		{"comments only", "# a\n\n", []string{"the file contains no users"}},
		{"several", "alice\n\na:b:c:d\n:" + validHash + "\nrole:x:" + validHash + "\nbob:canary\nbob:" + validHash + ":a,role:b\n", []string{
			"line 1: expected name:bcrypt-hash", "line 3: the second field", "line 4: the name is empty", "line 5: ", "line 6: the second field is not a bcrypt hash", "line 7: the roles contain a colon; write them without the prefix",
		}},
		{"twice", "a:" + validHash + "\nb:" + validHash + "\na:" + validHash + "\n", []string{"line 3: duplicate user, first defined on line 1"}},
		{"control", "a\tb:" + validHash, []string{"line 1: the name contains a control character"}},
		{"comment after a role", "a:" + validHash + ":x # until: May, or June", []string{"line 1: a role has a comment"}},
		{"comment after a comma", "a:" + validHash + ":x, # until May", []string{"line 1: a role has a comment"}},
		{"roles in a comment", "a:" + validHash + ":x, #was ops, admin", []string{"line 1: a role has a comment"}},
		{"roles in another comment", "a:" + validHash + ":x,// was ops, admin", []string{"line 1: a role has a comment"}},
		{"roles in a third comment", "a:" + validHash + ":x,--ops, admin", []string{"line 1: a role has a comment"}},
		{"roles in brackets", "a:" + validHash + ":[x,y]", []string{"line 1: a role is a pattern"}},
		{"comment after the hash", "a:" + validHash + " # canary", []string{"line 1: the line has a comment"}},
		{"roles with a semicolon", "a:" + validHash + ":x;y", []string{"line 1: a role contains a semicolon"}},
		{"role with a colon", "a:" + validHash + ":x:canary", []string{"line 1: the roles contain a colon"}},
		{"quoted role", "a:" + validHash + `:"x"`, []string{"line 1: a role starts or ends with a quote"}},
		{"joined files", "a:" + validHash + "\n\ufeffb:" + validHash, []string{"line 2: the name contains the invisible character U+FEFF"}},
		{"decomposed", "jo\u0308rg:" + validHash, []string{"line 1: the name has a letter that is not in the composed"}},
		{"plain text", "a:canary", []string{"not a bcrypt hash"}},
		{"other hash", "a:$6$canary$abc", []string{"not a bcrypt hash"}},
		{"truncated hash", "a:" + validHash[:59], []string{"not a bcrypt hash"}},
		{"cost too high", "a:" + strings.Replace(validHash, "$04$", "$16$", 1), []string{"cost 16"}},
		{"no UTF-8", "a\xff:" + validHash, []string{"not valid UTF-8"}},
		{"long", strings.Repeat("a", 257) + ":" + validHash, []string{"the limit is 256"}},
	} {
		_, err := auth.NewWithClock(auth.Config{Auth: config.Auth{Mode: auth.ModeUsers, UsersFile: writeTempFile(t, "users", []byte(tt.text))}}, c.Now)
		for _, want := range tt.want {
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary") {
				t.Errorf("%s: got %v, want %q", tt.name, err, want)
			}
		}
	}
	if _, err := auth.NewWithClock(auth.Config{Auth: config.Auth{Mode: auth.ModeUsers, UsersFile: "missing"}}, c.Now); err == nil {
		t.Error("missing file: got no error")
	}
	if _, err := auth.New(auth.Config{Auth: config.Auth{Mode: "open"}}); err == nil {
		t.Error("unknown mode: got no error")
	}
}

// TestFairSemaphoreRoundRobin checks that client addresses take turns at the semaphore. If an attacker has queued many
// requests, a request from another address must wait for only one of them.
func TestFairSemaphoreRoundRobin(t *testing.T) {
	t.Parallel()
	sem := auth.NewFairSemaphore(1)
	attackerAddr, clientAddr := auth.LoopbackAddr, auth.LoopbackAddr.Next()
	if err := sem.Acquire(t.Context(), attackerAddr); err != nil {
		t.Fatal(err)
	}
	var acquireOrder []string
	var mu sync.Mutex
	var wg sync.WaitGroup
	enqueue := func(name string, n int) {
		sourceAddr := attackerAddr
		if name == "client" {
			sourceAddr = clientAddr
		}
		for range n {
			waitersBefore := sem.WaiterCount()
			wg.Go(func() {
				if err := sem.Acquire(context.Background(), sourceAddr); err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				acquireOrder = append(acquireOrder, name)
				mu.Unlock()
				sem.Release()
			})
			poll.True(t, "queued", func() bool { return sem.WaiterCount() == waitersBefore+1 })
		}
	}
	enqueue("attacker", tier.Pick(20, 100))
	enqueue("client", 2)
	sem.Release()
	wg.Wait()
	if firstFiveAcquirers := strings.Join(acquireOrder[:5], " "); strings.Count(firstFiveAcquirers, "client") != 2 {
		t.Errorf("got the order %s ...", firstFiveAcquirers)
	}
	if queueCount, roundRobinLen := sem.QueueCounts(); queueCount != 0 || roundRobinLen != 0 {
		t.Errorf("got %d queues and %d turns left", queueCount, roundRobinLen)
	}
}

func TestFairSemaphoreCancel(t *testing.T) {
	t.Parallel()
	sem := auth.NewFairSemaphore(1)
	if err := sem.Acquire(t.Context(), auth.LoopbackAddr); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for range 50 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		wg.Go(func() {
			defer cancel()
			if err := sem.Acquire(ctx, auth.LoopbackAddr); err == nil {
				sem.Release()
			}
		})
	}
	sem.Release()
	wg.Wait()
	if queueCount, roundRobinLen := sem.QueueCounts(); queueCount != 0 || roundRobinLen != 0 {
		t.Errorf("got %d queues and %d turns left", queueCount, roundRobinLen)
	}
	if err := sem.Acquire(t.Context(), auth.LoopbackAddr); err != nil {
		t.Errorf("the slot was lost: %v", err)
	}
}
