package storecheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/safetext"
	"github.com/natstomp/natstomp/router"
)

// settingByPattern names the setting that determines the subjects of each kind of stored message.
var settingByPattern = map[router.Pattern]string{
	router.Queues: "destinations.subjects.queue",
	router.Store:  "destinations.subjects.store",
	router.Events: "destinations.subjects.topic",
}

// checkReachability reports the streams that hold messages whose subject belongs to no destination, which happens when
// destinations.subjects is changed, queues.sessions is emptied or a virtual host is removed.
//
// Reading the subjects of a stream's messages is expensive. A stream without such messages is therefore not searched
// again, unless it still accepts the old subjects.
func (c *Checker) checkReachability(ctx context.Context, streams []*jetstream.StreamInfo) (firstErr error) {
	reachable, unreachable := make(map[string]time.Time, len(streams)), map[string]string{}
	for _, info := range streams {
		name := info.Config.Name
		if isSessionStream(&info.Config) && info.State.Msgs > 0 && !c.cfg.Bridge.SessionQueues.IsEnabled() {
			unreachable[name] = fmt.Sprintf("stream %s has %d messages of session queues, but queues.sessions is empty; "+
				"restore that setting to read or discard them, or remove them with: nats stream purge %s",
				name, info.State.Msgs, safetext.QuoteArguments(name))
		}
		role, ok := bridge.RoleOfStream(&info.Config)
		if !ok || role.Pattern == router.Events && c.cfg.Destinations.Subjects.Topic == "" {
			continue // Without a topic prefix, every stored subject is the name of a topic.
		}
		if info.State.Msgs > 0 && c.cfg.Router.CheckHost(role.Channel) != nil {
			unreachable[name] = fmt.Sprintf("no client can read the %d messages of queue %s, because its name starts with @ but not "+
				"with a host in destinations.hosts; add the host, or run: natstomp queues move %s TARGET",
				info.State.Msgs, role.Channel, safetext.QuoteArguments(role.Channel))
			continue
		}
		isUnreachable := c.newUnreachableTest(role)
		var count uint64
		var example string
		if info.State.Msgs > 0 && !c.reachable[name].Equal(info.Created) {
			if firstErr == nil {
				count, example, firstErr = c.countMessages(ctx, name, isUnreachable)
			}
			if firstErr != nil {
				if text, wasReported := c.unreachable[name]; wasReported {
					unreachable[name] = text
				}
				continue
			}
		}
		if count > 0 {
			unreachable[name] = fmt.Sprintf("stream %s has at least %d messages that no destination maps to, with subjects such as %s; "+
				"restore the previous value of %s to read them, or remove them with: nats stream purge --subject SUBJECT %s",
				name, count, example, settingByPattern[role.Pattern], safetext.QuoteArguments(name))
		} else if !slices.ContainsFunc(info.Config.Subjects, isUnreachable) {
			reachable[name] = info.Created
		}
	}
	c.reachable, c.unreachable = reachable, unreachable
	c.warnings.Replace(warning.UnreachableMessages, unreachable)
	return firstErr
}

// newUnreachableTest returns a predicate for the subjects in a stream with the given role. The predicate is true if
// clients cannot read the messages on a subject. natstomp's internal subjects do not count as unreachable, and neither
// do those that a migration is going to change.
func (c *Checker) newUnreachableTest(role bridge.StreamRole) func(subject string) bool {
	return func(subject string) bool {
		if router.Covers(stream.InternalSubjects, subject) || c.cfg.Broker.CheckDataFormat(subject) != nil {
			return false
		}
		channel, hasPrefix := c.cfg.Router.Channel(role.Pattern, subject)
		switch role.Pattern {
		case router.Queues:
			return !hasPrefix || channel != role.Channel
		case router.Events:
			// The subjects of exchanges and of bound topics do not start with the topic prefix.
			return !hasPrefix && !router.IsExchangeSubject(subject) && !slices.ContainsFunc(c.cfg.Destinations.Bindings, func(b config.Binding) bool {
				return subject == b.Subject || strings.HasPrefix(subject, b.Subject+".")
			})
		}
		return !hasPrefix
	}
}

// countMessages returns the number of messages in a stream whose subject matches, and the first such subject in
// alphabetical order. It examines at most broker.MaxListedSubjects subjects.
func (c *Checker) countMessages(ctx context.Context, streamName string, matches func(subject string) bool) (count uint64, example string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 3*stream.APITimeout)
	defer cancel()
	info, err := c.cfg.Broker.ListSubjects(ctx, streamName, ">")
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return 0, "", nil
	}
	if err != nil {
		return 0, "", fmt.Errorf("reading the subjects of stream %s: %w", streamName, err)
	}
	for subject, messageCount := range info.State.Subjects {
		if !matches(subject) {
			continue
		}
		if count += messageCount; example == "" || subject < example {
			example = subject
		}
	}
	return count, example, nil
}
