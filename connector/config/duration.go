package config

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// ParseDuration is like [time.ParseDuration], but the text may start with a whole number of days, as in "14d" or
// "1d12h". A day is 24 hours. The error describes the problem without quoting the text.
func ParseDuration(text string) (time.Duration, error) {
	const examples = " (examples: 500ms, 10s, 1h30m, 14d)"
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return 0, errors.New("needs a unit" + examples)
	}
	daysText, restText, _ := strings.Cut(text, "d")
	days, daysErr := strconv.ParseUint(daysText, 10, 64)
	rest, restErr := time.ParseDuration("+0s" + restText) // The prefix permits an empty text, and forbids a sign.
	switch {
	case daysErr != nil || restErr != nil:
		return 0, errors.New("is not a valid duration" + examples)
	case days > uint64((math.MaxInt64-rest)/day):
		return 0, errors.New("is too large")
	}
	return time.Duration(days)*day + rest, nil
}

// FormatDuration returns a short text that [ParseDuration] parses back to d, such as "1h30m", "24h" or "14d". The
// exception is [AutoAge], which only settings accept.
func FormatDuration(d time.Duration) string {
	if d == AutoAge {
		return "auto"
	}
	if d <= day {
		return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
	}
	text := strconv.Itoa(int(d/day)) + "d"
	if d%day != 0 {
		text += FormatDuration(d % day)
	}
	return text
}
