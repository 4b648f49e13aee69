package headers

import (
	"bytes"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/router/exchange"
)

// ApplyDestinationType implements the headers destination-type and subscription-type of a SEND or SUBSCRIBE. It adds
// /queue/ or /topic/ to each name in the destination header of f that has no prefix, so that caches, policies and hooks
// need not know these headers. It returns the resulting destination, or an error if the type contradicts a prefix.
// destination is the current value of the header. Without a type, the function does not allocate.
func ApplyDestinationType(f *frame.Frame, destination []byte) ([]byte, error) {
	name := "destination-type"
	value, _ := f.Lookup(name)
	if f.Command == frame.Subscribe {
		if v, _ := f.Lookup("subscription-type"); len(v) > 0 {
			name, value = "subscription-type", v
		}
	}
	if len(value) == 0 || len(destination) == 0 {
		return destination, nil
	}
	typed, err := addTypePrefixes(destination, name, value)
	if err != nil {
		return nil, err
	}
	for i := range f.Headers {
		if string(f.Headers[i].Name) == "destination" {
			f.Headers[i].Value = typed
			break
		}
	}
	return typed, nil
}

func addTypePrefixes(destination []byte, header string, value []byte) (typed []byte, err error) {
	prefix, isMulticast := "/queue/", bytes.EqualFold(value, []byte("MULTICAST"))
	if isMulticast {
		prefix = "/topic/"
	} else if !bytes.EqualFold(value, []byte("ANYCAST")) {
		return nil, clienterr.Newf("header %s must be ANYCAST or MULTICAST, not %q", header, clienterr.Sanitize(value))
	}
	for part := range bytes.SplitSeq(destination, []byte{','}) {
		switch p, hasPrefix := router.PrefixPattern(string(part)); {
		case !hasPrefix:
			typed, part = append(typed, prefix...), bytes.TrimPrefix(bytes.Trim(part, " "), []byte{'/'})
		case isMulticast && p == router.Queues, !isMulticast && (p == router.Events || p == router.Store):
			return nil, clienterr.Newf("header %s is %s, which contradicts the prefix of destination %q; remove the header or the prefix",
				header, value, clienterr.Sanitize(part))
		}
		typed = append(append(typed, part...), ',')
	}
	return typed[:len(typed)-1], nil
}

// SplitDestinations splits a comma-separated list of destinations and trims the spaces around each. The results refer
// to list. maxLength is limits.destination, which applies to the whole list; 0 means no limit. A single destination is
// returned unchanged and unchecked.
func SplitDestinations(command frame.Command, list []byte, maxLength int) ([][]byte, error) {
	count := bytes.Count(list, []byte{','}) + 1
	if count == 1 {
		return [][]byte{list}, nil
	}
	if count > exchange.MaxTargets {
		return nil, clienterr.Newf("a %s can have at most %d destinations (got %d)", command, exchange.MaxTargets, count)
	}
	if maxLength > 0 && len(list) > maxLength {
		return nil, clienterr.Newf("destination too long, limits.destination is %d (got %d)", maxLength, len(list))
	}
	if i := bytes.IndexByte(list, '?'); i >= 0 && i < bytes.LastIndexByte(list, ',') {
		// The comma may belong to the value of an option.
		return nil, RefuseDestination(compat.OtherOptions, list)
	}
	destinations := bytes.Split(list, []byte{','})
	for i := range destinations {
		destinations[i] = bytes.Trim(destinations[i], " ")
	}
	return destinations, nil
}

// CheckDestination checks a destination against the rules of package compat; route is its parsed form. It returns an
// error if natstomp refuses the name. If the destination uses a feature of another broker that natstomp ignores (a
// special name, or options after "?"), it calls warn with a nil header, once per feature.
func CheckDestination(destination []byte, route *router.Route, situation compat.Scope, warn func(rule *compat.Rule, header, destination []byte)) error {
	switch rule := compat.FindChannel(situation, router.LocalName(route.Channel)); {
	case rule == nil, route.Pattern > router.Queues: // Other brokers have only topics and queues with special names.
	case rule.Handling == compat.Refused:
		return RefuseDestination(rule, destination)
	case rule.Handling == compat.Warned:
		warn(rule, nil, destination)
	}
	if bytes.IndexByte(destination, '?') >= 0 {
		warn(compat.DestinationOptions, nil, destination)
	}
	return nil
}

// RefuseDestination returns the error for a destination that rule refuses.
func RefuseDestination(rule *compat.Rule, destination []byte) error {
	return clienterr.Newf("destination %q is not supported; %s", clienterr.Sanitize(destination), rule.PlainText())
}
