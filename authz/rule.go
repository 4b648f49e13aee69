package authz

import (
	"fmt"
	"slices"
	"strings"
)

// Action is an operation on a channel for which a session needs permission.
type Action uint8

// The actions that a policy can allow or deny.
const (
	// Read is needed to subscribe, to browse a queue, to delete a durable subscription and to serve requests.
	Read Action = iota + 1
	// Write is needed to send messages.
	Write
)

// String returns the name of the action in a policy: "read" or "write".
func (a Action) String() string {
	switch a {
	case Read:
		return "read"
	case Write:
		return "write"
	}
	return "unknown"
}

// ParseAction returns the action with the given name, "read" or "write". It returns false for any other name.
func ParseAction(name string) (Action, bool) {
	switch name {
	case "read":
		return Read, true
	case "write":
		return Write, true
	}
	return 0, false
}

// Resources returns the resource names that a rule can use, such as "events" and "queues". Each name stands for one
// kind of destination (a router.Pattern). Reply destinations have no resource name.
func Resources() []string { return slices.Clone(resources) }

var resources = []string{"events", "events_store", "queues", "commands", "queries", "user"}

// anyValueWildcard is the value of a rule's subject, resource or action that matches every request.
const anyValueWildcard = "*"

// The effects of rules.
const (
	effectAllow = "allow"
	effectDeny  = "deny"
)

// Rule is an allow or deny rule of a policy (a line that starts with "p"), with any CSV quoting removed.
type Rule struct {
	Line     int    `json:"line"`     // Line is the line number, starting at 1.
	Subject  string `json:"subject"`  // Subject is an identity, a role ("role:sales") or "*" for all clients.
	Resource string `json:"resource"` // Resource is one of Resources, or "*" for any.
	Channel  string `json:"channel"`  // Channel is dot-separated and may have wildcards and placeholders as tokens.
	Action   string `json:"action"`   // Action is "read", "write" or "*" for both.
	Effect   string `json:"effect"`   // Effect is "allow" or "deny".

	pattern string // The result of parseChannel.
}

// String returns the rule as a line of a policy.
func (r Rule) String() string {
	return "p, " + strings.Join([]string{FormatName(r.Subject), r.Resource, quoteField(r.Channel), r.Action, r.Effect}, ", ")
}

// matchesChannel reports whether the rule applies to the channel of req. See chanMatch for wildcards.
func (r *Rule) matchesChannel(req accessRequest) bool {
	return matchChannel(r.pattern, req.channel, &req.subjects.placeholders, r.Effect == effectDeny)
}

// matchesResourceAndAction reports whether the rule applies to the resource and action of req.
func (r *Rule) matchesResourceAndAction(req accessRequest) bool {
	return (r.Resource == anyValueWildcard || r.Resource == req.resource) && (r.Action == anyValueWildcard || r.Action == req.action.String())
}

// casbinRow returns the rule in the form that is passed to Casbin.
func (r *Rule) casbinRow() []string {
	channel := r.pattern
	if r.Effect == effectDeny {
		channel = denyChannelPrefix + channel
	}
	return []string{r.Subject, r.Resource, channel, r.Action, r.Effect}
}

// roleBinding assigns a role to a member, which is an identity or another role. In a policy it is a line that starts
// with "g".
type roleBinding struct {
	line         int
	member, role string
}

// LineError describes one error or warning in a policy.
type LineError struct {
	Line int    // Line is the line number, starting at 1, or 0 if the error concerns the whole policy.
	Text string // Text is a single-line description of the error.
}

// PolicyError is the error returned for an invalid policy.
type PolicyError struct {
	Origin string // Origin names the source of the policy, such as its file name.
	// Errors lists the errors, sorted by line. If there are more than 100, a final entry gives the number omitted.
	Errors []LineError
}

// Error returns one line per error, prefixed with the origin and the line number.
func (e *PolicyError) Error() string {
	lines := make([]string, len(e.Errors))
	for i, f := range e.Errors {
		lines[i] = fmt.Sprintf("%s: %s", e.Origin, f.Text)
		if f.Line > 0 {
			lines[i] = fmt.Sprintf("%s:%d: %s", e.Origin, f.Line, f.Text)
		}
	}
	return strings.Join(lines, "\n")
}
