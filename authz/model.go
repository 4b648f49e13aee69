package authz

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// DefaultModel is the Casbin model used if [Config.Model] is empty. It is also shipped as policies/model.conf.
const DefaultModel = `[request_definition]
r = sub, res, chan, act

[policy_definition]
p = sub, res, chan, act, eft

[role_definition]
g = _, _

[policy_effect]
e = some(where (p.eft == allow)) && !some(where (p.eft == deny))

[matchers]
m = (p.sub == "*" || g(r.sub, p.sub)) && (p.res == "*" || p.res == r.res) && (p.act == "*" || p.act == r.act) && chanMatch(r.chan, p.chan, r.sub)
`

// The required fields of a request and of a rule, as Casbin names them internally.
var (
	requestFields = []string{"r_sub", "r_res", "r_chan", "r_act"}
	ruleFields    = []string{"p_sub", "p_res", "p_chan", "p_act", "p_eft"}
)

// chanCondition is the condition that every matcher must contain, in Casbin's internal form and without spaces.
const chanCondition = "chanMatch(r_chan,p_chan,r_sub)"

// subjectPriorityEffect gives the rules for a member of a role precedence over the rules for that role.
const subjectPriorityEffect = "subjectPriority(p_eft)||deny"

// supportedEffects lists the policy effects that Casbin implements, in its internal form and without spaces.
var supportedEffects = []string{
	"some(where(p_eft==allow))", "!some(where(p_eft==deny))", "some(where(p_eft==allow))&&!some(where(p_eft==deny))",
	"priority(p_eft)||deny", subjectPriorityEffect,
}

// modelDefinition is a parsed Casbin model.
type modelDefinition struct {
	requestFields, ruleFields []string
	roleDefinitions           []string // The values of the g definitions.
	effect                    string
	matcher                   string
	unsupportedDefinitions    []string // The names of any definitions other than r, p, g, e and m.
}

// validate returns an error if the model would break the guarantees of this package.
func (d *modelDefinition) validate() error {
	switch {
	case len(d.unsupportedDefinitions) > 0:
		return fmt.Errorf("%s: only one definition each is supported (r, p, g, e, m)", strings.Join(d.unsupportedDefinitions, ", "))
	case !slices.Equal(d.requestFields, requestFields):
		return errors.New("request_definition: must be r = sub, res, chan, act")
	case !slices.Equal(d.ruleFields, ruleFields):
		return errors.New("policy_definition: must be p = sub, res, chan, act, eft")
	case len(d.roleDefinitions) > 0 && removeSpaces(d.roleDefinitions[0]) != "_,_":
		return errors.New("role_definition: must be g = _, _")
	case !slices.Contains(supportedEffects, removeSpaces(d.effect)):
		return errors.New("policy_effect: is none of those that Casbin knows")
	case d.usesSubjectPriority() && len(d.roleDefinitions) == 0:
		return errors.New("policy_effect: subjectPriority needs a role_definition")
	}
	return d.checkMatcher()
}

// These regular expressions find function calls and regular expression operators in the matcher of a Casbin model.
var (
	functionCallPattern   = regexp.MustCompile(`([A-Za-z_][A-Za-z0-9_.]*)\s*\(`)
	regexpOperatorPattern = regexp.MustCompile(`[=!]~`)
)

func (d *modelDefinition) checkMatcher() error {
	for _, call := range functionCallPattern.FindAllStringSubmatch(d.matcher, -1) {
		if name := call[1]; name != "chanMatch" && name != "in" && (name != "g" || len(d.roleDefinitions) == 0) {
			return fmt.Errorf("matchers: %s is not offered, only chanMatch and, with a role_definition, g", name)
		}
	}
	if regexpOperatorPattern.MatchString(d.matcher) {
		return errors.New("matchers: regular expressions are not offered")
	}
	conditions, ok := splitConjunction(removeSpaces(d.matcher))
	if !ok || !slices.Contains(conditions, chanCondition) {
		return errors.New("matchers: chanMatch(r.chan, p.chan, r.sub) must be one of the conditions that && joins, outside of any parentheses")
	}
	return nil
}

// usesSubjectPriority reports whether the effect depends on the role hierarchy.
func (d *modelDefinition) usesSubjectPriority() bool {
	return removeSpaces(d.effect) == subjectPriorityEffect
}

// hasDefaultMatcher reports whether the model uses the matcher of DefaultModel, which allows rules to be indexed by
// subject.
func (d *modelDefinition) hasDefaultMatcher() bool {
	_, matcher, _ := strings.Cut(DefaultModel, "\nm = ")
	matcher = strings.NewReplacer("r.", "r_", "p.", "p_").Replace(matcher)
	return removeSpaces(d.matcher) == removeSpaces(matcher)
}

// splitConjunction splits expression at its top-level && operators. It returns false if the expression is unbalanced or
// has a top-level operator of lower precedence.
func splitConjunction(expression string) ([]string, bool) {
	var parts []string
	depth, begin, quote := 0, 0, byte(0)
	for i := 0; i < len(expression); i++ {
		c := expression[i]
		switch {
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '"' || c == '\'':
			quote = c
		case c == '(':
			depth++
		case c == ')':
			depth--
		case depth > 0:
		case strings.HasPrefix(expression[i:], "&&"):
			parts = append(parts, expression[begin:i])
			i++
			begin = i + 1
		case strings.IndexByte("|?:,\\", c) >= 0:
			return nil, false
		}
	}
	return append(parts, expression[begin:]), depth == 0 && quote == 0
}

// removeSpaces removes all whitespace, even inside quotes. The result is only suitable for comparisons.
func removeSpaces(s string) string { return strings.Join(strings.Fields(s), "") }
