package authz

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// rolePrefix distinguishes role names from identities, which must not start with it.
const rolePrefix = "role:"

// maxIdentityLength is the maximum length of an identity or role name in bytes.
const maxIdentityLength = 256

// ErrIdentity is wrapped by every error of [Authorizer.Session]. A client with such an identity must not be admitted.
var ErrIdentity = errors.New("identity refused")

// checkIdentity rejects an identity that is malformed or could be confused with a role or with "*". The empty identity
// of an anonymous client is valid. Such a client is subject only to the rules for "*" and for its roles.
func checkIdentity(identity string) error {
	switch {
	case len(identity) > maxIdentityLength:
		return fmt.Errorf("%w: it has %d octets, the limit is %d", ErrIdentity, len(identity), maxIdentityLength)
	case !utf8.ValidString(identity):
		return fmt.Errorf("%w: it is not valid UTF-8", ErrIdentity)
	case strings.ContainsFunc(identity, unicode.IsControl):
		return fmt.Errorf("%w: it has a control character", ErrIdentity)
	case strings.HasPrefix(identity, rolePrefix):
		return fmt.Errorf("%w: it begins with %q, as roles do", ErrIdentity, rolePrefix)
	case identity == matchAny:
		return fmt.Errorf("%w: it is %q, which stands for anybody", ErrIdentity, matchAny)
	}
	return nil
}

// subjectSet holds the names under which the rules of one policy apply to a session. It is immutable.
type subjectSet struct {
	identity string
	names    []string // The identity, then the roles from the login, then the inherited roles.
	nameSet  map[string]struct{}
	// denyAll is true if a deny rule with {sub} applies but the identity is not a valid channel token. The denied
	// channel is then undefined, so all requests are denied.
	denyAll bool
}

// resolveSubjects returns the identity, its roles and all roles that they inherit under the policy.
func (p *compiledPolicy) resolveSubjects(identity string, roles []string) *subjectSet {
	s := &subjectSet{identity: identity, nameSet: make(map[string]struct{}, len(roles)+1)}
	if identity != "" {
		s.add(identity)
	}
	for _, role := range roles {
		s.add(role)
	}
	for i := 0; i < len(s.names); i++ { // The loop appends inherited roles to s.names and visits them too.
		for _, role := range p.rolesByMember[s.names[i]] {
			s.add(role)
		}
	}
	if !isToken(identity) {
		s.denyAll = p.hasPlaceholderDeny[matchAny] || slices.ContainsFunc(s.names, func(name string) bool { return p.hasPlaceholderDeny[name] })
	}
	return s
}

func (s *subjectSet) add(name string) {
	if _, exists := s.nameSet[name]; !exists {
		s.nameSet[name] = struct{}{}
		s.names = append(s.names, name)
	}
}

// has reports whether name is the session's identity or one of its roles.
func (s *subjectSet) has(name string) bool {
	_, ok := s.nameSet[name]
	return ok
}
