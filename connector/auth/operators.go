package auth

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// The roles of an operator token.
const (
	RoleRead    = "read"    // may only read
	RoleOperate = "operate" // may read and make changes
)

// Operators authenticates the users of the admin API. It is safe for concurrent use.
type Operators struct{ users *userStore }

// NewOperators parses entries of the form "name:bcrypt hash:role".
func NewOperators(tokenEntries []string) (*Operators, error) {
	operatorsByName, err := parseOperators(tokenEntries)
	if err != nil {
		return nil, err
	}
	// The clock stands still, so a verified token stays cached. The tokens cannot change while the process runs, and a
	// cached token does not have to wait behind an attacker's guesses.
	u := newUserStore(func() time.Time { return time.Time{} })
	return &Operators{u}, u.replaceUsers(operatorsByName)
}

// CheckOperators returns the error that NewOperators would return for tokenEntries. The error never contains a hash.
func CheckOperators(tokenEntries []string) error {
	_, err := parseOperators(tokenEntries)
	return err
}

func parseOperators(tokenEntries []string) (map[string]user, error) {
	operatorsByName := make(map[string]user)
	for _, entry := range tokenEntries {
		name, u, err := parseUser(entry)
		switch {
		case err != nil:
			return nil, err
		case len(u.roles) != 1 || u.roles[0] != RoleRead && u.roles[0] != RoleOperate:
			return nil, errors.New("the role (third field) of " + name + " must be read or operate")
		case operatorsByName[name].hash != nil:
			return nil, errors.New("duplicate admin token for " + name)
		}
		operatorsByName[name] = u
	}
	return operatorsByName, nil
}

// HasName reports whether a token has the given name.
func (o *Operators) HasName(name string) bool {
	_, exists := o.users.lookUp(name)
	return exists
}

// Authenticate returns the name and the role of the operator with the given token. The token is either "secret" or
// "name:secret". A token that has been accepted before is accepted at once, unless its address is presenting more than
// five unknown tokens per second. Any other token is queued for verification, which takes about 100 ms for each
// operator that is tried. The error is a *RefusedError.
func (o *Operators) Authenticate(ctx context.Context, token string, clientAddr netip.Addr) (name, role string, err error) {
	o.users.mu.Lock()
	names := slices.Sorted(maps.Keys(o.users.usersByName))
	o.users.mu.Unlock()
	givenName, secret, hasName := strings.Cut(token, ":")
	if _, isKnownName := slices.BinarySearch(names, givenName); hasName && isKnownName {
		names, token = []string{givenName}, secret
	}
	cachedIndex := slices.IndexFunc(names, func(name string) bool {
		return o.users.isCached(name, o.users.digest(Credentials{Login: name, Passcode: token}))
	})
	if cachedIndex >= 0 {
		names = names[cachedIndex : cachedIndex+1]
	}
	for _, name := range names {
		i, err := o.users.authenticate(ctx, Credentials{Login: name, Passcode: token, RemoteIP: clientAddr})
		switch {
		case err == nil:
			return i.Name, i.Roles[0], nil
		case IsUnavailable(err):
			return "", "", err
		}
	}
	return "", "", newRefusedError(CodeBadPasscode, "unknown admin token")
}
