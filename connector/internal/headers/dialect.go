package headers

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// Dialect is a value of the setting headers.dialect. It says whose rules apply to the headers of client frames. The
// zero value is the strict dialect.
type Dialect string

// The dialects of other brokers.
const (
	ActiveMQ Dialect = "activemq"
	RabbitMQ Dialect = "rabbitmq"
)

// NamesVirtualHost reports whether the value of a host header must be taken for a virtual host, and not for the address
// of the broker. hasHosts says whether destinations.hosts lists any.
func (d Dialect) NamesVirtualHost(host string, hasHosts bool) bool {
	if d == RabbitMQ {
		return hasHosts || !isLocalhostOrIP(host)
	}
	return d != ActiveMQ && hasHosts && strings.HasPrefix(host, "/")
}

// isLocalhostOrIP reports whether host is localhost or an IP address, with or without a port.
func isLocalhostOrIP(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || strings.EqualFold(host, "localhost")
}

// IgnoresHost reports whether the value of a host header says nothing about the virtual host that a client expects.
// ActiveMQ has no virtual hosts. Otherwise that is true of "/" and of anything that looks like an address.
func (d Dialect) IgnoresHost(host string) bool {
	return d == ActiveMQ || host == "/" || host == "localhost" || strings.ContainsAny(host, ".:")
}

// checkedPrefixes lists, for each broker, how the names of the headers begin whose invalid values it refuses. It
// accepts any value in other headers.
var checkedPrefixes = map[Dialect][]string{
	ActiveMQ: {"AMQ_SCHEDULED_"},
	RabbitMQ: {"ack", "durable", "expiration", "prefetch-count", "x-expires", "x-max-", "x-message-ttl", "x-overflow"},
}

// Interpret returns the frame from which to parse the options of f. In the strict dialect, that is f. Otherwise it is a
// copy without the invalid values that the broker would ignore, and warn is called for each of them. The repeats of
// such a header are omitted too, because hooks see only the first value.
func (d Dialect) Interpret(f *frame.Frame, warn WarnFunc) *frame.Frame {
	if !d.IsForeign() {
		return f
	}
	result := &frame.Frame{Command: f.Command, Headers: make([]frame.Header, 0, len(f.Headers)), Body: f.Body}
	var ignoredNames []string
	if d == RabbitMQ && hasQueueName(f) && asksForDurableQueue(f) {
		// A client for several brokers also sends their names for the subscription, which RabbitMQ ignores.
		ignoredNames = compat.Spellings("durable-subscription-name")
	}
	for _, h := range f.Headers {
		name := string(h.Name)
		if slices.Contains(ignoredNames, name) {
			continue
		}
		isChecked := slices.ContainsFunc(checkedPrefixes[d], func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if !isChecked && checkValue(f.Command, h) != nil {
			warn(compat.InvalidValue, h.Name)
			ignoredNames = append(ignoredNames, name)
			continue
		}
		if d == ActiveMQ && name == "activemq.prefetchSize" && numberText(h.Value) == "0" {
			h.Value = []byte("1") // On ActiveMQ, 0 means that no message is sent ahead.
		}
		result.Headers = append(result.Headers, h)
	}
	return result
}

// checkValue returns an error if h is a header of another broker and has an invalid value.
func checkValue(command frame.Command, h frame.Header) error {
	f := &frame.Frame{Command: command, Headers: []frame.Header{h}}
	_, argumentsErr := QueueArguments(f, func(*compat.Rule, []byte) {})
	if command == frame.Send {
		_, err := SendOptions(f, "", "")
		return cmp.Or(err, argumentsErr)
	}
	_, ackErr := AckMode(f)
	_, _, prefetchErr := Prefetch(f)
	err := cmp.Or(argumentsErr, ackErr, prefetchErr, ParseDispatchOptions(f, new(message.DeliveryOptions)))
	for _, name := range []string{"browser", "durable", "no-local", "requeue"} {
		_, boolErr := Bool(f, name)
		err = cmp.Or(err, boolErr)
	}
	return err
}

// KeepsAttachedDurable reports whether the UNSUBSCRIBE f must not delete a durable subscription to which its connection
// is still attached. That is ActiveMQ Classic's rule for its own header.
func (d Dialect) KeepsAttachedDurable(f *frame.Frame) bool {
	_, header, _ := lookup(f, "durable-subscription-name")
	return d == ActiveMQ && strings.HasPrefix(header, "activemq.")
}

// Spell returns a destination as a MESSAGE shows it. route is its parsed form.
func (d Dialect) Spell(route router.Route, destination string) string {
	if _, hasPrefix := router.PrefixPattern(destination); !hasPrefix && d.KeepsQueueSlash() && route.Pattern == router.Queues {
		return route.Prefix() + strings.Trim(router.TrimOptions(destination), " ")
	}
	return route.MessageDestination(destination)
}

// IsForeign reports whether d is the dialect of another broker.
func (d Dialect) IsForeign() bool { return d == ActiveMQ || d == RabbitMQ }

// Syntax returns the rules for reading and writing header lines.
func (d Dialect) Syntax() frame.Dialect {
	switch d {
	case ActiveMQ:
		return frame.ActiveMQ
	case RabbitMQ:
		return frame.RabbitMQ
	}
	return frame.Strict
}

// NacksSingleMessage reports whether a NACK applies only to the message that it names, even with ack:client.
func (d Dialect) NacksSingleMessage() bool { return d == ActiveMQ }

// AllowsRepeatedID reports whether a SUBSCRIBE may use the id of another subscription of its connection.
func (d Dialect) AllowsRepeatedID() bool { return d == ActiveMQ }

// KeepsQueueSlash reports whether a MESSAGE spells the destination /a, which has no known prefix, as /queue//a.
func (d Dialect) KeepsQueueSlash() bool { return d == ActiveMQ }

// TrimQueueSlash turns /queue//a into /queue/a if KeepsQueueSlash is true, because clients send to that spelling.
func (d Dialect) TrimQueueSlash(destination string) string {
	if name, ok := strings.CutPrefix(destination, "/queue//"); ok && d.KeepsQueueSlash() {
		return "/queue/" + name
	}
	return destination
}
