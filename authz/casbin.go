package authz

import (
	"fmt"
	"strings"
	"sync"

	"github.com/casbin/casbin/v2"
	"github.com/casbin/casbin/v2/model"
)

// accessRequest holds the inputs of one authorization decision.
type accessRequest struct {
	subjects          *subjectSet
	resource, channel string
	action            Action
}

// casbinEngine evaluates requests with the Casbin library. No other file of the package imports Casbin.
//
// A casbinEngine keeps a pool of Casbin enforcers for one model. Each decision takes an enforcer from the pool and
// loads it with only the rules that could match the request. An enforcer can therefore handle only one request at a
// time.
type casbinEngine struct {
	modelText  string
	evaluators sync.Pool // Holds idle *casbinEvaluator values.
}

// casbinEvaluator is a Casbin enforcer together with the rules, the identity and the roles for the request that it is
// evaluating.
//
// An evaluator looks up roles itself, because Casbin's role manager has three drawbacks. It does not know the roles
// from a session's login, it stops at ten levels of inheritance, and it caches every name without limit.
type casbinEvaluator struct {
	enforcer        *casbin.Enforcer
	policyAssertion *model.Assertion
	subjects        *subjectSet
}

func newEvaluator(modelText string) (*casbinEvaluator, error) {
	m, err := model.NewModelFromString(modelText)
	if err != nil {
		return nil, err
	}
	// The matcher calls the function g to check roles, and ev.hasRole implements that function. If the model kept its
	// role definition "g", Casbin would replace ev.hasRole with its own implementation.
	delete(m, "g")
	ev := &casbinEvaluator{policyAssertion: m["p"]["p"]}
	if ev.enforcer, err = casbin.NewEnforcer(m); err != nil {
		return nil, err
	}
	ev.enforcer.AddFunction("g", ev.hasRole)
	ev.enforcer.AddFunction("chanMatch", func(args ...any) (any, error) {
		values, err := stringArgs("chanMatch", 3, args)
		return err == nil && chanMatch(values[0], values[1], &ev.subjects.placeholders), err
	})
	return ev, nil
}

// hasRole implements g(r.sub, p.sub) in the model's matcher. It reports whether the rule's subject is the requesting
// identity or one of its roles.
func (ev *casbinEvaluator) hasRole(args ...any) (any, error) {
	values, err := stringArgs("g", 2, args)
	identity := ev.subjects.identity
	return err == nil && values[0] == identity && (values[1] == identity || ev.subjects.has(values[1])), err
}

// stringArgs checks that the matcher function called funcName received n string arguments, and returns them.
func stringArgs(funcName string, n int, args []any) (values [3]string, err error) {
	if len(args) != n {
		return values, fmt.Errorf("%s requires %d arguments", funcName, n)
	}
	for i, arg := range args {
		text, ok := arg.(string)
		if !ok {
			return values, fmt.Errorf("%s requires string arguments", funcName)
		}
		values[i] = text
	}
	return values, nil
}

// newEngine parses and validates a model. It returns an engine for the model and the model's definition.
func newEngine(modelText string) (*casbinEngine, *modelDefinition, error) {
	const maxModelBytes = 64 << 10
	if len(modelText) > maxModelBytes {
		return nil, nil, fmt.Errorf("is too long (%d bytes, the limit is %d)", len(modelText), maxModelBytes)
	}
	modelText = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(modelText) // Casbin would ignore a lone CR.
	def, err := parseModel(modelText)
	if err == nil {
		err = def.validate()
	}
	if err != nil {
		return nil, nil, err
	}
	e := &casbinEngine{modelText: modelText}
	return e, def, e.selfTest()
}

// parseModel parses the text of a Casbin model.
func parseModel(text string) (*modelDefinition, error) {
	m, err := model.NewModelFromString(text)
	if err != nil {
		return nil, err
	}
	def := &modelDefinition{}
	for section, entries := range m {
		for name, assertion := range entries {
			switch name {
			case "r":
				def.requestFields = assertion.Tokens
			case "p":
				def.ruleFields = assertion.Tokens
			case "g":
				def.roleDefinitions = append(def.roleDefinitions, assertion.Value)
			case "e":
				def.policyEffect = assertion.Value
			case "m":
				def.matcherExpression = assertion.Value
			case "logger":
			default:
				def.unsupportedDefinitions = append(def.unsupportedDefinitions, section+" "+name)
			}
		}
	}
	return def, nil
}

// selfTest evaluates a few sample requests against sample allow and deny rules. An error in the model then shows up at
// startup instead of at a client's first request.
func (e *casbinEngine) selfTest() error {
	allowRow := []string{"a", "events", "a", "write", effectAllow}
	denyRow := []string{"a", "events", denyChannelPrefix + "a", "write", effectDeny}
	unrelatedRow := []string{"role:b", "queues", "b.>", "read", effectAllow}
	for _, channel := range []string{"a", "b.c"} {
		for _, rows := range [][][]string{nil, {allowRow}, {unrelatedRow, denyRow}, {allowRow, denyRow, unrelatedRow}} {
			if _, _, err := e.decide(accessRequest{&subjectSet{identity: "a"}, "events", channel, Write}, rows); err != nil {
				return err
			}
		}
	}
	return nil
}

// ignoresDenyRule reports whether the model allows a request that rule denies, if an allow rule follows it. It tries
// a sample channel with each resource and action of the rule.
func (e *casbinEngine) ignoresDenyRule(rule Rule) bool {
	subjects := &subjectSet{identity: "a", nameSet: map[string]struct{}{rule.Subject: {}}}
	if rule.Subject == anyValueWildcard {
		subjects.nameSet = nil
	} else if !strings.HasPrefix(rule.Subject, rolePrefix) {
		subjects.identity = rule.Subject
	}
	rule.pattern = "a"
	for _, resource := range resources {
		for _, action := range []Action{Read, Write} {
			r := accessRequest{subjects, resource, "a", action}
			rows := [][]string{rule.casbinRow(), {subjects.identity, resource, "a", action.String(), effectAllow}}
			if isAllowed, _, _ := e.decide(r, rows); isAllowed && rule.matchesResourceAndAction(r) { // An error denies.
				return true
			}
		}
	}
	return false
}

// decide evaluates the request r against ruleRows. Each row is one rule in Casbin's format, and the rows must be in the
// order of the policy. decidingRowIndex is the index of the row that decided the request, or -1 if none did. decide is
// safe for concurrent use.
func (e *casbinEngine) decide(r accessRequest, ruleRows [][]string) (allowed bool, decidingRowIndex int, err error) {
	ev, _ := e.evaluators.Get().(*casbinEvaluator)
	if ev == nil {
		if ev, err = newEvaluator(e.modelText); err != nil {
			return false, -1, err
		}
	}
	ev.subjects, ev.policyAssertion.Policy = r.subjects, ruleRows
	allowed, rule, err := ev.enforcer.EnforceEx(r.subjects.identity, r.resource, r.channel, r.action.String())
	ev.subjects, ev.policyAssertion.Policy = nil, nil
	e.evaluators.Put(ev)
	if err != nil {
		return false, -1, err
	}
	decidingRowIndex = -1
	for i := range ruleRows {
		// Find the index of the deciding rule. Casbin returns the same slice that it was given, so the addresses can be
		// compared.
		if len(rule) > 0 && &rule[0] == &ruleRows[i][0] {
			decidingRowIndex = i
		}
	}
	return allowed, decidingRowIndex, nil
}
