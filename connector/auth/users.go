package auth

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"runtime"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"
)

// loginCacheTTL is how long a verified passcode is accepted without another bcrypt comparison.
const loginCacheTTL = 5 * time.Minute

// userStore verifies passcodes against the users file.
type userStore struct {
	file            watchedFile
	now             func() time.Time
	bcryptSemaphore *fairSemaphore
	// cacheMisses counts, per address, the logins that were not in loginCache.
	cacheMisses *LoginThrottle
	digestKey   [32]byte // random HMAC key for the digests in loginCache

	compareHash func(hash, passcode []byte) error

	mu          sync.Mutex
	usersByName map[string]user        // guarded by mu
	usersDigest string                 // guarded by mu; a hash of usersByName
	loginCache  map[string]cachedLogin // guarded by mu; recently verified logins, by user name
	dummyHash   []byte                 // guarded by mu; used in place of an unknown user's hash
}

// cachedLogin records a passcode that was verified recently.
type cachedLogin struct {
	digest  [sha256.Size]byte
	expires time.Time
}

// newUserStore returns a store without users. now is the clock of the login cache.
func newUserStore(now func() time.Time) *userStore {
	u := &userStore{
		now: now, bcryptSemaphore: newFairSemaphore(max(1, runtime.GOMAXPROCS(0)/2)), cacheMisses: NewLoginThrottle(),
		compareHash: bcrypt.CompareHashAndPassword,
	}
	_, _ = rand.Read(u.digestKey[:]) // crypto/rand.Read never returns an error.
	return u
}

// openUserStore reads the users file and returns a store for it.
func openUserStore(path string, now func() time.Time) (*userStore, error) {
	u := newUserStore(now)
	u.file.path = path
	return u, u.reload()
}

func readUsers(file *watchedFile) (map[string]user, error) {
	text, err := file.read()
	if err != nil {
		return nil, err
	}
	return parseUsers(file.path, text)
}

// reload reads the file again. On error the previous users stay in use.
func (u *userStore) reload() error {
	usersByName, err := readUsers(&u.file)
	if err != nil {
		return err
	}
	return u.replaceUsers(usersByName)
}

// replaceUsers installs a new set of users. It keeps the cached logins of users whose hash is unchanged.
func (u *userStore) replaceUsers(usersByName map[string]user) error {
	bcryptCost := bcrypt.MinCost
	for _, account := range usersByName {
		cost, err := bcrypt.Cost(account.hash)
		if err != nil { // The hash is from RabbitMQ.
			cost = bcrypt.DefaultCost
		}
		bcryptCost = max(bcryptCost, cost)
	}
	// The passcode of an unknown user is compared with this dummy hash, which has the highest bcrypt cost in the users
	// file. Refusing an unknown user then takes at least as long as refusing a wrong passcode. An attacker therefore
	// cannot recognize unknown names by a fast response.
	dummyHash, err := bcrypt.GenerateFromPassword(u.digestKey[:], bcryptCost)
	if err != nil {
		return fmt.Errorf("users file: %w", err)
	}
	usersDigest := sha256.Sum256(fmt.Appendf(nil, "%q", usersByName)) // Package fmt sorts the keys of a map.
	u.mu.Lock()
	defer u.mu.Unlock()
	u.usersDigest = fmt.Sprintf("%.8x", usersDigest)
	cache := make(map[string]cachedLogin)
	for name, v := range u.loginCache {
		if account, ok := usersByName[name]; ok && bytes.Equal(account.hash, u.usersByName[name].hash) {
			cache[name] = v
		}
	}
	u.usersByName, u.loginCache, u.dummyHash = usersByName, cache, dummyHash
	return nil
}

// authenticate checks a login and its passcode.
//
// If a cached passcode were always accepted at once, an attacker could guess quickly by not waiting for the other
// responses. Cached logins therefore wait for their turn while their address has more than five cache misses a second.
func (u *userStore) authenticate(ctx context.Context, c Credentials) (Identity, error) {
	digest := u.digest(c)
	u.mu.Lock()
	account, userExists := u.usersByName[c.Login]
	hash := account.hash
	if !userExists {
		hash = u.dummyHash
	}
	u.mu.Unlock()
	isCached := u.isCached(c.Login, digest)
	if !isCached {
		u.cacheMisses.RecordFailure(c.RemoteIP)
	}
	var err error
	if !isCached || u.cacheMisses.isThrottled(c.RemoteIP) {
		err = u.checkPasscode(ctx, c, hash, digest)
	}
	switch {
	case IsUnavailable(err):
		return Identity{}, err
	case !userExists:
		return Identity{}, newRefusedError(CodeBadPasscode, "unknown user")
	case err != nil:
		return Identity{}, withName(err, c.Login)
	}
	return account.identity(c.Login), nil
}

// lookUp returns the identity of a user without checking a passcode.
func (u *userStore) lookUp(name string) (_ Identity, userExists bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	account, userExists := u.usersByName[name]
	return account.identity(name), userExists
}

// checkPasscode runs the expensive bcrypt comparison, after waiting for a free slot in bcryptSemaphore. It skips the
// comparison if another call verified the same credentials during the wait. This is common after a restart, when many
// clients with the same login reconnect at once.
func (u *userStore) checkPasscode(ctx context.Context, c Credentials, hash []byte, digest [sha256.Size]byte) error {
	if !u.bcryptSemaphore.acquire(ctx, c.RemoteIP, c.Login) {
		return newRefusedError(CodeUnavailable, "too many passcodes are waiting to be verified")
	}
	defer u.bcryptSemaphore.release()
	if u.isCached(c.Login, digest) {
		return nil
	}
	isCorrect := u.matchesHash(hash, []byte(c.Passcode))
	u.bcryptSemaphore.recordResult(c.RemoteIP, isCorrect)
	if !isCorrect {
		return newRefusedError(CodeBadPasscode, "wrong passcode")
	}
	u.cacheLogin(c.Login, hash, digest)
	return nil
}

// matchesHash reports whether passcode is the password of hash. A wrong passcode costs a bcrypt comparison even if the
// hash is from RabbitMQ, so that guessing is slow and the response time does not reveal that the user exists.
func (u *userStore) matchesHash(hash, passcode []byte) bool {
	if !isRabbitMQHash(hash) {
		return u.compareHash(hash, passcode) == nil
	}
	if matchesRabbitMQHash(hash, passcode) {
		return true
	}
	u.mu.Lock()
	dummyHash := u.dummyHash
	u.mu.Unlock()
	_ = u.compareHash(dummyHash, passcode)
	return false
}

// isCached reports whether these credentials were verified within loginCacheTTL.
func (u *userStore) isCached(name string, digest [sha256.Size]byte) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	v, ok := u.loginCache[name]
	return ok && hmac.Equal(v.digest[:], digest[:]) && u.now().Before(v.expires)
}

// cacheLogin records verified credentials, unless the user's hash has changed in the meantime. Using a cached login
// does not extend its lifetime.
func (u *userStore) cacheLogin(name string, hash []byte, digest [sha256.Size]byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if account, userExists := u.usersByName[name]; userExists && bytes.Equal(account.hash, hash) {
		u.loginCache[name] = cachedLogin{digest, u.now().Add(loginCacheTTL)}
	}
}

func (u *userStore) digest(c Credentials) [sha256.Size]byte { return c.digest(u.digestKey[:]) }

// digest returns the HMAC that represents a login and its passcode in a cache. The key is random, so the digest is
// useless outside this process.
func (c Credentials) digest(key []byte) [sha256.Size]byte {
	h := hmac.New(sha256.New, key)
	_, _ = fmt.Fprintf(h, "%d:%s%s", len(c.Login), c.Login, c.Passcode) // Writing to a hash never fails.
	return [sha256.Size]byte(h.Sum(nil))
}

// recheck returns the identity with its current roles, provided that the user still exists with the same hash.
func (u *userStore) recheck(i Identity) (Identity, error) {
	u.mu.Lock()
	account, userExists := u.usersByName[i.Name]
	u.mu.Unlock()
	updatedIdentity := account.identity(i.Name)
	if !userExists || updatedIdentity.passwordHashFingerprint != i.passwordHashFingerprint {
		return Identity{}, newRefusedError(CodeBadPasscode, "the user was removed or the passcode changed")
	}
	return updatedIdentity, nil
}
