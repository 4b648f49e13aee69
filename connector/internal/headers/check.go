package headers

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// StatisticsReplyType is the type header of a reply to a statistics request.
const StatisticsReplyType = "Advisory"

// WarnFunc records a compatibility warning about the named header of the current frame. It must not keep header.
type WarnFunc func(rule *compat.Rule, header []byte)

// Check checks the headers of a SEND or SUBSCRIBE against the rules of package compat for the given scope. It calls
// warn for each header that natstomp ignores, and returns an error for the first header that natstomp refuses.
func Check(f *frame.Frame, situation compat.Scope, warn WarnFunc) error {
	for _, h := range f.Headers {
		switch string(h.Name) {
		case "destination", "content-length", "content-type", "receipt":
			continue
		case "transformation":
			if f.Command == frame.Send && f.Get("type") == StatisticsReplyType {
				continue // The header only describes the body.
			}
		case "id", "ack":
			if f.Command == frame.Subscribe {
				continue
			}
		}
		switch rule := compat.Find(situation, h.Name, h.Value); {
		case rule == nil:
		case rule.Handling == compat.Warned:
			warn(rule, h.Name)
		case rule.Handling == compat.Refused:
			return refuse(f, rule, string(h.Name))
		}
	}
	return nil
}

// refuse returns the error for a header of f that rule refuses.
func refuse(f *frame.Frame, rule *compat.Rule, header string) error {
	return clienterr.Newf("header %s on %s is not supported; %s", header, f.Command, rule.PlainText())
}

// lookup returns the value of a header of f. If the header is absent, lookup tries its aliases in order. spelling is
// the name that the client used.
func lookup(f *frame.Frame, name string) (value []byte, spelling string, ok bool) {
	if value, ok = f.Lookup(name); ok {
		return value, name, true
	}
	for _, alias := range compat.Aliases(name) {
		if value, ok = f.Lookup(alias); ok {
			return value, alias, true
		}
	}
	return nil, name, false
}

// SendScope returns the compat.Scope of a SEND to route.
func SendScope(route *router.Route) compat.Scope {
	switch route.Pattern {
	case router.Queues:
		if route.Binding != nil {
			return compat.SendBoundQueue
		}
		if route.IsSessionQueue {
			return compat.SendSessionQueue
		}
		return compat.SendQueue
	case router.Store:
		return compat.SendTopicStore
	case router.Commands, router.Queries:
		return compat.SendRequest
	}
	return compat.SendTopic
}

// SubscribeScope returns the compat.Scope of a SUBSCRIBE to route. isDurable says whether f names a durable
// subscription. It returns an error if a header that selects the scope is invalid.
func SubscribeScope(f *frame.Frame, r *router.Router, route *router.Route, isDurable bool) (compat.Scope, error) {
	switch route.Pattern {
	case router.Queues:
		return queueScope(f, r, route)
	case router.Commands, router.Queries:
		return compat.SubscribeResponder, nil
	case router.Reply:
		return compat.SubscribeReply, nil
	case router.TempQueue, router.TempTopic:
		return compat.SubscribeTemporary, nil
	case router.User:
		return compat.SubscribeUser, nil
	}
	start, err := ReplayStart(f)
	switch {
	case route.Pattern == router.Events && !isDurable && start == nil && !hasReplayEnd(f):
		return compat.SubscribeTopic, err
	case route.Binding != nil && route.Binding.Consumer != "":
		return compat.SubscribeBoundConsumer, err
	case isDurable:
		return compat.SubscribeDurable, err
	}
	return compat.SubscribeReplay, err
}

func queueScope(f *frame.Frame, r *router.Router, route *router.Route) (compat.Scope, error) {
	if _, isVirtualTopic := r.VirtualTopic(*route); isVirtualTopic {
		return compat.SubscribeVirtualTopic, nil
	}
	switch isBrowser, err := Bool(f, "browser"); {
	case isBrowser || err != nil:
		return compat.SubscribeBrowser, err
	case route.Binding != nil:
		return compat.SubscribeBoundQueue, nil
	case route.IsSessionQueue:
		return compat.SubscribeSessionQueue, nil
	}
	return compat.SubscribeQueue, nil
}

// CheckUserID returns an error if a SEND has a user-id header whose value is not userName.
func CheckUserID(f *frame.Frame, userName string) error {
	for _, h := range f.Headers {
		if string(h.Name) == "user-id" && string(h.Value) != userName {
			return refuse(f, compat.ForeignUserID, "user-id")
		}
	}
	return nil
}
