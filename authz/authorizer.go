package authz

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Config configures an [Authorizer]. The zero value is valid.
type Config struct {
	// Model is the text of a Casbin model. The default is [DefaultModel]. A custom model may change the effect, the
	// roles and the matcher, but must keep the request and policy fields. Its matcher must include this condition,
	// joined to any others with && and outside of all parentheses:
	//
	//	chanMatch(r.chan, p.chan, r.sub)
	Model string
	// SharedDeadLetterQueues maps the channel of each queue that the configuration shares for dead letters to the
	// destinations whose dead letters can reach it. Reading such a queue needs an allow rule that names it, without a
	// wildcard, for an identity or a role, or else permission to read all those destinations. The Authorizer retains
	// the map, which must not change.
	SharedDeadLetterQueues map[string][]Source
	// OnLoadAttempt, if not nil, is called after each attempt to load a policy, successful or not, with the resulting
	// status. It runs on the goroutine that made the attempt, with no lock held. Calls may be concurrent.
	OnLoadAttempt func(Status)
	// Logger records errors that occur while a request is evaluated. Only an incorrect Model can cause them. If Logger
	// is nil, the errors are discarded.
	Logger *slog.Logger
}

// Status describes the active policy and the result of the last load attempt.
type Status struct {
	PolicyEpoch      uint64    // The number of policies loaded successfully. At 0, all requests are denied.
	PolicyOrigin     string    // PolicyOrigin names the source of the active policy.
	PolicyDigest     string    // PolicyDigest is a short hash of the text of the active policy.
	LoadedAt         time.Time // LoadedAt is the time at which the active policy was loaded.
	RuleCount        int       // RuleCount is the number of rules ("p" lines) in the active policy.
	RoleBindingCount int       // The number of role assignments ("g" lines) in the active policy.

	// Warnings lists the rules of the active policy that are valid, but probably mistakes. It must not be modified.
	Warnings []LineError

	// Err is the error of the last load attempt, or nil. After a failed attempt the previous policy stays active.
	Err             error
	FailedAt        time.Time // FailedAt is the time at which Err occurred, or zero if Err is nil.
	FailedLoadCount uint64    // FailedLoadCount counts all failed load attempts.
}

// Authorizer holds the active policy. It is safe for concurrent use. It starts no goroutines and does not need to be
// closed.
type Authorizer struct {
	// Immutable.
	engine *casbinEngine
	model  *modelDefinition
	cfg    Config

	activeSnapshot atomic.Pointer[snapshot]

	// mu guards status and serializes policy loads.
	mu     sync.Mutex
	status Status
}

// snapshot is one immutable version of the policy. Each successful load creates a new snapshot.
type snapshot struct {
	epoch uint64
	// policy is nil until the first policy is loaded. While it is nil, all requests are denied.
	policy *compiledPolicy
	log    *slog.Logger
}

func (snap *snapshot) resolveSubjects(identity string, roles []string, claims Claims) *subjectSet {
	if snap.policy == nil {
		return &subjectSet{identity: identity}
	}
	return snap.policy.resolveSubjects(identity, roles, claims)
}

func (snap *snapshot) decide(r accessRequest) bool {
	if snap.policy == nil {
		return false
	}
	d, err := snap.policy.decide(r)
	if err != nil {
		snap.log.Error("failed to evaluate policy; denying access", "resource", r.resource, "action", r.action.String(), "err", err)
	}
	return d.allowed
}

// New returns an Authorizer that denies all requests until [Authorizer.Load] succeeds. It returns an error if the model
// is invalid.
func New(c Config) (*Authorizer, error) {
	if c.Model == "" {
		c.Model = DefaultModel
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	eng, def, err := newEngine(c.Model)
	if err != nil {
		return nil, fmt.Errorf("reading the model: %w", err)
	}
	a := &Authorizer{engine: eng, model: def, cfg: c}
	a.activeSnapshot.Store(&snapshot{log: c.Logger})
	return a, nil
}

// Load parses policyText, which is in UTF-8, and makes it the active policy. If the policy is invalid, Load returns a
// *[PolicyError] that lists its errors, and the previous policy stays active. policyOrigin names the source of the text
// in errors and in [Status].
//
// After Load succeeds, no further decision is based on the previous policy. Concurrent calls are serialized. Load does
// not retain policyText.
func (a *Authorizer) Load(policyOrigin string, policyText []byte) error {
	status, err := a.loadWithoutNotify(policyOrigin, policyText)
	a.notifyChanged(status)
	return err
}

// ReportLoadError records that the policy could not be read from origin. The previous policy stays active.
func (a *Authorizer) ReportLoadError(origin string, err error) {
	a.mu.Lock()
	status, _ := a.recordFailure(fmt.Errorf("%s: %w", origin, err))
	a.mu.Unlock()
	a.notifyChanged(status)
}

// loadWithoutNotify is like Load, but returns the resulting status instead of calling Config.OnLoadAttempt.
func (a *Authorizer) loadWithoutNotify(origin string, policy []byte) (Status, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	parsed := parsePolicy(string(policy), a.model, a.engine)
	if len(parsed.errors) > 0 {
		return a.recordFailure(&PolicyError{origin, parsed.errors})
	}
	p := compile(a.engine, a.model, parsed)
	p.sharedDeadLetterQueues = a.cfg.SharedDeadLetterQueues
	a.status.PolicyEpoch++
	a.status.PolicyDigest = fmt.Sprintf("%.8x", sha256.Sum256(policy))
	a.status.PolicyOrigin, a.status.LoadedAt = origin, time.Now()
	a.status.RuleCount, a.status.RoleBindingCount = len(p.rules), len(parsed.bindings)
	a.status.Warnings = parsed.warnings
	a.status.Err, a.status.FailedAt = nil, time.Time{}
	a.activeSnapshot.Store(&snapshot{epoch: a.status.PolicyEpoch, policy: p, log: a.cfg.Logger})
	return a.status, nil
}

// recordFailure records a failed load attempt and returns the new status and err. The caller must hold a.mu.
func (a *Authorizer) recordFailure(err error) (Status, error) {
	a.status.Err, a.status.FailedAt = err, time.Now()
	a.status.FailedLoadCount++
	return a.status, err
}

func (a *Authorizer) notifyChanged(status Status) {
	if a.cfg.OnLoadAttempt != nil {
		a.cfg.OnLoadAttempt(status)
	}
}

// Status returns the current status.
func (a *Authorizer) Status() Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.status
}

// NewSession returns a session for an identity and the roles and claims from its login. Role names do not include the
// "role:" prefix. An empty identity stands for an anonymous client. claims may be nil.
//
// NewSession returns an error that wraps [ErrIdentityRefused] if the identity is malformed, or could be confused with a
// role or a wildcard.
func (a *Authorizer) NewSession(identity string, roles []string, claims Claims) (*Session, error) {
	if err := checkIdentity(identity); err != nil {
		return nil, err
	}
	s := &Session{authorizer: a, identity: identity, roles: slices.Clone(roles), claims: claims}
	for i, role := range s.roles {
		s.roles[i] = rolePrefix + role
	}
	s.permissions = s.newPermissions(a.activeSnapshot.Load())
	return s, nil
}
