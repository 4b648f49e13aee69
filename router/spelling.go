package router

import (
	"errors"
	"strings"

	"github.com/natstomp/natstomp/router/compat"
)

// refusal returns the reason for rejecting a destination that rule refuses.
func refusal(rule *compat.Rule) error { return errors.New(rule.PlainText()) }

// standardPath removes the leading slash from a destination that has no spaces around it, and replaces the spellings of
// other brokers with those of natstomp. isBare reports whether the result is a name without any slash. standardPath
// allocates only if it replaces a spelling or fails.
func standardPath(destination string) (path string, isBare bool, err error) {
	path = strings.TrimPrefix(destination, "/")
	if rule, name := compat.FindPrefix(path); rule != nil {
		if rule.Handling == compat.Refused {
			return "", false, refusal(rule)
		}
		return rule.StandardPrefix[1:] + name, false, nil
	}
	if len(path) < len(destination) || strings.IndexByte(path, '/') >= 0 {
		return trimSlashBeforeEmptyKey(path), false, nil
	}
	switch address, queue, isQualified := strings.Cut(path, "::"); {
	case !isQualified:
		return path, true, nil
	case address == queue:
		return patternNames[Queues].prefix[1:] + queue, false, nil
	}
	return "", false, refusal(compat.QualifiedQueue)
}

// PrefixPattern returns the pattern that the prefix of an unparsed destination selects. hasPrefix is false if the
// settings destinations.bare_names or destinations.default_pattern would select it instead. If the prefix is another
// broker's spelling and Parse rejects it, PrefixPattern returns 0 and true.
func PrefixPattern(destination string) (p Pattern, hasPrefix bool) {
	path, isBare, err := standardPath(strings.Trim(destination, " "))
	if err != nil || isBare {
		return 0, !isBare
	}
	firstSegment, _, _ := strings.Cut(path, "/")
	if firstSegment == "exchange" {
		return Events, true
	}
	p = patternForPrefix(firstSegment)
	return p, p != 0
}

// UsesAutoTypes reports whether destinations.bare_names or destinations.default_pattern is "auto".
func (r *Router) UsesAutoTypes() bool { return r.isBareNameAuto || r.isDefaultAuto }

// HasAutoType reports whether an unparsed destination means the queue of its name if that exists, and otherwise the
// topic. Parse does not know which queues exist, and always returns the queue.
func (r *Router) HasAutoType(destination []byte) bool {
	if !r.UsesAutoTypes() {
		return false
	}
	name := TrimOptions(string(destination))
	_, hasPrefix := PrefixPattern(name)
	hasSlash := strings.Contains(name, "/")
	return !hasPrefix && (hasSlash && r.isDefaultAuto || !hasSlash && r.isBareNameAuto)
}

// HasOwnSpelling reports whether destination, from which the topic or queue r was parsed, may spell the name
// differently from r.Channel, for example with a slash. It does not allocate.
func (r Route) HasOwnSpelling(destination []byte) bool {
	name := LocalName(r.Channel)
	prefixLength := len(destination) - len(name)
	return r.Pattern <= Queues && (prefixLength < 0 || prefixLength == len("/") || string(destination[prefixLength:]) != name)
}

// RabbitMQReplyTo returns a reply address in RabbitMQ's form. It returns any other reply-to header unchanged, and also
// an address that would become too long to send to.
func RabbitMQReplyTo(replyTo string) string {
	address, isAddress := strings.CutPrefix(replyTo, patternNames[Reply].prefix)
	if !isAddress || len(compat.ReplyAddressPrefix)+len(address) > maxDestinationLength {
		return replyTo
	}
	return compat.ReplyAddressPrefix + address
}

// IsBareQueue reports whether an unparsed destination has neither a prefix nor a slash, and always means a queue.
func (r *Router) IsBareQueue(destination string) bool {
	name, isBare, _ := standardPath(destination) // A refused name is not bare.
	return isBare && name != "" && r.bareNamePattern == Queues && !r.isBareNameAuto
}

// TrimOptions removes ActiveMQ's destination options, such as "?consumer.prefetchSize=1", from a destination. It leaves
// any other text after a question mark in place, so that Parse rejects it. In RabbitMQ such a text is part of the name,
// and removing it would merge different destinations.
func TrimOptions(destination string) string {
	name, options, _ := strings.Cut(destination, "?")
	if strings.HasPrefix(options, "consumer.") || strings.HasPrefix(options, "producer.") {
		return name
	}
	return destination
}
