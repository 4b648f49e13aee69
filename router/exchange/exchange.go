package exchange

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// MaxTargets is the maximum number of destinations that may be specified for one message. The limit applies to clients,
// and to the functions with which a host application implements its own exchanges.
const MaxTargets = 16

// maxForwardDepth is the maximum length of a chain of exchanges that forward a message. It stops messages that loop.
// Compile rejects cycles in the configuration, but an exchange that the host application implements can still create
// one at run time.
const maxForwardDepth = 16

// ErrNoMatchingBinding is returned when an exchange of type "distribution" has no binding that matches a message's
// routing key. Such an exchange must forward each message to exactly one destination.
var ErrNoMatchingBinding = errors.New("no destination is bound to the routing key")

// Target is one of the destinations of a message, together with its parsed route.
type Target struct {
	Destination string
	Route       router.Route
}

// Exchange is a compiled entry of destinations.exchanges, or an exchange of the host application.
type Exchange struct {
	config.Exchange
	// isDynamic means that TargetResolver.DynamicTargets chooses the destinations of each message. Of the settings,
	// only Name is then set.
	isDynamic bool

	bindingKeys      []string   // the key of each binding, as returned by normalizeKey
	targetsByBinding [][]Target // destinations of each binding
	// roundRobinCounters holds one counter for each binding. A message is distributed with the counter of the first
	// binding that matches its routing key.
	roundRobinCounters []atomic.Uint32
}

// Set holds the exchanges that forward messages, by name. An exchange that is not in the set behaves like a plain
// topic. The name starts with the virtual host, and an exchange forwards only within that host.
type Set map[string]*Exchange

// Compile builds a Set from validated settings, and adds a dynamic exchange for each key of dynamicNames. It returns an
// error if a destination cannot be parsed or the bindings form a cycle.
func Compile(r *router.Router, specs []config.Exchange, dynamicNames map[string]bool) (Set, error) {
	set := make(Set)
	for name := range dynamicNames {
		set[name] = &Exchange{Exchange: config.Exchange{Name: name}, isDynamic: true}
	}
	for _, spec := range specs {
		compiled := &Exchange{Exchange: spec, targetsByBinding: make([][]Target, len(spec.Bindings)), roundRobinCounters: make([]atomic.Uint32, len(spec.Bindings))}
		for i, b := range spec.Bindings {
			compiled.bindingKeys = append(compiled.bindingKeys, normalizeKey(b.Key))
			for _, to := range b.To {
				route, destination, err := r.ParseInHost(router.HostOf(spec.Name), to)
				if err != nil {
					return nil, err
				}
				compiled.targetsByBinding[i] = append(compiled.targetsByBinding[i], Target{destination, route})
			}
		}
		set[spec.Name] = compiled
	}
	return set, set.checkCycles()
}

// matchesBinding reports whether a routing key matches the key of a binding. An omitted binding key, which only a
// fanout exchange can have, matches every routing key.
func (e *Exchange) matchesBinding(bindingKey, routingKey string) bool {
	if bindingKey == router.EmptyToken {
		return routingKey == ""
	}
	if e.Type == "topic" {
		return router.MatchesKey(bindingKey, routingKey)
	}
	return bindingKey == "" || bindingKey == routingKey
}

// normalizeKey returns the key of a binding with dots as separators, and with a final ">" or "**" replaced by "#".
// Empty tokens are written as in a routing key. The empty key is the exception: it stays encoded, so that it does not
// look like an omitted key.
func normalizeKey(key string) string {
	tokens := strings.Split(strings.ReplaceAll(key, "/", "."), ".")
	if last := &tokens[len(tokens)-1]; *last == ">" || *last == "**" {
		*last = "#"
	}
	key = strings.Join(tokens, ".")
	return cmp.Or(router.RestoreEmptyTokens(key), key)
}

// AcceptsSubscribers reports whether clients can receive messages by subscribing to the exchange itself. Dynamic
// exchanges and exchanges of type "distribution" only forward messages to other destinations.
func (e *Exchange) AcceptsSubscribers() bool { return !e.isDynamic && e.Type != "distribution" }

// matchingTargets returns the destinations of all bindings that match a routing key. For a distribution exchange these
// are the candidates, from which the caller picks one.
func (e *Exchange) matchingTargets(key string) (targets []Target) {
	for i, bindingKey := range e.bindingKeys {
		if e.matchesBinding(bindingKey, key) {
			targets = append(targets, e.targetsByBinding[i]...)
		}
	}
	return targets
}

// OnlyTarget returns the destination to which an exchange forwards every message that is sent to route. ok is false
// unless route belongs to an exchange whose bindings lead to exactly one destination.
func (s Set) OnlyTarget(route router.Route) (target Target, ok bool) {
	name, key, _ := router.ExchangeOf(route)
	if s[name] == nil || s[name].isDynamic {
		return Target{}, false
	}
	targets := s[name].matchingTargets(key)
	if len(targets) == 0 || slices.ContainsFunc(targets, func(t Target) bool { return t.Route != targets[0].Route }) {
		return Target{}, false
	}
	return targets[0], true
}

// TargetResolver computes the final destinations of one message by following exchanges. Set Exchanges, Authorize and
// DynamicTargets, call Add for each destination of the message, then read Targets.
type TargetResolver struct {
	Exchanges Set
	// Authorize is called for each destination that an exchange forwards to. It returns an error if the client may not
	// write to the destination. It may modify the Target.
	Authorize func(*Target) error
	// DynamicTargets returns the message's next destinations for an exchange that has isDynamic set.
	DynamicTargets func(*Exchange, Target) ([]Target, error)
	// Distribute, if not nil, chooses among the candidates of an exchange of type "distribution". The exchange's own
	// round robin then does not advance.
	Distribute func(exchange Target, candidates []Target) []Target
	// Targets are the final destinations found so far, without duplicates.
	Targets []Target
	// IntermediateExchanges are the exchanges that forwarded the message but do not deliver it to subscribers of their
	// own. The list has no duplicates.
	IntermediateExchanges []Target
	// forwardDepth is the length of the chain of exchanges that Add is currently following.
	forwardDepth int
}

// Add adds a destination and, if it is an exchange, the destinations that it forwards to. The caller must have checked
// that the client may write to t.
func (x *TargetResolver) Add(t Target) error {
	hasSameRoute := func(other Target) bool { return other.Route == t.Route }
	if slices.ContainsFunc(x.Targets, hasSameRoute) || slices.ContainsFunc(x.IntermediateExchanges, hasSameRoute) {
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
	if x.forwardDepth++; x.forwardDepth > maxForwardDepth {
		return fmt.Errorf("exchange %s forwards the message through too many other exchanges", router.LocalName(name))
	}
	for _, t := range nextTargets {
		if err := x.Authorize(&t); err != nil {
			return err
		}
		if err := x.Add(t); err != nil {
			return err
		}
	}
	x.forwardDepth--
	if !e.AcceptsSubscribers() {
		// Record the exchange only now, after following its destinations. Add skips destinations that are already
		// recorded, so recording it earlier would hide a forwarding loop instead of reporting it as an error.
		x.IntermediateExchanges = append(x.IntermediateExchanges, t)
	}
	return nil
}

// forwardTargets returns the destinations to which exchange e forwards a message with the given routing key.
func (x *TargetResolver) forwardTargets(e *Exchange, t Target, key string) ([]Target, error) {
	if e.isDynamic {
		return x.DynamicTargets(e, t)
	}
	targets := e.matchingTargets(key)
	if e.Type != "distribution" {
		return targets, nil
	}
	if len(targets) == 0 {
		return nil, ErrNoMatchingBinding
	}
	if x.Distribute != nil {
		return x.Distribute(t, targets), nil
	}
	chosenIndex := rand.IntN(len(targets)) //nolint:gosec // Load balancing needs no secure randomness.
	if e.Choose == "round-robin" {
		firstMatchIndex := slices.IndexFunc(e.bindingKeys, func(bindingKey string) bool { return e.matchesBinding(bindingKey, key) })
		chosenIndex = int((e.roundRobinCounters[firstMatchIndex].Add(1) - 1) % uint32(len(targets)))
	}
	return targets[chosenIndex : chosenIndex+1], nil
}

// checkCycles returns an error if the bindings could forward a message back to a destination that it has already passed
// through.
func (s Set) checkCycles() error {
	// isFinished holds the state of a depth-first search. A route maps to false while the search is visiting the
	// destinations that it forwards to, and to true afterwards. Reaching a route that maps to false reveals a cycle.
	isFinished := make(map[router.Route]bool)
	var visit func(t Target) error
	visit = func(t Target) error {
		name, key, _ := router.ExchangeOf(t.Route)
		if s[name] == nil {
			return nil
		}
		if finished, seen := isFinished[t.Route]; seen {
			if !finished {
				return fmt.Errorf("the bindings of %s form a cycle", t.Destination)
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
		for _, targets := range e.targetsByBinding {
			for _, t := range targets {
				errs = append(errs, visit(t))
			}
		}
	}
	return errors.Join(errs...)
}

// CanFanOut reports whether a message may be sent to a destination of kind p along with other destinations. It returns
// false for requests and replies, which always have a single destination.
func CanFanOut(p router.Pattern) bool {
	return p == router.Events || p == router.Store || p == router.Queues || p == router.User
}

// ParseDynamicTargets parses the destinations that a function of the host application has chosen for a message. It
// returns an error if there are more than MaxTargets, or if e cannot forward to one of them.
func (e *Exchange) ParseDynamicTargets(r *router.Router, destinations []string) (targets []Target, err error) {
	if len(destinations) > MaxTargets {
		return nil, fmt.Errorf("a custom exchange returned %d destinations, but the limit is %d", len(destinations),
			MaxTargets)
	}
	for _, name := range destinations {
		route, destination, err := r.ParseInHost(router.HostOf(e.Name), name)
		if err == nil && !CanFanOut(route.Pattern) {
			err = errors.New("an exchange cannot forward to this destination type")
		}
		if err != nil {
			// Copy the text of err instead of wrapping it. The result then counts as an internal error, whose details
			// are hidden from the client.
			return nil, errors.New("a custom exchange returned the destination " + name + ": " + err.Error())
		}
		targets = append(targets, Target{Destination: destination, Route: route})
	}
	return targets, nil
}
