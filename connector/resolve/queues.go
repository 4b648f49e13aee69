package resolve

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// QueueSettingFor is what holds for a queue: the first entry of queues.settings that matches, and what queues says where
// that is 0.
func QueueSettingFor(q *config.Queues, channel string) config.QueueSetting {
	var s config.QueueSetting
	for _, entry := range q.Settings {
		if covers(entry.Queue, channel) {
			s = entry
			break
		}
	}
	if s.AckTimeout == 0 {
		s.AckTimeout = q.AckTimeout
	}
	if s.MaxDeliveries == 0 {
		s.MaxDeliveries = q.MaxDeliveries
	}
	if s.MaxBytes == 0 {
		s.MaxBytes = q.MaxBytes
	}
	if s.Expires == 0 {
		s.Expires = q.Expires
	}
	return s
}

// covers says whether a pattern of queues covers a channel: "*" stands for any part of one token, and a last ">" for one
// token or more.
func covers(pattern, channel string) bool {
	for {
		if pattern == ">" {
			return true
		}
		p, morePattern, patterns := strings.Cut(pattern, ".")
		c, moreChannel, channels := strings.Cut(channel, ".")
		if !coversToken(p, c) || patterns != channels {
			return false
		}
		if !patterns {
			return true
		}
		pattern, channel = morePattern, moreChannel
	}
}

func coversToken(pattern, token string) bool {
	parts := strings.Split(pattern, "*")
	first, last := parts[0], parts[len(parts)-1]
	if len(parts) == 1 {
		return pattern == token
	}
	if len(token) < len(first)+len(last) || !strings.HasPrefix(token, first) || !strings.HasSuffix(token, last) {
		return false
	}
	token = token[len(first) : len(token)-len(last)]
	for _, part := range parts[1 : len(parts)-1] {
		_, rest, ok := strings.Cut(token, part)
		if !ok {
			return false
		}
		token = rest
	}
	return true
}

const (
	// AutoDeleteDelay is after what time without consumer an auto-delete queue is deleted, once it had one.
	AutoDeleteDelay = 30 * time.Second
	// embeddedQueueBytes is what queues.max_bytes is on the embedded server unless it is set.
	embeddedQueueBytes = 1 << 30
)

// IsAutoDelete says whether queues.auto_delete names a queue.
func IsAutoDelete(q *config.Queues, channel string) bool {
	return slices.ContainsFunc(q.AutoDelete, func(pattern string) bool { return covers(pattern, channel) })
}

// BridgeQueueSettings is what the bridge must know of a queue.
func BridgeQueueSettings(q *config.Queues, declared map[string]bool, external bool) func(channel string) bridge.QueueSettings {
	return func(channel string) bridge.QueueSettings {
		set := QueueSettingFor(q, channel)
		b := bridge.QueueSettings{MaxBytes: int64(set.MaxBytes), MaxAge: set.MaxAge, Expires: set.Expires, Declared: declared[channel]}
		if !b.Declared && IsAutoDelete(q, channel) {
			b.AutoDelete = AutoDeleteDelay
		}
		if set.MaxBytes == config.Auto {
			if b.MaxBytes = embeddedQueueBytes; external {
				b.MaxBytes = 0
			}
		}
		switch {
		case set.Exclusive:
			b.Policy = stream.Exclusive
		case set.Prioritized:
			b.Policy = stream.Prioritized
		}
		return b
	}
}

// DeclaredQueues are the channels of queues.declare, each given as a destination or as a channel.
func DeclaredQueues(r *router.Router, names []string) (map[string]bool, error) {
	declared := make(map[string]bool, len(names))
	for _, name := range names {
		route, err := DeclaredRoute(r, name)
		if err != nil {
			return nil, err
		}
		declared[route.Channel] = true
	}
	return declared, nil
}

// DeclaredRoute is the route of an entry of queues.declare.
func DeclaredRoute(r *router.Router, name string) (router.Route, error) {
	route, err := QueueRoute(r, name)
	if err != nil {
		err = fmt.Errorf("queues.declare: %w", err)
	}
	return route, err
}

// QueueRoute returns the route of a queue by its destination or its channel.
func QueueRoute(r *router.Router, name string) (router.Route, error) {
	destination := name
	if !strings.HasPrefix(name, "/") {
		destination = "/queue/" + name
	}
	route, err := r.Parse(destination, router.Send)
	if err == nil && route.Pattern != router.Queues {
		err = fmt.Errorf("%s is not a queue", name)
	}
	return route, err
}
