package auth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/config"
)

const (
	// maxDirectoryConnections limits the concurrent connections to the directory.
	maxDirectoryConnections = 16
	// maxDirectoryLogins limits the logins that use or wait for a connection. While the directory hangs, they would
	// otherwise fill the pool of pending connections, which the other methods need too.
	maxDirectoryLogins = 1_000
	// directoryCacheTTL is how long a successful login is accepted without asking the directory again.
	directoryCacheTTL = time.Minute
	// maxDirectoryCacheLen is the number of cached logins at which the cache is emptied.
	maxDirectoryCacheLen = 10_000
	// directoryLogInterval is the minimum time between two log records about failures of the directory.
	directoryLogInterval = 10 * time.Second
)

// directory puts a cache and limits in front of an ldapClient.
type directory struct {
	client     *ldapClient
	now        func() time.Time
	log        *slog.Logger
	semaphore  *fairSemaphore
	loginCount atomic.Int64   // the logins that hold or wait for a slot of semaphore
	failures   *LoginThrottle // counts the logins that did not succeed, for any reason
	digestKey  [32]byte       // random HMAC key for the digests in cache

	mu         sync.Mutex
	cache      map[[sha256.Size]byte]cachedIdentity // guarded by mu; by the digest of the credentials
	missCounts map[string]int                       // guarded by mu; by login, the attempts in progress that the cache did not answer
	loggedAt   time.Time                            // guarded by mu; when a failure was last logged
}

type cachedIdentity struct {
	identity Identity
	expires  time.Time
}

func newDirectory(cfg config.LDAP, now func() time.Time, log *slog.Logger) (*directory, error) {
	client, err := newLDAPClient(cfg, log)
	d := &directory{
		client: client, now: now, log: log, semaphore: newFairSemaphore(maxDirectoryConnections),
		failures: newLoginThrottle(now), cache: make(map[[sha256.Size]byte]cachedIdentity), missCounts: make(map[string]int),
	}
	_, _ = rand.Read(d.digestKey[:]) // crypto/rand.Read never returns an error.
	return d, err
}

// authenticate checks a login and its passcode.
func (d *directory) authenticate(ctx context.Context, c Credentials) (_ Identity, err error) {
	// A bind with an empty password is anonymous, and may succeed (RFC 4513, section 5.1.2).
	if c.Passcode == "" || CheckName(c.Login) != nil {
		return Identity{}, newRefusedError(CodeBadPasscode, "ldap: the login or the passcode is missing or invalid")
	}
	digest := c.digest(d.digestKey[:])
	// A client must not learn that a guess is wrong from the lack of an immediate response, unless the guess is
	// counted. Each miss therefore disables the cache for its login until it ends, and a failure then counts against
	// its address.
	d.mu.Lock()
	identity, isCached := d.lookUpCache(digest, c)
	if isCached = isCached && d.missCounts[c.Login] == 0; !isCached {
		d.missCounts[c.Login]++
	}
	d.mu.Unlock()
	if isCached {
		return identity, nil
	}
	defer func() { d.endMiss(c, err) }()
	defer d.loginCount.Add(-1)
	if d.loginCount.Add(1) > maxDirectoryLogins || !d.semaphore.acquire(ctx, c.RemoteIP, c.Login) {
		return Identity{}, newRefusedError(CodeUnavailable, "ldap: too many logins are waiting for the directory")
	}
	defer d.semaphore.release()
	d.mu.Lock()
	identity, isCached = d.lookUpCache(digest, c) // Many clients with the same login may connect at once.
	d.mu.Unlock()
	if isCached {
		return identity, nil
	}
	return d.askDirectory(ctx, c)
}

// endMiss records the end of a login that the cache did not answer at once.
func (d *directory) endMiss(c Credentials, err error) {
	if err != nil {
		d.failures.RecordFailure(c.RemoteIP)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.missCounts[c.Login]--; d.missCounts[c.Login] == 0 {
		delete(d.missCounts, c.Login)
	}
}

// askDirectory checks the credentials in the directory, and caches a success. The caller holds a slot of d.semaphore.
func (d *directory) askDirectory(ctx context.Context, c Credentials) (Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, d.client.cfg.Timeout)
	defer cancel()
	identity, err := d.client.logIn(ctx, c.Login, c.Passcode)
	if _, isRefusal := errors.AsType[*RefusedError](err); err != nil && !isRefusal {
		if ctx.Err() != nil {
			err = fmt.Errorf("no response in time: %w", err)
		}
		if !errors.Is(ctx.Err(), context.Canceled) { // A client that leaves is not a failure of the directory.
			d.logFailure(err)
		}
		return Identity{}, newRefusedError(CodeUnavailable, "ldap: the directory is unavailable")
	}
	d.semaphore.recordResult(c.RemoteIP, err == nil)
	if err != nil {
		return Identity{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.cache) >= maxDirectoryCacheLen {
		clear(d.cache)
	}
	d.cache[c.digest(d.digestKey[:])] = cachedIdentity{identity, d.now().Add(directoryCacheTTL)}
	return identity, nil
}

// lookUpCache returns the identity for credentials that were accepted within directoryCacheTTL. An address with many
// failures cannot use the cache. It could otherwise guess quickly, and unseen by the directory, by abandoning each
// login that does not succeed at once. The caller holds d.mu.
func (d *directory) lookUpCache(digest [sha256.Size]byte, c Credentials) (_ Identity, isCached bool) {
	cached := d.cache[digest]
	return cached.identity, d.now().Before(cached.expires) && !d.failures.isThrottled(c.RemoteIP)
}

func (d *directory) logFailure(err error) {
	d.mu.Lock()
	shouldLog := d.now().Sub(d.loggedAt) >= directoryLogInterval
	if shouldLog {
		d.loggedAt = d.now()
	}
	d.mu.Unlock()
	if shouldLog {
		d.log.Error("failed to check a login in the LDAP directory", "url", d.client.cfg.URL, "err", err)
	}
}
