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

// requiredChannelCondition is the channel check that the matcher of every model must contain. It is spelled as Casbin
// stores it (r_chan for r.chan), and without spaces.
const requiredChannelCondition = "chanMatch(r_chan,p_chan,r_sub)"

// These policy effects are spelled as Casbin stores them (p_eft for p.eft), and without spaces.
const (
	defaultEffect = "some(where(p_eft==allow))&&!some(where(p_eft==deny))" // the effect of DefaultModel
	openEffect    = "!some(where(p_eft==deny))"                            // allows everything that is not denied
)

// supportedEffects lists the effects of Casbin except subjectPriority. That one ranks rules by the policy's role
// assignments, so it cannot rank the rules for "*" and for the roles of a login.
var supportedEffects = []string{defaultEffect, openEffect, "some(where(p_eft==allow))", "priority(p_eft)||deny"}

// modelDefinition is a parsed Casbin model.
type modelDefinition struct {
	requestFields, ruleFields []string
	roleDefinitions           []string // The values of the model's role definitions ("g = ...").
	policyEffect              string
	matcherExpression         string
	// The names of the definitions that are not supported, such as a second role definition "g2".
	unsupportedDefinitions []string
}

// validate returns an error if the model uses a field, effect or function that this package does not support, or if its
// matcher does not check the channel.
func (d *modelDefinition) validate() error {
	switch {
	case len(d.unsupportedDefinitions) > 0:
		return fmt.Errorf("%s: only the definitions r, p, g, e and m are supported", strings.Join(d.unsupportedDefinitions, ", "))
	case !slices.Equal(d.requestFields, requestFields):
		return errors.New("request_definition: must be r = sub, res, chan, act")
	case !slices.Equal(d.ruleFields, ruleFields):
		return errors.New("policy_definition: must be p = sub, res, chan, act, eft")
	case len(d.roleDefinitions) > 0 && removeSpaces(d.roleDefinitions[0]) != "_,_":
		return errors.New("role_definition: must be g = _, _")
	case strings.Contains(d.policyEffect, "subjectPriority"):
		return errors.New("policy_effect: subjectPriority cannot rank the rules for * and for the roles of a login, so it would " +
			"miss deny rules; write e = priority(p.eft) || deny, and put the rules for users before those for their roles")
	case !slices.Contains(supportedEffects, removeSpaces(d.policyEffect)):
		return errors.New("policy_effect: is not supported; write e = some(where (p.eft == allow)) && !some(where (p.eft == deny)), " +
			"or e = priority(p.eft) || deny to let the first matching rule decide")
	}
	return d.checkMatcher()
}

// These regular expressions search the matcher of a Casbin model. The first finds function calls, and the second finds
// the operators =~ and !~.
var (
	functionCallPattern   = regexp.MustCompile(`([A-Za-z_][A-Za-z0-9_.]*)\s*\(`)
	regexpOperatorPattern = regexp.MustCompile(`[=!]~`)
)

func (d *modelDefinition) checkMatcher() error {
	for _, call := range functionCallPattern.FindAllStringSubmatch(d.matcherExpression, -1) {
		if name := call[1]; name != "chanMatch" && name != "in" && (name != "g" || len(d.roleDefinitions) == 0) {
			return fmt.Errorf("matchers: function %s is not supported; use chanMatch, or g if the model has a role_definition", name)
		}
	}
	if regexpOperatorPattern.MatchString(d.matcherExpression) {
		return errors.New("matchers: regular expressions are not supported")
	}
	conditions, ok := splitConjunction(removeSpaces(d.matcherExpression))
	if !ok || !slices.Contains(conditions, requiredChannelCondition) {
		return errors.New("matchers: chanMatch(r.chan, p.chan, r.sub) must be a top-level condition, joined with && and not in parentheses; " +
			`to allow a user everything, write the rule "p, root, *, >, *, allow"`)
	}
	return nil
}

// hasDefaultMatcher reports whether the model uses the matcher of DefaultModel. With that matcher a rule applies only
// to the identity or role that it names, so the rules can be indexed by that name.
func (d *modelDefinition) hasDefaultMatcher() bool {
	_, matcher, _ := strings.Cut(DefaultModel, "\nm = ")
	matcher = strings.NewReplacer("r.", "r_", "p.", "p_").Replace(matcher)
	return removeSpaces(d.matcherExpression) == removeSpaces(matcher)
}

// isDefault reports whether the model is DefaultModel, apart from comments and spaces.
func (d *modelDefinition) isDefault() bool {
	return d.hasDefaultMatcher() && removeSpaces(d.policyEffect) == defaultEffect
}

// splitConjunction splits expression at the && operators outside of parentheses. It returns false if parentheses or
// quotes are unbalanced. It also returns false if an operator with lower precedence, such as ||, appears outside of
// parentheses.
func splitConjunction(expression string) ([]string, bool) {
	var conditions []string
	parenDepth, conditionStart, openQuote := 0, 0, byte(0)
	for i := 0; i < len(expression); i++ {
		c := expression[i]
		switch {
		case openQuote != 0:
			if c == openQuote {
				openQuote = 0
			}
		case c == '"' || c == '\'':
			openQuote = c
		case c == '(':
			parenDepth++
		case c == ')':
			parenDepth--
		case parenDepth > 0:
		case strings.HasPrefix(expression[i:], "&&"):
			conditions = append(conditions, expression[conditionStart:i])
			i++
			conditionStart = i + 1
		case strings.IndexByte("|?:,\\", c) >= 0:
			return nil, false
		}
	}
	return append(conditions, expression[conditionStart:]), parenDepth == 0 && openQuote == 0
}

// removeSpaces removes all whitespace, even inside quotes. The result is only suitable for comparisons.
func removeSpaces(s string) string { return strings.Join(strings.Fields(s), "") }
