package authz

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxPolicyBytes is the maximum size of a policy in bytes. For comparison, 100,000 rules take about 5 MiB.
const maxPolicyBytes = 64 << 20

// maxReportedErrors is the maximum number of errors listed for one policy.
const maxReportedErrors = 100

// parsedPolicy collects the rules, role bindings and errors of a policy during parsing.
type parsedPolicy struct {
	modelHasRoles     bool
	isDefaultModel    bool
	rules             []Rule
	bindings          []roleBinding
	warnings          []LineError
	errors            []LineError
	omittedErrorCount int // The number of errors that were dropped once maxReportedErrors was reached.
}

// parsePolicy parses the text of a policy. Any errors are in the errors field of the result.
func parsePolicy(policy []byte, model *modelDefinition) *parsedPolicy {
	p := &parsedPolicy{modelHasRoles: len(model.roleDefinitions) > 0, isDefaultModel: model.isDefault()}
	if len(policy) > maxPolicyBytes {
		p.addError(0, "is too long (%d bytes, the limit is %d)", len(policy), maxPolicyBytes)
		return p
	}
	text := string(bytes.TrimPrefix(policy, []byte("\ufeff"))) // Some editors add a byte order mark.
	p.rules = make([]Rule, 0, strings.Count(text, "\n")+1)
	lineNumber := 0
	for line := range strings.Lines(text) {
		lineNumber++
		p.parseLine(lineNumber, strings.TrimSpace(line))
	}
	if len(p.rules) == 0 && len(p.errors) > 0 {
		if advice := describeForeignFormat(text); advice != "" {
			p.errors = []LineError{{0, advice}}
			return p
		}
	}
	p.checkRoleCycles()
	slices.SortStableFunc(p.errors, func(a, b LineError) int { return a.Line - b.Line })
	if len(p.rules) == 0 && len(p.errors) == 0 {
		p.addError(0, "the policy has no rules, so it would deny all access")
	}
	if p.omittedErrorCount > 0 {
		p.errors = append(p.errors, LineError{0, fmt.Sprintf("and %d more errors", p.omittedErrorCount)})
	}
	return p
}

func (p *parsedPolicy) addError(line int, format string, args ...any) {
	if len(p.errors) == maxReportedErrors {
		p.omittedErrorCount++
		return
	}
	p.errors = append(p.errors, LineError{line, fmt.Sprintf(format, args...)})
}

// parseLine parses one line, from which surrounding whitespace has been removed.
func (p *parsedPolicy) parseLine(lineNumber int, line string) {
	if line == "" || line[0] == '#' {
		return
	}
	if !utf8.ValidString(line) {
		p.addError(lineNumber, "is not valid UTF-8")
		return
	}
	f, err := splitFields(line)
	if err != nil {
		p.addError(lineNumber, "%v", err)
		return
	}
	switch lineType := f.values[0]; lineType {
	case "p":
		p.parseRule(lineNumber, f)
	case "g":
		p.parseRoleBinding(lineNumber, f)
	default:
		p.addError(lineNumber, "unknown line type %s; use p for a rule or g for a role assignment", quoteValue(lineType))
	}
}

// lineFields holds the comma-separated fields of a policy line. count is the number of fields in the line, and can
// exceed the length of values.
type lineFields struct {
	values     [6]string
	fieldCount int
}

func (f *lineFields) add(field string) {
	if f.fieldCount < len(f.values) {
		f.values[f.fieldCount] = field
	}
	f.fieldCount++
}

// splitFields splits a line into its CSV fields. It trims the whitespace around unquoted fields.
func splitFields(line string) (f lineFields, err error) {
	if strings.IndexByte(line, '"') < 0 {
		for field := range strings.SplitSeq(line, ",") {
			f.add(strings.TrimSpace(field))
		}
		return f, nil
	}
	r := csv.NewReader(strings.NewReader(line))
	r.TrimLeadingSpace = true
	record, err := r.Read()
	if parseErr, ok := errors.AsType[*csv.ParseError](err); ok {
		return f, fmt.Errorf("invalid CSV: %w in column %d", parseErr.Err, parseErr.Column)
	}
	for _, field := range record {
		f.add(field)
	}
	return f, err
}

// parseRule parses a policy line that starts with "p", which defines a rule.
func (p *parsedPolicy) parseRule(lineNumber int, f lineFields) {
	if f.fieldCount != 6 {
		p.addError(lineNumber, "a rule must have 6 fields (p, subject, resource, channel, action, effect), got %d", f.fieldCount)
		return
	}
	r := Rule{lineNumber, f.values[1], f.values[2], f.values[3], f.values[4], f.values[5]}
	errorCountBefore := len(p.errors) + p.omittedErrorCount
	if r.Subject != anyValueWildcard {
		p.validateName(lineNumber, "subject", r.Subject)
	}
	p.checkOneOf(lineNumber, "resource", r.Resource, resources, resourceHints)
	if r.Channel == "" {
		p.addError(lineNumber, "the channel is empty; use > to match all channels")
	} else if err := checkPattern(r.Channel); err != nil {
		p.addError(lineNumber, "channel %s %v", quoteValue(r.Channel), err)
	} else if p.isDefaultModel {
		p.checkLoneWildcard(r)
	}
	p.checkOneOf(lineNumber, "action", r.Action, actions, actionHints)
	if r.Effect != effectAllow && r.Effect != effectDeny {
		p.addError(lineNumber, "effect %s is not one of allow, deny", quoteValue(r.Effect))
	}
	if len(p.errors)+p.omittedErrorCount == errorCountBefore {
		p.rules = append(p.rules, r)
	}
}

// checkLoneWildcard reports a channel that is only "*". Authors expect it to match everything, as it does in the other
// fields. In a deny rule that mistake leaves access open, so it is an error.
func (p *parsedPolicy) checkLoneWildcard(r Rule) {
	host, name := cutHost(r.Channel)
	if name != "*" {
		return
	}
	reason := "channel " + quoteValue(r.Channel) + " matches only names with one token, such as orders but not orders.eu"
	if r.Effect == effectDeny {
		p.addError(r.Line, "%s; write %s> to deny all channels", reason, host)
		return
	}
	p.warnings = append(p.warnings, LineError{r.Line, reason + "; write " + host + "> if you mean all channels"})
}

var actions = []string{"read", "write"}

// These maps translate commonly mistaken names in a rule to the valid names, so that error messages can suggest a fix.
var (
	resourceHints = map[string]string{
		"event": "events", "topic": "events", "topics": "events", "store": "events_store", "topic-store": "events_store",
		"events-store": "events_store", "queue": "queues", "command": "commands", "query": "queries",
	}
	actionHints = map[string]string{
		"send": "write", "publish": "write", "pub": "write", "subscribe": "read", "sub": "read", "consume": "read",
	}
)

func (p *parsedPolicy) checkOneOf(lineNumber int, field, value string, validValues []string, hints map[string]string) {
	if value == anyValueWildcard || slices.Contains(validValues, value) {
		return
	}
	reason := fmt.Sprintf("%s %s is not one of %s, *", field, quoteValue(value), strings.Join(validValues, ", "))
	if value == "reply" || value == "temp_queue" || value == "temp_topic" {
		reason += " (reply and temporary destinations need no permission)"
	} else if hint := hints[strings.ToLower(value)]; hint != "" {
		reason += fmt.Sprintf(" (did you mean %s?)", hint)
	}
	p.addError(lineNumber, "%s", reason)
}

// parseRoleBinding parses a policy line that starts with "g", which assigns a role.
func (p *parsedPolicy) parseRoleBinding(lineNumber int, f lineFields) {
	if !p.modelHasRoles {
		p.addError(lineNumber, "cannot assign a role because the model has no role_definition")
		return
	}
	if f.fieldCount != 3 {
		p.addError(lineNumber, "a role assignment must have 3 fields (g, member, role), got %d", f.fieldCount)
		return
	}
	member, role := f.values[1], f.values[2]
	switch {
	case member == anyValueWildcard:
		p.addError(lineNumber, "cannot assign a role to *; write rules for the subject * instead")
	case !strings.HasPrefix(role, rolePrefix):
		p.addError(lineNumber, "role %s must start with %s", quoteValue(role), rolePrefix)
	case p.validateName(lineNumber, "member", member) && p.validateName(lineNumber, "role", role):
		p.bindings = append(p.bindings, roleBinding{lineNumber, member, role})
	}
}

// validateName reports whether name is a valid identity or role. If not, it records an error.
func (p *parsedPolicy) validateName(lineNumber int, field, name string) bool {
	role, isRole := strings.CutPrefix(name, rolePrefix)
	reason := ""
	switch {
	case name == "":
		reason = "is empty"
	case isRole && role == "":
		reason = "has an empty role name"
	case !isRole && len(name) >= len(rolePrefix) && strings.EqualFold(name[:len(rolePrefix)], rolePrefix):
		reason = "must use a lowercase prefix; write " + rolePrefix + name[len(rolePrefix):]
	case len(role) > maxIdentityLength:
		reason = fmt.Sprintf("is too long (%d bytes, the limit is %d)", len(role), maxIdentityLength)
	case strings.ContainsFunc(name, unicode.IsControl):
		reason = "contains a control character"
	case strings.IndexByte(name, '*') >= 0:
		reason = "contains a wildcard; only * by itself is allowed, and it matches all clients"
	case name[0] == '{' && name[len(name)-1] == '}':
		reason = "is a placeholder; " + identityPlaceholder + " is allowed only in the channel, and * matches all clients"
	default:
		return true
	}
	p.addError(lineNumber, "%s %s %s", field, quoteValue(name), reason)
	return false
}

// quoteValue quotes value for an error message and truncates it if it is long.
func quoteValue(value string) string {
	const maxLength = 64
	if len(value) > maxLength {
		return fmt.Sprintf("%q...", strings.ToValidUTF8(value[:maxLength], ""))
	}
	return fmt.Sprintf("%q", value)
}
