package resolve

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

const (
	// autoDeleteDelay is how long an auto-delete queue remains after its last consumer has left.
	autoDeleteDelay = queue.AutoDeleteDelay
	// embeddedQueueMaxBytes is the size limit of a queue on the embedded NATS server when queues.max_bytes is auto.
	embeddedQueueMaxBytes = 1 << 30
)

// QueueSettingFor returns the effective settings of a queue. It takes the first matching entry of queues.settings and
// fills in its zero fields from the queues section. In the result, 0 means no limit. DeadLetterQueue is not filled in,
// because a client's choice takes precedence over the general setting.
func QueueSettingFor(q *config.Queues, channel string) config.QueueSetting {
	return withQueueDefaults(q, findQueueSetting(q, channel))
}

// withQueueDefaults fills in the zero fields of an entry of queues.settings, as QueueSettingFor describes.
func withQueueDefaults(q *config.Queues, entry config.QueueSetting) config.QueueSetting {
	entry.AckTimeout = cmp.Or(entry.AckTimeout, q.AckTimeout)
	entry.MaxDeliveries = cmp.Or(entry.MaxDeliveries, q.MaxDeliveries)
	entry.MaxBytes = cmp.Or(entry.MaxBytes, q.MaxBytes)
	entry.Expires = cmp.Or(entry.Expires, q.Expires)
	return withoutNone(entry)
}

// withoutNone replaces config.None with 0 in all limits of an entry of queues.settings.
func withoutNone(entry config.QueueSetting) config.QueueSetting {
	clearNone(&entry.AckTimeout, &entry.MaxAge, &entry.Expires)
	clearNone(&entry.MaxDeliveries, &entry.MaxLength)
	clearNone(&entry.MaxBytes, &entry.MaxLengthBytes)
	return entry
}

func clearNone[T numericSetting](limits ...*T) {
	for _, limit := range limits {
		if *limit == config.None {
			*limit = 0
		}
	}
}

// findQueueSetting returns the first entry of queues.settings that matches a channel, or the zero value.
//
// A wildcard gives no target to that target itself or to a dead-letter queue. Such a queue does not get the entry's
// max_age either, which would then delete the messages instead of moving them.
func findQueueSetting(q *config.Queues, channel string) config.QueueSetting {
	for _, entry := range q.Settings {
		if !matchesQueuePattern(entry.Queue, channel) {
			continue
		}
		if name := router.LocalName(channel); entry.DeadLetterQueue != "" && router.LocalName(entry.Queue) != name &&
			(name == entry.DeadLetterQueue || name == q.DeadLetterQueue || router.IsDeadLetterChannel(name)) {
			entry.DeadLetterQueue = ""
			entry.MaxAge = min(entry.MaxAge, 0) // config.None stays.
		}
		return entry
	}
	return config.QueueSetting{}
}

// matchesQueuePattern reports whether a channel matches a queue pattern. In the pattern, "*" matches any part of one
// token and a final ">" matches one or more tokens. A pattern without a host applies in every host.
func matchesQueuePattern(pattern, channel string) bool {
	if router.HostOf(pattern) == "" {
		channel = router.LocalName(channel)
	}
	for {
		if pattern == ">" {
			return true
		}
		patternToken, patternRest, patternHasMore := strings.Cut(pattern, ".")
		channelToken, channelRest, channelHasMore := strings.Cut(channel, ".")
		if !matchesToken(patternToken, channelToken) || patternHasMore != channelHasMore {
			return false
		}
		if !patternHasMore {
			return true
		}
		pattern, channel = patternRest, channelRest
	}
}

// matchesToken reports whether a token matches a pattern in which "*" matches any run of characters.
func matchesToken(pattern, token string) bool {
	prefix, pattern, hasStar := strings.Cut(pattern, "*")
	token, ok := strings.CutPrefix(token, prefix)
	if !ok || !hasStar {
		return ok && token == ""
	}
	for {
		part, rest, hasStar := strings.Cut(pattern, "*")
		if !hasStar {
			return strings.HasSuffix(token, part)
		}
		if _, token, ok = strings.Cut(token, part); !ok {
			return false
		}
		pattern = rest
	}
}

// matchesAnyQueuePattern reports whether a channel matches one of the patterns.
func matchesAnyQueuePattern(patterns []string, channel string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matchesQueuePattern(pattern, channel) })
}

// isAutoDelete reports whether a queue's channel matches an entry of queues.auto_delete.
func isAutoDelete(q *config.Queues, channel string) bool {
	return matchesAnyQueuePattern(q.AutoDelete, channel)
}

// SessionQueueMatcher returns a function that reports whether queues.sessions makes a channel a session queue. It
// returns nil if that setting is empty. declaredQueues is the result of DeclaredQueues.
func SessionQueueMatcher(q *config.Queues, declaredQueues map[string]bool) func(channel string) bool {
	if len(q.Sessions) == 0 {
		return nil
	}
	return func(channel string) bool {
		return matchesAnyQueuePattern(q.Sessions, channel) && !declaredQueues[channel] && !IsConfiguredTarget(q, channel)
	}
}

// BridgeQueueSettings returns the function with which the bridge looks up the settings of a queue. declaredQueues is
// the result of DeclaredQueues, and isExternalNATS is true if an external NATS server is used.
func BridgeQueueSettings(q *config.Queues, declaredQueues map[string]bool, isExternalNATS bool) func(channel string) queue.Settings {
	return func(channel string) queue.Settings {
		entry := findQueueSetting(q, channel)
		setting := withQueueDefaults(q, entry)
		result := queue.Settings{MaxBytes: int64(setting.MaxBytes), MaxAge: setting.MaxAge, IdleExpiry: setting.Expires, IsDeclared: declaredQueues[channel]}
		result.DeadLetterQueue, result.IsTarget = router.HostOf(channel).Channel(setting.DeadLetterQueue), IsConfiguredTarget(q, channel)
		result.MaxLength, result.MaxLengthBytes, result.Overflow = int64(setting.MaxLength), int64(setting.MaxLengthBytes), setting.Overflow
		result.HasOwnExpiry = entry.Expires != 0
		result.HasNoMaxAge = entry.MaxAge == config.None
		result.HasNoMaxLength = entry.MaxLength == config.None || entry.MaxLengthBytes == config.None
		if !result.IsDeclared && !result.IsTarget && entry.Expires != config.None && isAutoDelete(q, channel) {
			result.AutoDeleteDelay = autoDeleteDelay
		}
		if setting.MaxBytes == config.Auto {
			if result.MaxBytes = embeddedQueueMaxBytes; isExternalNATS {
				result.MaxBytes = 0
			}
		}
		result.IsExclusive, result.IsPrioritized, result.MaxPriority = setting.Exclusive, setting.Prioritized, setting.MaxPriority
		return result
	}
}

// DeclaredQueues converts the entries of the setting queues.declare to a set of channels, which are queue names without
// the /queue/ prefix. Each entry may be written as a destination or as a channel.
func DeclaredQueues(r *router.Router, names []string) (map[string]bool, error) {
	declaredChannels := make(map[string]bool, len(names))
	for _, name := range names {
		route, err := DeclaredQueueRoute(r, name)
		if err != nil {
			return nil, err
		}
		declaredChannels[route.Channel] = true
	}
	return declaredChannels, nil
}

// DeadLetterQueues returns the sorted channels that the configuration names as dead-letter queues in the given hosts.
func DeadLetterQueues(q *config.Queues, hosts []router.Host) []string {
	return slices.Sorted(maps.Keys(deadLetterSources(q, hosts)))
}

// IsConfiguredTarget reports whether a dead_letter_queue setting names channel.
func IsConfiguredTarget(q *config.Queues, channel string) bool {
	host, name := router.CutHost(channel)
	for i := range q.Settings {
		if entry := &q.Settings[i]; entry.DeadLetterQueue == name && appliesInHost(entry.Queue, host) {
			return true
		}
	}
	return name == q.DeadLetterQueue
}

// appliesInHost reports whether a queue pattern can match the queues of host.
func appliesInHost(pattern string, host router.Host) bool {
	return router.HostOf(pattern) == "" || router.HostOf(pattern) == host
}

// DeclaredQueueRoute returns the route of a queue that is listed in the setting queues.declare. It is like QueueRoute,
// but its error starts with "queues.declare:".
func DeclaredQueueRoute(r *router.Router, name string) (router.Route, error) {
	route, err := QueueRoute(r, name)
	if err != nil {
		err = fmt.Errorf("queues.declare: %w", err)
	}
	return route, err
}

// QueueRoute returns the route of a queue, given its destination or its channel. It returns an error if name is not a
// valid queue.
func QueueRoute(r *router.Router, name string) (router.Route, error) {
	destination := name
	if !strings.HasPrefix(name, "/") {
		destination = "/queue/" + name
	}
	// The parser below would describe these mistakes as those of a SEND.
	switch route, err := r.Parse(destination, router.Match); {
	case strings.Contains(name, ","):
		return router.Route{}, fmt.Errorf("%q is a list, but the name of one queue is required", name)
	case err == nil && route.Pattern != router.Queues:
		return router.Route{}, fmt.Errorf("%s is not a queue", name)
	case route.Wildcard || strings.ContainsAny(name, "*>") || err != nil && strings.Contains(name, "#"):
		return router.Route{}, fmt.Errorf("%q has a wildcard, but the name of one queue is required", name)
	}
	if queueName, ok := strings.CutPrefix(destination, "/queue/"); ok {
		return r.ParseQueueName(queueName)
	}
	return r.Parse(name, router.Send)
}
