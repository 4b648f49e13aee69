package router

import (
	"slices"
	"strings"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router/compat"
)

// This file rejects a misspelled /queue prefix while destinations.default_pattern is not set. The destination would
// otherwise be a topic, which confirms a message without storing it.

var errMisspelledQueue = refusal(compat.MisspelledQueue)

// AcceptsUnknownNames reports whether destinations.default_pattern is set to a value other than "none". The operator
// has then chosen to accept names that look like mistakes.
func (r *Router) AcceptsUnknownNames() bool { return r.isDefaultPatternSet && r.defaultPattern != 0 }

// CheckNearMiss returns the *[Error] of Parse if destination has a misspelled /queue prefix, and otherwise nil.
func (r *Router) CheckNearMiss(destination string) error {
	if r.isDefaultPatternSet || !UsesDefaultPattern(destination) {
		return nil
	}
	if err := r.checkUnknownPrefix(strings.TrimLeft(destination, " /")); err != nil {
		return newError(destination, err)
	}
	return nil
}

// checkUnknownPrefix returns an error if path, which has no known prefix, was probably meant for a queue.
func (r *Router) checkUnknownPrefix(path string) error {
	token, _, _ := cutToken(path)
	if r.isDefaultPatternSet || !resemblesQueue(token) || slices.Contains(r.configuredPrefixes, token) {
		return nil
	}
	return errMisspelledQueue
}

// resemblesQueue reports whether token is "queue" or "queues" in any case, with at most one typo.
func resemblesQueue(token string) bool {
	token = strings.ToLower(token)
	return token != "queued" && (differsByOneTypo(token, "queue") || differsByOneTypo(token, "queues"))
}

// differsByOneTypo reports whether a equals b, apart from one added, omitted or changed byte, or two swapped neighbors.
func differsByOneTypo(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	if a == "" || b == "" {
		return len(a)+len(b) <= 1
	}
	isSwap := len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] && a[2:] == b[2:]
	return isSwap || a[1:] == b || a == b[1:] || a[1:] == b[1:]
}

// configuredPrefixes returns the first token of each destination that c binds or stores, not counting /topic/.
func configuredPrefixes(c config.Destinations) (prefixes []string) {
	destinations := slices.Concat(c.StoredTopics, c.DurableTopics)
	for _, b := range c.Bindings {
		destinations = append(destinations, b.Destination)
	}
	for _, destination := range destinations {
		token, _, _ := cutToken(strings.TrimPrefix(strings.TrimPrefix(destination, "/"), "topic/"))
		if patternForPrefix(token) == 0 {
			prefixes = append(prefixes, token)
		}
	}
	return prefixes
}
