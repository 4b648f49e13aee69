package selector

import (
	"cmp"
	"strconv"
	"strings"
)

// truth is a value of SQL's three-valued logic: false is -1, unknown is 0 and true is 1. With these numbers, AND is the
// minimum of its terms, OR is the maximum, and NOT flips the sign.
type truth int8

const (
	truthFalse truth = iota - 1
	truthUnknown
	truthTrue
)

func truthFromBool(b bool) truth {
	if b {
		return truthTrue
	}
	return truthFalse
}

// valueType is the type of a value.
type valueType uint8

const (
	typeNull   valueType = iota // A missing header, or an unknown result.
	typeString                  // All header values are strings.
	typeInt
	typeFloat
	typeBool
)

// value is the result of an expression. typ selects the field that holds the data. The zero value is NULL.
type value struct {
	typ      valueType
	truth    truth
	text     string
	intVal   int64
	floatVal float64
}

func stringValue(s string) value { return value{typ: typeString, text: s} }
func intValue(n int64) value     { return value{typ: typeInt, intVal: n} }
func floatValue(f float64) value { return value{typ: typeFloat, floatVal: f} }

func truthValue(t truth) value {
	if t == truthUnknown {
		return value{}
	}
	return value{typ: typeBool, truth: t}
}

// asTruth converts the value to true, false or unknown. A string is true if it equals "true", ignoring case, and is
// false otherwise. NULL and numbers are unknown.
func (v *value) asTruth() truth {
	switch v.typ {
	case typeBool:
		return v.truth
	case typeString:
		return truthFromBool(strings.EqualFold(v.text, "true"))
	}
	return truthUnknown
}

// asNumber converts the value to a number and reports whether that is possible.
func (v *value) asNumber() (value, bool) {
	if v.typ == typeString {
		return parseNumber(v.text)
	}
	return *v, v.typ == typeInt || v.typ == typeFloat
}

func (v *value) asFloat() float64 {
	if v.typ == typeInt {
		return float64(v.intVal)
	}
	return v.floatVal
}

// valuesEqual reports whether two non-NULL values are equal.
func valuesEqual(l, r *value) bool {
	switch {
	case l.typ == typeBool || r.typ == typeBool:
		return l.asTruth() == r.asTruth()
	case l.typ == typeString && r.typ == typeString:
		return l.text == r.text
	}
	n, ok := compareValues(l, r)
	return ok && n == 0
}

// compareValues compares two non-NULL values, as numbers if possible and otherwise as strings. n is -1, 0 or +1. ok is
// false if the values cannot be compared.
func compareValues(l, r *value) (n int, ok bool) {
	x, leftOK := l.asNumber()
	y, rightOK := r.asNumber()
	switch {
	case leftOK && rightOK && x.typ == typeInt && y.typ == typeInt:
		return cmp.Compare(x.intVal, y.intVal), true
	case leftOK && rightOK:
		return cmp.Compare(x.asFloat(), y.asFloat()), true
	}
	return strings.Compare(l.text, r.text), l.typ == typeString && r.typ == typeString
}

// maxNumberLength is the length in bytes of the longest string that counts as a number. It bounds the time that a
// comparison spends on a long header.
const maxNumberLength = 512

// parseNumber parses s as a decimal number, ignoring surrounding whitespace.
func parseNumber(s string) (value, bool) {
	if len(s) > maxNumberLength {
		return value{}, false
	}
	s = strings.Trim(s, whitespace)
	isInteger, ok := classifyDecimal(s)
	if !ok {
		return value{}, false
	}
	if isInteger {
		if n, err := strconv.ParseInt(s, 10, 64); err == nil {
			return intValue(n), true
		}
	}
	f, _ := strconv.ParseFloat(s, 64) // An out-of-range value becomes infinity.
	return floatValue(f), true
}

// classifyDecimal reports whether s is a decimal number (ok) and whether it is an integer (isInteger). It does not use
// strconv, which accepts other number formats too and allocates an error for invalid input.
func classifyDecimal(s string) (isInteger, ok bool) {
	digitCount, rest := skipDigits(trimSign(s))
	isInteger = rest == ""
	if !isInteger && rest[0] == '.' {
		fractionDigitCount := 0
		fractionDigitCount, rest = skipDigits(rest[1:])
		digitCount += fractionDigitCount
	}
	if digitCount > 0 && rest != "" && rest[0]|0x20 == 'e' {
		digitCount, rest = skipDigits(trimSign(rest[1:]))
	}
	return isInteger, digitCount > 0 && rest == ""
}

func trimSign(s string) string {
	if s != "" && (s[0] == '+' || s[0] == '-') {
		return s[1:]
	}
	return s
}

// skipDigits returns the number of leading digits in s, and the rest of s.
func skipDigits(s string) (n int, rest string) {
	for n < len(s) && isDigit(s[n]) {
		n++
	}
	return n, s[n:]
}
