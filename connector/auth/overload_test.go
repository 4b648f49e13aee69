package auth_test

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/natstomp/natstomp/connector/auth"
)

// loginBurst runs concurrent logins against a Service whose password checks proceed one at a time, on request. It must
// be used in a synctest bubble.
type loginBurst struct {
	service *auth.Service
	steps   chan struct{}
	results chan error
}

// newLoginBurst creates the users user0 to user<userCount-1> with the passcode "secret". Only user0 is cached.
func newLoginBurst(t *testing.T, userCount int) *loginBurst {
	t.Helper()
	hash, lines := bcryptHash(t, "secret"), make([]string, userCount)
	for i := range lines {
		lines[i] = fmt.Sprintf("user%d:%s", i, hash)
	}
	b := &loginBurst{mustNewService(t, usersConfig(t, lines...), newFakeClock()), make(chan struct{}), make(chan error, 1_000)}
	if _, err := b.service.Authenticate(t.Context(), auth.Credentials{Login: "user0", Passcode: "secret"}); err != nil {
		t.Fatal(err)
	}
	b.service.StepPasswordChecks(b.steps)
	t.Cleanup(func() {
		close(b.steps)
		synctest.Wait()
	})
	return b
}

// start begins a login, and returns when it has ended or is waiting.
func (b *loginBurst) start(ctx context.Context, addr netip.Addr, user int, passcode string) {
	go func() {
		_, err := b.service.Authenticate(ctx, auth.Credentials{Login: fmt.Sprint("user", user), Passcode: passcode, RemoteIP: addr})
		b.results <- err
	}()
	synctest.Wait()
}

// expect lets checkCount password checks run, and checks the results of the logins that have ended since the last call.
func (b *loginBurst) expect(t *testing.T, checkCount int, want string) {
	t.Helper()
	for range checkCount {
		b.steps <- struct{}{}
	}
	synctest.Wait()
	var accepted, failed, unavailable int
	for len(b.results) > 0 {
		switch err := <-b.results; {
		case err == nil:
			accepted++
		case err.Error() == auth.UnavailableText:
			unavailable++
		default:
			failed++
		}
	}
	if got := fmt.Sprintf("%d accepted, %d failed, %d unavailable", accepted, failed, unavailable); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestHealthyClientsOfOneAddressAllWait checks that no client behind a proxy is refused before its timeout, even if a
// few others have a wrong passcode.
func TestHealthyClientsOfOneAddressAllWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newLoginBurst(t, 401)
		ctx, timeOut := context.WithCancel(t.Context())
		for user := 1; user <= 400; user++ {
			b.start(ctx, auth.LoopbackAddr, user, []string{"wrong", "secret", "secret", "secret"}[user%4])
		}
		b.expect(t, 40, "30 accepted, 10 failed, 0 unavailable")
		timeOut()
		b.expect(t, 0, "0 accepted, 0 failed, 359 unavailable")
		b.expect(t, 1, "1 accepted, 0 failed, 0 unavailable")
	})
}

// TestLoginFloodDoesNotStarveOthers checks that a valid login waits for the running check and only one more from an
// address with many failing logins.
func TestLoginFloodDoesNotStarveOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newLoginBurst(t, 2)
		for user := 100; user < 200; user++ {
			b.start(t.Context(), auth.LoopbackAddr, user, "wrong")
		}
		b.start(t.Context(), auth.LoopbackAddr.Next(), 1, "secret")
		b.expect(t, 3, "1 accepted, 2 failed, 0 unavailable")
		b.expect(t, 3, "0 accepted, 3 failed, 63 unavailable") // The fifth failure leaves 32 of the flood waiting.
		b.expect(t, 32, "0 accepted, 32 failed, 0 unavailable")
	})
}

// TestFailingAddressHasFewWaitingChecks checks the limits for one login name and for one address.
func TestFailingAddressHasFewWaitingChecks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newLoginBurst(t, 3)
		for range 100 {
			b.start(t.Context(), auth.LoopbackAddr, 0, "wrong")
		}
		b.expect(t, 5, "0 accepted, 5 failed, 87 unavailable") // One check is running now, and seven are waiting.
		b.start(t.Context(), auth.LoopbackAddr, 1, "secret")
		for user := 100; user < 200; user++ {
			b.start(t.Context(), auth.LoopbackAddr, user, "wrong")
		}
		b.start(t.Context(), auth.LoopbackAddr.Next(), 2, "secret")
		b.expect(t, 0, "0 accepted, 0 failed, 76 unavailable")
		b.expect(t, 3, "1 accepted, 2 failed, 0 unavailable")
		b.expect(t, 7, "1 accepted, 6 failed, 0 unavailable")
	})
}

// TestGuessesAtCachedPasscodeAreThrottled guesses without waiting for the responses. The right guess must not be
// recognizable by an immediate response, while the user at another address is not delayed.
func TestGuessesAtCachedPasscodeAreThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newLoginBurst(t, 1)
		hungUp, hangUp := context.WithCancel(t.Context())
		hangUp()
		for _, guess := range []string{"1", "2", "3", "4", "5", "6", "secret"} {
			b.start(hungUp, auth.LoopbackAddr, 0, guess)
		}
		b.expect(t, 0, "0 accepted, 0 failed, 6 unavailable")
		b.start(hungUp, auth.LoopbackAddr.Next(), 0, "secret")
		b.expect(t, 0, "1 accepted, 0 failed, 0 unavailable")
		b.start(t.Context(), auth.LoopbackAddr, 0, "secret")
		b.expect(t, 1, "1 accepted, 1 failed, 0 unavailable")
	})
}
