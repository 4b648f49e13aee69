package operator

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/config"
)

// noLimit is the text of a limit that is not set.
const noLimit = "none"

// changeableSettings lists the settings that setOverride accepts.
var changeableSettings = []string{"max_length", "max_length_bytes", "overflow", "max_age", "max_bytes", "expires"}

// parseQueueSettings checks the values of a request, and returns a function that applies them to a queue's overrides.
func parseQueueSettings(values adminapi.QueueSettingValues, maxBody config.Size) (patch func(*queue.Overrides), err error) {
	var checked queue.Overrides
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(changeableSettings, name) {
			return nil, badRequestError("%q is not a setting that can be changed: use %s", name, strings.Join(changeableSettings, ", "))
		}
		if err := setOverride(&checked, name, values[name]); err != nil {
			return nil, badRequestError("invalid %s: %q %v", name, *values[name], err)
		}
	}
	if checked.MaxBytes > 0 && checked.MaxBytes < int64(maxBody) {
		return nil, badRequestError("invalid max_bytes: it must be at least limits.body (%v), because the largest message must fit", maxBody)
	}
	return func(o *queue.Overrides) {
		for name, text := range values {
			_ = setOverride(o, name, text) // The values were checked above.
		}
	}, nil
}

// setOverride sets the field of o for one of changeableSettings. A nil text removes the override.
func setOverride(o *queue.Overrides, name string, text *string) (err error) {
	switch name {
	case "max_length":
		o.MaxLength, err = parseLimit(text, parseCount)
	case "max_length_bytes":
		o.MaxLengthBytes, err = parseLimit(text, parseBytes)
	case "max_bytes":
		o.MaxBytes, err = parseLimit(text, parseBytes)
	case "max_age":
		o.MessageTTL, err = parseLimit(text, parseDuration)
	case "expires":
		o.Expires, err = parseLimit(text, parseDuration)
	case "overflow":
		o.Overflow, err = parseOverflow(text)
	}
	return err
}

// parseLimit returns the value of a numeric field of queue.Overrides.
func parseLimit[T ~int64](text *string, parse func(string) (T, error)) (T, error) {
	switch {
	case text == nil:
		return 0, nil
	case *text == noLimit:
		return queue.None, nil
	}
	value, err := parse(*text)
	return cmp.Or(value, queue.None), err
}

func parseCount(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return 0, errors.New("must be a whole number that is not negative, or none")
	}
	return n, nil
}

// parseBytes accepts a number of bytes, or a size as in the configuration.
func parseBytes(text string) (int64, error) {
	if n, err := parseCount(text); err == nil {
		return n, nil
	}
	var size config.Size
	err := size.UnmarshalText([]byte(text))
	if size == config.Auto {
		err = errors.New("must be a size such as 64MiB, or none")
	}
	return int64(size), err
}

func parseDuration(text string) (time.Duration, error) {
	const maxDuration = 100 * 365 * 24 * time.Hour // JetStream adds a TTL to the time in nanoseconds.
	d, err := config.ParseDuration(text)
	if err != nil || d != 0 && d < time.Second || d > maxDuration {
		return 0, errors.New("must be a duration from 1s to 100 years, such as 90s, 24h or 14d, or none")
	}
	return d, nil
}

func parseOverflow(text *string) (string, error) {
	switch {
	case text == nil:
		return "", nil
	case *text != queue.DropHead && *text != queue.RejectPublish:
		return "", errors.New("must be drop-head or reject-publish")
	}
	return *text, nil
}

// formatValues returns the valid values of a request for the audit log, as in "max_age=1h max_length=inherited".
func formatValues(values adminapi.QueueSettingValues) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		parts = append(parts, fmt.Sprintf("%s=%s", name, *cmp.Or(values[name], new("inherited"))))
	}
	return strings.Join(parts, " ")
}
