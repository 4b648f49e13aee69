package config

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// Size is a number of bytes. Its text form is an integer followed directly by B, KiB, MiB or GiB, as in "64KiB". Only 0
// may omit the unit. Decimal units (kB, MB, GB) are rejected, because people often write them when they mean binary
// units.
type Size int64

// Auto is the Size written as "auto". It is valid only for settings that document its meaning.
const Auto Size = -math.MaxInt64

// sizeUnits are the units of a Size, largest first.
var sizeUnits = []struct {
	name  string
	bytes int64
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// String returns the shortest exact text form of s, such as "4MiB", "1536B" or "0".
func (s Size) String() string {
	switch s {
	case 0:
		return "0"
	case Auto:
		return "auto"
	case None:
		return "none"
	}
	for _, u := range sizeUnits {
		if int64(s)%u.bytes == 0 {
			return strconv.FormatInt(int64(s)/u.bytes, 10) + u.name
		}
	}
	panic("unreachable: the unit B divides every size")
}

// MarshalText returns the same text as String, which UnmarshalText parses back to the same size. It never fails.
func (s Size) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText parses a size such as "64KiB". On error, s is unchanged. The error describes the problem without
// quoting the whole input.
func (s *Size) UnmarshalText(text []byte) error {
	input := string(text)
	switch input {
	case "auto":
		*s = Auto
		return nil
	case "none":
		*s = None
		return nil
	}
	digitCount := len(input) - len(strings.TrimLeft(input, "0123456789"))
	number, unit := input[:digitCount], input[digitCount:]
	if strings.HasPrefix(input, "-") {
		return errors.New("must not be negative")
	}
	if number == "" {
		return errors.New("is not a valid size (use an integer and a unit, such as 64KiB)")
	}
	unitBytes, err := bytesPerUnit(unit)
	if err != nil && strings.Trim(number, "0")+unit != "" {
		return err
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil || n > math.MaxInt64/unitBytes {
		return errors.New("is too large")
	}
	*s = Size(n * unitBytes)
	return nil
}

// bytesPerUnit returns the number of bytes in a unit. If the unit is invalid, it returns 1 and an error.
func bytesPerUnit(unit string) (int64, error) {
	for _, u := range sizeUnits {
		if unit == u.name {
			return u.bytes, nil
		}
	}
	switch {
	case unit == "":
		return 1, errors.New("needs a unit (add B, KiB, MiB or GiB)")
	case strings.HasPrefix(unit, "."), strings.HasPrefix(unit, ","):
		return 1, errors.New("is not an integer (use a smaller unit)")
	case strings.HasPrefix(unit, " "):
		return 1, errors.New("must not have a space before the unit")
	}
	return 1, fmt.Errorf("has the unknown unit %q (use B, KiB, MiB or GiB)", unit)
}

// Secret is a string that is redacted when it is formatted, encoded or logged, on its own or inside a struct, slice or
// map. It appears as "***", or as "" if it is empty. Use Reveal to get the value.
//
// A Secret is not redacted when it is a JSON map key, or when it is formatted with %p or %w. go vet reports such uses
// of those verbs.
type Secret string

const redactedText = "***"

var (
	_ fmt.Formatter  = Secret("")
	_ slog.LogValuer = Secret("")
)

// Reveal returns the unredacted value.
func (s Secret) Reveal() string { return string(s) }

// placeholderPattern matches ${NAME} with any modifier, the $(NAME) of Kubernetes, and the {{ NAME }} of a template. A
// real password can start with "$", so $NAME matches only as a whole field that is named like a secret.
var placeholderPattern = regexp.MustCompile(`\$\{[A-Za-z_][^}]*\}|\$\([A-Za-z_]\w*\)|\{\{.+\}\}|(^|:)\$[A-Z0-9]*(_|PASS|SECRET|TOKEN|KEY)[A-Z0-9_]*($|[:@])`)

// HasPlaceholder reports whether s contains a reference to a variable, such as ${NAME}, that no tool has expanded.
// natstomp refuses such a secret, because it is not secret.
func (s Secret) HasPlaceholder() bool { return placeholderPattern.MatchString(string(s)) }

// String returns "***", or "" when s is empty.
func (s Secret) String() string {
	if s == "" {
		return ""
	}
	return redactedText
}

// GoString returns the redacted text, like String.
func (s Secret) GoString() string { return s.String() }

// Format writes the redacted text for every verb and flag.
func (s Secret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, s.String()) }

// LogValue returns the redacted text, like String.
func (s Secret) LogValue() slog.Value { return slog.StringValue(s.String()) }

// MarshalText returns the redacted text, like String. JSON, XML and YAML encoders use it, so an encoded Secret cannot
// be decoded to its original value.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText sets s to text. It never fails.
func (s *Secret) UnmarshalText(text []byte) error {
	*s = Secret(text)
	return nil
}
