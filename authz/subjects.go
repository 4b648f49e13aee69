package authz

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// rolePrefix distinguishes role names from identities, which must not start with it.
const rolePrefix = "role:"

// maxIdentityLength is the maximum length of an identity or role name in bytes.
const maxIdentityLength = 256

// ErrIdentityRefused means that a client's identity is not acceptable, so the client must not be admitted. Every error
// of [Authorizer.NewSession] wraps it.
var ErrIdentityRefused = errors.New("identity rejected")

// checkIdentity rejects an identity that is malformed or could be confused with a role or with "*". The empty identity
// of an anonymous client is valid. Such a client is subject only to the rules for "*" and for its roles.
func checkIdentity(identity string) error {
	switch {
	case len(identity) > maxIdentityLength:
		return fmt.Errorf("%w: the name is too long (%d bytes, the limit is %d)", ErrIdentityRefused, len(identity), maxIdentityLength)
	case !utf8.ValidString(identity):
		return fmt.Errorf("%w: the name is not valid UTF-8", ErrIdentityRefused)
	case strings.ContainsFunc(identity, unicode.IsControl):
		return fmt.Errorf("%w: the name contains a control character", ErrIdentityRefused)
	case strings.HasPrefix(identity, rolePrefix):
		return fmt.Errorf("%w: the name starts with %q, which is reserved for roles", ErrIdentityRefused, rolePrefix)
	case identity == anyValueWildcard:
		return fmt.Errorf("%w: the name %q is reserved as a wildcard", ErrIdentityRefused, anyValueWildcard)
	}
	return nil
}

// subjectSet holds a session's identity and all of its roles under one policy. With the default model, a rule applies
// to the session if its subject is one of these names or "*". A subjectSet is immutable.
type subjectSet struct {
	identity string
	names    []string // The identity, then the roles from the login, then the inherited roles.
	nameSet  map[string]struct{}
	// denyAliases holds further names whose deny rules apply to the session. Their allow rules do not.
	denyAliases  map[string]bool
	placeholders placeholderValues
}

// resolveSubjects returns the identity, its roles and all roles that they inherit under the policy.
func (p *compiledPolicy) resolveSubjects(identity string, roles []string, claims Claims) *subjectSet {
	s := &subjectSet{identity: identity, nameSet: make(map[string]struct{}, len(roles)+1)}
	s.placeholders = newPlaceholderValues(identity, claims, p.claimNames)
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
	if len(p.deniedSubjects) > 0 {
		s.denyAliases = p.findDenyAliases(s)
	}
	return s
}

// findDenyAliases returns the other names by which the author of a deny rule could have meant s: each role without its
// prefix, each name in composed Unicode form, and the roles that the policy assigns to those.
func (p *compiledPolicy) findDenyAliases(s *subjectSet) map[string]bool {
	pending := slices.Clone(s.names)
	isSeen := map[string]bool{}
	add := func(names ...string) {
		for _, name := range names {
			if s.has(name) || isSeen[name] {
				continue
			}
			isSeen[name] = true
			pending = append(pending, name)
		}
	}
	for i := 0; i < len(pending); i++ {
		add(strings.TrimPrefix(pending[i], rolePrefix), norm.NFC.String(pending[i]))
		add(p.rolesByMember[pending[i]]...)
	}
	maps.DeleteFunc(isSeen, func(name string, _ bool) bool { return !p.deniedSubjects[name] })
	if len(isSeen) == 0 {
		return nil // Most sessions have no alias, and should not keep a map.
	}
	return isSeen
}

// isDeniedByAlias reports whether rule is a deny rule for one of the aliases.
func (s *subjectSet) isDeniedByAlias(rule *Rule) bool {
	return rule.Effect == effectDeny && s.denyAliases[rule.Subject]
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
