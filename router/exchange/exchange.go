package exchange

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/natstomp/natstomp/router"
)

// MaxTargets is the maximum number of destinations that a client, or an exchange function of the host application, may
// specify for one message.
const MaxTargets = 16

// maxForwardDepth is the maximum length of a chain of exchanges that forward a message. Compile rejects cycles in the
// configuration, but exchanges whose destinations the host application chooses can still form a cycle at run time.
const maxForwardDepth = 16

// ErrUnbound is returned when no binding of a distribution exchange matches the routing key of a message.
var ErrUnbound = errors.New("no destination is bound to the routing key")

// Target is one of the destinations of a message, together with its parsed route.
type Target struct {
	Destination string
	Route       router.Route
}

// Spec describes an exchange. See docs/destinations.md.
type Spec struct {
	Name     string
	Type     string // direct (also when empty), topic, fanout or distribution
	Choose   string // how a distribution picks a destination: random (also when empty) or round-robin
	Bindings []Binding
	// Dynamic means that Expansion.RouteDynamic chooses the destinations of each message. All other fields except Name
	// are then ignored.
	Dynamic bool
}

// Binding lists the destinations for one routing key or key pattern.
type Binding struct {
	Key string
	To  []string
}

// Exchange is a compiled Spec.
type Exchange struct {
	Spec
	keys               []string        // normalized key of each binding
	targets            [][]Target      // destinations of each binding
	roundRobinCounters []atomic.Uint32 // round-robin positions, indexed by the first binding that matches the routing key
}

// Set holds the exchanges that forward messages, by name. An exchange that is not in the set behaves like a plain
// topic.
type Set map[string]*Exchange

// Compile builds a Set from validated specs. It returns an error if a destination cannot be parsed or the bindings form
// a cycle.
func Compile(r *router.Router, specs []Spec) (Set, error) {
	set := make(Set)
	for _, spec := range specs {
		compiled := &Exchange{Spec: spec, targets: make([][]Target, len(spec.Bindings)), roundRobinCounters: make([]atomic.Uint32, len(spec.Bindings))}
		for i, b := range spec.Bindings {
			compiled.keys = append(compiled.keys, normalizeKey(b.Key))
			for _, to := range b.To {
				route, err := r.Parse(to, router.Send)
				if err != nil {
					return nil, err
				}
				compiled.targets[i] = append(compiled.targets[i], Target{to, route})
			}
		}
		set[spec.Name] = compiled
	}
	return set, set.checkCycles()
}

// matchesBinding reports whether a routing key matches the key of a binding. An empty binding key, which only a fanout
// exchange can have, matches every routing key.
func (e *Exchange) matchesBinding(bindingKey, routingKey string) bool {
	if e.Type == "topic" {
		return router.MatchesKey(bindingKey, routingKey)
	}
	return bindingKey == "" || bindingKey == routingKey
}

// normalizeKey returns the key of a binding with dots as separators, and with a final ">" or "**" replaced by "#".
func normalizeKey(key string) string {
	tokens := strings.Split(strings.ReplaceAll(key, "/", "."), ".")
	if last := &tokens[len(tokens)-1]; *last == ">" || *last == "**" {
		*last = "#"
	}
	return strings.Join(tokens, ".")
}

// AcceptsSubscribers reports whether messages sent to the exchange are also delivered to subscribers of the exchange
// itself.
func (e *Exchange) AcceptsSubscribers() bool { return !e.Dynamic && e.Type != "distribution" }

// matchingTargets returns the destinations of all bindings that match a routing key. For a distribution exchange these
// are the candidates, from which the caller picks one.
func (e *Exchange) matchingTargets(key string) (targets []Target) {
	for i, bindingKey := range e.keys {
		if e.matchesBinding(bindingKey, key) {
			targets = append(targets, e.targets[i]...)
		}
	}
	return targets
}

// Expansion computes the final destinations of one message by following exchanges. Set Exchanges, Authorize and
// RouteDynamic, call Add for each destination of the message, then read Targets.
type Expansion struct {
	Exchanges Set
	// Authorize is called for each destination that an exchange forwards to. It returns an error if the client may not
	// write to the destination. It may modify the Target.
	Authorize func(*Target) error
	// RouteDynamic returns the destinations that a dynamic exchange chooses for the message.
	RouteDynamic func(*Exchange, Target) ([]Target, error)
	// Targets are the final destinations found so far, without duplicates.
	Targets []Target
	// Intermediates are the exchange destinations that only forwarded the message, without duplicates.
	Intermediates []Target
	// depth is the length of the chain of exchanges that Add is currently following.
	depth int
}

// Add adds a destination and, if it is an exchange, the destinations that it forwards to. The caller must have checked
// that the client may write to t.
func (x *Expansion) Add(t Target) error {
	hasSameRoute := func(other Target) bool { return other.Route == t.Route }
	if slices.ContainsFunc(x.Targets, hasSameRoute) || slices.ContainsFunc(x.Intermediates, hasSameRoute) {
		return nil
	}
	name, key, _ := router.ExchangeOf(t.Route)
	e := x.Exchanges[name]
	if e == nil || e.AcceptsSubscribers() {
		x.Targets = append(x.Targets, t)
	}
	if e == nil {
		return nil
	}
	nextTargets, err := x.forwardTargets(e, t, key)
	if err != nil {
		return err
	}
	if x.depth++; x.depth > maxForwardDepth {
		return fmt.Errorf("the exchange %s passes a message on without end", name)
	}
	for _, t := range nextTargets {
		if err := x.Authorize(&t); err != nil {
			return err
		}
		if err := x.Add(t); err != nil {
			return err
		}
	}
	x.depth--
	if !e.AcceptsSubscribers() {
		// The exchange is marked as visited only after the message has been routed through it. A cycle is then reported
		// as an error instead of being skipped as a duplicate.
		x.Intermediates = append(x.Intermediates, t)
	}
	return nil
}

// forwardTargets returns the destinations to which exchange e forwards a message with the given routing key.
func (x *Expansion) forwardTargets(e *Exchange, t Target, key string) ([]Target, error) {
	if e.Dynamic {
		return x.RouteDynamic(e, t)
	}
	targets := e.matchingTargets(key)
	if e.Type != "distribution" {
		return targets, nil
	}
	if len(targets) == 0 {
		return nil, ErrUnbound
	}
	chosenIndex := rand.IntN(len(targets)) //nolint:gosec // Load balancing needs no secure randomness.
	if e.Choose == "round-robin" {
		firstMatch := slices.IndexFunc(e.keys, func(bindingKey string) bool { return e.matchesBinding(bindingKey, key) })
		chosenIndex = int((e.roundRobinCounters[firstMatch].Add(1) - 1) % uint32(len(targets)))
	}
	return targets[chosenIndex : chosenIndex+1], nil
}

// checkCycles returns an error if the bindings could forward a message back to a destination that it has already passed
// through.
func (s Set) checkCycles() error {
	// isFinished holds the state of a depth-first search. A route maps to false while the search is still following it,
	// so reaching that route again means that there is a cycle.
	isFinished := make(map[router.Route]bool)
	var visit func(t Target) error
	visit = func(t Target) error {
		name, key, _ := router.ExchangeOf(t.Route)
		if s[name] == nil {
			return nil
		}
		if finished, seen := isFinished[t.Route]; seen {
			if !finished {
				return fmt.Errorf("%s leads back to itself", t.Destination)
			}
			return nil
		}
		isFinished[t.Route] = false
		for _, next := range s[name].matchingTargets(key) {
			if err := visit(next); err != nil {
				return err
			}
		}
		isFinished[t.Route] = true
		return nil
	}
	var errs []error
	for _, e := range s {
		for _, targets := range e.targets {
			for _, t := range targets {
				errs = append(errs, visit(t))
			}
		}
	}
	return errors.Join(errs...)
}

// CanFanOut reports whether a destination with pattern p can be one of several destinations of a message. Requests and
// replies always have a single destination.
func CanFanOut(p router.Pattern) bool {
	return p == router.Events || p == router.Store || p == router.Queues || p == router.User
}
