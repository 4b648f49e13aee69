package resolve

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/textfile"
	"github.com/natstomp/natstomp/router"
)

// SharedDeadLetterQueues returns the value of authz.Config.SharedDeadLetterQueues for the dead-letter queues that q
// configures in the given hosts.
func SharedDeadLetterQueues(q *config.Queues, hosts []router.Host) map[string][]authz.Source {
	direct, shared := deadLetterSources(q, hosts), map[string][]authz.Source{}
	channels := slices.Sorted(maps.Keys(direct))
	var entries PatternIndex[config.QueueSetting]
	for _, entry := range q.Settings {
		entries.Add(entry, entry.Queue)
	}
	hasTarget := map[string]bool{}
	for _, channel := range channels {
		narrowed := *q
		narrowed.Settings = entries.Candidates(channel, router.LocalName(channel))
		hasTarget[channel] = QueueSettingFor(&narrowed, channel).DeadLetterQueue != ""
	}
	// passesOn reports whether a queue that matches source can pass on the messages of the shared queue other.
	passesOn := func(source, other string) bool {
		for fallback := source; router.IsDeadLetterChannel(fallback); {
			if fallback = router.DeadLetterSource(fallback); fallback == other {
				return true
			}
		}
		return hasTarget[other] && router.Covers(source, other)
	}
	for channel, routes := range direct {
		routes, visited := slices.Clone(routes), map[string]bool{channel: true}
		for i := 0; i < len(routes); i++ { // A source can be a shared queue itself, whose sources the loop appends.
			route := routes[i]
			shared[channel] = append(shared[channel], authz.Source{Resource: route.Pattern.String(), Channel: route.Channel})
			if route.Pattern != router.Queues {
				continue
			}
			host, name := router.CutHost(route.Channel)
			if strings.ContainsAny(name, "*>") && router.Overlap(name, "Consumer.*.*.>") { // It covers virtual topics.
				routes = append(routes, router.Route{Pattern: router.Events, Channel: host.Channel("VirtualTopic.>")})
			}
			others := channels
			if !strings.ContainsAny(name, "*>") && !router.IsDeadLetterChannel(name) { // It can only be a shared queue itself.
				others = []string{route.Channel}
			}
			for _, other := range others {
				if router.HostOf(other) == host && !visited[other] && passesOn(route.Channel, other) {
					routes, visited[other] = append(routes, direct[other]...), true
				}
			}
		}
	}
	return shared
}

// CheckPolicy validates the text of a policy against the model that cfg selects. It returns an *authz.PolicyError that
// lists all problems in the policy, or another error if the model cannot be loaded. sourceName identifies the policy in
// error messages.
func CheckPolicy(cfg config.Authz, sourceName string, policyText []byte) error {
	model, err := PolicyModel(cfg)
	if err != nil {
		return err
	}
	authorizer, err := authz.New(authz.Config{Model: model})
	if err != nil {
		return fmt.Errorf("authz.model: %w", err)
	}
	return authorizer.Load(sourceName, policyText)
}

// PolicyModel returns the text of the configured Casbin model file, or "" if the built-in model is used.
func PolicyModel(cfg config.Authz) (string, error) {
	if cfg.Model == "" {
		return "", nil
	}
	text, err := textfile.Read(cfg.Model, textfile.MaxSize)
	if err != nil {
		return "", fmt.Errorf("authz.model: %w", err)
	}
	return string(text), nil
}
