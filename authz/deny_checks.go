package authz

import (
	"fmt"
	"strings"
	"sync"
	"unicode"
)

// The checks in this file look at a whole policy, and find deny rules that would not deny what their author meant.

// checkMissingEffects reports the rules without an effect, unless they are certainly allow rules.
func (p *parsedPolicy) checkMissingEffects(model *modelDefinition) {
	reason := fmt.Sprintf("line %d has an effect", p.lineWithEffect)
	if p.lineWithEffect == 0 {
		if removeSpaces(model.policyEffect) != openEffect {
			return
		}
		reason = "the model allows everything that no rule denies"
	}
	for _, line := range p.linesWithoutEffect {
		p.addError(line, "a rule must have 6 fields, because %s; add allow or deny", reason)
	}
}

// checkDenyRules reports the deny rules that a custom model would ignore. It tries the first rule of each shape.
func (p *parsedPolicy) checkDenyRules(engine *casbinEngine) {
	type shape struct {
		resource, action     string
		isForAll, isForARole bool
	}
	isIgnored := map[shape]bool{}
	for _, r := range p.rules {
		if r.Effect != effectDeny {
			continue
		}
		s := shape{r.Resource, r.Action, r.Subject == anyValueWildcard, strings.HasPrefix(r.Subject, rolePrefix)}
		if _, isKnown := isIgnored[s]; !isKnown {
			isIgnored[s] = engine.ignoresDenyRule(r)
		}
		if isIgnored[s] {
			p.addError(r.Line, "the model would ignore this deny rule; use the policy_effect and the matcher of the built-in model")
		}
	}
}

// checkUnusedRoles reports each assignment of a role that no other line names, which has no effect. It is an error if
// a deny rule applies to the role, apart from capital letters or a remark after its name.
func (p *parsedPolicy) checkUnusedRoles() {
	if len(p.bindings) == 0 {
		return
	}
	isNamed := map[string]bool{}
	for _, r := range p.rules {
		if name, isRole := strings.CutPrefix(r.Subject, rolePrefix); isRole || r.Effect == effectDeny {
			isNamed[name] = true
		}
	}
	for _, b := range p.bindings {
		isNamed[strings.TrimPrefix(b.member, rolePrefix)] = true
	}
	findDeniedRoles := sync.OnceValue(p.findDeniedRoles) // Most policies have no unused role.
	for _, b := range p.bindings {
		name := strings.TrimPrefix(b.role, rolePrefix)
		if isNamed[name] {
			continue
		}
		reason := fmt.Sprintf("role %s has no rules", quoteValue(b.role))
		if meant := findRoleAtStart(strings.ToLower(name), findDeniedRoles()); meant != "" {
			p.addError(b.line, "%s, so the deny rules of %s would not apply; write that role, or remove the line", reason, quoteValue(meant))
		} else {
			p.warnings = append(p.warnings, LineError{b.line, reason})
		}
	}
}

// findDeniedRoles returns the roles to which a deny rule applies, directly or by inheritance, by their names in
// lowercase. As in a decision, a deny rule for a name without the prefix counts too.
func (p *parsedPolicy) findDeniedRoles() map[string]string {
	membersByRole := map[string][]string{}
	for _, b := range p.bindings {
		if member, isRole := strings.CutPrefix(b.member, rolePrefix); isRole {
			membersByRole[b.role] = append(membersByRole[b.role], member)
		}
	}
	var names []string
	for _, r := range p.rules {
		if r.Effect == effectDeny {
			names = append(names, strings.TrimPrefix(r.Subject, rolePrefix))
		}
	}
	rolesByName := map[string]string{}
	for i := 0; i < len(names); i++ { // The loop appends the members of each role once.
		role := rolePrefix + names[i]
		rolesByName[strings.ToLower(names[i])] = role
		names = append(names, membersByRole[role]...)
		delete(membersByRole, role)
	}
	return rolesByName
}

// findRoleAtStart returns the role whose name is text, or is followed in text by a space or another mark, or else "".
func findRoleAtStart(text string, rolesByName map[string]string) string {
	for i, r := range text + " " {
		isPartOfName := unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_.", r)
		if !isPartOfName && rolesByName[text[:i]] != "" {
			return rolesByName[text[:i]]
		}
	}
	return ""
}
