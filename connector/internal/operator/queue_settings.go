package operator

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
)

// The values of adminapi.QueueSetting.Source.
const sourceDefault, sourceConfiguration, sourceCreator, sourceOperator = "default", "configuration", "creator", "operator"

// boundQueueSettings lists the settings that also apply to a queue that is bound to an existing stream.
var boundQueueSettings = []string{"max_priority", "exclusive", "prioritized", "ack_timeout", "max_deliveries", "dead_letter_queue"}

// namedValue is a setting with its value as text.
type namedValue struct{ name, text string }

// readSettings returns the settings in effect for a queue that is not a session queue.
func (o *Operator) readSettings(route router.Route) ([]adminapi.QueueSetting, error) {
	if route.Binding != nil {
		return o.describeSettings(route, queue.Values{IsForeign: true}), nil
	}
	q, err := o.bridge.Queues.Values(route)
	if err != nil {
		return nil, cmp.Or(mapEditError(route.Channel, err), err)
	}
	return o.describeSettings(route, q), nil
}

// describeSettings returns the settings in effect for a queue that is not a session queue. To find the source of each
// setting, it recomputes the values while removing one source after another: the operator's values, the creator's
// arguments, and the configuration.
func (o *Operator) describeSettings(route router.Route, q queue.Values) []adminapi.QueueSetting {
	settings, cfg, defaultCfg := o.bridge.Queues.Settings(route.Channel), &o.cfg.Env.Queues, config.DefaultQueues()
	defaultSettings := resolve.BridgeQueueSettings(&defaultCfg, nil, o.broker.IsExternal())(route.Channel)
	overrides, created := q.Stored.Overrides, q.Stored
	created.Overrides = queue.Overrides{}
	// The stream can have the limits of an earlier configuration.
	if overrides.MaxBytes == 0 {
		settings.MaxBytes = q.MaxBytes
	}
	if settings.StreamMaxAge(q.Stored) != q.MaxAge {
		settings.MaxAge, created.MessageTTL = q.MaxAge, 0 // The bridge leaves the TTL to JetStream.
	}
	if settings.Arguments(q.Stored).MaxLength == 0 {
		settings.MaxLength = cmp.Or(settings.MaxLength, q.MaxLength)
	}
	withOverrides := created
	withOverrides.Overrides = overrides
	_, hasDeadLetters := o.bridge.Queues.DeadLetterTargetOf(route.Channel, q.Stored)
	list := func(cfg *config.Queues, settings queue.Settings, stored queue.Arguments) []namedValue {
		return listValues(route.Channel, cfg, settings, stored, hasDeadLetters)
	}
	inherited, configured := list(cfg, settings, created), list(cfg, settings, queue.Arguments{})
	defaults := list(&defaultCfg, defaultSettings, queue.Arguments{})
	isOverridden := map[string]bool{
		"max_length": overrides.MaxLength != 0, "max_length_bytes": overrides.MaxLengthBytes != 0, "overflow": overrides.Overflow != "",
		"max_age": overrides.MessageTTL != 0, "max_bytes": overrides.MaxBytes != 0, "expires": overrides.Expires != 0,
	}
	var result []adminapi.QueueSetting
	for i, v := range list(cfg, settings, withOverrides) {
		s := adminapi.QueueSetting{Name: v.name, Value: v.text, Source: sourceDefault, InheritedValue: inherited[i].text}
		s.IsChangeable = !q.IsForeign && slices.Contains(changeableSettings, v.name)
		switch {
		case isOverridden[v.name] || v != inherited[i]:
			s.Source = sourceOperator
		case v != configured[i]:
			s.Source = sourceCreator
		case v != defaults[i]:
			s.Source = sourceConfiguration
		}
		if route.Binding == nil || slices.Contains(boundQueueSettings, v.name) {
			result = append(result, s)
		}
	}
	return result
}

// listValues returns the values that a queue has with the given configuration and stored arguments.
func listValues(channel string, cfg *config.Queues, settings queue.Settings, stored queue.Arguments, hasDeadLetters bool) []namedValue {
	a, entry := settings.Arguments(stored), resolve.QueueSettingFor(cfg, channel)
	deadLetterQueue := noLimit
	if hasDeadLetters {
		deadLetterQueue = cmp.Or(a.DeadLetterQueue, router.HostOf(channel).Channel(cfg.DeadLetterQueue), router.DeadLetterChannel(channel))
	}
	return []namedValue{
		{"max_length", formatCount(a.MaxLength)},
		{"max_length_bytes", formatBytes(a.MaxLengthBytes)},
		{"overflow", cmp.Or(a.Overflow, queue.DropHead)},
		{"max_age", formatDuration(a.MessageTTL)},
		{"max_bytes", formatBytes(settings.StreamMaxBytes(stored.Overrides))},
		{"expires", formatDuration(a.Expires)},
		{"auto_delete", strconv.FormatBool(a.AutoDelete)},
		{"max_priority", formatCount(int64(a.MaxPriority))},
		{"exclusive", strconv.FormatBool(settings.IsExclusive)},
		{"prioritized", strconv.FormatBool(settings.IsPrioritized)},
		{"ack_timeout", formatDuration(entry.AckTimeout)},
		{"max_deliveries", formatCount(int64(entry.MaxDeliveries))},
		{"dead_letter_queue", deadLetterQueue},
	}
}

// describeSessionQueueSettings returns the settings that each session queue has.
func describeSessionQueueSettings(cfg *config.Queues) []adminapi.QueueSetting {
	defaults := config.DefaultQueues()
	describe := func(name, value, defaultValue string) adminapi.QueueSetting {
		s := adminapi.QueueSetting{Name: name, Value: value, Source: sourceDefault, InheritedValue: value}
		if value != defaultValue {
			s.Source = sourceConfiguration
		}
		return s
	}
	return []adminapi.QueueSetting{
		describe("max_length", strconv.Itoa(cfg.SessionMaxLength), strconv.Itoa(defaults.SessionMaxLength)),
		describe("overflow", cfg.SessionOverflow, defaults.SessionOverflow),
	}
}

func formatCount(n int64) string {
	if n == 0 {
		return noLimit
	}
	return strconv.FormatInt(n, 10)
}

func formatBytes(n int64) string {
	if n == 0 {
		return noLimit
	}
	return config.Size(n).String()
}

// formatDuration returns a duration without its trailing zero units, as in 1h30m.
func formatDuration(d time.Duration) string {
	if d == 0 {
		return noLimit
	}
	return config.FormatDuration(d)
}
