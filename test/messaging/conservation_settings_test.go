package messaging_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	mediumBodyBytes = 6 << 10
	hugeBodyBytes   = 1100 << 10 // exceeds a small limits.body by more than the room for headers
	rejectPublish   = "reject-publish"
)

var queueNames = []string{"jobs.a", "jobs.b", "jobs.retry", "mail", "dlq.jobs.a", "dlq.mail", "ActiveMQ.DLQ"}

// sometimes returns one of the values with the given probability, and otherwise the zero value.
func sometimes[T any](r *rand.Rand, percent int, values ...T) (value T) {
	if r.IntN(100) < percent {
		return pick(r, values...)
	}
	return value
}

// nonZero formats alternating names and values, and omits the pairs that have a zero value.
func nonZero(pairs ...any) (result []string) {
	for pair := range slices.Chunk(pairs, 2) {
		if value := fmt.Sprint(pair[1]); !slices.Contains([]string{"", "0", "0s", "false"}, value) {
			result = append(result, fmt.Sprint(pair[0]), value)
		}
	}
	return result
}

func yamlMap(pairs ...any) string {
	var fields []string
	for pair := range slices.Chunk(nonZero(pairs...), 2) {
		if pair[0] == "body" || strings.HasSuffix(pair[0], "_bytes") {
			pair[1] += "B"
		}
		fields = append(fields, pair[0]+": "+pair[1])
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

// queueOptions holds the arguments of a queue, or an entry of queues.settings. A zero value is not set.
type queueOptions struct {
	ttl, expires              time.Duration
	maxLength, maxLengthBytes int
	overflow, target          string
	autoDelete                bool   // only as an argument
	pattern                   string // only in an entry
	maxBytes                  int    // only in an entry
}

// randomOptions returns options for a queue or a pattern. A few of them are combinations that the server should refuse.
func randomOptions(r *rand.Rand, name string, names []string) queueOptions {
	o := queueOptions{
		ttl:            sometimes(r, 45, 500*time.Millisecond, 2*time.Second, 5*time.Second, 20*time.Second, time.Hour),
		expires:        sometimes(r, 12, 5*time.Second, 30*time.Second),
		maxLength:      sometimes(r, 30, 1, 3, 8),
		maxLengthBytes: sometimes(r, 10, 3*mediumBodyBytes),
		target:         sometimes(r, 60, names...),
		autoDelete:     sometimes(r, 20, true),
		maxBytes:       sometimes(r, 10, 16<<10, 8<<20),
	}
	if o.hasLengthLimit() {
		o.overflow = pick(r, "", "drop-head", rejectPublish, rejectPublish)
	}
	isDoubtful := o.target != "" && (o.target == name || name == "dlq.>" || o.hasLengthLimit() && o.overflow != rejectPublish)
	if isDoubtful && r.IntN(100) < 70 {
		return randomOptions(r, name, names)
	}
	return o
}

func (o queueOptions) hasLengthLimit() bool { return o.maxLength > 0 || o.maxLengthBytes > 0 }

func (o queueOptions) isExceededBy(count, bytes int) bool {
	return o.maxLength > 0 && count > o.maxLength || o.maxLengthBytes > 0 && bytes > o.maxLengthBytes
}

func (o queueOptions) headers() []string {
	headers := nonZero("x-message-ttl", o.ttl.Milliseconds(), "x-expires", o.expires.Milliseconds(),
		"auto-delete", o.autoDelete, "x-max-length", o.maxLength, "x-max-length-bytes", o.maxLengthBytes,
		"x-overflow", o.overflow)
	if o.target != "" {
		headers = append(headers, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", o.target)
	}
	return headers
}

// serverSettings is a configuration file. A zero value leaves the choice to the profile.
type serverSettings struct {
	profile, deadLetterQueue                      string
	bodyBytes, queueBytes, totalBytes, storeBytes int
	maxQueues, maxDeliveries                      int
	storeAge, durableAge                          time.Duration
	entries                                       []queueOptions
}

// randomSettings returns new limits, and keeps, changes or removes each entry of the previous settings.
func randomSettings(r *rand.Rand, names []string, previous serverSettings) serverSettings {
	s := serverSettings{
		profile:         cmp.Or(sometimes(r, 50, previous.profile), pick(r, "default", "activemq", "rabbitmq")),
		deadLetterQueue: sometimes(r, 15, names...),
		maxQueues:       sometimes(r, 50, 3, 5, 8),
		maxDeliveries:   sometimes(r, 50, 1, 2),
		storeAge:        sometimes(r, 20, 3*time.Second),
		durableAge:      sometimes(r, 10, 20*time.Second),
		bodyBytes:       sometimes(r, 70, 8<<10),
	}
	if s.bodyBytes > 0 {
		s.queueBytes = sometimes(r, 60, 12<<10, 40<<10)
		s.totalBytes = sometimes(r, 15, 80<<10)
		s.storeBytes = sometimes(r, 70, 16<<10, 64<<10)
	}
	for _, pattern := range slices.Concat(names, []string{"jobs.>", "dlq.>"}) {
		entry := randomOptions(r, pattern, names)
		entry.pattern = pattern
		percent := 25
		if old := previous.entry(pattern); old.pattern == pattern {
			otherTTL, otherTarget := old, old
			otherTTL.ttl, otherTarget.target = entry.ttl, entry.target
			entry, percent = pick(r, old, old, otherTTL, otherTarget, entry), 70
		}
		if r.IntN(100) < percent {
			s.entries = append(s.entries, entry)
		}
	}
	return s
}

func (s serverSettings) yaml() string {
	var entries string
	for _, e := range s.entries {
		entries += "\n  " + yamlMap("queue", e.pattern, "max_age", e.ttl, "dead_letter_queue", e.target,
			"max_length", e.maxLength, "max_length_bytes", e.maxLengthBytes, "overflow", e.overflow,
			"max_bytes", e.maxBytes, "expires", e.expires) + ","
	}
	const fixed = "destinations: {hosts: [prod, test]}\ntransactions: {delay_receipts: false}\n"
	return fmt.Sprintf(fixed+"profile: %s\nlimits: %s\nstore: %s\nqueues: %s", s.profile,
		yamlMap("body", s.bodyBytes, "queues", s.maxQueues),
		yamlMap("max_bytes", s.storeBytes, "max_age", s.storeAge, "durable_max_age", s.durableAge),
		yamlMap("max_bytes", s.queueBytes, "max_total_bytes", s.totalBytes, "max_deliveries", s.maxDeliveries,
			"dead_letter_queue", s.deadLetterQueue, "settings", "["+entries+"]"))
}

// matchesName reports whether pattern is the name, or ends with a > that covers the rest of the name.
func matchesName(pattern, name string) bool {
	prefix, isWildcard := strings.CutSuffix(pattern, ">")
	return pattern == name || isWildcard && strings.HasPrefix(name, prefix)
}

func (s serverSettings) entry(name string) queueOptions {
	for _, e := range s.entries {
		if matchesName(e.pattern, name) {
			if e.pattern != name && e.target != "" && (e.target == name || s.isDeadLetterQueue(name)) {
				e.target, e.ttl = "", 0
			}
			return e
		}
	}
	return queueOptions{}
}

// options combines the settings of a queue with its arguments.
func (s serverSettings) options(name string, a queueOptions) queueOptions {
	e := s.entry(name)
	if s.isConfiguredTarget(name) {
		a.expires, a.autoDelete, e.expires = 0, false, 0
	}
	if e.hasLengthLimit() {
		a.maxLength, a.maxLengthBytes, a.overflow = 0, 0, ""
	}
	o := queueOptions{
		ttl: cmp.Or(e.ttl, a.ttl), expires: cmp.Or(e.expires, a.expires), autoDelete: a.autoDelete && e.expires == 0,
		maxLength: cmp.Or(e.maxLength, a.maxLength), maxLengthBytes: cmp.Or(e.maxLengthBytes, a.maxLengthBytes),
		overflow: cmp.Or(e.overflow, a.overflow), target: cmp.Or(e.target, a.target),
		maxBytes: cmp.Or(e.maxBytes, s.queueBytes),
	}
	if o.target != "" {
		o.overflow = cmp.Or(o.overflow, rejectPublish)
	}
	return o
}

// sharedTarget returns the value of queues.dead_letter_queue.
func (s serverSettings) sharedTarget() string {
	if s.profile == "activemq" {
		return cmp.Or(s.deadLetterQueue, "ActiveMQ.DLQ")
	}
	return s.deadLetterQueue
}

func (s serverSettings) isDeadLetterQueue(name string) bool {
	return strings.HasPrefix(name, "dlq.") || name == s.sharedTarget()
}

func (s serverSettings) isConfiguredTarget(name string) bool {
	return name == s.sharedTarget() || slices.ContainsFunc(s.entries, func(e queueOptions) bool { return e.target == name })
}
