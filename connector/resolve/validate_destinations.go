package resolve

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// These constants limit destinations.hosts and destinations.bindings. The router compares each binding with all hosts
// and all other bindings.
const (
	maxHosts    = 10_000
	maxBindings = 5_000
)

// limitEntries returns the first limit entries of list, and records an error if there are more.
func limitEntries[T any](v *validator, path string, list []T, limit int, hint string) []T {
	if len(list) <= limit {
		return list
	}
	v.addError(path, "", fmt.Sprintf("has %d entries, but the limit is %d", len(list), limit), hint)
	return list[:limit]
}

// checkDestinations checks the destinations section and sets v.router.
func (v *validator) checkDestinations(c ValidationInput) {
	c.Destinations = Destinations(c.Destinations, c.Headers.Dialect)
	d := c.Destinations
	d.Hosts = limitEntries(v, "destinations.hosts", d.Hosts, maxHosts, "use the policy to separate the users of one host")
	d.Bindings = limitEntries(v, "destinations.bindings", d.Bindings, maxBindings, "a destination that ends in a slash binds all names below it")
	withoutBindings := d
	withoutBindings.Bindings = nil
	r, err := router.New(withoutBindings)
	if err != nil {
		v.addRouterErrors(err)
		// The router settings are invalid, but the remaining checks need a router to parse destinations. Use one with
		// the default settings, so that those checks can still report their errors.
		if r, err = router.New(config.DefaultDestinations()); err != nil {
			panic("invalid default router configuration: " + err.Error())
		}
	}
	v.router = r
	if d.DefaultHost != "" && slices.Contains(r.Hosts(), router.HostNamed(d.DefaultHost)) {
		v.addQuotedError("destinations.default_host", d.DefaultHost, "already selects a virtual host", "use a name that is neither / nor in destinations.hosts")
	}
	checkList(v, "destinations.bindings", d.Bindings, func(b config.Binding) string { return b.Destination }, v.checkBinding)
	checkList(v, "destinations.stored_topics", d.StoredTopics, stringAsKey, func(path, pattern string) {
		if route, ok := v.checkTopic(path, pattern); ok && (route.LeadingWildcard || route.ReachesOtherHosts() && r.HasHosts()) {
			v.addQuotedError(path, pattern, "must not start with a wildcard, because NATS would store every message", "example: /topic/news/>")
		}
	})
	checkList(v, "destinations.durable_topics", d.DurableTopics, stringAsKey, func(path, pattern string) { v.checkTopic(path, pattern) })
	if len(v.errs) > 0 {
		return
	}
	if routerWithBindings, err := router.New(d); err != nil {
		v.addRouterErrors(err)
	} else {
		v.router = routerWithBindings
		v.checkExchanges(c)
		if c.Authz.Policy != "" {
			v.checkExclusiveBindings(d)
		}
	}
}

// checkExclusiveBindings refuses each binding whose messages are also available under another name.
func (v *validator) checkExclusiveBindings(d config.Destinations) {
	hint := "give each destination its own subjects; stored messages and durable subscriptions do not move to a new subject"
	if d.Subjects.Topic == "" {
		hint = `set destinations.subjects.topic to a prefix such as "topic."; that hides the stored messages of topics, ` +
			"so also bind each stored topic, virtual topic and topic with durable subscriptions to its present subject, " +
			"as in {destination: /topic/a, subject: a} and {destination: /topic/a/, subject: a} for the topics below it; " +
			`if you miss one, nothing is deleted, and "natstomp status" names the subject`
	}
	for i, b := range d.Bindings {
		if err := v.router.CheckBindingIsExclusive(b); err != nil {
			v.addError("destinations.bindings["+strconv.Itoa(i)+"]", "", err.Error(), hint)
		}
	}
}

// parse parses a destination in a setting. Unlike an operator, a setting cannot name a host that is not configured.
func (v *validator) parse(destination string, use router.Use) (router.Route, error) {
	route, err := v.router.Parse(destination, use)
	if err := v.router.CheckHost(route.Channel); err != nil {
		return router.Route{}, err
	}
	return route, err
}

// checkTopic checks one entry of a list of topics. It returns the topic's route and whether the entry is valid.
func (v *validator) checkTopic(path, pattern string) (router.Route, bool) {
	route, err := v.parse(pattern, router.Subscribe)
	switch {
	case err != nil:
		v.addError(path, "", err.Error(), "example: /topic/news/>")
	case route.Pattern != router.Events:
		v.addQuotedError(path, pattern, "is not a topic", "use /topic/<name>")
	default:
		return route, true
	}
	return route, false
}

// addRouterErrors records each of the joined errors from router.New. Their messages start with the path of the setting.
func (v *validator) addRouterErrors(err error) {
	errs := []error{err}
	if joinedErr, ok := err.(interface{ Unwrap() []error }); ok {
		errs = joinedErr.Unwrap()
	}
	for _, routerErr := range errs {
		path, reason, found := strings.Cut(routerErr.Error(), ": ")
		if !found {
			path, reason = "destinations", routerErr.Error()
		}
		v.addError(path, "", reason, "")
	}
}

// checkBinding checks one entry of destinations.bindings. A destination with a trailing slash is a prefix.
func (v *validator) checkBinding(path string, b config.Binding) {
	route, err := v.parse(strings.TrimSuffix(b.Destination, "/"), router.Send)
	switch {
	case b.Destination == "":
		v.addError(path+".destination", "", "is required", "example: /queue/orders")
	case err != nil:
		v.addError(path+".destination", "", err.Error(), "")
	case route.Subject == "":
		v.addQuotedError(path+".destination", b.Destination, "has no NATS subject and cannot be bound", "use a topic, queue, command or query destination")
	}
	if b.Subject == "" && b.Stream == "" {
		v.addError(path, "", "has no target", "set subject, stream or both")
	} else {
		v.checkBindingFields(path, b, route.Pattern)
	}
	if b.Consumer != "" && b.Stream == "" {
		v.addQuotedError(path+".consumer", b.Consumer, "requires a stream", "set stream to the stream of this consumer")
	}
	if b.Subject != "" && !isPublishSubject(b.Subject) {
		v.addQuotedError(path+".subject", b.Subject, "is not a valid NATS subject", "use dot-separated tokens without spaces or wildcards")
	}
	for _, name := range []struct{ key, value string }{{"stream", b.Stream}, {"consumer", b.Consumer}} {
		if strings.ContainsFunc(name.value, func(r rune) bool { return r <= ' ' || r == 0x7f || strings.ContainsRune(`.*>/\`, r) }) {
			v.addQuotedError(path+"."+name.key, name.value, "is not a valid JetStream name", "do not use dots, spaces, wildcards, slashes or backslashes")
		}
	}
}

// checkBindingFields checks the fields of a binding against p, the kind of its destination. Required fields must be
// set, and fields for other kinds must be empty. p is 0 if the destination could not be parsed.
func (v *validator) checkBindingFields(path string, b config.Binding, p router.Pattern) {
	isPrefix := strings.HasSuffix(b.Destination, "/")
	isStored := p == router.Queues || p == router.Store
	switch {
	case b.Stream != "" && p != 0 && p != router.Events && !isStored:
		v.addQuotedError(path+".stream", b.Stream, "cannot be used with this destination type", "only /queue, /topic and /topic-store destinations can be bound to a stream")
	case b.Stream == "" && p == router.Store:
		v.addError(path+".stream", "", "is required", "set it to the stream that stores the messages")
	}
	switch {
	case b.Consumer != "" && b.Stream != "" && p == router.Events:
		v.addQuotedError(path+".consumer", b.Consumer, "cannot be used with a topic", "bind a /queue or /topic-store destination to the consumer")
	case b.Consumer != "" && isPrefix:
		v.addQuotedError(path+".consumer", b.Consumer, "cannot be used with a destination that ends in a slash", "bind a single destination to the consumer")
	case b.Subject == "" && (isPrefix || p != 0 && !isStored):
		v.addError(path+".subject", "", "is required", "set it to the NATS subject for the destination")
	}
}

// isPublishSubject reports whether s is a valid NATS subject to publish to.
func isPublishSubject(s string) bool {
	for token := range strings.SplitSeq(s, ".") {
		if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r == 0x7f || r == '*' || r == '>' }) {
			return false
		}
	}
	return len(s) <= 1024
}

// checkQueueName checks the name of a queue, given as a destination or as a dot-separated channel.
func (v *validator) checkQueueName(path, name string) {
	if !strings.HasPrefix(name, "/") {
		if reason := v.invalidQueueReason(name, name); reason != "" {
			v.addError(path, "", reason, "use a destination such as /queue/orders/eu or a queue name such as orders.eu")
		}
		return
	}
	route, err := v.parse(name, router.Send)
	switch {
	case err != nil:
		v.addError(path, "", err.Error(), "")
	case route.Pattern != router.Queues:
		v.addQuotedError(path, name, "is not a queue", "use a destination such as /queue/orders/eu or a queue name such as orders.eu")
	}
}

// checkQueuePattern checks a channel pattern, in which any token may contain "*" and the last token may be ">".
func (v *validator) checkQueuePattern(path, pattern string) {
	tokens := strings.Split(pattern, ".")
	const hint = `* matches any text between two dots, and a final > matches the rest of the name`
	for i, token := range tokens {
		if token == ">" && i == len(tokens)-1 {
			tokens[i] = "x"
		} else if strings.Contains(token, ">") || strings.Contains(token, "**") || token == "#" {
			v.addQuotedError(path, pattern, "has an invalid wildcard", hint)
			return
		}
		tokens[i] = strings.ReplaceAll(tokens[i], "*", "x")
	}
	if reason := v.invalidQueueReason(pattern, strings.Join(tokens, ".")); reason != "" {
		v.addError(path, "", reason, "use a pattern such as orders.*; "+hint)
	}
}

// invalidQueueReason returns the reason why channel is not a valid queue name, or "" if it is valid. The channel must
// not contain wildcards. configuredName is the original text from the configuration and is only used in the message.
func (v *validator) invalidQueueReason(configuredName, channel string) string {
	if channel == "" {
		return "must not be empty"
	}
	if strings.Trim(channel, " ") != channel {
		return strconv.Quote(configuredName) + " must not start or end with a space"
	}
	if strings.Contains(channel, "/") {
		return strconv.Quote(configuredName) + " must not contain a slash"
	}
	route, err := v.parse("/queue/"+channel, router.Send)
	if err != nil {
		return err.Error()
	}
	if route.Channel != channel { // A pattern such as "orders." is more often a typo than the name of one queue.
		return strconv.Quote(configuredName) + " has an empty token; remove the extra dot, or write %00 for the empty token"
	}
	return ""
}
