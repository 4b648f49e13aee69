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

// MaxTargets is how many destinations a client, or a function of the host program, may name for one message.
const MaxTargets = 16

// Target is one destination of a message that has several.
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
	// Dynamic means that the caller names the destinations of each message; see Expansion. Only Name is used then.
	Dynamic bool
}

// Binding lists the destinations for one routing key or key pattern.
type Binding struct {
	Key string
	To  []string
}

// Exchange is a compiled Exchange, or one that the host program decides about.
type Exchange struct {
	Spec
	keys    []string        // by binding, in the form that a route has
	targets [][]Target      // by binding
	turns   []atomic.Uint32 // of round-robin, by the first binding of a key
}

// Set are those that pass messages on, by their names. All others are only topics.
type Set map[string]*Exchange

// Compile compiles the exchanges of a configuration that was validated.
func Compile(r *router.Router, specs []Spec) (Set, error) {
	x := make(Set)
	for _, e := range specs {
		c := &Exchange{Spec: e, targets: make([][]Target, len(e.Bindings)), turns: make([]atomic.Uint32, len(e.Bindings))}
		for i, b := range e.Bindings {
			c.keys = append(c.keys, dotted(b.Key))
			for _, to := range b.To {
				route, err := r.Parse(to, router.Send)
				if err != nil {
					return nil, err
				}
				c.targets[i] = append(c.targets[i], Target{to, route})
			}
		}
		x[e.Name] = c
	}
	return x, x.circle()
}

// matches says whether the key of a binding takes a routing key. Only that of a fanout can be empty.
func (e *Exchange) matches(bound, key string) bool {
	if e.Type == "topic" {
		return router.MatchesKey(bound, key)
	}
	return bound == "" || bound == key
}

// dotted is the key of a binding with dots between its tokens, and # for the other ways to write a wildcard tail.
func dotted(key string) string {
	tokens := strings.Split(strings.ReplaceAll(key, "/", "."), ".")
	if last := &tokens[len(tokens)-1]; *last == ">" || *last == "**" {
		*last = "#"
	}
	return strings.Join(tokens, ".")
}

// AcceptsSubscribers says whether subscriptions to the exchange itself get what is sent there.
func (e *Exchange) AcceptsSubscribers() bool { return !e.Dynamic && e.Type != "distribution" }

// bound are the destinations that a message with a routing key goes to; of a distribution all of which one is chosen.
func (e *Exchange) bound(key string) (list []Target) {
	for i, b := range e.keys {
		if e.matches(b, key) {
			list = append(list, e.targets[i]...)
		}
	}
	return list
}

// ErrUnbound says that a distribution has nobody for a message.
var ErrUnbound = errors.New("no destination is bound to the routing key")

// maxPassed is how often a message is passed on from exchange to exchange. What the configuration says ends by itself; what the host program
// says may not.
const maxPassed = 16

// Expansion finds out where a message goes in the end.
type Expansion struct {
	Exchanges     Set
	Authorize     func(*Target) error                       // asks for the right to where an exchange passes the message on, and completes the route
	RouteDynamic  func(*Exchange, Target) ([]Target, error) // calls the function of an exchange that has one
	Targets       []Target                                  // none of them twice
	Intermediates []Target                                  // the exchanges that have only passed it on, likewise
	passed        int
}

// Add follows one destination, which the client may write to.
func (x *Expansion) Add(t Target) error {
	same := func(o Target) bool { return o.Route == t.Route }
	if slices.ContainsFunc(x.Targets, same) || slices.ContainsFunc(x.Intermediates, same) {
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
	next, err := x.next(e, t, key)
	if err != nil {
		return err
	}
	if x.passed++; x.passed > maxPassed {
		return fmt.Errorf("the exchange %s passes a message on without end", name)
	}
	for _, t := range next {
		if err := x.Authorize(&t); err != nil {
			return err
		}
		if err := x.Add(t); err != nil {
			return err
		}
	}
	x.passed--
	if !e.AcceptsSubscribers() {
		x.Intermediates = append(x.Intermediates, t) // Not before: a circle would swallow the message without a word.
	}
	return nil
}

// next are the destinations to which an exchange passes a message on.
func (x *Expansion) next(e *Exchange, t Target, key string) ([]Target, error) {
	if e.Dynamic {
		return x.RouteDynamic(e, t)
	}
	next := e.bound(key)
	if e.Type != "distribution" {
		return next, nil
	}
	if len(next) == 0 {
		return nil, ErrUnbound
	}
	one := rand.IntN(len(next)) //nolint:gosec // A choice, no secret.
	if e.Choose == "round-robin" {
		first := slices.IndexFunc(e.keys, func(bound string) bool { return e.matches(bound, key) })
		one = int((e.turns[first].Add(1) - 1) % uint32(len(next)))
	}
	return next[one : one+1], nil
}

// circle returns an error if a message could come to a destination again that it comes from.
func (x Set) circle() error {
	done := make(map[router.Route]bool) // false while what is behind it is looked at.
	var follow func(t Target) error
	follow = func(t Target) error {
		name, key, _ := router.ExchangeOf(t.Route)
		if x[name] == nil {
			return nil
		}
		if ended, seen := done[t.Route]; seen {
			if !ended {
				return fmt.Errorf("%s leads back to itself", t.Destination)
			}
			return nil
		}
		done[t.Route] = false
		for _, next := range x[name].bound(key) {
			if err := follow(next); err != nil {
				return err
			}
		}
		done[t.Route] = true
		return nil
	}
	var errs []error
	for _, e := range x {
		for _, targets := range e.targets {
			for _, t := range targets {
				errs = append(errs, follow(t))
			}
		}
	}
	return errors.Join(errs...)
}

// CanFanOut says whether a message can go to several destinations of a pattern: requests and answers have one.
func CanFanOut(p router.Pattern) bool {
	return p == router.Events || p == router.Store || p == router.Queues || p == router.User
}
