package resolve

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// MinMemoryLimit is the smallest valid memory_limit other than 0.
const MinMemoryLimit config.Size = 64 << 20

// ValidationInput is the part of connector.Config that is validated.
type ValidationInput struct {
	AllowInsecure bool
	Listeners     config.Listeners
	Auth          config.Auth
	NATS          config.NATS
	Cluster       config.Cluster
	Authz         config.Authz
	Destinations  config.Destinations
	Headers       config.Headers
	Limits        config.Limits
	MemoryLimit   config.Size
	Queues        config.Queues
	Store         config.Store
	RPC           config.RPC
	Transactions  config.Transactions
	Log           config.Log
	Tracing       config.Tracing

	// HasLoginHook reports whether the host application authenticates clients itself.
	HasLoginHook bool
	// HasRefusingHook reports whether the host application has a hook that can refuse what the policy allows.
	HasRefusingHook bool
	// HostAppExchanges has the name of each exchange that the host application defines. The value is false if the host
	// application gave a nil function for that exchange.
	HostAppExchanges map[string]bool
}

// Validate validates every setting in c and the rules between settings. It returns nil, or a config.FieldErrors with
// all the errors found. It checks only the values: missing files and addresses in use are detected when the server
// starts.
func Validate(c ValidationInput) error {
	v := &validator{}
	v.checkSecrets(c)
	v.checkListeners(c)
	v.checkAuth(c.Auth)
	v.checkCookie(c)
	v.checkNATS(c)
	v.checkAuthz(c.Authz)
	v.checkDestinations(c)
	v.checkHeaders(c.Headers)
	v.checkLimits(c.Limits)
	if c.MemoryLimit != 0 {
		checkMin(v, "memory_limit", c.MemoryLimit, MinMemoryLimit, "0 disables the limit")
	}
	v.checkQueues(c)
	v.checkStore(c)
	checkMin(v, "rpc.timeout", c.RPC.Timeout, time.Millisecond, "")
	checkWholeMillis(v, "rpc.timeout", c.RPC.Timeout)
	checkMin(v, "transactions.remember", c.Transactions.Remember, time.Second, "")
	v.checkOneOf("log.level", c.Log.Level, "debug", "info", "warn", "error")
	v.checkOneOf("log.format", c.Log.Format, "auto", "text", "json")
	v.checkTracing(c.Tracing)
	if len(v.errs) == 0 {
		return nil
	}
	return v.errs
}

func (v *validator) checkTracing(t config.Tracing) {
	if t.Endpoint == "" {
		return
	}
	switch u, err := url.Parse(t.Endpoint); { // The errors omit the URL, because it may contain a password.
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		v.addError("tracing.endpoint", "", "must be an http or https URL", "example: http://127.0.0.1:4318")
	case u.User != nil || u.RawQuery != "":
		v.addError("tracing.endpoint", "", "must not contain credentials or a query", "put credentials in OTEL_EXPORTER_OTLP_HEADERS")
	}
}

// validator collects the errors found in a configuration.
type validator struct {
	errs   config.FieldErrors
	router *router.Router // Set by checkDestinations, which must run before the checks that use it.
}

// addError records an error for the setting at path. The value appears in the message, so it must not be a secret.
func (v *validator) addError(path, value, reason, hint string) {
	v.errs = append(v.errs, config.FieldError{Path: path, Value: truncateValue(value), Reason: reason, Hint: hint})
}

// addQuotedError is like addError but quotes the value.
func (v *validator) addQuotedError(path, value, reason, hint string) {
	v.addError(path, strconv.Quote(value), reason, hint)
}

// truncateValue shortens a long value so that the error fits on one line.
func truncateValue(value string) string {
	const maxLen = 120
	if len(value) <= maxLen {
		return value
	}
	return strings.ToValidUTF8(value[:maxLen], "") + "..."
}

// checkOneOf records an error unless value is in allowedValues. It reports whether the value is valid.
func (v *validator) checkOneOf(path, value string, allowedValues ...string) bool {
	if slices.Contains(allowedValues, value) {
		return true
	}
	v.addQuotedError(path, value, "must be one of "+strings.Join(allowedValues, ", "), "")
	return false
}

// checkRequired records an error if value is empty.
func (v *validator) checkRequired(path, value, hint string) {
	if value == "" {
		v.addError(path, "", "is required", hint)
	}
}

// numericSetting is the set of types that numeric settings have.
type numericSetting interface {
	int | config.Size | time.Duration
}

// checkMin records an error if value is less than minValue. It reports whether the value is valid.
func checkMin[T numericSetting](v *validator, path string, value, minValue T, hint string) bool {
	if any(value) == config.AutoAge {
		v.addError(path, "auto", "is not a valid duration", hint)
		return false
	}
	if value < minValue {
		v.addError(path, fmt.Sprint(value), fmt.Sprintf("must be at least %v", minValue), hint)
		return false
	}
	return true
}

// checkRange records an error if value is less than minValue or greater than maxValue. It reports whether the value is
// valid.
func checkRange[T numericSetting](v *validator, path string, value, minValue, maxValue T, hint string) bool {
	if value > maxValue {
		v.addError(path, fmt.Sprint(value), fmt.Sprintf("must be at most %v", maxValue), hint)
		return false
	}
	return checkMin(v, path, value, minValue, hint)
}

// checkNotBelow records an error if value is less than otherValue, the value of the setting at otherPath.
func checkNotBelow[T numericSetting](v *validator, path string, value T, otherPath string, otherValue T, hint string) {
	if value < otherValue {
		v.addError(path, fmt.Sprint(value), fmt.Sprintf("must be at least %s, which is %v", otherPath, otherValue), hint)
	}
}

// checkWholeMillis records an error if d is not a whole number of milliseconds, because STOMP headers cannot express
// fractions of a millisecond.
func checkWholeMillis(v *validator, path string, d time.Duration) {
	if d%time.Millisecond != 0 {
		v.addError(path, d.String(), "must be a whole number of milliseconds", "")
	}
}

// checkList calls checkElement with the path and value of each element of a list. An element with the same key as an
// earlier element is recorded as a duplicate and not checked.
func checkList[T any, K cmp.Ordered](v *validator, path string, list []T, keyOf func(T) K, checkElement func(path string, element T)) {
	indexByKey := make(map[K]int, len(list))
	for i, element := range list {
		elementPath := fmt.Sprintf("%s[%d]", path, i)
		k := keyOf(element)
		if earlierIndex, ok := indexByKey[k]; ok {
			v.addError(elementPath, "", fmt.Sprintf("is a duplicate of %s[%d]", path, earlierIndex), "")
			continue
		}
		indexByKey[k] = i
		checkElement(elementPath, element)
	}
}

// stringAsKey returns s. It is the key function of checkList for lists of strings.
func stringAsKey(s string) string { return s }
