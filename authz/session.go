package authz

import "sync"

// maxCachedDecisions limits the number of entries in a session's decision cache, and keeps the cache below 1 MiB. Each
// entry retains a channel of at most 512 bytes. It also retains the NATS subject that the channel is a substring of.
const maxCachedDecisions = 512

// Session holds the permissions of one login. It is safe for concurrent use and does not need to be closed.
type Session struct {
	authorizer *Authorizer
	identity   string
	roles      []string // The roles from the login, with rolePrefix added.
	claims     Claims   // nil if the login has none

	// mu guards permissions and the decision cache in it.
	mu          sync.Mutex
	permissions *sessionPermissions
}

// sessionPermissions holds a session's identity, roles and cached decisions under one version of the policy.
type sessionPermissions struct {
	snapshot        *snapshot
	subjects        *subjectSet
	cachedDecisions map[cacheKey]bool // Guarded by Session.mu.
}

// cacheKey identifies a request in the decision cache. It is a struct rather than a concatenated string, so two
// different requests can never have the same key.
type cacheKey struct {
	channel                 string
	packedResourceAndAction uint8 // The result of encodeResourceAction.
}

// encodeResourceAction packs a resource and an action into one byte. It returns false if either is unknown.
func encodeResourceAction(a Action, resource string) (uint8, bool) {
	var resourceIndex uint8
	switch resource {
	case "events":
		resourceIndex = 0
	case "events_store":
		resourceIndex = 1
	case "queues":
		resourceIndex = 2
	case "commands":
		resourceIndex = 3
	case "queries":
		resourceIndex = 4
	case "user":
		resourceIndex = 5
	default:
		return 0, false
	}
	return resourceIndex<<1 | uint8(a-Read), a == Read || a == Write
}

// Allowed reports whether the session may perform the action on a channel. resource names the kind of destination, such
// as "queues" (see [Resources]). An unknown resource is denied. For Read, channel may contain wildcards. Allowed
// retains channel in its cache. Reply addresses need no permission, so callers do not check them.
//
// The decision is based on the policy that is active when Allowed returns. A cached decision does not allocate.
//
// A caller that registers a long-lived object, such as a subscription, must call Allowed again after registering it.
// The policy may change between the first call and the registration. A [Config.OnLoadAttempt] callback that rechecks
// the registered objects would then miss the new one.
func (s *Session) Allowed(a Action, resource, channel string) bool {
	packedResourceAndAction, ok := encodeResourceAction(a, resource)
	if !ok {
		return false
	}
	key := cacheKey{channel, packedResourceAndAction}
	s.mu.Lock()
	v := s.permissions
	allowed, isCached := v.cachedDecisions[key]
	isCached = isCached && v.snapshot == s.authorizer.activeSnapshot.Load()
	s.mu.Unlock()
	if isCached {
		return allowed
	}
	return s.decide(key, a, resource)
}

// decide evaluates a request against the active policy and caches the result. It retries if the policy changes during
// the evaluation.
func (s *Session) decide(key cacheKey, a Action, resource string) bool {
	for {
		v := s.currentPermissions()
		allowed := v.snapshot.decide(accessRequest{v.subjects, resource, key.channel, a})
		if v.snapshot != s.authorizer.activeSnapshot.Load() {
			continue
		}
		s.mu.Lock()
		if len(v.cachedDecisions) >= maxCachedDecisions {
			clear(v.cachedDecisions)
		}
		v.cachedDecisions[key] = allowed
		s.mu.Unlock()
		return allowed
	}
}

// currentPermissions returns the session's permissions under the active policy. It rebuilds them if the policy has
// changed.
func (s *Session) currentPermissions() *sessionPermissions {
	snap := s.authorizer.activeSnapshot.Load()
	s.mu.Lock()
	v := s.permissions
	s.mu.Unlock()
	if v.snapshot == snap {
		return v
	}
	v = s.newPermissions(snap)
	s.mu.Lock()
	s.permissions = v
	s.mu.Unlock()
	return v
}

// newPermissions resolves the session's roles under the policy in snap. The result has an empty decision cache.
func (s *Session) newPermissions(snap *snapshot) *sessionPermissions {
	return &sessionPermissions{snapshot: snap, subjects: snap.resolveSubjects(s.identity, s.roles, s.claims), cachedDecisions: make(map[cacheKey]bool)}
}
