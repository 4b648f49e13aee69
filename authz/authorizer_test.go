package authz_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/natstomp/natstomp/authz"
)

// TestChangedReportsEachAttempt checks that Config.OnLoadAttempt receives the result of each load attempt when valid
// and invalid policies are loaded concurrently. A successful load must never be reported with the error of another
// attempt. Otherwise the callback would miss the policy change and would not recheck the open sessions.
func TestChangedReportsEachAttempt(t *testing.T) {
	t.Parallel()
	const loadsPerPolicy = 2_000
	var acceptedLoads, rejectedLoads atomic.Int64
	a, err := authz.New(authz.Config{OnLoadAttempt: func(st authz.Status) {
		if st.Err != nil {
			rejectedLoads.Add(1)
		} else {
			acceptedLoads.Add(1)
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for _, text := range []string{"p, *, events, a, *, allow", "p, *, events, a, *, alow"} {
		wg.Go(func() {
			for range loadsPerPolicy {
				_ = a.Load("test", []byte(text)) // The Config.OnLoadAttempt callback counts the errors.
			}
		})
	}
	wg.Wait()
	if got, want := fmt.Sprint(acceptedLoads.Load(), rejectedLoads.Load()), fmt.Sprint(loadsPerPolicy, loadsPerPolicy); got != want {
		t.Errorf("got %s policies accepted and rejected, want %s", got, want)
	}
}
