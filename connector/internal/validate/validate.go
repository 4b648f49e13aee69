package validate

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

// Validate checks every key of c and the rules between them. It returns nil or Faults with all that is wrong. It looks
// at the values only: whether files exist and addresses are free shows at Start.
func Check(c Input) error {
	v := &validation{}
	v.listeners(c)
	v.auth(c.Auth)
	v.cookie(c)
	v.nats(c)
	v.authz(c.Authz)
	v.destinations(c)
	v.limits(c.Limits)
	if c.MemoryLimit != 0 {
		atLeast(v, "memory_limit", c.MemoryLimit, minMemoryLimit, "or 0 for off; less than this is in use before the first client")
	}
	v.queues(c)
	v.store(c)
	atLeast(v, "rpc.timeout", c.RPC.Timeout, time.Millisecond, "")
	wholeMillis(v, "rpc.timeout", c.RPC.Timeout)
	atLeast(v, "transactions.remember", c.Transactions.Remember, time.Second, "")
	v.oneOf("log.level", c.Log.Level, "debug", "info", "warn", "error")
	v.oneOf("log.format", c.Log.Format, "auto", "text", "json")
	v.tracing(c.Tracing)
	if len(v.faults) == 0 {
		return nil
	}
	return v.faults
}

const minMemoryLimit config.Size = 64 << 20

// validation collects faults.
type validation struct {
	faults config.FieldErrors
	router *router.Router // Set by destinations, which comes before what needs it.
}

// fault notes a fault of the value at path. The value is shown: it must not be secret.
func (v *validation) fault(path, value, reason, hint string) {
	v.faults = append(v.faults, config.FieldError{Path: path, Value: shown(value), Reason: reason, Hint: hint})
}

// faultQuoted is fault for a text.
func (v *validation) faultQuoted(path, value, reason, hint string) {
	v.fault(path, strconv.Quote(value), reason, hint)
}

// shown shortens a value so that a fault stays on one line.
func shown(value string) string {
	const most = 120
	if len(value) <= most {
		return value
	}
	return strings.ToValidUTF8(value[:most], "") + "..."
}

func (v *validation) oneOf(path, value string, allowed ...string) bool {
	if slices.Contains(allowed, value) {
		return true
	}
	v.faultQuoted(path, value, "is not one of "+strings.Join(allowed, ", "), "")
	return false
}

// required notes a fault if value is empty.
func (v *validation) required(path, value, reason string) {
	if value == "" {
		v.fault(path, "", "is missing", reason)
	}
}

// quantity is what the numbers of a Config are.
type quantity interface {
	int | config.Size | time.Duration
}

// atLeast notes a fault if value is below least.
func atLeast[T quantity](v *validation, path string, value, least T, hint string) bool {
	if value < least {
		v.fault(path, fmt.Sprint(value), fmt.Sprintf("is less than %v", least), hint)
		return false
	}
	return true
}

// within notes a fault if value is below least or above most.
func within[T quantity](v *validation, path string, value, least, most T, hint string) bool {
	if value > most {
		v.fault(path, fmt.Sprint(value), fmt.Sprintf("is more than %v", most), hint)
		return false
	}
	return atLeast(v, path, value, least, hint)
}

// notBelow notes a fault if value is below that of another key.
func notBelow[T quantity](v *validation, path string, value T, otherPath string, other T, hint string) {
	if value < other {
		v.fault(path, fmt.Sprint(value), fmt.Sprintf("is less than %s (%v)", otherPath, other), hint)
	}
}

// wholeMillis notes a fault if d has a fraction of a millisecond, which no STOMP header can express.
func wholeMillis(v *validation, path string, d time.Duration) {
	if d%time.Millisecond != 0 {
		v.fault(path, d.String(), "is no whole number of milliseconds", "")
	}
}

// each calls check for the elements of a list with their paths, and notes a fault for one that key maps to the same
// value as an earlier one.
func each[T any, K cmp.Ordered](v *validation, path string, list []T, key func(T) K, check func(path string, element T)) {
	first := make(map[K]int, len(list))
	for i, element := range list {
		at := fmt.Sprintf("%s[%d]", path, i)
		k := key(element)
		if earlier, ok := first[k]; ok {
			v.fault(at, "", fmt.Sprintf("repeats %s[%d]", path, earlier), "")
			continue
		}
		first[k] = i
		check(at, element)
	}
}

// itself is the key of elements that are compared as they are.
func itself(s string) string { return s }

func (v *validation) tracing(t config.Tracing) {
	if t.Endpoint == "" {
		return
	}
	switch u, err := url.Parse(t.Endpoint); { // The value is not shown: it may hold a password.
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		v.fault("tracing.endpoint", "", "is no http or https URL", "write for instance http://127.0.0.1:4318")
	case u.User != nil || u.RawQuery != "":
		v.fault("tracing.endpoint", "", "has a user or a query", "OTEL_EXPORTER_OTLP_HEADERS takes credentials")
	}
}

// Input is the part of connector.Config that is validated.
type Input struct {
	AllowInsecure bool
	Listeners     config.Listeners
	Auth          config.Auth
	NATS          config.NATS
	Authz         config.Authz
	Destinations  config.Destinations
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
	// HostExchanges has the names of the host application's exchanges. The value is false if the function is nil.
	HostExchanges map[string]bool
}
