package authz

import (
	"fmt"
	"slices"
	"strings"
)

// Explanation describes how a decision was reached.
type Explanation struct {
	Allowed     bool   `json:"allowed"`
	PolicyEpoch uint64 `json:"epoch"` // PolicyEpoch identifies the policy used, or is 0 if none is loaded.
	// Subjects lists the session's identity and roles. It omits "*", which applies to every session.
	Subjects []string `json:"subjects"`
	Rule     *Rule    `json:"rule"`   // Rule is the deciding rule, or nil if no rule decided.
	Reason   string   `json:"reason"` // Reason is a short description of the decision.
	// OtherRules lists every rule except the deciding rule, in the order of the policy.
	OtherRules []NonDecidingRule `json:"others"`
}

// NonDecidingRule is a rule that did not decide the request.
type NonDecidingRule struct {
	Rule
	Matched bool   `json:"matched"` // Matched reports whether the rule matched the request.
	Reason  string `json:"reason"`  // Reason briefly describes why the rule did not decide.
}

// Explain evaluates a request as [Session.Allowed] does and describes how the decision was reached. It neither reads
// nor fills the decision cache.
func (s *Session) Explain(a Action, resource, channel string) Explanation {
	return s.explain(a, resource, channel, true)
}

// ExplainBriefly is like [Session.Explain], but omits OtherRules, whose cost grows with the policy.
func (s *Session) ExplainBriefly(a Action, resource, channel string) Explanation {
	return s.explain(a, resource, channel, false)
}

func (s *Session) explain(a Action, resource, channel string, hasOtherRules bool) Explanation {
	v := s.currentPermissions()
	result := Explanation{PolicyEpoch: v.snapshot.epoch, Subjects: slices.Clone(v.subjects.names)}
	p := v.snapshot.policy
	if p == nil {
		result.Reason = "no policy is loaded"
		return result
	}
	if _, ok := encodeResourceAction(a, resource); !ok {
		result.Reason = "unknown resource or action"
		return result
	}
	r := accessRequest{v.subjects, resource, channel, a}
	d, err := p.decide(r)
	result.Allowed = d.allowed
	if d.ruleIndex >= 0 {
		result.Rule = &p.rules[d.ruleIndex]
	}
	result.Reason = p.decisionReason(r, result, err)
	switch {
	case d.source == nil || err != nil:
	case result.Rule != nil:
		result.Reason = fmt.Sprintf("line %d denies %s %s, whose messages this queue receives", result.Rule.Line, d.source.resource, d.source.channel)
	default:
		result.Reason = fmt.Sprintf("this shared dead-letter queue needs a rule that names it for the user or a role, "+
			"because the client may not read all of %s %s", d.source.resource, d.source.channel)
	}
	if !hasOtherRules {
		return result
	}
	for i := range p.rules {
		if i != d.ruleIndex {
			otherRule := NonDecidingRule{Rule: p.rules[i]}
			otherRule.Matched, otherRule.Reason = p.explainRuleWithSources(r, i, result)
			result.OtherRules = append(result.OtherRules, otherRule)
		}
	}
	return result
}

// decisionReason returns the value of Explanation.Reason.
func (p *compiledPolicy) decisionReason(r accessRequest, result Explanation, err error) string {
	switch {
	case err != nil:
		return "failed to evaluate the model: " + err.Error()
	case !isChannel(r.channel):
		return "the channel is not valid"
	case result.Rule != nil && r.subjects.isDeniedByAlias(result.Rule):
		return fmt.Sprintf("line %d denies the request, because a deny rule also applies to a role without its prefix, "+
			"and to other Unicode forms of a name", result.Rule.Line)
	case result.Rule != nil:
		return fmt.Sprintf("line %d %s the request", result.Rule.Line, map[string]string{effectAllow: "allows", effectDeny: "denies"}[result.Rule.Effect])
	case result.Allowed:
		return "no rule denies the request"
	}
	return "no rule allows the request"
}

// explainRuleWithSources is like explainRule, but a deny rule also matches if it applies to a source of the queue.
func (p *compiledPolicy) explainRuleWithSources(r accessRequest, ruleIndex int, result Explanation) (matched bool, reason string) {
	if p.rules[ruleIndex].Effect == effectDeny {
		for _, source := range r.sourceRequests() {
			if matched, reason := p.explainRule(source, ruleIndex, result); matched {
				return true, reason
			}
		}
	}
	return p.explainRule(r, ruleIndex, result)
}

// explainRule explains why the rule at ruleIndex did not decide the request r. It reports whether the rule matches the
// request, and returns a short reason for Explanation.OtherRules.
func (p *compiledPolicy) explainRule(r accessRequest, ruleIndex int, result Explanation) (matched bool, reason string) {
	rule := &p.rules[ruleIndex]
	if !p.hasDefaultMatcher {
		return p.explainRuleMatch(r, ruleIndex, result)
	}
	switch {
	case rule.Subject != anyValueWildcard && !r.subjects.has(rule.Subject) && !r.subjects.isDeniedByAlias(rule):
		return false, "applies only to " + rule.Subject
	case rule.matchesResourceAndAction(r):
	case rule.Resource != anyValueWildcard && rule.Resource != r.resource:
		return false, "applies only to the resource " + rule.Resource
	default:
		return false, "applies only to the action " + rule.Action
	}
	return p.explainRuleMatch(r, ruleIndex, result)
}

// explainRuleMatch is the part of explainRule that compares the channels and evaluates the model's matcher.
func (p *compiledPolicy) explainRuleMatch(r accessRequest, ruleIndex int, result Explanation) (matched bool, reason string) {
	rule := &p.rules[ruleIndex]
	if !rule.matchesChannel(r) {
		return false, channelMismatchReason(rule, r)
	}
	_, decidingIndex, err := p.evaluateRules(r, []int32{int32(ruleIndex)})
	switch {
	case err != nil || decidingIndex < 0 && !p.hasDefaultMatcher:
		return false, "is rejected by the model's matcher"
	case result.Rule != nil:
		return true, fmt.Sprintf("matches, but line %d takes precedence", result.Rule.Line)
	}
	return true, "matches, but does not affect the result"
}

// channelMismatchReason describes why the channel of rule does not match the channel of r.
func channelMismatchReason(rule *Rule, r accessRequest) string {
	hasWildcard := slices.ContainsFunc(strings.Split(r.channel, "."), func(token string) bool { return token == "*" || token == ">" })
	host, _ := cutHost(r.channel)
	values := &r.subjects.placeholders
	_, claimNames := parsePlaceholders(rule.Channel)
	missingClaim := values.firstMissing(claimNames)
	switch ruleHost, _ := cutHost(rule.pattern); {
	case ruleHost == "" && host != "" && rule.Effect == effectAllow:
		return "applies only in the default host"
	case strings.Contains(rule.pattern, identityPlaceholder) && r.subjects.identity == "":
		return fmt.Sprintf("uses %s, which requires an identity", identityPlaceholder)
	case missingClaim != "" && rule.Effect == effectAllow:
		return fmt.Sprintf("uses the claim %s, which the client does not have", missingClaim)
	case hasPlaceholder(rule.pattern) && !hasWildcard && matchChannel(rule.pattern, r.channel, values, true):
		return "has a placeholder, which never matches a reserved token"
	case rule.Effect == effectDeny && hasWildcard:
		return fmt.Sprintf("does not overlap %s", r.channel)
	case hasWildcard && matchChannel(rule.pattern, r.channel, values, true):
		return fmt.Sprintf("covers only part of %s", r.channel)
	}
	return fmt.Sprintf("applies only to the channel %s", rule.Channel)
}
