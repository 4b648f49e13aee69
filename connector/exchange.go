package connector

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/natstomp/natstomp/router"
)

// Exchange passes on what is sent to its routing keys.
type Exchange struct {
	// Name is the one in /exchange/<name>/<key>.
	Name string `yaml:"name"`
	// Type is direct, where the key of a binding is a routing key; topic, where it is a pattern with * for one token and # for any number;
	// fanout, where it may be left out, which is every key; or distribution, where each message goes to one destination of the binding only, and to
	// nobody who has subscribed to the exchange. Default direct.
	Type string `yaml:"type"`
	// Choose is how a distribution chooses: random or round-robin. Default random.
	Choose string `yaml:"choose"`
	// Bindings are entries that name the destinations of keys. A message goes to those of each binding whose key matches.
	Bindings []ExchangeBinding `yaml:"bindings"`
}

// ExchangeBinding is where an Exchange sends what has a routing key.
type ExchangeBinding struct {
	// Key is a routing key such as eu.orders, or in a topic exchange a pattern of them.
	Key string `yaml:"key"`
	// To are the destinations, such as /queue/orders; also other exchanges.
	To []string `yaml:"to"`
}

// maxTargets is how many destinations a client, or a function of the host program, may name for one message.
const maxTargets = 16

// target is one destination of a message that has several.
type target struct {
	destination string
	route       router.Route
}

// exchange is a compiled Exchange, or one that the host program decides about.
type exchange struct {
	Exchange
	keys    []string        // by binding, in the form that a route has
	targets [][]target      // by binding
	turns   []atomic.Uint32 // of round-robin, by the first binding of a key
	choose  func(*Message) []string
}

// exchanges are those that pass messages on, by their names. All others are only topics.
type exchanges map[string]*exchange

// newExchanges compiles the exchanges of a configuration that was validated.
func newExchanges(r *router.Router, cfg Config) (exchanges, error) {
	x := make(exchanges)
	for name, choose := range cfg.Exchanges {
		x[name] = &exchange{choose: choose}
	}
	for _, e := range cfg.Destinations.Exchanges {
		c := &exchange{Exchange: e, targets: make([][]target, len(e.Bindings)), turns: make([]atomic.Uint32, len(e.Bindings))}
		for i, b := range e.Bindings {
			c.keys = append(c.keys, dotted(b.Key))
			for _, to := range b.To {
				route, err := r.Parse(to, router.Send)
				if err != nil {
					return nil, err
				}
				c.targets[i] = append(c.targets[i], target{to, route})
			}
		}
		x[e.Name] = c
	}
	return x, x.circle()
}

// matches says whether the key of a binding takes a routing key. Only that of a fanout can be empty.
func (e *exchange) matches(bound, key string) bool {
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

// open says whether subscriptions to the exchange itself get what is sent there.
func (e *exchange) open() bool { return e.choose == nil && e.Type != "distribution" }

// bound are the destinations that a message with a routing key goes to; of a distribution all of which one is chosen.
func (e *exchange) bound(key string) (list []target) {
	for i, b := range e.keys {
		if e.matches(b, key) {
			list = append(list, e.targets[i]...)
		}
	}
	return list
}

// errUnbound says that a distribution has nobody for a message.
var errUnbound = refuse("no destination is bound to the routing key")

// maxPassed is how often a message is passed on from exchange to exchange. What the configuration says ends by itself; what the host program
// says may not.
const maxPassed = 16

// expansion finds out where a message goes in the end.
type expansion struct {
	exchanges exchanges
	may       func(*target) error                       // asks for the right to where an exchange passes the message on, and completes the route
	ask       func(*exchange, target) ([]target, error) // calls the function of an exchange that has one
	list      []target                                  // none of them twice
	through   []target                                  // the exchanges that have only passed it on, likewise
	passed    int
}

// add follows one destination, which the client may write to.
func (x *expansion) add(t target) error {
	same := func(o target) bool { return o.route == t.route }
	if slices.ContainsFunc(x.list, same) || slices.ContainsFunc(x.through, same) {
		return nil
	}
	name, key, _ := router.ExchangeOf(t.route)
	e := x.exchanges[name]
	if e == nil || e.open() {
		x.list = append(x.list, t)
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
		if err := x.may(&t); err != nil {
			return err
		}
		if err := x.add(t); err != nil {
			return err
		}
	}
	x.passed--
	if !e.open() {
		x.through = append(x.through, t) // Not before: a circle would swallow the message without a word.
	}
	return nil
}

// next are the destinations to which an exchange passes a message on.
func (x *expansion) next(e *exchange, t target, key string) ([]target, error) {
	if e.choose != nil {
		return x.ask(e, t)
	}
	next := e.bound(key)
	if e.Type != "distribution" {
		return next, nil
	}
	if len(next) == 0 {
		return nil, errUnbound
	}
	one := rand.IntN(len(next)) //nolint:gosec // A choice, no secret.
	if e.Choose == "round-robin" {
		first := slices.IndexFunc(e.keys, func(bound string) bool { return e.matches(bound, key) })
		one = int((e.turns[first].Add(1) - 1) % uint32(len(next)))
	}
	return next[one : one+1], nil
}

// circle returns an error if a message could come to a destination again that it comes from.
func (x exchanges) circle() error {
	done := make(map[router.Route]bool) // false while what is behind it is looked at.
	var follow func(t target) error
	follow = func(t target) error {
		name, key, _ := router.ExchangeOf(t.route)
		if x[name] == nil {
			return nil
		}
		if ended, seen := done[t.route]; seen {
			if !ended {
				return fmt.Errorf("%s leads back to itself", t.destination)
			}
			return nil
		}
		done[t.route] = false
		for _, next := range x[name].bound(key) {
			if err := follow(next); err != nil {
				return err
			}
		}
		done[t.route] = true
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
