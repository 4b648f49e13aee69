package auth

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// refreshInterval is how often a JWKS is fetched from its URL.
	refreshInterval = 5 * time.Minute
	// retryInterval is the delay before the next fetch after a failed one.
	retryInterval = 30 * time.Second
	// minOnDemandFetchInterval is the minimum time between fetches that are triggered by tokens with an unknown key.
	minOnDemandFetchInterval = 10 * time.Second
	// maxKeyAge is how long fetched keys stay in use while newer ones cannot be fetched.
	maxKeyAge = 24 * time.Hour
)

// keyring holds the keys of a JSON Web Key Set from a file or a URL. Only the goroutine that executes the run method
// fetches the URL.
type keyring struct {
	// These fields do not change after construction.
	file          watchedFile
	url           *url.URL     // nil if the set comes from a file
	client        *http.Client // nil if the set comes from a file
	now           func() time.Time
	log           *slog.Logger
	fetchRequests chan struct{} // asks the run goroutine for a fetch; buffers one request

	mu                sync.Mutex
	keys              []jwtKey      // guarded by mu
	skipReasons       []string      // guarded by mu; why other keys of the same set are not in keys
	loadCount         int           // guarded by mu; the number of loads that have started
	keysLoadNumber    int           // guarded by mu; loadCount of the last successful load
	loadedAt          time.Time     // guarded by mu; time of the last successful load
	lastErr           error         // guarded by mu; result of the last load
	hasAttemptedLoad  bool          // guarded by mu; at least one load has finished
	isFetching        bool          // guarded by mu
	lastOnDemandFetch time.Time     // guarded by mu; when a token last triggered a fetch
	loadDone          chan struct{} // guarded by mu; closed and replaced whenever a load finishes
}

// openKeyring returns a keyring for a file path or a URL. It reads a file immediately. A URL is fetched later, by run.
func openKeyring(pathOrURL string, rootCAs *x509.CertPool, now func() time.Time, log *slog.Logger) (*keyring, error) {
	k := &keyring{now: now, log: log, fetchRequests: make(chan struct{}, 1), loadDone: make(chan struct{})}
	if !strings.Contains(pathOrURL, "://") {
		k.file.path = pathOrURL
		err := k.load(context.Background())
		if err == nil && len(k.keys) == 0 {
			err = k.noKeysError()
		}
		return k, err
	}
	u, err := url.Parse(pathOrURL)
	if err != nil || u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("jwks: must be a file path or an https URL")
	}
	k.url, k.client = u, newJWKSClient(rootCAs)
	return k, nil
}

// usableKeys returns the current keys, or nil if they were fetched more than maxKeyAge ago.
func (k *keyring) usableKeys() []jwtKey {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.url != nil && k.now().Sub(k.loadedAt) > maxKeyAge {
		return nil
	}
	return k.keys
}

// load reads or fetches the keys. A well-formed set replaces the previous keys, even if it has no usable key, because
// that is how an issuer withdraws them. On error the previous keys stay in use.
func (k *keyring) load(ctx context.Context) error {
	k.mu.Lock()
	k.isFetching = true
	k.loadCount++
	k.mu.Unlock()
	keys, skipReasons, err := k.readKeys(ctx)
	k.mu.Lock()
	hasChanged := err == nil && (len(keys) != len(k.keys) || !slices.Equal(skipReasons, k.skipReasons))
	k.isFetching, k.hasAttemptedLoad, k.lastErr = false, true, err
	if err == nil {
		k.keys, k.skipReasons = keys, skipReasons
		k.loadedAt = k.now()
		k.keysLoadNumber = k.loadCount
	}
	close(k.loadDone)
	k.loadDone = make(chan struct{})
	k.mu.Unlock()
	if hasChanged && (len(keys) == 0 || len(skipReasons) > 0) {
		k.log.Warn("the JWKS is empty or has unusable keys", "jwks", k.displayName(), "usable_keys", len(keys),
			"skipped", strings.Join(skipReasons, "; "))
	}
	return err
}

func (k *keyring) readKeys(ctx context.Context) (keys []jwtKey, skipReasons []string, err error) {
	var text []byte
	if k.url != nil {
		text, err = fetchJWKS(ctx, k.client, k.url)
	} else {
		text, err = k.file.read()
	}
	if err != nil {
		return nil, nil, fmt.Errorf("jwks: %w", err)
	}
	keys, skipReasons, err = parseJWKS(text, k.url == nil)
	if err != nil {
		return nil, nil, fmt.Errorf("jwks: %s %w", k.displayName(), err)
	}
	return keys, skipReasons, nil
}

// displayName returns the file path or the URL's host for error messages. The rest of a URL may contain a secret.
func (k *keyring) displayName() string {
	if k.url != nil {
		return k.url.Host
	}
	return k.file.path
}

// run fetches the key set from its URL at once, then periodically and after each requestFetch, until ctx is done. If
// the key set comes from a file, run returns immediately.
func (k *keyring) run(ctx context.Context) {
	if k.url == nil {
		return
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.fetchRequests:
		case <-timer.C:
		}
		delay := refreshInterval
		if err := k.load(ctx); err != nil {
			if ctx.Err() != nil {
				return
			}
			delay = retryInterval
			k.log.Error("failed to fetch the JWKS; keeping the previous keys", "err", err)
		}
		timer.Reset(delay)
	}
}

// requestFetch asks run to fetch the keys. It does not block.
func (k *keyring) requestFetch() {
	select {
	case k.fetchRequests <- struct{}{}:
	default: // A request is already pending.
	}
}

// nextLoadDone returns a channel that is closed when the next load finishes.
func (k *keyring) nextLoadDone() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.loadDone
}

// refetch fetches the key set again after a token has failed verification, in case the issuer has published a new key.
// It waits until the fetch finishes or ctx is done, and reports whether the caller should verify the token again. All
// calls together trigger at most one fetch per minOnDemandFetchInterval.
//
// loadDone must be the channel that nextLoadDone returned before the caller read the keys. refetch uses it to detect
// that newer keys have already arrived.
func (k *keyring) refetch(ctx context.Context, loadDone <-chan struct{}) bool {
	k.mu.Lock()
	switch {
	case loadDone != k.loadDone && k.lastErr == nil: // A fetch has succeeded since the caller read the keys.
		k.mu.Unlock()
		return true
	case !k.hasAttemptedLoad || k.isFetching: // A fetch is in progress, or the first one is about to start.
	case k.now().Sub(k.lastOnDemandFetch) >= minOnDemandFetchInterval:
		// Set isFetching now, although the run goroutine has not started the fetch yet. Later calls of refetch then
		// wait for this fetch.
		k.lastOnDemandFetch, k.isFetching = k.now(), true
		k.requestFetch()
	default:
		k.mu.Unlock()
		return false
	}
	loadDone = k.loadDone
	k.mu.Unlock()
	select {
	case <-loadDone:
		return k.lastError() == nil
	case <-ctx.Done():
		return false
	}
}

// startedLoadCount returns the number of loads that have started, as an argument for mayBeOutdated.
func (k *keyring) startedLoadCount() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.loadCount
}

// mayBeOutdated reports whether the URL may have keys that the keyring lacks, because no fetch has both started and
// succeeded since startedLoadCount returned loadCount.
func (k *keyring) mayBeOutdated(loadCount int) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keysLoadNumber <= loadCount
}

// noKeysError explains why the keyring has no usable keys.
func (k *keyring) noKeysError() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.lastErr != nil:
		return k.lastErr
	case !k.hasAttemptedLoad:
		return errors.New("the JWKS has not been fetched yet")
	}
	reasons := append([]string{"has no usable key"}, k.skipReasons...)
	return fmt.Errorf("jwks: %s %s", k.displayName(), strings.Join(reasons, "; "))
}

// lastError returns the error of the last load, or nil.
func (k *keyring) lastError() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lastErr
}
