package settings

import (
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/config"
)

// parseText parses text as a value of type t. Values from the file, the environment and the flags all go through
// parseText, so they share one syntax. Each error text is meant to follow the quoted value, as in `"x" is not an
// integer`.
func parseText(t reflect.Type, text string) (any, error) {
	if isStringList(t) {
		return parseList(t, text)
	}
	v := reflect.New(t)
	var err error
	switch p := v.Interface().(type) {
	case encoding.TextUnmarshaler:
		err = p.UnmarshalText([]byte(text))
	case *time.Duration:
		*p = config.AutoAge // Validation rejects it for other settings than store.max_age.
		if text != "auto" {
			*p, err = config.ParseDuration(text)
		}
	case *bool:
		*p, err = parseBool(text)
	case *int:
		*p, err = parseInt(text)
	case *float64:
		if !decimalNumberPattern.MatchString(text) {
			return nil, errors.New("is not a decimal number (example: 0.5)")
		}
		*p, _ = strconv.ParseFloat(text, 64) // A number that is out of range yields infinity, which validation rejects.
	case *string:
		*p = text
	default:
		return nil, fmt.Errorf("has an unsupported type: %v", t)
	}
	return v.Elem().Interface(), err
}

// parseList parses a comma-separated list and trims spaces around the items. An empty text is an empty list.
func parseList(t reflect.Type, text string) (any, error) {
	list := reflect.MakeSlice(t, 0, 0)
	if strings.TrimSpace(text) == "" {
		return list.Interface(), nil
	}
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			return nil, errors.New("has an empty entry (separate entries with single commas)")
		}
		element, err := parseText(t.Elem(), part)
		if err != nil {
			return nil, err
		}
		list = reflect.Append(list, reflect.ValueOf(element))
	}
	return list.Interface(), nil
}

func parseBool(text string) (bool, error) {
	switch text {
	case "true", "True", "TRUE":
		return true, nil
	case "false", "False", "FALSE":
		return false, nil
	}
	return false, errors.New("must be true or false")
}

// decimalIntegerPattern matches decimal integers. It rejects numbers such as 010 and 0x10, which YAML would read as
// octal or hexadecimal.
var decimalIntegerPattern = regexp.MustCompile(`^-?(0|[1-9][0-9]*(_[0-9]+)*)$`)

// decimalNumberPattern matches numbers such as 1, 0.5 and .5, but not NaN or the other forms of strconv.
var decimalNumberPattern = regexp.MustCompile(`^-?[0-9]*\.?[0-9]+(e[-+]?[0-9]+)?$`)

func parseInt(text string) (int, error) {
	if !decimalIntegerPattern.MatchString(text) {
		return 0, errors.New("is not an integer")
	}
	n, err := strconv.Atoi(strings.ReplaceAll(text, "_", ""))
	if err != nil {
		return 0, errors.New("is too large")
	}
	return n, nil
}

// formatValue is the inverse of parseText. It writes durations in short form, such as "1h" instead of "1h0m0s".
func formatValue(v reflect.Value) string {
	switch x := v.Interface().(type) {
	case time.Duration:
		return config.FormatDuration(x)
	case []string:
		return strings.Join(x, ",")
	}
	if isStructList(v.Type()) {
		return ""
	}
	return fmt.Sprint(v.Interface())
}
