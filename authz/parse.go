package authz

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/natstomp/natstomp/connector/textfile"
)

const (
	// maxEntries is the maximum number of lines that are neither empty nor comments. It limits the memory of a policy.
	maxEntries = 500_000
	// maxLineLength is the maximum length of such a line in bytes.
	maxLineLength = 64 << 10
	// maxReportedErrors is the maximum number of errors listed for one policy.
	maxReportedErrors = 100
)

// The numbers of fields in the lines of a policy.
const (
	ruleFieldCount    = 6
	bindingFieldCount = 3
)

// parsedPolicy collects the rules, role bindings and errors of a policy during parsing.
type parsedPolicy struct {
	modelHasRoles bool
	splitter      *fieldSplitter

	rules      []Rule
	bindings   []roleBinding
	claimNames []string
	// The last line whose rule has an effect, or 0, and the lines whose rules have none.
	lineWithEffect     int
	linesWithoutEffect []int

	warnings []LineError
	errors   []LineError
}

// parsePolicy parses the text of a policy. Any errors are in the errors field of the result.
func parsePolicy(text string, model *modelDefinition, engine *casbinEngine) *parsedPolicy {
	p := &parsedPolicy{modelHasRoles: len(model.roleDefinitions) > 0, splitter: newFieldSplitter()}
	p.rules = make([]Rule, 0, min(strings.Count(text, "\n")+1, maxEntries))
	p.parseLines(text)
	if len(p.rules) == 0 && len(p.errors) > 0 {
		if advice := describeForeignFormat(text); advice != "" {
			p.errors = []LineError{{0, advice}}
			return p
		}
	}
	p.checkMissingEffects(model)
	if !model.isDefault() {
		p.checkDenyRules(engine)
	}
	if model.hasDefaultMatcher() && len(p.errors) == 0 { // Another matcher may name a role itself.
		p.checkUnusedRoles()
	}
	p.checkRoleCycles()
	slices.SortStableFunc(p.errors, func(a, b LineError) int { return a.Line - b.Line })
	if len(p.rules) == 0 && len(p.errors) == 0 {
		p.addError(0, "the policy has no rules, so it would deny all access")
	}
	if p.hasTooManyErrors() {
		p.errors[maxReportedErrors] = LineError{0, "and more errors"}
	}
	return p
}

func (p *parsedPolicy) hasTooManyErrors() bool { return len(p.errors) > maxReportedErrors }

func (p *parsedPolicy) addError(line int, format string, args ...any) {
	if !p.hasTooManyErrors() {
		p.errors = append(p.errors, LineError{line, fmt.Sprintf(format, args...)})
	}
}

func (p *parsedPolicy) parseLines(text string) {
	entryCount := 0
	for lineNumber, line := range textfile.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' && !hasLineSeparator(line) {
			continue
		}
		if entryCount++; entryCount > maxEntries {
			p.addError(lineNumber, "the policy has more than %d lines, apart from comments and empty ones", maxEntries)
			return
		}
		if err := p.parseLine(lineNumber, line); err != nil {
			p.addError(lineNumber, "%v", err)
		}
		if p.hasTooManyErrors() {
			return
		}
	}
}

// hasLineSeparator reports whether an editor could show line as two lines, so that a comment would hide a rule.
func hasLineSeparator(line string) bool {
	return strings.Contains(line, "\v") || strings.Contains(line, "\u2028") || strings.Contains(line, "\u2029")
}

// parseLine parses one line that is not empty and has no outer spaces. It returns the error of the line as a whole, and
// records those of single fields.
func (p *parsedPolicy) parseLine(lineNumber int, line string) error {
	switch {
	case len(line) > maxLineLength:
		return fmt.Errorf("is too long (%d bytes, the limit is %d)", len(line), maxLineLength)
	case hasLineSeparator(line):
		return errors.New("contains an unusual line separator; replace it with an ordinary line end")
	case !utf8.ValidString(line):
		return errors.New("is not valid UTF-8; save the file as UTF-8")
	}
	fields, err := p.splitter.split(line)
	if err != nil || len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
		return err
	}
	lineType := strings.ToLower(fields[0])
	switch {
	case len(p.rules)+len(p.bindings) == 0 && headerRow.MatchString(strings.Join(fields, ",")):
		return nil
	case lineType == "p":
		return p.parseRule(lineNumber, fields)
	case lineType == "g":
		return p.parseRoleBinding(lineNumber, fields)
	case len(fields) == 1 && strings.Contains(lineType, ","):
		return errors.New("the whole line is one field; remove the quotes around it, or give each field its own cell")
	}
	return fmt.Errorf("unknown line type %s; use p for a rule, g for a role assignment, or # for a title, a comment "+
		"or a header row other than type, subject, resource, channel, action, effect", quoteValue(fields[0]))
}

// parseRule parses a policy line that starts with "p", which defines a rule.
func (p *parsedPolicy) parseRule(lineNumber int, fields []string) error {
	switch {
	case hasCommentFrom(fields, 4):
		return ErrComment
	case len(fields) != ruleFieldCount && len(fields) != ruleFieldCount-1:
		return fmt.Errorf("a rule must have 6 fields (p, subject, resource, channel, action, effect), got %d", len(fields))
	}
	errorCountBefore := len(p.errors)
	r := Rule{Line: lineNumber, Subject: fields[1], Channel: fields[3], Effect: effectAllow}
	if r.Subject != anyValueWildcard {
		r.Subject = p.parseSubject(lineNumber, "subject", r.Subject)
	}
	r.Resource = p.parseKeyword(lineNumber, "resource", fields[2], resources, resourceHints)
	pattern, claimNames, err := parseChannel(r.Channel)
	r.pattern = pattern
	p.claimNames = append(p.claimNames, claimNames...)
	if r.Channel == "" {
		p.addError(lineNumber, "the channel is empty; use > to match all channels")
	} else if err != nil {
		p.addError(lineNumber, "channel %s %v", quoteValue(r.Channel), err)
	}
	r.Action = p.parseKeyword(lineNumber, "action", fields[4], actions, actionHints)
	if len(fields) < ruleFieldCount {
		p.linesWithoutEffect = append(p.linesWithoutEffect, lineNumber)
	} else {
		p.lineWithEffect = lineNumber
		if r.Effect = strings.ToLower(fields[5]); r.Effect != effectAllow && r.Effect != effectDeny {
			p.addError(lineNumber, "effect %s is not one of allow, deny", quoteValue(fields[5]))
		}
	}
	p.checkLoneWildcard(r)
	if len(p.errors) == errorCountBefore {
		p.rules = append(p.rules, r)
	}
	return nil
}

// hasCommentFrom reports whether a comment starts in the field with the given index, or in a later one.
func hasCommentFrom(fields []string, index int) bool {
	isComment := func(field string) bool { return !isPlain(field) && HasComment(" "+field) }
	return slices.ContainsFunc(fields[min(index, len(fields)):], isComment)
}

// checkLoneWildcard reports a channel that is only "*". Authors expect it to match everything, as it does in the other
// fields. In a deny rule that mistake leaves access open, so it is an error.
func (p *parsedPolicy) checkLoneWildcard(r Rule) {
	host, name := cutHost(r.pattern)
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

// parseKeyword returns value in lowercase. It records an error unless that is "*" or one of validValues.
func (p *parsedPolicy) parseKeyword(lineNumber int, field, value string, validValues []string, hints map[string]string) string {
	keyword := strings.ToLower(value)
	if keyword == anyValueWildcard || slices.Contains(validValues, keyword) {
		return keyword
	}
	reason := fmt.Sprintf("%s %s is not one of %s, *", field, quoteValue(value), strings.Join(validValues, ", "))
	if keyword == "reply" || keyword == "temp_queue" || keyword == "temp_topic" {
		reason += " (reply and temporary destinations need no permission)"
	} else if hint := hints[keyword]; hint != "" {
		reason += fmt.Sprintf(" (did you mean %s?)", hint)
	}
	p.addError(lineNumber, "%s", reason)
	return keyword
}

// parseRoleBinding parses a policy line that starts with "g", which assigns a role.
func (p *parsedPolicy) parseRoleBinding(lineNumber int, fields []string) error {
	switch {
	case !p.modelHasRoles:
		return errors.New("cannot assign a role because the model has no role_definition")
	case len(fields) != bindingFieldCount && hasCommentFrom(fields, 2):
		return ErrComment
	case len(fields) != bindingFieldCount:
		return fmt.Errorf("a role assignment must have 3 fields (g, member, role), got %d", len(fields))
	case fields[1] == anyValueWildcard:
		return errors.New("cannot assign a role to *; write rules for the subject * instead")
	case !hasPrefixFold(fields[2], rolePrefix):
		return fmt.Errorf("role %s must start with %s", quoteValue(fields[2]), rolePrefix)
	}
	member := p.parseSubject(lineNumber, "member", fields[1])
	role := p.parseSubject(lineNumber, "role", fields[2])
	if member != "" && role != "" {
		p.bindings = append(p.bindings, roleBinding{lineNumber, member, role})
	}
	return nil
}

// parseSubject returns the identity or the role that text names. If text is invalid, it records an error and returns
// "".
func (p *parsedPolicy) parseSubject(lineNumber int, field, text string) string {
	prefix := ""
	if hasPrefixFold(text, rolePrefix) {
		prefix = rolePrefix
	}
	name, err := parseSubjectName(text[len(prefix):])
	if prefix != "" && len(text) == len(prefix) {
		err = errors.New("has an empty role name")
	}
	if err == nil && prefix == "" && checkIdentity(name) != nil {
		err = errors.New("is not a valid identity; write a role as role:literal(name)")
	}
	if err != nil {
		p.addError(lineNumber, "%s %s %v", field, quoteValue(text), err)
		return ""
	}
	return prefix + name
}

// quoteValue quotes value for an error message and truncates it if it is long.
func quoteValue(value string) string {
	const maxLength = 64
	if len(value) > maxLength {
		return fmt.Sprintf("%q...", strings.ToValidUTF8(value[:maxLength], ""))
	}
	return fmt.Sprintf("%q", value)
}
