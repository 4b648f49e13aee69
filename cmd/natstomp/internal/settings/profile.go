package settings

import (
	"math"
	"reflect"

	"github.com/natstomp/natstomp/connector"
)

// commandConfig holds every setting of the natstomp command. The profile is not part of connector.Config, because it
// only chooses the values that the loader starts from.
type commandConfig struct {
	// Profile is a preset of other settings: "default", "activemq" or "rabbitmq". Choose the broker that your
	// applications were written for. Any setting in the file, the environment or a flag overrides the profile. Default
	// "default".
	Profile string `yaml:"profile"`

	connector.Config
}

const profilePath = "profile"

// configsByProfile maps the name of each profile to the function that returns its configuration.
var configsByProfile = map[string]func() connector.Config{
	"default":  connector.DefaultConfig,
	"activemq": connector.ActiveMQProfile,
	"rabbitmq": connector.RabbitMQProfile,
}

func defaultCommandConfig() commandConfig {
	return commandConfig{Profile: "default", Config: connector.DefaultConfig()}
}

// loadProfile applies the values in which the chosen profile differs from the defaults, except for settings that
// already have a value. It must run after all other layers, because any of them can choose the profile.
func (l *loader) loadProfile() {
	name := l.currentStringValue(profilePath)
	newConfig, ok := configsByProfile[name]
	if !ok {
		l.addError(l.sourceOf(profilePath), profilePath, quoteValue(name, false), "must be one of default, activemq, rabbitmq", "")
		return
	}
	defaults := defaultCommandConfig()
	preset := commandConfig{Profile: defaults.Profile, Config: newConfig()}
	preset.Limits.Body = max(defaults.Limits.Body, min(preset.Limits.Body, l.smallestMessageRoom()))
	for _, k := range l.keys {
		value := k.fieldInConfig(&preset).Interface()
		if _, isSet := l.valuesByPath[k.path]; !isSet && !reflect.DeepEqual(value, k.fieldInConfig(&defaults).Interface()) {
			l.set(k.path, value, source{kind: sourceKindProfile, name: "profile " + name})
		}
	}
}

// smallestMessageRoom returns the smallest of the configured sizes that must hold the largest message. A profile does
// not raise limits.body beyond it, because that would make a valid configuration invalid.
func (l *loader) smallestMessageRoom() connector.Size {
	smallest := connector.Size(math.MaxInt)
	consider := func(value any) {
		if size, _ := value.(connector.Size); size > 0 {
			smallest = min(smallest, size)
		}
	}
	for _, path := range []string{"limits.pending_bytes", "queues.max_bytes", "queues.max_total_bytes", "store.max_bytes"} {
		consider(l.valuesByPath[path])
	}
	queueSettings, _ := l.valuesByPath["queues.settings"].([]connector.QueueSetting)
	for _, s := range queueSettings {
		consider(s.MaxBytes)
	}
	return smallest
}
